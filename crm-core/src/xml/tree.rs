//! The elements of an XML document, with the functions that the readers need.

use super::Tag;
use super::problem::Problem;
use crate::cib::parse_bool;
use roxmltree::Node;

/// An element whose attributes can be read.
pub(super) trait Attributes {
    /// Returns the value of an attribute.
    fn attr(&self, name: &str) -> Option<&str>;
}

impl Attributes for Element<'_> {
    fn attr(&self, name: &str) -> Option<&str> {
        Element::attr(*self, name)
    }
}

/// An element.
#[derive(Debug, Clone, Copy)]
pub(super) enum Element<'a> {
    /// From a text.
    Parsed(Node<'a, 'a>),
    /// From the writer. It has no place.
    Built(&'a Tag),
}

impl<'a> Element<'a> {
    const fn parts(self) -> (Option<Node<'a, 'a>>, Option<&'a Tag>) {
        match self {
            Self::Parsed(node) => (Some(node), None),
            Self::Built(tag) => (None, Some(tag)),
        }
    }

    pub(super) fn name(self) -> &'a str {
        match self {
            Self::Parsed(node) => node.tag_name().name(),
            Self::Built(tag) => &tag.name,
        }
    }

    pub(super) fn attr(self, name: &str) -> Option<&'a str> {
        match self {
            Self::Parsed(node) => node.attribute(name),
            Self::Built(tag) => tag.get(name),
        }
    }

    pub(super) fn owned(self, name: &str) -> Option<String> {
        self.attr(name).map(str::to_owned)
    }

    /// Returns the comments just before the element, and those at its beginning or between its
    /// attribute sets.
    pub(super) fn comments(self, is_object: fn(&str) -> bool) -> Vec<&'a str> {
        let Self::Parsed(node) = self else { return Vec::new() };
        // crmsh keeps a comment inside its object, with the `#`.
        let inner = |comment: &Node<'_, '_>| {
            let marked = comment.text().is_some_and(|text| text.starts_with('#'));
            marked
                || comment
                    .next_sibling_element()
                    .is_none_or(|next| !is_object(next.tag_name().name()))
        };
        let before = node.prev_siblings().skip(1).take_while(|other| !other.is_element());
        let mut all: Vec<_> = before.filter(|other| other.is_comment() && !inner(other)).collect();
        all.reverse();
        all.extend(node.children().filter(|child| child.is_comment() && inner(child)));
        all.iter().filter_map(Node::text).collect()
    }

    pub(super) fn flag(self, name: &str) -> Option<bool> {
        self.attr(name).and_then(parse_bool)
    }

    /// Returns the attribute's value, or an empty text when it is absent.
    pub(super) fn word(self, name: &str) -> &'a str {
        self.attr(name).unwrap_or_default()
    }

    pub(super) fn attrs(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let (node, tag) = self.parts();
        let parsed = node.into_iter().flat_map(|n| n.attributes()).map(|a| (a.name(), a.value()));
        parsed.chain(
            tag.into_iter().flat_map(|t| &t.attributes).map(|(n, v)| (n.as_str(), v.as_str())),
        )
    }

    pub(super) fn children(self) -> impl Iterator<Item = Self> {
        let (node, tag) = self.parts();
        let parsed = std::iter::successors(
            node.and_then(|n| n.first_element_child()),
            Node::next_sibling_element,
        );
        parsed.map(Self::Parsed).chain(tag.map_or(&[][..], |t| &t.children).iter().map(Self::Built))
    }

    pub(super) fn named(self, name: &'static str) -> impl Iterator<Item = Self> {
        self.children().filter(move |e| e.name() == name)
    }

    pub(super) fn child(self, name: &'static str) -> Option<Self> {
        self.named(name).next()
    }

    pub(super) fn descendants(self) -> impl Iterator<Item = Self> {
        let (node, tag) = self.parts();
        let mut open = Vec::from_iter(tag);
        let built = std::iter::from_fn(move || {
            open.pop().inspect(|tag| open.extend(tag.children.iter().rev()))
        });
        let parsed = node.into_iter().flat_map(|n| n.descendants()).filter(Node::is_element);
        parsed.map(Self::Parsed).chain(built.map(Self::Built))
    }

    /// Returns its position in the text, in bytes.
    pub(super) fn start(self) -> usize {
        self.parts().0.map_or(0, |node| node.range().start)
    }

    /// Returns the line and column of an attribute, or else of the element.
    fn place(self, attribute: &str) -> (u32, u32) {
        let Self::Parsed(node) = self else { return (0, 0) };
        let start =
            node.attribute_node(attribute).map_or_else(|| self.start(), |a| a.range().start);
        let at = node.document().text_pos_at(start);
        (at.row, at.col)
    }

    /// Creates a problem at the beginning of the element.
    pub(super) fn problem(self, code: &'static str, text: String) -> Problem {
        self.problem_of("", code, text)
    }

    /// Creates a problem at an attribute, or at the element if the attribute is absent.
    pub(super) fn problem_of(self, name: &str, code: &'static str, text: String) -> Problem {
        Problem::new(self.place(name), code, text)
    }

    /// Returns the line in which it begins.
    pub(super) fn line(self) -> u32 {
        self.place("").0
    }
}

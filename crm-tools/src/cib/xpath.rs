//! Finds elements by `XPath`. Supports the part of the language that programs use with `cibadmin`:
//! paths with `/` and `//`, `*`, predicates with attributes, comparisons, positions, `and`, `or`,
//! `self::NAME`, `not()`, `starts-with()` and `contains()`. Anything else is refused.

use crm_core::xml::Tag;

/// The way to an element: the position among its siblings at each level, from the root.
pub(super) type Way = Vec<usize>;

/// A step of a path.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Step {
    /// `//`: at any depth.
    deep: bool,
    /// `*` fits all names.
    name: String,
    predicates: Vec<Predicate>,
}

/// A path, relative to an element, with an attribute at its end or none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Route {
    steps: Vec<Step>,
    attribute: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Predicate {
    /// From 1.
    Position(usize),
    Named(String),
    Exists(Route),
    Equal(Route, String, bool),
    Begins(Route, String),
    Contains(Route, String),
    Not(Box<Self>),
    All(Vec<Self>),
    Any(Vec<Self>),
}

/// Returns the ways to the elements that an expression selects, in document order.
///
/// # Errors
/// The expression is not supported.
pub(super) fn find(root: &Tag, expression: &str) -> Result<Vec<Way>, String> {
    let mut parser = Parser { rest: expression };
    let mut out: Vec<Way> = Vec::new();
    loop {
        if !parser.rest.trim_start().starts_with('/') {
            return Err(wrong(expression, "an expression begins with `/`"));
        }
        let route = parser.route().map_err(|why| wrong(expression, &why))?;
        out.extend(walk(root, &route));
        if !parser.take("|") {
            break;
        }
    }
    if !parser.rest.trim().is_empty() {
        return Err(wrong(expression, &format!("`{}` is not supported", parser.rest.trim())));
    }
    out.sort();
    out.dedup();
    Ok(out)
}

fn wrong(expression: &str, why: &str) -> String {
    format!("cannot use the XPath expression `{expression}`: {why}")
}

/// Returns the element at the end of a way.
pub(super) fn at<'t>(root: &'t Tag, way: &[usize]) -> Option<&'t Tag> {
    way.iter().try_fold(root, |tag, index| tag.children.get(*index))
}

/// As [`at`], mutable.
pub(super) fn at_mut<'t>(root: &'t mut Tag, way: &[usize]) -> Option<&'t mut Tag> {
    way.iter().try_fold(root, |tag, index| tag.children.get_mut(*index))
}

/// Follows a path from the root of the document.
fn walk(root: &Tag, route: &Route) -> Vec<Way> {
    // The document itself is above the root element.
    let document = Tag::new("").containing([root.clone()]);
    let found = follow(&document, &route.steps);
    let has = |way: &Way| {
        let tag = at(&document, way);
        route.attribute.as_ref().is_none_or(|name| tag.is_some_and(|t| t.get(name).is_some()))
    };
    found.into_iter().filter(has).map(|way| way.into_iter().skip(1).collect()).collect()
}

/// Returns the ways from an element to those that the steps select.
fn follow(from: &Tag, steps: &[Step]) -> Vec<Way> {
    let mut ways: Vec<Way> = vec![Vec::new()];
    for step in steps {
        let mut next: Vec<Way> = Vec::new();
        for way in &ways {
            let mut parents = vec![way.clone()];
            if step.deep {
                parents.extend(below(from, way));
            }
            for parent in parents {
                let Some(tag) = at(from, &parent) else { continue };
                next.extend(chosen(tag, step).into_iter().map(|index| {
                    let mut way = parent.clone();
                    way.push(index);
                    way
                }));
            }
        }
        next.sort();
        next.dedup();
        ways = next;
    }
    ways
}

/// Returns the ways to all elements below another one.
fn below(from: &Tag, way: &Way) -> Vec<Way> {
    let mut out = Vec::new();
    let mut todo = vec![way.clone()];
    while let Some(way) = todo.pop() {
        let count = at(from, &way).map_or(0, |tag| tag.children.len());
        for index in 0..count {
            let mut child = way.clone();
            child.push(index);
            todo.push(child.clone());
            out.push(child);
        }
    }
    out
}

/// Returns the positions of the children that a step selects.
fn chosen(parent: &Tag, step: &Step) -> Vec<usize> {
    let named = |(_, tag): &(usize, &Tag)| step.name == "*" || tag.name == step.name;
    let mut found: Vec<(usize, &Tag)> = parent.children.iter().enumerate().filter(named).collect();
    for predicate in &step.predicates {
        let mut position = 0;
        found.retain(|(_, tag)| {
            position += 1;
            holds(predicate, tag, position)
        });
    }
    found.into_iter().map(|(index, _)| index).collect()
}

fn holds(predicate: &Predicate, tag: &Tag, position: usize) -> bool {
    let any = |route: &Route, test: &dyn Fn(&str) -> bool| {
        values(tag, route).iter().any(|value| test(value))
    };
    match predicate {
        Predicate::Position(wanted) => position == *wanted,
        Predicate::Named(name) => tag.name == *name,
        Predicate::Exists(route) => match &route.attribute {
            Some(_) => any(route, &|_| true),
            None => !follow(tag, &route.steps).is_empty(),
        },
        Predicate::Equal(route, text, equal) => any(route, &|value| (value == text) == *equal),
        Predicate::Begins(route, text) => any(route, &|value| value.starts_with(text)),
        Predicate::Contains(route, text) => any(route, &|value| value.contains(text)),
        Predicate::Not(inner) => !holds(inner, tag, position),
        Predicate::All(all) => all.iter().all(|inner| holds(inner, tag, position)),
        Predicate::Any(any) => any.iter().any(|inner| holds(inner, tag, position)),
    }
}

/// Returns the values of the attribute at the end of a path.
fn values<'t>(tag: &'t Tag, route: &Route) -> Vec<&'t str> {
    let name = route.attribute.as_deref().unwrap_or_default();
    let ways = follow(tag, &route.steps);
    ways.iter().filter_map(|way| at(tag, way)?.get(name)).collect()
}

struct Parser<'a> {
    rest: &'a str,
}

impl Parser<'_> {
    fn take(&mut self, word: &str) -> bool {
        self.rest = self.rest.trim_start();
        let after = self.rest.strip_prefix(word);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn need(&mut self, word: &str) -> Result<(), String> {
        if self.take(word) {
            return Ok(());
        }
        let found = if self.rest.is_empty() { "the end" } else { self.rest };
        Err(format!("expected `{word}`, found `{found}`"))
    }

    fn name(&mut self) -> Result<String, String> {
        self.rest = self.rest.trim_start();
        let part = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_' | '.');
        let end = self.rest.find(|c| !part(c)).unwrap_or(self.rest.len());
        let (name, after) = self.rest.split_at(end);
        if name.is_empty() {
            return Err(format!("expected a name, found `{}`", self.rest));
        }
        self.rest = after;
        Ok(name.to_owned())
    }

    /// Reads a path. Without a leading `/` it begins at the present element.
    fn route(&mut self) -> Result<Route, String> {
        let mut route = Route::default();
        let mut first = true;
        loop {
            let deep = self.take("//");
            if !deep && !self.take("/") && !first {
                return Ok(route);
            }
            first = false;
            if self.take("@") {
                if deep {
                    return Err("`//@` is not supported".to_owned());
                }
                route.attribute = Some(self.name()?);
                return Ok(route);
            }
            let name = if self.take("*") { "*".to_owned() } else { self.name()? };
            if self.rest.starts_with(['(', ':']) {
                return Err(format!("`{name}{}` is not supported", self.rest));
            }
            let mut predicates = Vec::new();
            while self.take("[") {
                predicates.push(self.any()?);
                self.need("]")?;
            }
            route.steps.push(Step { deep, name, predicates });
        }
    }

    fn any(&mut self) -> Result<Predicate, String> {
        let mut all = vec![self.all()?];
        while self.take("or") {
            all.push(self.all()?);
        }
        Ok(single(all, Predicate::Any))
    }

    fn all(&mut self) -> Result<Predicate, String> {
        let mut all = vec![self.one()?];
        while self.take("and") {
            all.push(self.one()?);
        }
        Ok(single(all, Predicate::All))
    }

    fn one(&mut self) -> Result<Predicate, String> {
        if self.take("(") {
            let inner = self.any()?;
            return self.need(")").map(|()| inner);
        }
        if self.take("self::") {
            return self.name().map(Predicate::Named);
        }
        if self.take("not(") {
            let inner = self.any()?;
            return self.need(")").map(|()| Predicate::Not(Box::new(inner)));
        }
        for (name, make) in [
            ("starts-with(", Predicate::Begins as fn(Route, String) -> Predicate),
            ("contains(", Predicate::Contains),
        ] {
            if self.take(name) {
                let route = self.route()?;
                self.need(",")?;
                let text = self.text()?;
                return self.need(")").map(|()| make(route, text));
            }
        }
        self.rest = self.rest.trim_start();
        if self.rest.starts_with(|c: char| c.is_ascii_digit()) {
            let number = self.name()?;
            let number = number.parse().map_err(|_| format!("`{number}` is no position"))?;
            return Ok(Predicate::Position(number));
        }
        let route = self.route()?;
        let equal = if self.take("!=") {
            false
        } else if self.take("=") {
            true
        } else {
            return Ok(Predicate::Exists(route));
        };
        if route.attribute.is_none() {
            return Err("only attributes can be compared".to_owned());
        }
        Ok(Predicate::Equal(route, self.text()?, equal))
    }

    /// Reads a text in quotes.
    fn text(&mut self) -> Result<String, String> {
        self.rest = self.rest.trim_start();
        let quote = self.rest.chars().next().filter(|c| matches!(c, '\'' | '"'));
        let quote = quote.ok_or_else(|| format!("expected a text in quotes at `{}`", self.rest))?;
        let inner = self.rest.get(1..).unwrap_or_default();
        let (text, after) = inner.split_once(quote).ok_or("a quote is not closed")?;
        self.rest = after;
        Ok(text.to_owned())
    }
}

/// Returns the only element of a list, or all of them combined.
fn single(mut all: Vec<Predicate>, combine: fn(Vec<Predicate>) -> Predicate) -> Predicate {
    match all.pop() {
        Some(only) if all.is_empty() => only,
        last => {
            all.extend(last);
            combine(all)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CIB: &str = r#"<cib><configuration><resources>
        <primitive id="a" type="Dummy"><meta_attributes id="m"><nvpair name="x" value="1"/><nvpair name="y" value="2"/></meta_attributes></primitive>
        <group id="g"><primitive id="b" type="VIP"/><primitive id="c" type="Dummy"/></group>
        </resources></configuration></cib>"#;

    fn ids(expression: &str) -> String {
        let root = Tag::parse(CIB).unwrap();
        let found = find(&root, expression).unwrap();
        let name = |way: &Way| {
            let tag = at(&root, way).unwrap();
            tag.get("id").or_else(|| tag.get("name")).unwrap_or(&tag.name).to_owned()
        };
        found.iter().map(name).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn expressions_of_real_programs_find_their_elements() {
        for (expression, wanted) in [
            ("//primitive", "a b c"),
            ("/cib", "cib"),
            ("/cib/configuration/resources/*", "a g"),
            ("//primitive[@id='b']", "b"),
            ("//primitive[@type=\"Dummy\"][2]", ""),
            ("//group/primitive[2]", "c"),
            ("//nvpair[@name='x']", "x"),
            ("//nvpair[starts-with(@name, 'y')]/@value", "y"),
            ("//primitive[@type='Dummy' and not(@id='a')]", "c"),
            ("//primitive[@id='a' or @id = 'c']", "a c"),
            ("//primitive[meta_attributes/nvpair[@name='y']]", "a"),
            ("//primitive[meta_attributes/nvpair/@value='2']", "a"),
            ("//*[@id='g']|//primitive[contains(@type,'IP')]", "g b"),
            ("//resources/*[not(\n self::clone or\n self::group\n)]", "a"),
            ("//nothing", ""),
        ] {
            assert_eq!(ids(expression), wanted, "{expression}");
        }
    }

    #[test]
    fn what_is_not_supported_is_refused() {
        let root = Tag::parse(CIB).unwrap();
        for expression in [
            "",
            "primitive",
            "//primitive[",
            "//a[@b=3]",
            "//text()",
            "//a/parent::b",
            "//a]",
            "//a[@b='c]",
        ] {
            let why = find(&root, expression).unwrap_err();
            assert!(why.starts_with("cannot use the XPath expression"), "{why}");
        }
    }
}

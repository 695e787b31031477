//! What a tool is asked, and what it answers.

use crate::fail::Fail;
use crate::options::Options;
use crm_core::xml::Tag;

/// Version of Pacemaker's schemas for the output of its tools.
const API: &str = "2.25";

/// Format of the output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// For people.
    Text,
    /// The element `pacemaker-result`.
    Xml,
    /// A web page.
    Html,
}

impl Format {
    /// Returns the format that `--output-as` names.
    ///
    /// # Errors
    /// There is no such format.
    pub(crate) fn of(options: &Options) -> Result<Self, Fail> {
        match options.get("output-as") {
            None | Some("text" | "console") => Ok(Self::Text),
            Some("xml") => Ok(Self::Xml),
            Some("html") => Ok(Self::Html),
            Some(other) => {
                Err(Fail::usage(format!("no output format is called `{other}`: use text or xml")))
            }
        }
    }
}

/// A call of a tool.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) options: Options,
    pub(crate) format: Format,
    /// The resource whose agent calls the tool (`OCF_RESOURCE_INSTANCE`).
    pub(crate) resource: Option<String>,
    /// The file to work on instead of the cluster (`CIB_file`).
    pub(crate) cib_file: Option<String>,
}

/// The result of a tool that has succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Answer {
    /// As text, and as the content of `pacemaker-result`.
    Both { text: String, xml: Vec<Tag> },
    /// The whole output, in the format that was asked for.
    Whole(String),
    /// A line for standard error. The exit code is 0.
    Warning(String),
    /// A difference. The exit code is 1.
    Differs(String),
    /// This command of `crm` does the same.
    Crm(Vec<String>),
}

impl Answer {
    /// Returns the answer of a tool that has nothing to say.
    pub(crate) const fn silent() -> Self {
        Self::Both { text: String::new(), xml: Vec::new() }
    }

    /// Returns a command of `crm` to run.
    pub(crate) fn crm<'a>(words: impl IntoIterator<Item = &'a str>) -> Self {
        Self::Crm(words.into_iter().map(str::to_owned).collect())
    }
}

/// Returns Pacemaker's document for the result of a tool.
pub(crate) fn document(request: &str, inner: Vec<Tag>, code: u8, why: Option<&str>) -> Tag {
    let message = match code {
        0 => "OK",
        64 => "Incorrect usage",
        78 => "Invalid configuration",
        102 => "Not connected",
        105 => "No such object",
        108 => "Already exists",
        _ => "Error occurred",
    };
    let mut status = Tag::new("status").with("code", code).with("message", message);
    if let Some(why) = why {
        status.children.push(Tag::new("errors").containing([Tag::new("error").saying(why)]));
    }
    Tag::new("pacemaker-result")
        .with("api-version", API)
        .with("request", request)
        .containing(inner)
        .containing([status])
}

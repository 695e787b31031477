//! `crm_mon`: the status of the cluster as text, XML or a web page.

mod html;
mod line;
mod sections;
pub(crate) mod xml;

use crate::Tool;
use crate::answer::{Answer, Call, Format};
use crate::cluster::Cluster;
use crate::fail::Fail;
use crate::options::{Opt, Options, flag, maybe, refused, value};
use crm_core::xml::Tag;
use crm_operations::show::text::{Grouping, Parts, render_parts};
use crm_operations::status::attributes;
use crm_operations::status::picture::Picture;
use jiff::tz::TimeZone;
use sections::{Section, Shown};

pub(crate) const TOOL: Tool = Tool {
    name: "crm_mon",
    about: "Shows the status of the cluster. Without --one-shot it shows each change, until interrupted.",
    options: OPTIONS,
    formats: true,
    run,
};

const OPTIONS: &[Opt] = &[
    flag("-1 --one-shot", "Show the status once"),
    flag("-r --inactive", "Also show inactive resources"),
    flag("-n --group-by-node", "Group the resources by node"),
    flag("-f --failcounts", "Also show fail counts"),
    flag("-A --show-node-attributes", "Also show the attributes of nodes"),
    flag("-R --show-detail", "Show ids of nodes and single instances of clones"),
    flag("-D --hide-headers", "Leave out the summary"),
    value("-I --include", "SECTIONS", "Also show these sections; `list` names them"),
    value("-U --exclude", "SECTIONS", "Leave out these sections"),
    flag("-s --simple-status", "Show one line, for monitoring systems"),
    flag("-X --as-xml", "Write the older form of XML, with the root element `crm_mon`"),
    value("-h --as-html", "FILE", "Write a web page to this file"),
    flag("-N --disable-ncurses", ""),
    flag("-Q --quiet", ""),
    maybe("-m --fence-history", "LEVEL", "Accepted; XML has the history of fencing"),
    value("--html-title", "TITLE", "Title of the web page"),
    refused("--html-cgi", ""),
    refused("--html-stylesheet", ""),
    refused("-w --web-cgi", ""),
    refused("--node", ""),
    refused("--resource", "use `crm resource status RESOURCE`"),
    refused("-o --operations", "use `crm resource operations` or --output-as=xml"),
    refused("-t --timing-details", "use `crm resource operations` or --output-as=xml"),
    refused("-c --tickets", "use --output-as=xml"),
    refused("-L --neg-locations", "use --output-as=xml"),
    refused("-b --brief", "use --simple-status"),
    refused("-i --interval", "the status is shown after each change"),
    refused("-d --daemonize", "start it from a service or a timer"),
    refused("-p --pid-file", ""),
    refused("-E --external-agent", ""),
    refused("-e --external-recipient", ""),
    refused("-W --watch-fencing", ""),
];

fn run(call: &Call, cluster: &mut Cluster<'_>) -> Result<Answer, Fail> {
    let options = &call.options;
    let page = call.format == Format::Html || options.has("as-html");
    let xml = call.format == Format::Xml || options.has("as-xml");
    let once = ["one-shot", "simple-status", "output-as", "output-to", "disable-ncurses"];
    if !page && !xml && !once.iter().any(|name| options.has(name)) {
        return Ok(Answer::crm(["monitor"]));
    }
    let shown = Shown::of(options, xml)?;
    if shown.list {
        return Ok(Answer::Whole(sections::list()));
    }
    let reply = cluster.daemon.status()?;
    let picture = Picture::new(&reply);
    let zone = TimeZone::system();
    if options.has("simple-status") {
        return Ok(Answer::Whole(line::of(&picture)));
    }
    if xml {
        let parts = shown.filter(xml::parts(&picture, &zone));
        if options.has("as-xml") {
            let root = Tag::new("crm_mon").with("version", "2.1.5").containing(parts);
            return Ok(Answer::Whole(root.to_string()));
        }
        return Ok(Answer::Both { text: String::new(), xml: parts });
    }
    let sections = text(options, &picture, &zone);
    let sections: Vec<Section> = sections.into_iter().filter(|s| shown.has(s.name)).collect();
    if !page {
        return Ok(Answer::Whole(sections::join(&sections)));
    }
    let text = html::page(options.get("html-title").unwrap_or("Cluster Status"), &sections);
    let Some(path) = options.get("as-html") else { return Ok(Answer::Whole(text)) };
    std::fs::write(path, text).map_err(|error| Fail::refused(format!("{path}: {error}")))?;
    Ok(Answer::silent())
}

/// Returns the sections of `crm status`, in the form that the options ask for.
fn text(options: &Options, picture: &Picture<'_>, zone: &TimeZone) -> Vec<Section> {
    let grouping =
        if options.has("group-by-node") { Grouping::ByNode } else { Grouping::ByResource };
    let parts = Parts {
        hide_inactive: !options.has("inactive"),
        detail: options.has("show-detail"),
        safety: false,
    };
    let mut text = render_parts(picture, grouping, parts, zone);
    text.push_str(&attributes::section(picture.reply));
    sections::split(&text)
}

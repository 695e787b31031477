//! Arguments of `crm alert`.

use super::options::Format;
use super::web::lifetime_ms;
use clap::{Args, Subcommand};
use crm_core::alarm::Hook;
use std::path::PathBuf;

/// `crm alert`.
#[derive(Debug, Subcommand)]
pub(crate) enum AlertCmd {
    /// Add a channel, or replace the one with the same name.
    #[command(subcommand)]
    Add(ChannelCmd),
    /// Show the channels, and the problems that were told and have not ended.
    List {
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Send a test message from this node.
    Test {
        /// The channel. Default: all.
        name: Option<String>,
    },
    /// Tell no new problem for a time. What still lasts then is told.
    #[command(group = clap::ArgGroup::new("how").required(true))]
    Silence {
        /// How long: `30min`, `2h`.
        #[arg(long = "for", value_parser = lifetime_ms, value_name = "TIME", group = "how")]
        span: Option<u64>,
        /// End the silence now.
        #[arg(long, group = "how")]
        end: bool,
    },
    /// Remove a channel.
    Remove {
        /// The channel.
        name: String,
    },
}

/// `crm alert add`.
#[derive(Debug, Subcommand)]
pub(crate) enum ChannelCmd {
    /// Send mail.
    #[command(after_help = "With a user, or on port 587, smtp:// needs STARTTLS.\n\
        Example: crm alert add mail ops@example.org --server smtp://crm@mail.example.org --secret-file password")]
    Mail {
        /// Who gets it.
        #[arg(required = true, value_name = "ADDRESS")]
        to: Vec<String>,
        /// The server: `smtp://[USER@]HOST[:PORT]` or `smtps://..`.
        #[arg(long, value_name = "URL", default_value = "smtp://localhost")]
        server: String,
        /// The sender. Default: crm at the name of the node.
        #[arg(long, value_name = "ADDRESS")]
        from: Option<String>,
        #[command(flatten)]
        common: ChannelArgs,
    },
    /// Post signed JSON to a URL. Slack and Mattermost show it as it is.
    Webhook {
        /// The URL.
        url: String,
        #[command(flatten)]
        common: ChannelArgs,
    },
    /// Publish to a topic of ntfy.
    #[command(after_help = "Example: crm alert add ntfy https://ntfy.example.org/cluster")]
    Ntfy {
        /// The URL of the topic.
        url: String,
        #[command(flatten)]
        common: ChannelArgs,
    },
    /// Call a URL every minute, for a service that raises an alarm when the calls stop.
    Heartbeat {
        /// The URL.
        url: String,
        /// The name of the channel.
        #[arg(long, default_value = "heartbeat")]
        name: String,
    },
    /// Run a handler of DRBD on the node of a replica.
    #[command(
        after_help = "It gets DRBD_RESOURCE, DRBD_PEER, DRBD_MINOR and DRBD_VOLUME, and runs as root.\n\
        Example: crm alert add handler split-brain '/usr/lib/drbd/notify-split-brain.sh root'"
    )]
    Handler {
        /// `split-brain`, `out-of-sync` or `local-io-error`.
        #[arg(value_parser = hook)]
        when: Hook,
        /// The command line. It begins with the absolute path of a program.
        command: String,
        /// The name of the channel. Default: WHEN.
        #[arg(long)]
        name: Option<String>,
    },
}

/// Options of the channels that get messages.
#[derive(Debug, Default, Args)]
pub(crate) struct ChannelArgs {
    /// The name of the channel. Default: its kind.
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// A file with the password for mail, the token for ntfy, or the key that signs a webhook.
    #[arg(long, value_name = "FILE")]
    pub(crate) secret_file: Option<PathBuf>,
    /// The address of the web page. Messages then link to it.
    #[arg(long, value_name = "URL")]
    pub(crate) page: Option<String>,
}

fn hook(text: &str) -> Result<Hook, String> {
    Hook::ALL.into_iter().find(|hook| hook.to_string() == text).ok_or_else(|| {
        format!("the handlers are {}", Hook::ALL.map(|hook| hook.to_string()).join(", "))
    })
}

//! The values that the words in capitals of the grammar stand for.

/// The words in capitals: whether the values are all that are valid, and values separated by `|`.
/// The configuration gives those of `ID`, `NAME`, `RESOURCE`, `TEMPLATE`, `OBJECT` and `NODE`.
pub const VALUES: &[(&str, bool, &str)] = &[
    ("ACTION", true, "start|stop|promote|demote"),
    ("AGENT", false, "ocf:heartbeat:Dummy|ocf:pacemaker:Stateful|systemd:nginx|lsb:cron"),
    ("ATTRIBUTE", false, "#uname|#kind|pingd|site"),
    ("BOOL", true, "true|false"),
    ("COMPARISON", true, "eq|ne|lt|lte|gt|gte"),
    ("DATE", false, "2027-03-01|\"2027-03-01 12:30:00Z\""),
    ("DISCOVERY", true, "always|never|exclusive"),
    ("EVENT", true, "nodes|fencing|resources"),
    ("FIELD", false, "hours|weekdays|monthdays|months|weeks"),
    ("KIND", true, "Mandatory|Optional|Serialize"),
    ("LOSS", true, "stop|demote|fence|freeze"),
    ("NUMBER", false, "3|20|4000"),
    ("OPERATION", false, "monitor|start|stop|promote"),
    ("OPTION", false, "clients=all|snapshot-keep=7|spread=rack"),
    ("PATH", false, "/srv/data|/usr/local/bin/tell"),
    ("PATTERN", false, "^web|db.*"),
    ("RANGE", false, "3|1-5"),
    ("ROLE", true, "Started|Promoted|Unpromoted|Master|Slave"),
    ("SCORE", false, "inf|-inf|100|-5|0"),
    ("SITE", false, "lvm:data|lvm-thin:crm/thin|zfs:tank/crm|directory:/srv/pool"),
    ("SIZE", false, "auto|1GiB"),
    ("SOURCE", true, "param|meta"),
    ("TEXT", false, "plain|\"two words\"|'a=\"b\" <&>'|/a/b"),
    ("TIME", false, "10s|20|2min"),
    ("TYPE", true, "string|number|integer|version"),
    ("UNIT", false, "hours|weeks|months|years"),
    ("WORD", false, "7|alpha|1.5"),
];

/// Returns the values of a word in capitals.
#[must_use]
pub fn values(word: &str) -> Vec<&'static str> {
    VALUES.iter().filter(|entry| entry.0 == word).flat_map(|entry| entry.2.split('|')).collect()
}

//! The page of `vivace --help`: the commands in groups, the everyday ones first, in 80 columns.

use clap::builder::Styles;

use crate::stages::STAGES;

/// Names of commands, and what they do in a few words. Their own help says more.
type Commands<'a> = &'a [(&'a str, &'a str)];

const INVESTIGATE: Commands<'_> = &[
    ("why", "finds what changed, and explains it"),
    ("incidents", "lists open incidents, and those that have ended"),
    ("services", "lists services with their rate, errors and latency"),
    ("query", "finds traces by words or TraceQL, and draws metrics"),
    ("trace", "shows a trace of the server or of a file as a tree"),
    ("tags", "lists attributes, or the values of one"),
    ("answer", "acknowledges or mutes an incident, or plans maintenance"),
    ("import", "stores the spans of files and folders"),
    ("export", "writes the traces of a query to a file"),
];
const RUN: Commands<'_> = &[
    ("demo", "runs a server with the traces of a small shop"),
    ("all", "runs all stages in one process (the default)"),
    ("config", "prints the settings, which are VIVACE_* variables"),
    ("access", "adds, resets and revokes logins"),
    ("service", "sets up the systemd service: TLS, settings, backups"),
];
const OPERATE: Commands<'_> = &[
    ("backup", "copies all traces to a folder or bucket, while running"),
    ("restore", "restores a backup into an empty folder or bucket"),
    ("move", "moves the data folder to a bucket or to Kafka"),
    ("retention", "says what retention and the disk limit would delete"),
    ("notify", "tests where incidents go, and previews last week"),
    ("topics", "prepares the topics on Kafka"),
    ("probe", "writes traces at a low rate, and reads them back"),
    ("audit", "checks the ledger and the blocks"),
    ("blocks", "lists the live blocks"),
    ("layout", "shows or switches the layout of new blocks"),
    ("replay", "rebuilds blocks from the topic"),
    ("redact", "removes traces from blocks, for privacy requests"),
    ("compare-with-tempo", "says where the answers of Vivace and Tempo differ"),
];
const HELP: Commands<'_> = &[
    ("help", "prints the help of a command"),
    ("man", "prints a manual page"),
    ("completions", "prints the completion script for a shell"),
];

const HEAD: &str = "\
Distributed tracing on a message log. Without a command, it runs a server: OTLP
on 4317 (gRPC) and 4318 (HTTP), web page and API on 3200, data in ./vivace-data.

{usage-heading} {usage}
";

/// The template for clap, which cannot group commands by itself.
pub(crate) fn template() -> String {
    let stages: Vec<_> = STAGES.iter().map(|stage| (stage.name, stage.task)).collect();
    let groups = [
        ("Investigate", INVESTIGATE),
        ("Run a server", RUN),
        ("Run one stage of a cluster", &stages),
        ("Operate", OPERATE),
        ("Get help", HELP),
    ];
    let (styles, mut page) = (Styles::default(), HEAD.to_owned());
    let (header, literal) = (styles.get_header(), styles.get_literal());
    for (heading, commands) in groups {
        page += &format!("\n{header}{heading}:{header:#}\n");
        page.extend(commands.iter().map(|(name, task)| format!("  {literal}{name:20}{literal:#}{task}\n")));
    }
    page + &format!("\n{header}Options:{header:#}\n{{options}}")
}

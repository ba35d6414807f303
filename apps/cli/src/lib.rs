//! The command-line client: sends requests to the HTTP API of a running Vivace and prints the results.
//! Owns: the commands of [`ClientCommand`] and `metrics-generator status`, and their output.
//! Does not own: the evaluation of queries, which the server does.

mod alerts;
mod answer;
mod api;
mod certificates;
mod changes;
mod chart;
mod checkup;
mod compare;
mod config_folder;
mod export;
mod file;
mod filter;
mod generator_status;
mod help;
mod import;
mod incidents;
mod indented;
mod login;
mod mcp;
mod meaning;
mod measure;
mod memory;
mod output;
mod period;
mod plan;
mod progress;
mod query;
mod response;
mod retry;
mod saved;
mod scope;
mod series;
mod services;
mod session;
mod status;
mod suggestions;
mod tags;
pub mod tempo_comparison;
mod terminal;
pub mod times;
mod trace;
mod trace_list;
mod why;

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;

use self::api::{ADMIN_PORT, Api};
pub use self::api::{QUERY_API, parse_address};
pub use self::certificates::{Certificates, TOKEN_VARIABLE};
pub use self::help::fitted_help;
pub use self::incidents::show_urgent_week;
pub use self::output::{CODE_PARTIAL, PartlyDone, print, print_error};
use self::period::Period;
use self::terminal::Terminal;

/// Environment variable with the address of the query API, for all commands that ask it and no others.
pub const ENDPOINT_VARIABLE: &str = "VIVACE_ENDPOINT";
/// The default server.
pub const ENDPOINT_DEFAULT: &str = "http://localhost:3200";

/// The server, and the format of the output.
#[derive(Args, Clone, Debug, Default)]
pub struct Options {
    /// URL of the query API. Default: `VIVACE_ENDPOINT`, or `http://localhost:3200`.
    #[arg(long, env = ENDPOINT_VARIABLE, hide_env = true)]
    endpoint: Option<String>,
    /// Tenant, if multi-tenancy is on; several as `a|b`.
    #[arg(long)]
    tenant: Option<String>,
    /// Print the server's JSON response.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    certificates: Certificates,
}

impl Options {
    /// Adds the arguments to a command that asks the admin port.
    pub fn for_admin_port(command: clap::Command) -> clap::Command {
        let help = "URL of the process's admin port. Default: `http://localhost:3210`";
        // VIVACE_ENDPOINT names the query API, not the admin port.
        Self::augment_args(command).mut_arg("endpoint", |endpoint| endpoint.env(None::<&str>).help(help))
    }
}

/// Commands of the client.
#[derive(Clone, Debug, clap::Subcommand)]
#[allow(missing_docs, reason = "flattened arguments have their own help")]
pub enum ClientCommand {
    /// Finds what changed, and explains it.
    ///
    /// Alone or with a service, it lists the open incidents, those that ended in the
    /// last day, and new versions and traffic of the last hour.
    ///
    /// With a filter, an operation or a baseline, it makes one comparison, by default
    /// of the last 15 minutes with the 15 before. A filter for failed or slow requests
    /// compares them with the others.
    ///
    /// With --fail-if-worse, exit code 4: they are worse; 5: there are too few to tell.
    #[command(verbatim_doc_comment)]
    Why {
        #[command(flatten)]
        why: why::WhyOptions,
        #[command(flatten)]
        options: Options,
    },
    /// Lists the incidents that are open, and those that ended in the last day.
    Incidents {
        #[command(flatten)]
        incidents: incidents::IncidentsOptions,
        #[command(flatten)]
        options: Options,
    },
    /// Acknowledges or mutes an incident, marks it as normal, or plans maintenance.
    ///
    /// `vivace incidents` prints the ids. With access control, it needs the verb `answer`.
    #[command(subcommand)]
    Answer(answer::AnswerCommand),
    /// Finds N+1 queries and broken instrumentation, and who sends most spans.
    ///
    /// It checks the last hour by default. Each finding has an example trace and a remedy.
    ///
    /// Exit code 0: nothing to mend; 3: the answer is partial; 4: there are findings; 5: there are no spans.
    #[command(alias = "check-up")]
    Checkup {
        #[command(flatten)]
        checkup: checkup::CheckupOptions,
        #[command(flatten)]
        options: Options,
    },
    /// Lists services with their rate, errors and latency, those in trouble first.
    Services {
        #[command(flatten)]
        services: services::ServicesOptions,
        #[command(flatten)]
        options: Options,
    },
    /// Finds traces by words, options or TraceQL, or draws the series of a metrics query.
    ///
    /// For example: `vivace query checkout slow`, or `vivace query --service checkout --slower-than 500ms --errors`.
    /// The TraceQL that words and options make goes to standard error. A trace id shows that trace.
    ///
    /// In TraceQL, `{ resource.service.name = "checkout" && duration > 500ms }` finds slow spans,
    /// `{ span.http.route =~ "/cart.*" } >> { status = error }` finds the errors below a route, and
    /// `{ status = error } | rate() by (name)` draws a chart. `vivace tags` lists the attributes.
    ///
    /// A long search shows how far back it has looked. Ctrl-C lists what it has found, prints the command that goes on
    /// from there, and exits with 3.
    ///
    /// Of `compare()`, it lists the attributes that differ most. Charts end a few seconds ago, as later spans may still
    /// arrive, and leave out series without any value.
    ///
    /// Lines are cut at the width of the terminal, but not in pipes and files. The URL of the same query on the
    /// web page goes to standard error.
    Query {
        #[command(flatten)]
        query: query::QueryOptions,
        #[command(flatten)]
        options: Options,
    },
    /// Shows a trace of the server or of a file as a tree, with times, errors and the attributes that matter.
    ///
    /// Self time is the time of a span during which none of its children ran. A bar is thick where the span is on the
    /// critical path: there the trace waited for it alone.
    ///
    /// In a terminal, a large trace is folded to its slow and failed spans, and lines are cut; in pipes and files they
    /// are not. The URL of the trace's web page goes to standard error.
    Trace(trace::TraceOptions),
    /// Keeps a trace beyond its retention, under the same id and link.
    ///
    /// Searches do not find it after its retention; `vivace saved` lists it. Keeping it again adds later spans. With
    /// access control, it needs the verb `save`.
    Keep(saved::KeepOptions),
    /// Lists the saved views and alerts of the web page, and the kept traces.
    Saved(Options),
    /// Exports and applies alerts as a file, to keep them in git.
    #[command(subcommand)]
    Alerts(alerts::AlertsCommand),
    /// Stores the spans of files and folders.
    ///
    /// It reads OTLP, the downloads of Tempo, Grafana, Jaeger, Zipkin and Aspire, and the output of the console
    /// exporters of Python and Go. It also finds spans in the logs of Docker and Kubernetes. Files may be compressed
    /// with gzip or zstd, or be in a zip archive.
    ///
    /// Spans keep their times. If a file has spans older than the retention, it stops before it stores any.
    ///
    /// Exit code 0: all spans are stored; 3: some are left out; 1: the import failed.
    Import(import::ImportOptions),
    /// Writes all traces of a query as OTLP JSON lines, by default those of the last hour.
    ///
    /// Each trace has all its spans, not only the matching ones. `vivace import` and the OpenTelemetry Collector read
    /// the result. Trace ids in place of the query export those traces, at any age.
    ///
    /// Exit code 0: it is complete; 3: spans may be missing; 1: the export failed.
    Export(export::ExportOptions),
    /// Shows or sets the environment, namespace or team that commands are about.
    ///
    /// For example: `vivace scope production team=pay`. It is kept in `~/.config/vivace/scope`, and each command that
    /// uses it says so on standard error.
    Scope {
        /// An environment, resource attributes such as `team=pay`, or `all`.
        items: Vec<String>,
    },
    /// Signs you in to a server that has single sign-on.
    ///
    /// It prints a link, which you can open on any machine, and asks for the code that the page then shows. Other
    /// commands use the login for that server unless `VIVACE_TOKEN` is set. The login renews itself, and ends with your
    /// account. It is kept in `~/.config/vivace/logins`.
    Login(login::LoginOptions),
    /// Deletes your login for a server, and revokes it at the identity provider.
    ///
    /// Exit code 0: you are signed out; 3: the login is deleted, but revoking it failed; 1: nothing was deleted.
    Logout(login::LoginServer),
    /// Connects an AI agent to the server, with your login.
    ///
    /// Add this command to your agent as an MCP server of the type `stdio`.
    #[command(mut_arg("json", |json| json.hide(true)))]
    Mcp(Options),
    /// Says whether the server is well, and what needs attention.
    ///
    /// Exit code 0: no problem is known; 4: something needs attention; 1: the server did not tell.
    Status(Options),
    /// Lists the names of attributes, or the values of one.
    Tags {
        /// An attribute, such as `resource.service.name` or `status`.
        name: Option<String>,
        /// Only from spans that match this filter.
        #[arg(long, default_value = "")]
        query: String,
        #[command(flatten)]
        period: Period,
        #[command(flatten)]
        options: Options,
    },
}

/// Runs a command and prints its output.
pub async fn run(command: ClientCommand) -> Result<ExitCode> {
    let terminal = Terminal::of_stdout();
    let output = match command {
        ClientCommand::Why { why, options } => {
            let api = Api::new(QUERY_API, &options)?;
            let answer = why::run(&api, &why, terminal).await?;
            let code = api.output(answer.text, answer.page).print()?;
            return Ok(answer.judgement.map_or(code, |judgement| judgement.report(code)));
        }
        ClientCommand::Incidents { incidents, options } => {
            let api = Api::new(QUERY_API, &options)?;
            let text = incidents::run(&api, &incidents, terminal).await?;
            api.output(text, None)
        }
        ClientCommand::Checkup { checkup, options } => {
            return checkup::run(&Api::new(QUERY_API, &options)?, &checkup, terminal).await;
        }
        ClientCommand::Services { services, options } => {
            let api = Api::new(QUERY_API, &options)?;
            let (text, page) = services::run(&api, &services, terminal).await?;
            api.output(text, page)
        }
        ClientCommand::Query { query, options } => {
            let api = Api::new(QUERY_API, &options)?;
            if query.follow {
                return Box::pin(query::follow::run(&api, query, terminal)).await.map(|()| ExitCode::SUCCESS);
            }
            let (text, page) = query::run(&api, query, terminal).await?;
            api.output(text, page)
        }
        ClientCommand::Answer(command) => answer::run(command, terminal).await?,
        ClientCommand::Trace(options) => trace::run(options, terminal).await?,
        ClientCommand::Scope { items } => return print(&scope::run(&items)?).map(|()| ExitCode::SUCCESS),
        ClientCommand::Status(options) => {
            return status::run(&Api::new(QUERY_API, &options)?, terminal).await;
        }
        ClientCommand::Login(options) => return login::sign_in(options).await,
        ClientCommand::Logout(server) => return login::sign_out(server).await,
        ClientCommand::Mcp(options) => {
            return mcp::run(&Api::new(QUERY_API, &options)?).await.map(|()| ExitCode::SUCCESS);
        }
        ClientCommand::Keep(options) => saved::keep(options, terminal).await?,
        ClientCommand::Saved(options) => saved::list(&options, terminal).await?,
        ClientCommand::Alerts(command) => alerts::run(command, terminal).await?,
        ClientCommand::Import(options) => return import::run(options).await,
        ClientCommand::Export(options) => return export::run(options).await,
        ClientCommand::Tags { name, query, period, options } => {
            let api = Api::new(QUERY_API, &options)?;
            let text = tags::run(&api, name.as_deref(), &query, &period, terminal).await?;
            api.output(text, None)
        }
    };

    output.print()
}

/// Prints the status of a metrics-generator, from its admin port.
pub async fn show_status(options: Options) -> Result<()> {
    let shown = generator_status::run(&Api::new(ADMIN_PORT, &options)?, Terminal::of_stdout()).await?;
    print(&shown)
}

//! `vivace`: the only binary. Without a command it runs every stage in one process, on an embedded log and a local
//! folder; with the name of a stage it runs that one, on Kafka and a bucket.
//! Owns: the command line, wiring stages to log, store and each other, the order of start and stop.
//! Does not own: what any stage does, administration (`apps/commands/`, `apps/service/`).

mod access;
mod demo;
mod disk;
mod early_ports;
mod freed_pages;
mod help;
mod kafka_tokens;
mod last_backup;
mod memory;
mod monitored_log;
mod openapi;
mod operator;
mod overrides;
mod own_traces;
#[cfg(test)]
mod pages;
mod port_memory;
mod probe;
mod process;
mod servers;
mod service;
mod settings;
mod shell;
mod stages;
mod start;
mod start_checks;
mod start_gates;
mod status;
mod store_check;
mod tempo_leftovers;
mod tls;
mod topics;
mod version;
mod wrong_port;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::slice;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Parser, Subcommand};
use vivace_allocator as _;
use vivace_cli::{
    CODE_PARTIAL, ClientCommand, PartlyDone, fitted_help, print, print_error, tempo_comparison,
};
use vivace_operate::explain;
use vivace_runtime::{Environment, LogWriter, OwnTraces, init_telemetry, without_url_secrets};
use vivace_service::{AccessCommand, ServiceCommand};

use crate::operator::OperatorCommand;
use crate::process::Process;
use crate::service::{StartReader, for_service};
use crate::settings::Settings;
use crate::settings::sections::environment_file;
use crate::stages::{STAGES, StageCommand, Stages};

/// How long blocking threads may take to end after everything else.
const BLOCKING_WAIT: Duration = Duration::from_secs(2);

/// Distributed tracing on a message log. Without a command: all stages in one process, OTLP on 4317 (gRPC) and 4318
/// (HTTP), queries on 3200, data below ./vivace-data. All settings are VIVACE_* environment variables: see
/// `vivace config`.
#[derive(Debug, Parser)]
#[command(name = "vivace", version = version::version(), help_template = help::template())]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// Runs all stages in one process (the default).
    All,
    /// Runs all stages, and sends the traces of a small shop to them.
    Demo,
    /// Runs one stage of a cluster. Each of these commands also works without `stage`.
    #[command(subcommand, name = "stage")]
    StageGroup(StageCommand),
    #[command(flatten)]
    Stage(StageCommand),
    /// Prints every setting with its value, default, unit and meaning, as an environment file: the main ones first.
    Config {
        /// Only checks this overrides file, for example before it is rolled out.
        #[arg(long, value_name = "FILE")]
        check_overrides: Option<PathBuf>,
    },
    /// Administers an installation. Each of these commands also works without `admin`.
    #[command(subcommand, name = "admin")]
    AdminGroup(AdminCommand),
    #[command(flatten)]
    Admin(AdminCommand),
    /// Prints the completion script for a shell: `source <(vivace completions bash)`.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Prints the manual page: `vivace man | man -l -`.
    Man {
        /// The manual page of one command.
        command: Option<String>,
    },
    #[command(flatten)]
    Ask(Box<ClientCommand>),
}

#[derive(Clone, Debug, Subcommand)]
enum AdminCommand {
    /// Adds, resets, revokes and lists the logins of access control.
    #[command(subcommand)]
    Access(AccessCommand),
    /// Sets up and administers the systemd service of the packages.
    #[command(subcommand)]
    Service(ServiceCommand),
    /// Checks that the server on this machine is ready. Exit code 0: it is; 1: it is not.
    ///
    /// It takes the port and TLS from the server's own VIVACE_* variables, and needs no login. The container image runs
    /// it as its health check. For another server, use `vivace status`.
    Health,
    /// Writes traces at a low rate, and reads them back by id, by search and by exact counts.
    Probe(probe::Arguments),
    /// Asks Vivace and a Tempo that gets the same spans, and says where their answers differ.
    ///
    /// It compares spans by service, some searches, traces by id, and your queries. The range ends a minute ago, unless
    /// you give an end. Exit code 0: all are the same; 1: some differ; 2: some could not be compared.
    CompareWithTempo(tempo_comparison::Arguments),
    #[command(flatten)]
    Operate(OperatorCommand),
}

impl Command {
    /// `vivace admin backup` is `vivace backup`.
    fn ungrouped(self) -> Self {
        match self {
            Self::StageGroup(command) => Self::Stage(command),
            Self::AdminGroup(command) => Self::Admin(command),
            command => command,
        }
    }

    /// The exit code if a command fails. A failed audit must not look like a violation.
    fn failure(&self) -> ExitCode {
        match self {
            Self::Admin(AdminCommand::Operate(OperatorCommand::Data(vivace_commands::Command::Audit(_)))) => {
                ExitCode::from(vivace_commands::CODE_UNKNOWN)
            }
            Self::Admin(AdminCommand::CompareWithTempo(_)) => {
                ExitCode::from(tempo_comparison::CODE_NOT_COMPARED)
            }
            _ => ExitCode::FAILURE,
        }
    }
}

fn main() -> ExitCode {
    if let Some(advice) = tempo_leftovers::advice_on_flags(std::env::args_os().skip(1)) {
        return show_usage(&clap::Error::raw(ErrorKind::UnknownArgument, format!("{advice}\n")));
    }

    let command = match Arguments::try_parse() {
        Ok(arguments) => arguments.command.map_or(Command::All, Command::ungrouped),
        Err(message) => return show_usage(&with_tip(message)),
    };
    let failure = command.failure();
    let (log, log_thread) = LogWriter::stderr();
    let code = match start(command, &log) {
        Ok(code) => code,
        Err(error) => {
            let (message, code) = match error.chain().find_map(|cause| cause.downcast_ref::<PartlyDone>()) {
                Some(left_out) => (left_out.to_string(), CODE_PARTIAL.into()),
                None => (explain(error.as_ref()), failure),
            };
            log.print(&format!("vivace: {}", without_url_secrets(&message)));
            code
        }
    };
    log_thread.finish();
    code
}

/// Replaces clap's guess where a similar spelling leads to the wrong command.
fn with_tip(mut message: clap::Error) -> clap::Error {
    let Some(name) = message.get(ContextKind::InvalidSubcommand).map(ToString::to_string) else {
        return message;
    };

    // `vivace service checkout` lacks one letter, and has reached the command for systemd.
    if std::env::args_os().nth(1).is_some_and(|command| command == "service") {
        let tip =
            format!("`vivace service` administers systemd. For a traced service: vivace services {name}");
        message.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    } else if ["search", "find"].contains(&name.as_str()) {
        message.insert(ContextKind::SuggestedSubcommand, ContextValue::String("query".into()));
    }
    message
}

/// Prints the help, the version or a mistake in the arguments. Unlike clap's own exit, it notices a failed output.
fn show_usage(message: &clap::Error) -> ExitCode {
    let page = || fitted_help(&message.to_string());
    let printed = match message.kind() {
        ErrorKind::DisplayHelp => io::stdout().write_all(page().as_bytes()),
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => io::stderr().write_all(page().as_bytes()),
        _ => message.print(),
    };

    match printed {
        Err(error) if !message.use_stderr() && error.kind() != io::ErrorKind::BrokenPipe => {
            print_error(&format!("vivace: failed to write the output: {error}"));
            ExitCode::FAILURE
        }
        Ok(()) | Err(_) => u8::try_from(message.exit_code()).map_or(ExitCode::FAILURE, ExitCode::from),
    }
}

fn start(command: Command, log: &LogWriter) -> Result<ExitCode> {
    match command {
        Command::Ask(command) => block_on(vivace_cli::run(*command)),
        Command::Admin(AdminCommand::CompareWithTempo(arguments)) => {
            block_on(tempo_comparison::run(arguments))
        }
        Command::Stage(StageCommand { status: Some(options), .. }) => ask(vivace_cli::show_status(options)),
        Command::Config { check_overrides: Some(file) } => {
            print(&overrides::check_file(&file)?).map(|()| ExitCode::SUCCESS)
        }
        Command::Admin(AdminCommand::Access(command)) => vivace_service::run_access(command, &StartReader),
        Command::Admin(AdminCommand::Service(command)) => {
            block_on(Box::pin(vivace_service::run(command, &StartReader)))
        }
        Command::Completions { shell } => print(&shell::completions(shell)).map(|()| ExitCode::SUCCESS),
        Command::Man { command } => print(&shell::manual(command.as_deref())?).map(|()| ExitCode::SUCCESS),
        command => start_with_settings(command, log),
    }
}

/// Only a process with stages traces itself.
fn own_traces(command: &Command, settings: &Settings) -> Option<OwnTraces> {
    let stage = match command {
        Command::All | Command::Demo => None,
        Command::Stage(only) => Some(only.stage.name),
        _ => return None,
    };
    settings.own_traces.prepare(stage, settings.process.advertised(), &settings.tls)
}

/// Runs a command that only asks a server.
fn ask(command: impl Future<Output = Result<()>>) -> Result<ExitCode> {
    block_on(command).map(|()| ExitCode::SUCCESS)
}

fn block_on<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("failed to start the async runtime")?.block_on(command)
}

fn start_with_settings(command: Command, log: &LogWriter) -> Result<ExitCode> {
    let demo = matches!(command, Command::Demo);
    let mut environment = Environment::of_process();
    if demo {
        environment.set_default("VIVACE_QUERY_FRONTEND_MCP_ENABLED", "true");
    }
    let (settings, list) = Settings::load(environment)?;
    if let Command::Config { .. } = command {
        return print(&environment_file(&list)).map(|()| ExitCode::SUCCESS);
    }
    if let Command::Admin(AdminCommand::Health) = command {
        return ask(vivace_service::check_health(&for_service(settings)));
    }
    let own_traces = own_traces(&command, &settings);
    init_telemetry(&settings.telemetry, log, own_traces.as_ref())?;
    let runtime = tokio::runtime::Runtime::new().context("failed to start the async runtime")?;
    if let Command::Admin(AdminCommand::Operate(task)) = command {
        let ended = runtime.block_on(operator::run(task, &settings));
        runtime.shutdown_timeout(BLOCKING_WAIT);
        return ended;
    }
    if let Command::Admin(AdminCommand::Probe(arguments)) = command {
        let ended = runtime.block_on(probe::run(arguments));
        // A pending DNS request must not delay the exit.
        runtime.shutdown_background();
        return ended.map(|()| ExitCode::SUCCESS);
    }
    let (stages, dry_run): (Stages, _) = match &command {
        Command::Stage(only) => (slice::from_ref(only.stage), only.dry_run()),
        _ => (STAGES, None),
    };
    if let Some(dry_run) = dry_run {
        let lines = runtime.block_on((dry_run.run)(&settings))?;
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        return print(&text).map(|()| ExitCode::SUCCESS);
    }
    let queries = tokio::runtime::Builder::new_multi_thread().thread_name("query").enable_all().build();
    let queries = queries.context("failed to start the async runtime of queries")?;
    let process = Process {
        settings,
        list: environment_file(&list),
        stages,
        demo,
        queries: queries.handle().clone(),
        log_writer: log.clone(),
        own_traces,
    };
    let ended = runtime.block_on(process.run());
    // Blocking work that hangs (a dead disk) must not keep the process.
    queries.shutdown_background();
    runtime.shutdown_timeout(BLOCKING_WAIT);
    ended.map(|()| ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use clap::{Command, CommandFactory};
    use vivace_cli::ENDPOINT_VARIABLE;

    #[test]
    fn the_help_has_a_dozen_commands_in_80_columns_and_leads_to_all_others() {
        let mut command = crate::Arguments::command();
        let help = command.render_long_help().to_string();
        assert!(help.lines().all(|line| line.len() <= 80), "{help}");
        let names = help.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        let mut listed: Vec<_> = names.filter(|name| name.starts_with(char::is_alphabetic)).collect();
        assert_eq!(listed[..3], ["why", "incidents", "services"]);
        assert_eq!(listed.len(), 12);

        let (others, _) = help.split_once("More: ").unwrap().1.split_once('`').unwrap();
        listed.extend(others.split(',').map(str::trim));
        for group in ["admin", "stage"] {
            let names = command.find_subcommand(group).unwrap().get_subcommands().map(Command::get_name);
            listed.extend(names.filter(|name| *name != "help"));
        }

        let mut all: Vec<_> = command.get_subcommands().map(Command::get_name).collect();
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all, "give each command a group in help.rs");
    }

    #[test]
    fn a_secret_may_begin_with_a_hyphen() {
        for (command, option, id) in [
            (&["status"][..], "--token", "token"),
            (&["probe"], "--token", "token"),
            (&["compare-with-tempo", "tempo:3200"], "--tempo-token", "tempo_token"),
        ] {
            for secret in ["-Qx7_b", "--Qx7", "-h"] {
                let words = [&["vivace"], command, &[option, secret]].concat();
                let matches = crate::Arguments::command().try_get_matches_from(words).unwrap();

                let (_, options) = matches.subcommand().unwrap();
                assert_eq!(options.get_raw(id).unwrap().collect::<Vec<_>>(), [secret]);
            }
        }
    }

    #[test]
    fn the_variable_is_the_address_of_the_query_api_alone() {
        fn list(command: &Command, found: &mut Vec<String>) {
            let mut variables = command.get_arguments().filter_map(|argument| argument.get_env());
            if variables.any(|variable| variable == ENDPOINT_VARIABLE) {
                found.push(command.get_name().to_owned());
            }
            command.get_subcommands().for_each(|command| list(command, found));
        }
        let mut found = Vec::new();
        list(&crate::Arguments::command(), &mut found);
        found.sort();
        found.dedup();
        // `import` reads the variable itself, because it treats the option differently.
        assert_eq!(
            found,
            [
                "acknowledge",
                "apply",
                "checkup",
                "compare-with-tempo",
                "export",
                "incidents",
                "keep",
                "list",
                "login",
                "logout",
                "mcp",
                "mute",
                "normal",
                "notify",
                "probe",
                "query",
                "saved",
                "services",
                "status",
                "tags",
                "trace",
                "undo",
                "why"
            ]
        );
    }
}

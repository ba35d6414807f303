//! Sets up `tracing`: events are logged to stderr, as text or JSON lines, and spans become self-traces.
//! Owns: levels, formats and colours. Does not own: writing the lines (`writer`), sending the spans (`own_traces`).

mod writer;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::env;
use std::ffi::OsStr;
use std::io::IsTerminal;
use std::panic;

use serde::{Deserialize, Serialize};
use tracing::error;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::{FilterExt, filter_fn};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt};
use vivace_compute::SettingError;

pub use self::writer::{LogThread, LogWriter};
use crate::OwnTraces;

/// Hides the store client's own lines about retries: dozens per second while the store is down. `Dependency` logs once
/// that the store does not answer. The library of MCP would log several lines for each request. The configured level
/// can override this.
const QUIET: &str = "object_store=error,rmcp=off";
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// How log lines look.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For people; coloured on a terminal.
    #[default]
    Text,
    /// One JSON object a line, for machines.
    Json,
}

/// Settings of the logs.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TelemetryConfig {
    /// `error`, `warn`, `info`, `debug` or `trace`, also per module. Default `info`. `VIVACE_LOG_LEVEL`
    pub log_level: String,
    /// `text` or `json`. Default `text`. `VIVACE_LOG_FORMAT`
    pub log_format: LogFormat,
}

impl Default for TelemetryConfig {
    fn default() -> Self {
        Self { log_level: "info".to_owned(), log_format: LogFormat::Text }
    }
}

impl TelemetryConfig {
    /// Prefix of the environment variables.
    pub const PREFIX: &'static str = "VIVACE_";
    /// For each field in order its name, its unit and its description.
    pub const SETTINGS: &'static [[&'static str; 3]] = &[
        [
            "log_level",
            "",
            "What to log: error, warn, info, debug or trace, also per module: info,vivace_ingester=debug.",
        ],
        ["log_format", "", "How log lines look: text or json."],
    ];

    /// Checks the settings.
    ///
    /// # Errors
    /// One line that names the variable.
    pub fn validate(&self) -> Result<(), SettingError> {
        let wrong =
            |problem: String| SettingError::from(format!("VIVACE_LOG_LEVEL={:?}: {problem}", self.log_level));
        for directive in self.log_level.split(',') {
            // The filter would take an unknown level for the name of a module, and log only that module.
            let level = directive.rsplit_once('=').map_or(directive, |(_, level)| level).trim();
            if !LEVELS.iter().any(|known| known.eq_ignore_ascii_case(level)) {
                return Err(wrong(format!("{level:?} is no level, expected one of {}", LEVELS.join(", "))));
            }
        }
        EnvFilter::builder().parse(&self.log_level).map(drop).map_err(|error| wrong(error.to_string()))
    }

    fn filter(&self) -> EnvFilter {
        EnvFilter::new(format!("{QUIET},{}", self.log_level))
    }
}

/// Why the logs could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The level cannot be read.
    #[error("{0}")]
    Level(SettingError),
    /// Something in this process logs already.
    #[error("failed to set up logging")]
    Init(#[from] tracing_subscriber::util::TryInitError),
}

/// Logs to the writer of stderr from now on, panics included, and records the spans of self-traces, if there are any.
/// Once per process.
///
/// # Errors
/// A level that `validate` refuses, or a second call.
pub fn init_telemetry(
    config: &TelemetryConfig,
    writer: &LogWriter,
    traces: Option<&OwnTraces>,
) -> Result<(), TelemetryError> {
    config.validate().map_err(TelemetryError::Level)?;
    let writer = writer.clone();
    let lines = fmt::layer()
        .with_writer(move || writer.clone())
        .with_ansi(config.log_format == LogFormat::Text && has_colors(&std::io::stderr()));
    let lines = match config.log_format {
        LogFormat::Text => lines.boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    // Without self-tracing nobody wants spans, so they cost nothing.
    let events = filter_fn(|metadata| metadata.is_event()).with_max_level_hint(LevelFilter::TRACE);
    match traces {
        Some(traces) => {
            let lines = lines.with_filter(config.filter().and(events));
            Registry::default().with(lines).with(traces.layer()).try_init()?;
        }
        // A layer's own filter may drop the line after one that a library has only asked about.
        None => Registry::default().with(lines).with(config.filter()).with(events).try_init()?,
    }
    panic::set_hook(Box::new(|panic| {
        let location = panic.location().map(ToString::to_string).unwrap_or_default();
        let message = panic.payload_as_str().unwrap_or("no message");
        // Captured only with `RUST_BACKTRACE=1`.
        let backtrace = Backtrace::capture();
        let backtrace = (backtrace.status() == BacktraceStatus::Captured).then(|| backtrace.to_string());
        error!(%location, message, backtrace, "panic");
    }));
    Ok(())
}

/// Whether output there may have colours: it is a terminal with colours, and `NO_COLOR` is not set.
pub fn has_colors(stream: &impl IsTerminal) -> bool {
    allows_colors(stream.is_terminal(), env::var_os("NO_COLOR").as_deref(), env::var_os("TERM").as_deref())
}

fn allows_colors(is_terminal: bool, no_color: Option<&OsStr>, term: Option<&OsStr>) -> bool {
    is_terminal && no_color.is_none_or(OsStr::is_empty) && term.is_none_or(|term| term != "dumb")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_checked() {
        for right in ["info", "debug", "info,vivace_ingester=debug", "warn,h2=error"] {
            let config = TelemetryConfig { log_level: right.to_owned(), ..TelemetryConfig::default() };
            assert_eq!(config.validate(), Ok(()), "{right}");
        }
        for (wrong, level) in
            [("info,x=loud", "loud"), ("verbose", "verbose"), ("info,", ""), ("inof,a=warn", "inof")]
        {
            let config = TelemetryConfig { log_level: wrong.to_owned(), ..TelemetryConfig::default() };
            let error = config.validate().unwrap_err().to_string();
            let expected =
                format!("VIVACE_LOG_LEVEL={wrong:?}: {level:?} is no level, expected one of off, error");
            assert!(error.starts_with(&expected), "{error}");
        }
    }

    #[test]
    fn retries_of_the_store_are_said_only_if_they_are_asked_for() {
        let of = |level: &str| {
            let config = TelemetryConfig { log_level: level.to_owned(), ..TelemetryConfig::default() };
            config.filter().to_string()
        };
        let lists = |filter: String, directive: &str| filter.split(',').any(|part| part == directive);
        assert!(lists(of("info"), "object_store=error") && lists(of("info"), "info"));
        let asked = of("info,object_store=debug");
        assert!(lists(asked.clone(), "object_store=debug") && !lists(asked, "object_store=error"));
    }

    #[test]
    fn settings_load_under_their_names() {
        let given = [("VIVACE_LOG_LEVEL", "debug"), ("VIVACE_LOG_FORMAT", "json")];
        let mut environment = crate::Environment::new(given.map(|(name, value)| (name.into(), value.into())));
        let config = environment
            .load(TelemetryConfig::PREFIX, TelemetryConfig::SETTINGS, TelemetryConfig::validate)
            .unwrap();
        assert_eq!((config.log_level.as_str(), config.log_format), ("debug", LogFormat::Json));
        environment.finish().unwrap();
    }

    #[test]
    fn colors_are_for_terminals_of_people_who_want_them() {
        let (xterm, dumb) = (Some(OsStr::new("xterm-256color")), Some(OsStr::new("dumb")));
        assert!(allows_colors(true, None, xterm) && allows_colors(true, Some(OsStr::new("")), None));
        assert!(!allows_colors(false, None, xterm));
        assert!(!allows_colors(true, Some(OsStr::new("1")), xterm));
        assert!(!allows_colors(true, None, dumb));
    }
}

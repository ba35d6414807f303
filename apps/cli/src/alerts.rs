//! `vivace alerts`: exports the alerts of a tenant as a file, and applies such a file.

use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Subcommand;
use vivace_api::alerts::NewAlerts;
use vivace_api::saved::AppliedAlerts;
use vivace_runtime::decode_text;

use super::Options;
use super::api::{Api, QUERY_API, print_indented};
use super::output::Output;
use super::terminal::{Line, Style, Terminal};

/// Maximum size of a file, as the server has it.
const FILE_BYTES_MAX: u64 = 2 << 20;

/// What to do with alerts.
#[derive(Clone, Debug, Subcommand)]
pub enum AlertsCommand {
    /// Prints all alerts as YAML.
    #[command(mut_arg("json", |json| json.hide(true)))]
    Export(Options),
    /// Saves the alerts of a YAML file. Each replaces the alert of its name.
    ///
    /// If one is wrong, none is saved. With access control, it needs the verbs `save` and `answer`.
    Apply {
        /// The file, or - for standard input.
        file: PathBuf,
        /// Also delete the alerts that the file does not have, even those made on the web page.
        #[arg(long)]
        prune: bool,
        #[command(flatten)]
        #[allow(missing_docs, reason = "flattened arguments have their own help")]
        options: Options,
    },
}

pub(super) async fn run(command: AlertsCommand, terminal: Terminal) -> Result<Output> {
    match command {
        AlertsCommand::Export(options) => {
            let api = Api::new(QUERY_API, &options)?;
            let file = api.get(&["api", "saved", "alerts"], &[], "application/yaml").await?;
            Ok(api.output(file.text(), None))
        }
        AlertsCommand::Apply { file, prune, options } => {
            apply(&Api::new(QUERY_API, &options)?, &file, prune, terminal).await
        }
    }
}

async fn apply(api: &Api, path: &Path, prune: bool, terminal: Terminal) -> Result<Output> {
    let text = read(path).with_context(|| format!("cannot read {}", crate::file::name(path)))?;
    let alerts = NewAlerts { alerts: None, file: Some(text), prune };
    let response = api.post(&["api", "save", "alerts"], &alerts).await?;

    let AppliedAlerts { created, changed, unchanged, deleted, warnings } = response.json()?;
    for warning in warnings {
        crate::print_error(&format!("vivace: {warning}"));
    }

    let mut out = String::new();
    if api.json {
        print_indented(&response)?;
        return Ok(api.output(out, None));
    }
    for (word, views) in
        [("created", created), ("changed", changed), ("unchanged", unchanged), ("deleted", deleted)]
    {
        for view in views {
            Line::styled(Style::Dim, &format!("{word:<11}"))
                .add(Style::Plain, &view.name)
                .wrap(11, terminal, &mut out);
        }
    }
    Ok(api.output(out, api.page(&["saved"], &Vec::new())))
}

fn read(path: &Path) -> Result<String> {
    let source: Box<dyn Read> = if path == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(path)?)
    };
    let mut bytes = Vec::new();
    source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    anyhow::ensure!(bytes.len() as u64 <= FILE_BYTES_MAX, "it has more than {} MiB", FILE_BYTES_MAX >> 20);

    Ok(decode_text(&bytes)?)
}

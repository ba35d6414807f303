//! `vivace status`: whether an installation is well, and what it stores.

use std::process::ExitCode;

use anyhow::Result;
use vivace_api::status::{PartitionStatus, Problem, StatusOverview};
use vivace_model::counted;

use crate::api::{Api, JSON, Parameters, print_indented};
use crate::terminal::{Line, Style, Terminal};

/// The exit code if something needs attention. A server that does not answer gives 1.
const CODE_PROBLEMS: u8 = 4;

pub(super) async fn run(api: &Api, terminal: Terminal) -> Result<ExitCode> {
    let response = api.get(&["api", "status", "overview"], &[], JSON).await?;
    let overview: StatusOverview = response.json()?;

    let printed = if api.json {
        print_indented(&response)?;
        ExitCode::SUCCESS
    } else {
        api.output(draw(&overview, terminal), api.page(&["status"], &Parameters::new())).print()?
    };
    Ok(if concerns(&overview).is_empty() { printed } else { CODE_PROBLEMS.into() })
}

/// What needs attention, the worst first.
fn concerns(overview: &StatusOverview) -> Vec<String> {
    let mut concerns: Vec<_> =
        overview.problems.iter().map(|Problem { name, message }| format!("{name}: {message}")).collect();

    concerns.extend(overview.disk.iter().filter_map(|disk| disk.warning.clone()));

    let refused = overview.refused_senders.iter().filter(|senders| !senders.harmless);
    concerns.extend(refused.map(|senders| format!("{} {}", senders.summary, senders.remedy)));
    concerns
}

fn draw(overview: &StatusOverview, terminal: Terminal) -> String {
    let concerns = concerns(overview);
    let gaps: Vec<_> =
        overview.missing.iter().filter(|gap| overview.prober_advice.as_ref() != Some(*gap)).collect();
    let verdict = match concerns.len() {
        0 if gaps.is_empty() => "All is well.".to_owned(),
        0 => "No problem is known, but some facts are missing.".to_owned(),
        count => format!("{}:", counted(count, "problem")),
    };

    let mut out = String::new();
    Line::styled(Style::Bold, &verdict).wrap(0, terminal, &mut out);
    for concern in &concerns {
        Line::styled(Style::Red, "● ").add(Style::Plain, concern).wrap(2, terminal, &mut out);
    }
    for gap in gaps {
        Line::styled(Style::Dim, "○ ").add(Style::Plain, gap).wrap(2, terminal, &mut out);
    }

    let mut facts =
        format!("Vivace {}, {}", overview.version, counted(overview.partitions.len(), "partition"));
    if let Some(classes) = &overview.blocks {
        let spans: u64 = classes.iter().map(|class| class.stored.spans).sum();
        let blocks: u64 = classes.iter().map(|class| class.stored.blocks).sum();
        facts += &format!(", {} in {}", counted(spans, "span"), counted(blocks, "block"));
    }
    out += &terminal.note(&facts);

    if overview.partitions.iter().any(has_unstored_records) {
        out += &terminal.note("New spans have arrived, and count here once they are in a block.");
    }
    out
}

fn has_unstored_records(partition: &PartitionStatus) -> bool {
    partition.log_end.zip(partition.stored_end).is_some_and(|(log_end, stored_end)| log_end > stored_end)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn drawn(answer: Value) -> String {
        draw(&serde_json::from_value(answer).unwrap(), Terminal::default())
    }

    #[test]
    fn all_is_well_without_a_prober_but_not_without_facts() {
        let answer = json!({
            "version": "1.0", "partitions": [{"owner": "a"}], "blocks": [{"blocks": 2, "spans": 30}],
            "missing": ["No prober."], "proberAdvice": "No prober.",
        });
        assert_eq!(drawn(answer), "All is well.\nVivace 1.0, 1 partition, 30 spans in 2 blocks\n");
        assert!(drawn(json!({"missing": ["No backlog."]})).starts_with("No problem is known"));
    }

    #[test]
    fn spans_that_are_only_in_the_log_are_mentioned() {
        for (stored_end, is_mentioned) in [(json!(0), true), (json!(5), false), (Value::Null, false)] {
            let text = drawn(json!({"partitions": [{"owner": "a", "logEnd": 5, "storedEnd": stored_end}]}));
            assert_eq!(text.contains("New spans have arrived"), is_mentioned, "{text}");
        }
    }

    #[test]
    fn problems_come_first() {
        let text = drawn(json!({"problems": [{"name": "store", "message": "down"}], "partitions": [{}]}));
        assert!(text.starts_with("1 problem:\n● store: down\nVivace"), "{text}");
    }
}

//! The tool `critical_path`.
//! Owns: its lines. Does not own: the path and its shares (vivace-trace), which the terminal has, too.

use vivace_query::{QueryError, compute};
use vivace_trace::OutlineFlags;
use vivace_trace::folding::{Share, shares};
use vivace_trace::outline::Outline;

use super::outline::{id_of, operation, remarks, title};
use crate::mcp::answer::ToolOutput;
use crate::mcp::arguments::Parameter;
use crate::mcp::call::{Call, TRACE_ID};
use crate::mcp::data::data;
use crate::mcp::measure::{duration, percent};
use crate::mcp::tool::Tool;

const LIMIT: Parameter = Parameter::count("limit", 8, 100, "Operations");
/// Memory for each span: its time, and an operation of its own.
const ROW_BYTES: usize = 128;
const SERVICES_MAX: usize = 8;
/// Time of the trace beyond the path is explained if it is more than this part of the path.
const BEYOND_ONE_IN: u64 = 10;

pub(super) const CRITICAL_PATH: Tool = Tool {
    name: "critical_path",
    description: "Where the time of a trace went: the operations that it waited for, without the time of their children \
                  and of what ran beside them. Only these can make it faster.",
    parameters: &[TRACE_ID, LIMIT],
    run: |call| Box::pin(critical_path(call)),
};

async fn critical_path(call: Call) -> Result<ToolOutput, QueryError> {
    let (lookup, limit) = (call.lookup().await?, call.arguments.number(LIMIT));
    let found = call.outline(&lookup, ROW_BYTES).await?;
    compute(move || {
        let found = &found;
        let outline = &found.value.data;
        let spans = outline.tree.spans();
        let path = &outline.critical_path;
        let all: u64 = path.iter().map(|section| section.end - section.start).sum();
        let mut answer = ToolOutput::new(&title(lookup.trace_id, outline), found.warnings.message());
        remarks(&mut answer, outline);
        let services = shares(path, |row| spans[row].data.service);
        let named = services.iter().take(SERVICES_MAX).map(|share| {
            let name = &outline.services[spans[share.most.1].data.service as usize];
            format!(", {} {}", data(name), percent(share.nanos, all))
        });
        let more = if services.len() > SERVICES_MAX { ", …" } else { "" };
        answer.add(&format!("The critical path takes {}{}{more}.", duration(all), named.collect::<String>()));
        let beyond = outline.time.end - outline.time.start - all;
        if beyond > all / BEYOND_ONE_IN {
            answer.add(&format!(
                "No root waited for the other {} of the trace; trace_outline shows them.",
                duration(beyond)
            ));
        }
        let operations = shares(path, |row| spans[row].data.operation());
        let shown = answer.add_all(operations.iter().take(limit).map(|share| line(outline, share, all)));
        if let rest @ [_, ..] = &operations[shown..] {
            let share = percent(rest.iter().map(|share| share.nanos).sum(), all);
            answer.leave_out(format!(
                "{} of {} operations, with {share} together; raise limit",
                rest.len(),
                operations.len()
            ));
        }
        Ok(answer)
    })
    .await
}

fn line(outline: &Outline, &Share { nanos, spans, most: (most, row) }: &Share, all: u64) -> String {
    let id = id_of(outline, row);
    let place = match spans {
        1 => format!("span {id}"),
        _ => format!("{spans} spans, most ({}) in {id}", duration(most)),
    };
    let error = if outline.flags(row) & OutlineFlags::ERROR == 0 { "" } else { " ERROR" };
    let caller =
        outline.tree.parent(row).map(|it| format!(", below {}", operation(outline, it))).unwrap_or_default();
    format!("{} {} {}: {place}{error}{caller}", percent(nanos, all), duration(nanos), operation(outline, row))
}

//! The tool `playbook`: many clients give their model neither prompts nor resources.

use std::future::ready;

use crate::mcp::answer::ToolOutput;
use crate::mcp::arguments::Parameter;
use crate::mcp::playbooks::{PLAYBOOKS, Playbook};
use crate::mcp::tool::Tool;

const NAMES: [&str; PLAYBOOKS.len()] =
    [PLAYBOOKS[0].name, PLAYBOOKS[1].name, PLAYBOOKS[2].name, PLAYBOOKS[3].name];
const NAME: Parameter = Parameter::one_of("name", &NAMES, "slow, errors, changes or traceql").required();

pub(super) const PLAYBOOK: Tool = Tool {
    name: "playbook",
    description: "Short steps for: why is this slow, why does this fail, what changed; and the syntax of TraceQL.",
    parameters: &[NAME],
    run: |call| {
        let playbook = call.arguments.text(NAME).and_then(Playbook::named).expect("arguments are checked");
        Box::pin(ready(Ok(ToolOutput::fixed(playbook.text))))
    },
};

//! The reasons of conditions and Events.

use api::Reason;

use super::markdown::{code, table};
use super::publish;

#[test]
fn page_is_current() {
    let mut page = "# Reasons

Each [condition](../on-call/troubleshooting.md#conditions) and Event of a Weir resource has one of these reasons. Its message has the details.
"
    .to_owned();
    let all = Vec::from_iter(Reason::all().map(|reason| (reason, reason.explanation())));
    for group in all.chunk_by(|a, b| a.1.group == b.1.group) {
        let rows = group.iter().map(|(reason, it)| {
            let runbook = it.runbook.map(|page| format!(" [Details](../{page})"));
            let action = it.remedy.unwrap_or("None").to_owned() + &runbook.unwrap_or_default();
            [code(reason.as_str()), it.cause.to_owned(), action]
        });
        page += &format!(
            "\n## {}\n\n{}",
            group[0].1.group,
            table(["Reason", "Meaning", "Action"], rows)
        );
    }
    publish("reasons", "operator/api/src/reason.rs", &page);
}

//! A plan as it is printed.

use std::fmt::{self, Display, Formatter};

use indicatif::{HumanBytes, HumanCount};

use super::{Method, Plan};

/// The name of a method, and the lines that explain it.
fn describe(method: &Method) -> (&'static str, Vec<String>) {
    match method {
        Method::Live => ("live", vec![]),
        Method::Backup(reason) => ("backup", vec![format!("reason: {reason}")]),
        Method::Finish => (
            "finish",
            vec!["note: its cut-over is unfinished: run with --cut-over".to_owned()],
        ),
        Method::Done => ("done", vec![]),
        Method::NeedsLink => (
            "blocked",
            vec!["reason: the target cannot reach the source; see below".to_owned()],
        ),
        Method::Blocked { reason, remedy } => (
            "blocked",
            vec![format!("reason: {reason}"), format!("remedy: {remedy}")],
        ),
    }
}

impl Display for Plan {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if !self.mqtt_streams.is_empty() {
            writeln!(
                f,
                "Skipping {}: MQTT sessions, queued and retained messages are not migrated.\n",
                self.mqtt_streams.join(", ")
            )?;
        }
        if self.steps.is_empty() {
            return writeln!(f, "No streams to migrate.");
        }
        let names = self.steps.iter().map(|step| step.name.chars().count());
        let width = names.fold("STREAM".len(), usize::max);
        let row = |f: &mut Formatter<'_>, [name, method, messages, size, consumers]: [&str; 5]| {
            writeln!(
                f,
                "{name:<width$}  {method:<7}  {messages:>13}  {size:>11}  {consumers:>9}"
            )
        };
        row(f, ["STREAM", "METHOD", "MESSAGES", "SIZE", "CONSUMERS"])?;
        for step in &self.steps {
            let (method, details) = describe(&step.method);
            let messages = HumanCount(step.state.messages).to_string();
            let size = HumanBytes(step.state.bytes).to_string();
            row(
                f,
                [
                    &step.name,
                    method,
                    &messages,
                    &size,
                    &step.consumers.to_string(),
                ],
            )?;
            for detail in details {
                writeln!(f, "  {detail}")?;
            }
            for note in &step.notes {
                writeln!(f, "  note: {note}")?;
            }
        }
        if self
            .steps
            .iter()
            .any(|step| matches!(step.method, Method::Backup(_)))
        {
            writeln!(
                f,
                "\nStreams that move by backup are copied at the cut-over, and take no publishes meanwhile."
            )?;
        }
        if self
            .steps
            .iter()
            .any(|step| step.method == Method::NeedsLink)
        {
            self.link_remedy(f)?;
        }
        Ok(())
    }
}

impl Plan {
    /// The rows of the table, for programs.
    pub fn summary(&self) -> Vec<serde_json::Value> {
        let rows = self.steps.iter().map(|step| {
            let (method, details) = describe(&step.method);
            serde_json::json!({
                "name": step.name, "method": method, "details": details, "notes": step.notes,
                "messages": step.state.messages, "bytes": step.state.bytes, "consumers": step.consumers,
            })
        });
        rows.collect()
    }

    fn link_remedy(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(
            "
A live move needs a leafnode link between the two accounts (not the system account).
On the source's servers, unless they have a leafnode port already (needs a restart):

  leafnodes { port: 7422 }
",
        )?;
        if let Some(domain) = &self.mapped_domain {
            write!(
                f,
                "
In the source's account, or at the top level if it has no accounts (reload; if the link is already up, reconnect it):

  mappings {{ \"$JS.{domain}.API.>\": \"$JS.API.>\" }}

With JWT accounts: nsc add mapping --from '$JS.{domain}.API.>' --to '$JS.API.>' && nsc push
"
            )?;
        }
        f.write_str(
            "
On the target's servers, with a user of the source's account (or `credentials: FILE`) and the target's account:

  leafnodes { remotes: [{ url: \"nats-leaf://USER:PASSWORD@SOURCE_HOST:7422\", account: ACCOUNT }] }

Or pass --offline to move everything by backup.
",
        )
    }
}

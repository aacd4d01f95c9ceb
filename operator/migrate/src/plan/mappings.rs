//! The mappings that a source still lacks, as they are printed.

use std::fmt::{self, Display, Formatter};

use anyhow::{Result, ensure};
use serde_json::{Map, Value, json};

use super::{Method, Plan, Step};
use crate::redirect;
use crate::survey::Link;

/// Prints nothing if the source has all of them.
pub struct MissingMappings(Vec<(String, String)>);

impl Plan {
    /// For the streams that were cut over when the plan was made.
    pub fn missing_mappings(&self) -> MissingMappings {
        MissingMappings::of(self.steps.iter().filter(|it| it.method == Method::Done))
    }

    /// For all streams, once the plan has been carried out.
    pub fn missing_mappings_after_cut_over(&self) -> MissingMappings {
        MissingMappings::of(self.steps.iter())
    }

    /// Whether the target reaches the source. Only then can the source's watchers be ended.
    pub fn is_linked(&self) -> bool {
        self.link != Link::Missing
    }

    /// # Errors
    /// Which streams are not cut over, or can still be read on the source.
    pub fn check_source_closed(&self) -> Result<()> {
        let names = |is_open: fn(&Step) -> bool| {
            let open = self.steps.iter().filter(|step| is_open(step));
            Vec::from_iter(open.map(|step| step.name.as_str())).join(", ")
        };
        let unmoved = names(|step| step.method != Method::Done);
        ensure!(
            unmoved.is_empty(),
            "these streams are not cut over: {unmoved}; run with --cut-over first"
        );
        let readable = names(|step| !step.is_redirected());
        ensure!(
            readable.is_empty(),
            "the source still serves outdated reads of {readable}; add the mappings, reload, and run again"
        );
        Ok(())
    }
}

impl MissingMappings {
    fn of<'a>(steps: impl Iterator<Item = &'a Step>) -> MissingMappings {
        let open = steps.filter(|step| !step.is_redirected());
        let mappings = open.flat_map(|step| redirect::source_mappings(&step.name));
        MissingMappings(mappings.collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// For programs: the destination of each subject, by side, or null.
    pub fn summary(&self) -> Value {
        let object = |mappings: &[(String, String)]| -> Map<String, Value> {
            let entries = mappings.iter().cloned();
            entries.map(|(from, to)| (from, Value::from(to))).collect()
        };
        match self.is_empty() {
            true => Value::Null,
            false => {
                json!({"source": object(&self.0), "target": object(&redirect::target_mappings())})
            }
        }
    }
}

impl Display for MissingMappings {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return Ok(());
        }
        f.write_str(
            "Clients of the source can still read its outdated messages. These mappings stop that, and lead them
over the link to the target. Add them to those of the account, on every server, and reload.

On the target:

",
        )?;
        write_block(f, &redirect::target_mappings())?;
        f.write_str("\nOn the source:\n\n")?;
        write_block(f, &self.0)?;
        f.write_str("\nWith JWT accounts: nsc add mapping --from SUBJECT --to DESTINATION for each, then nsc push\n\n")
    }
}

fn write_block(f: &mut Formatter<'_>, mappings: &[(String, String)]) -> fmt::Result {
    writeln!(f, "  mappings {{")?;
    for (from, to) in mappings {
        writeln!(f, "    {}: {}", json!(from), json!(to))?;
    }
    writeln!(f, "  }}")
}

//! What a server that runs has to do to run with another configuration.
//!
//! [`Options::reload_into`] compares two configurations. It either finds an option that no running
//! server can change, and then nothing of the new configuration applies, or it names what changes.

use std::collections::BTreeSet;

use crate::options::Options;
use crate::table::{self, Changes, Reload};

pub use crate::table::{Change, Part};

/// Everything that changes, in the order in which the log tells it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    pub changes: Vec<Change>,
}

impl Plan {
    pub fn parts(&self) -> BTreeSet<Part> {
        self.changes.iter().map(|change| change.part).collect()
    }
}

/// An option that only a restart can change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NotReloadable(String);

impl Options {
    /// How a server that runs with these options gets to run with `new`, both as they were read.
    pub fn reload_into(&self, new: &Options) -> Result<Plan, NotReloadable> {
        if let Some(reason) = crate::unserved::find(new) {
            return Err(NotReloadable(reason));
        }
        let mut old = self.clone();
        if !(self.jetstream.enabled && new.jetstream.enabled) {
            // What does not run follows no options, and begins with any.
            old.jetstream = new.jetstream.clone();
            old.jetstream.enabled = self.jetstream.enabled;
        }
        let changes = compare(&old, new).map_err(NotReloadable)?;
        check_fixed(old, new).map_err(NotReloadable)?;
        Ok(Plan { changes })
    }
}

/// The log lines of the options that a reload can change.
fn compare(old: &Options, new: &Options) -> Result<Vec<Change>, String> {
    let mut changes = Changes::default();
    for row in table::rows() {
        let differs = (row.field.differs)(old, new);
        match row.reload {
            Reload::Logged(part, line) if differs => changes.add(part, line(new)),
            Reload::Named(part, line) if differs => changes.add_once(part, line),
            Reload::Compared(compare) => compare(old, new, &mut changes),
            Reload::Checked(check) => check(old, new, &mut changes)?,
            Reload::Logged(..)
            | Reload::Named(..)
            | Reload::Silent
            | Reload::Indirect
            | Reload::Fixed(..)
            | Reload::FixedUnnamed => {}
        }
    }
    Ok(changes.0)
}

/// Takes over every value that a running server can change, and refuses what differs after that.
/// So a field without a row is refused too.
fn check_fixed(old: Options, new: &Options) -> Result<(), String> {
    // These describe the file, and are not options.
    let mut reached = Options {
        config_file: new.config_file.clone(),
        config_digest: new.config_digest.clone(),
        unserved: new.unserved.clone(),
        warnings: new.warnings.clone(),
        ..old
    };
    for row in table::rows() {
        match row.reload {
            Reload::Fixed(name, show) if show(&reached) != show(new) => {
                return Err(table::refusal(name, &show(&reached), &show(new)));
            }
            Reload::Fixed(..) | Reload::FixedUnnamed => {}
            Reload::Logged(..)
            | Reload::Named(..)
            | Reload::Compared(_)
            | Reload::Checked(_)
            | Reload::Silent
            | Reload::Indirect => (row.field.copy)(&mut reached, new),
        }
    }
    if reached != *new {
        return Err("config reload not supported for one of the changed options".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests;

//! Whether what accounts import is exported to them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Reader, subject};
use crate::Position;
use crate::options::{Account, Export, Import, Options, ResponseKind, ShareKind};

/// An export or import and where it was written.
pub struct Shared {
    pub account: String,
    pub position: Position,
    pub item: Item,
}

pub enum Item {
    Export(Export),
    Import(Import),
}

/// What accounts import, up to some place in the file.
type Imported<'o> = BTreeMap<&'o str, Vec<&'o Import>>;

pub fn check(reader: &mut Reader<'_>, options: &Options) {
    let shared = std::mem::take(&mut reader.shared);
    let mut imported = Imported::new();
    for shared in &shared {
        let result = match &shared.item {
            Item::Export(export) => check_export(export, options),
            Item::Import(import) => {
                let result = check_import(&shared.account, import, options, &imported);
                imported.entry(&shared.account).or_default().push(import);
                result
            }
        };
        if let Err(reason) = result {
            reader.problem(&shared.position, reason);
        }
    }
}

fn kind_name(kind: ShareKind) -> &'static str {
    match kind {
        ShareKind::Stream => "stream",
        ShareKind::Service => "service",
    }
}

fn account<'o>(name: &str, options: &'o Options) -> Option<&'o Account> {
    options.accounts.iter().find(|account| account.name == name)
}

fn check_export(export: &Export, options: &Options) -> Result<(), String> {
    let kind = kind_name(export.kind);
    for name in export.accounts.iter().flatten() {
        if account(name, options).is_none() {
            return Err(format!("{name:?} account not defined for {kind} export"));
        }
    }
    let reason = if export.latency.is_none() {
        return Ok(());
    } else if options.no_system_account {
        "system account not setup"
    } else if export.response_type != ResponseKind::Singleton {
        "bad service response type, it has to be singleton"
    } else {
        return Ok(());
    };
    Err(format!(
        "Error adding service latency sampling for {:?}: {reason}",
        export.subject
    ))
}

fn check_import<'o>(
    importer: &'o str,
    import: &Import,
    options: &'o Options,
    imported: &Imported<'o>,
) -> Result<(), String> {
    let kind = kind_name(import.kind);
    let Some(exporter) = account(&import.account, options) else {
        return Err(format!(
            "{:?} account not defined for {kind} import",
            import.account
        ));
    };
    if !is_allowed(importer, import, exporter) {
        return Err(format!(
            "Error adding {kind} import {:?}: {kind} import not authorized",
            import.subject
        ));
    }
    // An account may import what it exports itself, under the same name even.
    if exporter.name == importer {
        return Ok(());
    }
    let local = local_subject(import);
    let mut names = vec![local.as_str()];
    if import.kind == ShareKind::Stream {
        names.push(&import.subject);
    }
    let search = Search {
        kind: import.kind,
        options,
        imported,
    };
    let mut visited = BTreeSet::from([importer]);
    if names
        .iter()
        .any(|name| search.is_cycle(exporter, name, &mut visited))
    {
        return Err(format!(
            "Error adding {kind} import {:?}: import forms a cycle",
            import.subject
        ));
    }
    Ok(())
}

/// A search for imports that form a cycle.
///
/// nats-server follows the names that importing accounts give, also where the next one has another name for the same, and
/// each import is judged by those before it. What it accepts has to start here, too; messages that go in a circle after all
/// are stopped on their way.
struct Search<'s, 'o> {
    kind: ShareKind,
    options: &'o Options,
    imported: &'s Imported<'o>,
}

impl<'o> Search<'_, 'o> {
    /// Whether what is taken from `exporter` comes, through its own imports, from an account that is
    /// waiting for it. Every account is visited once at most, so this ends.
    fn is_cycle(&self, exporter: &'o Account, name: &str, visited: &mut BTreeSet<&'o str>) -> bool {
        let exports =
            |export: &Export| export.kind == self.kind && subject::covers(&export.subject, name);
        if self.kind == ShareKind::Stream && !exporter.exports.iter().any(exports) {
            return false;
        }
        visited.insert(&exporter.name);
        let imports = self.imported.get(exporter.name.as_str());
        let mut imports = imports.into_iter().flatten();
        let found = imports.any(|import| {
            let local = local_subject(import);
            let met = match self.kind {
                ShareKind::Stream => &local,
                ShareKind::Service => &import.subject,
            };
            if import.kind != self.kind || !subject::overlap(met, name) {
                return false;
            }
            let next = match subject::covers(name, &local) {
                true => &local,
                false => name,
            };
            visited.contains(import.account.as_str())
                || account(&import.account, self.options)
                    .is_some_and(|account| self.is_cycle(account, next, visited))
        });
        visited.remove(exporter.name.as_str());
        found
    }
}

/// Where an import appears in the account that imports it.
fn local_subject(import: &Import) -> String {
    match (&import.prefix, &import.to) {
        (Some(prefix), _) => format!("{prefix}.{}", import.subject),
        // Mapped tokens can be anything.
        (None, Some(to)) => to
            .split('.')
            .map(|token| {
                if token.starts_with('$') || token.contains("{{") {
                    "*"
                } else {
                    token
                }
            })
            .collect::<Vec<_>>()
            .join("."),
        (None, None) => import.subject.clone(),
    }
}

/// Whether an account may import this: the export of exactly its subject decides, or else any.
fn is_allowed(importer: &str, import: &Import, exporter: &Account) -> bool {
    let exports = exporter.exports.iter();
    let mut exports = exports.filter(|export| export.kind == import.kind);
    let allows = |export: &Export| is_for(export, importer, &import.subject);
    let covers = |export: &Export| subject::covers(&export.subject, &import.subject);
    match exports
        .clone()
        .find(|export| export.subject == import.subject)
    {
        Some(exact) => allows(exact),
        None => exports.any(|export| covers(export) && allows(export)),
    }
}

/// Whether an export is for this account: public, naming it, or holding its name in the subject.
fn is_for(export: &Export, importer: &str, subject: &str) -> bool {
    if let Some(position) = export.account_token_position {
        let index = usize::try_from(position).unwrap_or(usize::MAX);
        return subject.split('.').nth(index.saturating_sub(1)) == Some(importer);
    }
    match &export.accounts {
        Some(accounts) if !accounts.is_empty() => accounts.iter().any(|name| name == importer),
        _ => true,
    }
}

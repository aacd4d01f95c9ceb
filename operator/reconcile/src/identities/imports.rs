//! Decides which imports an account may have. Only the operator signs accounts, so an import that it omits has no effect.

use api::account::{Export, Importer};
use api::{Account, ManagementPolicy, ResourceId};
use identity::jwt::{AccountClaims, Import};

use super::{Error, Registry, access};
use crate::set::account_id;
use crate::validate::export_kind;

/// The importing account.
#[derive(Clone, Copy)]
pub(super) struct Applicant<'a> {
    pub(super) id: &'a ResourceId,
    pub(super) key: &'a str,
    /// The imports that it has on the brokers.
    pub(super) existing: &'a [Import],
}

#[derive(PartialEq)]
pub(super) enum Decision {
    Allowed,
    /// No export matches the import yet. It is omitted, because it would gain access to a restricted export
    /// as soon as one is added.
    Dormant,
    Refused(String),
}

/// Decides whether an import is allowed. The exporter is identified by its key, whether the spec has a key or a reference.
pub(super) async fn decide(
    registry: Registry<'_>,
    applicant: Applicant<'_>,
    import: &Import,
) -> Result<Decision, Error> {
    let Some(id) = registry.resource_of(&import.account).await? else {
        return Ok(match registry.lookup(&import.account).await? {
            Some(_) => Decision::Allowed,
            None => Decision::Dormant,
        });
    };
    let is_same = |other: &Import| {
        (&other.account, &other.subject, &other.r#type)
            == (&import.account, &import.subject, &import.r#type)
    };
    Ok(
        match access::account(registry.resources, &id, &import.account) {
            Some(exporter) => by_rules((&id, &exporter), applicant, import),
            None if applicant.existing.iter().any(is_same) => Decision::Allowed,
            None => Decision::Refused(format!(
                "{id} no longer manages the account that exports {}, so new imports are rejected; recreate \
                 that Account",
                import.subject
            )),
        },
    )
}

/// The imports in `served`, the claims that the brokers hold, that the account may no longer have.
pub(super) async fn withdrawn(
    registry: Registry<'_>,
    id: &ResourceId,
    served: &AccountClaims,
) -> Result<Vec<Import>, Error> {
    let applicant = Applicant {
        id,
        key: &served.subject,
        existing: &served.body.imports,
    };
    let mut withdrawn = Vec::new();
    for import in applicant.existing {
        if decide(registry, applicant, import).await? != Decision::Allowed {
            withdrawn.push(import.clone());
        }
    }
    Ok(withdrawn)
}

fn by_rules(
    (id, exporter): (&ResourceId, &Account),
    applicant: Applicant<'_>,
    import: &Import,
) -> Decision {
    let covers = |export: &&Export| {
        export_kind(export.type_) == import.r#type
            && subject::is_subset(import.subject.as_bytes(), export.subject.as_bytes())
    };
    let namespace = &applicant.id.namespace;
    let is_applicant = |importer: &Importer| {
        let named = importer.account_ref.as_ref();
        named.is_some_and(|named| account_id(&id.namespace, named) == *applicant.id)
            || importer.account_key.as_deref() == Some(applicant.key)
            || importer.from_namespace.as_ref() == Some(namespace)
    };
    let exports: Vec<&Export> = exporter.spec.exports.iter().filter(covers).collect();
    let lists: Vec<_> = exports
        .iter()
        .flat_map(|export| &export.importers)
        .collect();
    if !lists.iter().all(|list| list.iter().any(is_applicant)) {
        return Decision::Refused(format!(
            "{id} does not export {} to {}; add this Account to the export's importers",
            import.subject, applicant.id
        ));
    }
    if lists.is_empty() && !exporter.allows(namespace) {
        return Decision::Refused(format!(
            "{id} does not allow namespace {namespace}; add it to the export's importers or to that Account's \
             allowedNamespaces"
        ));
    }
    // Unless the exporter's management policy is `Full`, the brokers may have exports that its resource does not list.
    match exports.is_empty() && exporter.spec.management_policy == ManagementPolicy::Full {
        true => Decision::Dormant,
        false => Decision::Allowed,
    }
}

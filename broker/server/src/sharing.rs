//! Converts the imports and exports of accounts, from the configuration and from claims.

use std::time::Duration;

use identity::jwt::{self, AccountClaims, ActivationClaims};
use settings::options;
use settings::placeholders::{self, Scope};
use sockets::{Access, Export, Import, Latency, ResponseKind, Sampling, ShareKind, Sharing};

/// The subjects on which an account's clients reach the services it imports.
pub fn imported_services(sharing: &Sharing) -> Vec<String> {
    let imports = sharing.imports.iter();
    imports
        .filter(|import| import.kind == ShareKind::Service)
        .map(|import| import.local.as_ref().unwrap_or(&import.subject).clone())
        .collect()
}

/// The imports and exports of a configured account.
pub fn configured(account: &options::Account) -> Sharing {
    Sharing {
        exports: account.exports.iter().map(configured_export).collect(),
        imports: account.imports.iter().map(configured_import).collect(),
        expires_at_s: None,
    }
}

fn configured_export(export: &options::Export) -> Export {
    let access = match (export.account_token_position, &export.accounts) {
        (Some(position), _) => Access::TokenPosition(position),
        (None, Some(names)) if !names.is_empty() => Access::Accounts(names.clone()),
        _ => Access::Public,
    };
    Export {
        kind: export.kind,
        subject: export.subject.clone(),
        access,
        responses: export.response_type,
        response_threshold: export
            .response_threshold
            .unwrap_or(Export::RESPONSE_THRESHOLD),
        latency: export.latency.clone(),
        allow_trace: export.allow_trace,
    }
}

fn configured_import(import: &options::Import) -> Import {
    let local = match (&import.prefix, &import.to) {
        (Some(prefix), _) => Some(prefixed(prefix, &import.subject)),
        (None, to) => to.clone(),
    };
    Import {
        kind: import.kind,
        account: import.account.clone(),
        local: local.filter(|local| *local != import.subject),
        subject: import.subject.clone(),
        share: import.share,
        allow_trace: import.allow_trace,
        activation: None,
    }
}

fn prefixed(prefix: &str, subject: &str) -> String {
    format!("{}.{subject}", prefix.trim_end_matches('.'))
}

/// The imports and exports in an account's claims.
pub fn claimed(claims: &AccountClaims) -> Sharing {
    let exports = claims.body.exports.iter();
    let imports = claims.body.imports.iter();
    Sharing {
        exports: exports
            .map(|export| claimed_export(claims, export))
            .collect(),
        imports: imports
            .filter_map(|import| claimed_import(claims, import))
            .collect(),
        expires_at_s: claims.expires_at_s,
    }
}

fn claimed_export(claims: &AccountClaims, export: &jwt::Export) -> Export {
    let access = match u32::try_from(export.account_token_position) {
        Ok(position @ 1..) => Access::TokenPosition(position),
        _ if export.token_req => Access::Activation {
            signers: claims
                .signers()
                .filter(|key| claims.signer(key).is_some())
                .map(str::to_owned)
                .collect(),
            revocations: export.revocations.clone(),
        },
        _ => Access::Public,
    };
    let threshold = u64::try_from(export.response_threshold).ok();
    let responses = match export.response_type.to_ascii_lowercase().as_str() {
        "stream" => ResponseKind::Stream,
        "chunked" => ResponseKind::Chunked,
        _ => ResponseKind::Singleton,
    };
    // Latency is measured only for services with a single response.
    let latency = export.service_latency.as_ref();
    let latency = latency.filter(|_| responses == ResponseKind::Singleton);
    Export {
        kind: claimed_kind(export.r#type),
        subject: expanded(&export.subject, Scope::Account(&claims.subject)),
        access,
        responses,
        response_threshold: threshold
            .filter(|nanoseconds| *nanoseconds > 0)
            .map_or(Export::RESPONSE_THRESHOLD, Duration::from_nanos),
        latency: latency.map(|latency| Latency {
            sampling: match latency.sampling {
                jwt::Sampling::Percent(percent) => Sampling::Percent(percent),
                jwt::Sampling::Headers => Sampling::Headers,
            },
            subject: latency.results.clone(),
        }),
        allow_trace: export.allow_trace,
    }
}

/// `None` if the import's activation token cannot be decoded.
fn claimed_import(claims: &AccountClaims, import: &jwt::Import) -> Option<Import> {
    let activation = match import.token.as_str() {
        "" => None,
        token => match ActivationClaims::decode(token) {
            Ok(activation) => Some(activation),
            Err(error) => {
                tracing::warn!(account = claims.subject, subject = import.subject, %error, "ignoring import: cannot decode its activation token");
                return None;
            }
        },
    };
    let kind = claimed_kind(import.r#type);
    let older = Some(&import.to).filter(|to| !to.is_empty());
    let (subject, local) = match (kind, older) {
        _ if !import.local_subject.is_empty() => {
            (&import.subject, Some(import.local_subject.clone()))
        }
        (ShareKind::Stream, Some(prefix)) => {
            (&import.subject, Some(prefixed(prefix, &import.subject)))
        }
        // In the older notation a service's import names the importer's subject first.
        (ShareKind::Service, Some(to)) => (to, Some(import.subject.clone())),
        (_, None) => (&import.subject, None),
    };
    let scope = Scope::Import {
        account: &claims.subject,
        from: &import.account,
    };
    let subject = expanded(subject, scope);
    let local = local.map(|local| expanded(&local, scope));
    Some(Import {
        kind,
        account: import.account.clone(),
        local: local.filter(|local| *local != subject),
        subject,
        share: import.share,
        allow_trace: import.allow_trace,
        activation,
    })
}

/// A subject of an account JWT with its account hash placeholders resolved.
pub fn expanded(subject: &str, scope: Scope<'_>) -> String {
    placeholders::expand(subject, scope).unwrap_or_else(|error| {
        tracing::warn!(
            ?scope,
            error,
            "cannot resolve a placeholder in an account JWT"
        );
        subject.to_owned()
    })
}

fn claimed_kind(kind: jwt::ExportKind) -> ShareKind {
    match kind {
        jwt::ExportKind::Stream => ShareKind::Stream,
        jwt::ExportKind::Service => ShareKind::Service,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_older_notation_of_claims_means_the_same() {
        let mut claims = AccountClaims::new("A");
        let import = |kind, subject: &str, to: &str, local: &str| jwt::Import {
            r#type: kind,
            account: "B".to_owned(),
            subject: subject.to_owned(),
            to: to.to_owned(),
            local_subject: local.to_owned(),
            ..jwt::Import::default()
        };
        claims.body.imports = vec![
            import(jwt::ExportKind::Stream, "ev.>", "from.b", ""),
            import(jwt::ExportKind::Stream, "ev.>", "", "from.b.ev.>"),
            import(jwt::ExportKind::Service, "local", "req", ""),
            import(jwt::ExportKind::Service, "req", "", "local"),
            import(jwt::ExportKind::Service, "req", "", ""),
        ];
        let sharing = claimed(&claims);
        let named: Vec<_> = sharing
            .imports
            .iter()
            .map(|import| (import.subject.as_str(), import.local.as_deref()))
            .collect();
        assert_eq!(
            named,
            [
                ("ev.>", Some("from.b.ev.>")),
                ("ev.>", Some("from.b.ev.>")),
                ("req", Some("local")),
                ("req", Some("local")),
                ("req", None),
            ]
        );
    }

    #[test]
    fn an_import_with_an_invalid_activation_token_is_left_out() {
        let mut claims = AccountClaims::new("A");
        claims.body.imports = vec![jwt::Import {
            subject: "req".to_owned(),
            token: "no token".to_owned(),
            ..jwt::Import::default()
        }];
        assert_eq!(claimed(&claims).imports, []);
    }
}

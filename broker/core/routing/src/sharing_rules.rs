//! The exports and imports that accounts define, and whether an import is authorized.

pub(crate) mod definitions;

use std::time::Duration;

use identity::jwt::{ActivationClaims, Revocations};
pub use settings::options::{Latency, ResponseKind, Sampling, ShareKind};

/// The exports and imports of one account.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sharing {
    pub exports: Vec<Export>,
    pub imports: Vec<Import>,
    /// The Unix time, in seconds, at which the account expires. From then on it neither exports nor imports.
    pub expires_at_s: Option<i64>,
}

/// Subjects other accounts may use.
#[derive(Clone, Debug, PartialEq)]
pub struct Export {
    pub kind: ShareKind,
    pub subject: String,
    pub access: Access,
    pub responses: ResponseKind,
    /// The timeout for a response, or for its next part.
    pub response_threshold: Duration,
    pub latency: Option<Latency>,
    /// The trace of a request continues into this account.
    pub allow_trace: bool,
}

/// The accounts that may import.
#[derive(Clone, Debug, PartialEq)]
pub enum Access {
    Public,
    Accounts(Vec<String>),
    /// This token of the subject, counted from 1, must be the importing account.
    TokenPosition(u32),
    /// Accounts with an unrevoked activation token signed by one of these keys.
    Activation {
        signers: Vec<String>,
        revocations: Revocations,
    },
}

/// Subjects of another account that an account uses.
#[derive(Clone, Debug, PartialEq)]
pub struct Import {
    pub kind: ShareKind,
    /// The exporting account.
    pub account: String,
    /// As the exporting account names them.
    pub subject: String,
    /// As the importing account names them, if it does otherwise; see [`subject::Renaming`].
    pub local: Option<String>,
    /// The exporter receives the requester's details.
    pub share: bool,
    /// The trace of an exporter's message continues into this account.
    pub allow_trace: bool,
    /// The activation token for a private export, with its signature already verified.
    pub activation: Option<ActivationClaims>,
}

impl Export {
    /// The response timeout unless the export sets one.
    pub const RESPONSE_THRESHOLD: Duration = Duration::from_secs(120);

    /// Whether `importer` may use `import`, which names this export's account, at this time (Unix
    /// seconds).
    pub fn allows(&self, importer: &str, import: &Import, now_s: i64) -> bool {
        self.kind == import.kind
            && subject::is_subset(import.subject.as_bytes(), self.subject.as_bytes())
            && self.access.allows(importer, import, now_s)
    }
}

impl Access {
    fn allows(&self, importer: &str, import: &Import, now_s: i64) -> bool {
        match self {
            Access::Public => true,
            Access::Accounts(names) => names.iter().any(|name| name == importer),
            Access::TokenPosition(position) => {
                let index = (*position as usize).checked_sub(1);
                let token = index.and_then(|index| import.subject.split('.').nth(index));
                token == Some(importer)
            }
            Access::Activation {
                signers,
                revocations,
            } => import.activation.as_ref().is_some_and(|proof| {
                signers.contains(&proof.issuer)
                    && proof.subject == importer
                    && proof.is_valid_at(now_s)
                    && !revocations.covers(importer, proof.issued_at_s)
                    && subject::is_subset(
                        import.subject.as_bytes(),
                        proof.body.import_subject.as_bytes(),
                    )
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{definitions::Definitions, *};

    fn export(subject: &str, access: Access) -> Export {
        Export {
            kind: ShareKind::Service,
            subject: subject.to_owned(),
            access,
            responses: ResponseKind::Singleton,
            response_threshold: Export::RESPONSE_THRESHOLD,
            latency: None,
            allow_trace: false,
        }
    }

    fn import(subject: &str) -> Import {
        Import {
            kind: ShareKind::Service,
            account: "B".to_owned(),
            subject: subject.to_owned(),
            local: None,
            share: false,
            allow_trace: false,
            activation: None,
        }
    }

    #[test]
    fn an_import_is_part_of_an_export_of_its_kind() {
        let export = export("req.*", Access::Public);
        assert!(export.allows("A", &import("req.a"), 0));
        assert!(export.allows("A", &import("req.*"), 0));
        assert!(!export.allows("A", &import("req.>"), 0));
        let stream = Import {
            kind: ShareKind::Stream,
            ..import("req.a")
        };
        assert!(!export.allows("A", &stream, 0));
    }

    #[test]
    fn private_exports_are_for_the_named() {
        let listed = export("req", Access::Accounts(vec!["A".to_owned()]));
        assert!(listed.allows("A", &import("req"), 0));
        assert!(!listed.allows("C", &import("req"), 0));
        let by_token = export("req.*.x", Access::TokenPosition(2));
        assert!(by_token.allows("A", &import("req.A.x"), 0));
        assert!(!by_token.allows("A", &import("req.C.x"), 0));
        assert!(!by_token.allows("A", &import("req.*.x"), 0));
    }

    #[test]
    fn an_activation_proves_what_it_says_until_it_ends() {
        let access = |revoked: Option<i64>| Access::Activation {
            signers: vec!["KEY".to_owned()],
            revocations: Revocations(revoked.map(|at| ("A".to_owned(), at)).into_iter().collect()),
        };
        let mut claims = ActivationClaims::new("A");
        claims.issuer = "KEY".to_owned();
        claims.issued_at_s = 10;
        claims.expires_at_s = Some(100);
        claims.body.import_subject = "req.>".to_owned();
        let with_proof = Import {
            activation: Some(claims.clone()),
            ..import("req.a")
        };
        let open = export("req.*", access(None));
        assert!(open.allows("A", &with_proof, 50));
        assert!(!open.allows("A", &import("req.a"), 50));
        assert!(!open.allows("C", &with_proof, 50));
        assert!(!open.allows("A", &with_proof, 101));
        assert!(!export("req.*", access(Some(10))).allows("A", &with_proof, 50));
        assert!(export("req.*", access(Some(9))).allows("A", &with_proof, 50));
        claims.issuer = "STRANGER".to_owned();
        let forged = Import {
            activation: Some(claims),
            ..import("req.a")
        };
        assert!(!open.allows("A", &forged, 50));
    }

    #[test]
    fn an_activation_is_checked_again_only_when_it_begins_or_ends() {
        let mut claims = ActivationClaims::new("A");
        (claims.not_before_s, claims.expires_at_s) = (Some(10), Some(100));
        let imports = vec![Import {
            activation: Some(claims),
            ..import("req")
        }];
        let mut definitions = Definitions::default();
        definitions.set(
            "A",
            Sharing {
                imports,
                ..Sharing::default()
            },
        );
        let due =
            [9, 11, 99, 100, 101, 200, 50].map(|now_s| definitions.take_transitions(now_s).len());
        assert_eq!(due, [0, 1, 0, 1, 1, 0, 1]);
        definitions.set("A", Sharing::default());
        assert!(definitions.take_transitions(200).is_empty());
    }

    #[test]
    fn an_import_ends_while_either_account_is_expired() {
        for expiring in ["A", "B"] {
            let mut definitions = Definitions::default();
            let exporter = Sharing {
                exports: vec![export("req", Access::Public)],
                ..Sharing::default()
            };
            let importer = Sharing {
                imports: vec![import("req")],
                ..Sharing::default()
            };
            definitions.set("A", importer);
            definitions.set("B", exporter);
            let lasting = Sharing::clone(&definitions.get(expiring));
            let limited = Sharing {
                expires_at_s: Some(100),
                ..lasting.clone()
            };
            assert_eq!(definitions.set(expiring, limited).len(), 1);
            let due = [99, 100, 101, 200].map(|now_s| definitions.take_transitions(now_s).len());
            assert_eq!(due, [0, 1, 1, 0]);
            assert!(definitions.authorize("A", &import("req"), 99).is_some());
            assert!(definitions.authorize("A", &import("req"), 100).is_none());
            assert_eq!(definitions.set(expiring, lasting).len(), 1);
            assert!(definitions.authorize("A", &import("req"), 100).is_some());
            assert!(definitions.take_transitions(0).is_empty());
        }
    }
}

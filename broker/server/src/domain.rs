//! Lets clients reach JetStream by the name of its domain: `$JS.<domain>.API.…` is mapped to `$JS.API.…`, and the
//! subjects of buckets likewise.

use std::collections::BTreeMap;

use settings::Options;
use sockets::{Destination, Mapping, Sharing};

use crate::sharing::imported_services;
use crate::system_account;

/// The suffixes of `$JS.<domain>.API.`, each with the subject that it maps to.
const SUBJECTS: &[(&str, &str)] = &[
    ("INFO", "$JS.API.INFO"),
    ("STREAM.>", "$JS.API.STREAM.>"),
    ("CONSUMER.>", "$JS.API.CONSUMER.>"),
    ("DIRECT.>", "$JS.API.DIRECT.>"),
    ("POLICY.>", "$JS.API.POLICY.>"),
    ("META.>", "$JS.API.META.>"),
    ("SERVER.>", "$JS.API.SERVER.>"),
    ("ACCOUNT.>", "$JS.API.ACCOUNT.>"),
    ("$KV.>", "$KV.>"),
    ("$OBJ.>", "$OBJ.>"),
];
/// The same for the system account, which has no buckets.
const SYSTEM_SUBJECTS: &[(&str, &str)] = &[(">", "$JS.API.>")];

/// The domain of this server's JetStream, if it has one.
#[derive(Debug, Clone)]
pub struct Domain {
    name: Option<String>,
    system_account: String,
    /// `default_js_domain`, by account.
    defaults: BTreeMap<String, String>,
}

impl Domain {
    pub fn of(options: &Options) -> Self {
        let name = options.jetstream.domain.clone();
        Domain {
            name: name.filter(|name| options.jetstream.enabled && !name.is_empty()),
            system_account: system_account::name(options),
            defaults: options.default_jetstream_domain.clone(),
        }
    }

    /// Adds the domain's mappings to those of an account, whose own take precedence. An account that imports another
    /// account's JetStream gets none.
    pub fn add_to(
        &self,
        account: &str,
        sharing: &Sharing,
        mut mappings: Vec<Mapping>,
    ) -> Vec<Mapping> {
        let Some(domain) = &self.name else {
            return mappings;
        };
        if imports_jetstream(sharing) {
            return mappings;
        }
        let subjects = match account == self.system_account {
            true => SYSTEM_SUBJECTS,
            false => SUBJECTS,
        };
        for (call, subject) in subjects {
            let source = format!("$JS.{domain}.API.{call}");
            add(&mut mappings, &source, subject);
        }
        mappings
    }

    /// For an account without JetStream: the subjects that are answered elsewhere. An empty `default_js_domain` leaves
    /// the whole API to the other side of a leafnode link.
    pub fn answered_elsewhere(&self, account: &str, sharing: &Sharing) -> Vec<String> {
        let mut subjects = imported_services(sharing);
        if self.defaults.get(account).is_some_and(String::is_empty) {
            subjects.push("$JS.API.>".to_owned());
        }
        subjects
    }

    /// For an account without JetStream: sends requests without a prefix to its `default_js_domain`.
    pub fn add_default_to(&self, account: &str, mut mappings: Vec<Mapping>) -> Vec<Mapping> {
        if let Some(domain) = self
            .defaults
            .get(account)
            .filter(|domain| !domain.is_empty())
        {
            for (call, subject) in SUBJECTS {
                add(&mut mappings, subject, &format!("$JS.{domain}.API.{call}"));
            }
        }
        mappings
    }
}

/// Adds a mapping unless the account has its own for `source`.
fn add(mappings: &mut Vec<Mapping>, source: &str, subject: &str) {
    if mappings.iter().all(|mapping| mapping.source != source) {
        mappings.push(Mapping {
            source: source.to_owned(),
            destinations: vec![Destination {
                subject: subject.to_owned(),
                weight_percent: 100,
                cluster: None,
            }],
        });
    }
}

fn imports_jetstream(sharing: &Sharing) -> bool {
    imported_services(sharing)
        .iter()
        .any(|import| subject::matches(import.as_bytes(), b"$JS.API.INFO"))
}

#[cfg(test)]
mod tests;

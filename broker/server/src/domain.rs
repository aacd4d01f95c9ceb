//! Lets clients reach JetStream by the name of its domain: what they publish to `$JS.<domain>.API.…`
//! is mapped to `$JS.API.…`, and the keys of buckets with it.

use hub::{Destination, Mapping, Sharing};
use settings::Options;

use crate::accounts::system_account;
use crate::sharing::imported_services;

/// What follows `$JS.<domain>.API.`, and where it goes.
const SUBJECTS: &[(&str, &str)] = &[
    ("INFO", "$JS.API.INFO"),
    ("STREAM.>", "$JS.API.STREAM.>"),
    ("CONSUMER.>", "$JS.API.CONSUMER.>"),
    ("DIRECT.>", "$JS.API.DIRECT.>"),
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
}

impl Domain {
    pub fn of(options: &Options) -> Self {
        let name = options.jetstream.domain.clone();
        Domain {
            name: name.filter(|name| options.jetstream.enabled && !name.is_empty()),
            system_account: system_account(options),
        }
    }

    /// The mappings of an account with those of the domain. What the account maps itself stays, and one
    /// that uses another account's JetStream has no other.
    pub fn add_to(
        &self,
        account: &str,
        sharing: &Sharing,
        mut mappings: Vec<Mapping>,
    ) -> Vec<Mapping> {
        let Some(domain) = &self.name else {
            return mappings;
        };
        if uses_another(sharing) {
            return mappings;
        }
        let subjects = match account == self.system_account {
            true => SYSTEM_SUBJECTS,
            false => SUBJECTS,
        };
        for (call, subject) in subjects {
            let source = format!("$JS.{domain}.API.{call}");
            if mappings.iter().all(|mapping| mapping.source != source) {
                mappings.push(Mapping {
                    source,
                    destinations: vec![Destination {
                        subject: (*subject).to_owned(),
                        weight_percent: 100,
                        cluster: None,
                    }],
                });
            }
        }
        mappings
    }
}

fn uses_another(sharing: &Sharing) -> bool {
    imported_services(sharing)
        .iter()
        .any(|import| subject::matches(import.as_bytes(), b"$JS.API.INFO"))
}

#[cfg(test)]
mod tests;

//! Compares and hashes account claims. Pure.

use std::collections::BTreeMap;

use api::FieldDiff;
use identity::jwt::AccountClaims;
use serde_json::Value;
use sha2::{Digest, Sha256};

/// The fields in which two claims differ, by their names in the JWT.
pub(super) fn differences(
    desired: &AccountClaims,
    served: Option<&AccountClaims>,
) -> Vec<FieldDiff> {
    let content = |claims: Option<&AccountClaims>| {
        let mut fields = BTreeMap::new();
        if let Some(claims) = claims {
            fields.insert("name".to_owned(), claims.name.clone());
            // Serializing plain data cannot fail.
            let body = serde_json::to_value(&claims.body).unwrap_or_default();
            flatten("", &body, &mut fields);
        }
        fields
    };
    let (desired, served) = (content(Some(desired)), content(served));
    let names = desired
        .keys()
        .chain(served.keys().filter(|name| !desired.contains_key(*name)));
    let shown = |value: Option<&String>| value.cloned().unwrap_or_else(|| "none".to_owned());
    names
        .filter(|name| desired.get(*name) != served.get(*name))
        .map(|name| FieldDiff {
            field: format!("claims.{name}"),
            observed: shown(served.get(name)),
            desired: shown(desired.get(name)),
        })
        .collect()
}

fn flatten(path: &str, value: &Value, into: &mut BTreeMap<String, String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                let path = if path.is_empty() {
                    name.clone()
                } else {
                    format!("{path}.{name}")
                };
                flatten(&path, value, into);
            }
        }
        Value::Null => {}
        other => {
            into.insert(path.to_owned(), other.to_string());
        }
    }
}

/// A hash of the content of claims, independent of when they were signed.
pub(super) fn hash(claims: &AccountClaims) -> String {
    let mut fields = BTreeMap::from([("name".to_owned(), claims.name.clone())]);
    flatten(
        "",
        &serde_json::to_value(&claims.body).unwrap_or_default(),
        &mut fields,
    );
    let text = serde_json::to_vec(&fields).unwrap_or_default();
    data_encoding::HEXLOWER.encode(&Sha256::digest(text)[..16])
}

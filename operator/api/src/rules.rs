//! Evaluates the CEL rules of resources.

use std::sync::OnceLock;

use kube::core::cel::{CompiledSchema, compile_schema, validate_compiled};
use serde_json::{Value, json};

use crate::crds;
use crate::resource::{Kind, Resource};

/// A rule that a resource breaks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleFailure {
    /// Such as `spec.discard`.
    pub field: String,
    /// What is wrong and what to do instead.
    pub message: String,
}

impl Resource {
    /// Checks the rules of the kind as an API server does, against the resource it replaces too.
    /// The failures are sorted by field, and their texts say what to do instead.
    pub fn check_rules(&self, old: Option<&Resource>) -> Vec<RuleFailure> {
        let old = old.filter(|old| old.kind() == self.kind()).map(document);
        let Err(errors) = validate_compiled(compiled(self.kind()), &document(self), old.as_ref())
        else {
            return Vec::new();
        };
        let failures = errors.into_iter().map(|error| RuleFailure {
            field: error.field_path,
            message: error.message,
        });
        let mut failures = Vec::from_iter(failures);
        // The evaluator visits the fields in the order of a hash table.
        failures.sort_by(|a, b| a.field.cmp(&b.field));
        failures
    }
}

/// The rules of a kind. They are compiled once, because that takes far longer than evaluating them.
fn compiled(kind: Kind) -> &'static CompiledSchema {
    static COMPILED: [OnceLock<CompiledSchema>; Kind::ALL.len()] =
        [const { OnceLock::new() }; Kind::ALL.len()];
    COMPILED[kind as usize].get_or_init(|| compile_schema(&crds::schema(crds::generated(kind))))
}

fn document(resource: &Resource) -> Value {
    match resource {
        Resource::Account(account) => json!(account),
        Resource::User(user) => json!(user),
        Resource::Policy(policy) => json!(policy),
        Resource::Stream(stream) => json!(stream),
        Resource::KVBucket(bucket) => json!(bucket),
        Resource::ObjectStore(store) => json!(store),
        Resource::Consumer(consumer) => json!(consumer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Account;

    #[test]
    fn compiled_rules_report_the_same_failures_sorted_by_field() {
        let account = json!({
            "apiVersion": crate::API_VERSION, "kind": "Account", "metadata": {"name": "shop"},
            "spec": {
                "exports": [{"subject": "a", "responseType": "Stream"}],
                "imports": [{"subject": "a"}],
            },
        });
        let account: Account = serde_json::from_value(account).expect("an Account");
        let expected = account.validate_cel().expect_err("it breaks two rules");
        let expected = expected.into_iter().map(|it| (it.field_path, it.message));
        let failures = Resource::Account(Box::new(account)).check_rules(None);
        let fields = Vec::from_iter(failures.iter().map(|it| it.field.as_str()));
        assert_eq!(fields, ["spec.exports[0]", "spec.imports[0]"]);
        let found = failures.into_iter().map(|it| (it.field, it.message));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
    }
}

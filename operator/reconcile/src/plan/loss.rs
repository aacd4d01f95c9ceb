//! Changes that would remove messages.

use api::{APPROVE_ANNOTATION, FieldDiff};
use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::config::Difference;
use crate::validate::ValidatedAsset;

/// Bytes of a hash that tell the changes of one resource apart.
const NAME_BYTES: usize = 4;

/// What a stream holds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Contents {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
    pub(crate) subjects: u64,
    /// When the oldest message was kept, in nanoseconds since 1970.
    pub(crate) first_time_ns: Option<i128>,
}

/// What would lose data now.
pub(super) fn find<'a>(
    differences: &'a [Difference],
    contents: &Contents,
    now_ns: i128,
) -> Option<&'a Difference> {
    let mut differences = differences.iter();
    differences.find(|found| loses(found, contents, now_ns))
}

/// Why a change waits, and how to allow it.
pub(super) fn explain(loss: &Difference, change: &str) -> String {
    let FieldDiff {
        field,
        observed,
        desired,
    } = loss.shown();
    format!(
        "changing {field} from {observed} to {desired} deletes messages; to approve only this change, set the \
         annotation {APPROVE_ANNOTATION}: {change}"
    )
}

/// By which a person allows a change: everything that differs, in one generation of the resource. It begins with letters, so
/// that it is a text in YAML, too.
pub(super) fn name_of_change(desired: &ValidatedAsset, differences: &[Difference]) -> String {
    let shown: Vec<FieldDiff> = differences.iter().map(Difference::shown).collect();
    let change = json!([desired.id.to_string(), desired.approval.generation, shown]);
    let hash = Sha256::digest(change.to_string());
    format!("loss-{}", HEXLOWER.encode(&hash[..NAME_BYTES]))
}

fn loses(found: &Difference, contents: &Contents, now_ns: i128) -> bool {
    if contents.messages == 0 {
        return false;
    }
    match found.field.api {
        "max_msgs" => exceeds(contents.messages, found),
        "max_bytes" => exceeds(contents.bytes, found),
        // All messages but one of each other subject may have the same subject.
        "max_msgs_per_subject" => {
            let others = contents.subjects.saturating_sub(1);
            exceeds(contents.messages.saturating_sub(others), found)
        }
        "max_age" => {
            let age = contents.first_time_ns.map(|first| now_ns - first);
            let limit = i128::from(found.desired.as_i64().unwrap_or_default());
            limit > 0 && age.is_some_and(|age| age > limit)
        }
        // Messages that no consumer wants would go.
        "retention" => found.desired == "interest",
        _ => false,
    }
}

fn exceeds(held: u64, found: &Difference) -> bool {
    limit(&found.desired).is_some_and(|limit| held > limit)
}

fn limit(value: &Value) -> Option<u64> {
    value.as_u64().filter(|limit| *limit > 0)
}

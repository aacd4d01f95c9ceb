//! Changes that would remove messages.

use api::{APPROVE_ANNOTATION, FieldDiff};
use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::config::Difference;
use crate::validate::ValidatedAsset;

/// The length of the hash that distinguishes the changes of one resource.
const NAME_BYTES: usize = 4;

/// The message statistics of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Contents {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
    pub(crate) subjects: u64,
    /// When the oldest message was stored, in Unix nanoseconds.
    pub(crate) first_time_ns: Option<i128>,
}

/// The first difference that would delete messages if it were applied now.
pub(super) fn find<'a>(
    differences: &'a [Difference],
    contents: &Contents,
    now_ns: i128,
) -> Option<&'a Difference> {
    let mut differences = differences.iter();
    differences.find(|found| loses(found, contents, now_ns))
}

/// A message that explains why a change is blocked and how to approve it.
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

/// The name with which a user approves a change. It covers all differences and one generation of the resource.
/// It begins with letters, so that YAML parses it as a string.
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
        // Assume the worst case: one subject has all messages, except one for each other subject.
        "max_msgs_per_subject" => {
            let others = contents.subjects.saturating_sub(1);
            exceeds(contents.messages.saturating_sub(others), found)
        }
        "max_age" => {
            let age = contents.first_time_ns.map(|first| now_ns - first);
            let limit = i128::from(found.desired.as_i64().unwrap_or_default());
            limit > 0 && age.is_some_and(|age| age > limit)
        }
        // Interest retention would delete the messages that no consumer is interested in.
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

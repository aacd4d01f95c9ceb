//! Reads the configuration of a stream or consumer as a JSON tree, which can be a hundred times as large as its text.

use serde_json::{Map, Value};

/// The largest tree that is built. It holds 10,000 sources with a transform each, or 200,000 subjects.
const TREE_BYTES_MAX: usize = 24 << 20;
/// The memory of an object with a few fields, and of an item or field.
const OBJECT_BYTES: usize = 640;
const ITEM_BYTES: usize = 96;

/// `None` if the text is no JSON object, or its tree would be too large.
pub(super) fn read(content: &[u8]) -> Option<Map<String, Value>> {
    let tree_bytes = content.iter().map(|byte| match byte {
        b'{' => OBJECT_BYTES,
        b'[' | b',' => ITEM_BYTES,
        _ => 1,
    });
    let fits = tree_bytes.sum::<usize>() <= TREE_BYTES_MAX;
    fits.then(|| serde_json::from_slice(content).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tree_that_would_be_too_large_is_not_built() {
        let is_read = |field: &str, item: &str, count| {
            let text = format!(r#"{{"{field}":[{}]}}"#, vec![item; count].join(","));
            read(text.as_bytes()).is_some()
        };
        let source = r#"{"name":"EDGE_1234","subject_transforms":[{"src":"a.>","dest":"b.>"}]}"#;
        assert!(is_read("sources", source, 10_000));
        assert!(is_read("subjects", r#""device.123456.events""#, 200_000));
        assert!(!is_read("sources", r#"{"":0}"#, 150_000));
    }
}

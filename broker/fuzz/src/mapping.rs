//! A subject, a zero byte, and the entries of a `mappings` block.

use std::path::Path;

use settings::Options;
use subject::Transform;

use crate::config::{FILE, with_source};
use crate::transform::assert_adds_no_whitespace;

pub fn check(input: &[u8]) {
    let Some((subject, entries)) = str::from_utf8(input)
        .ok()
        .and_then(|it| it.split_once('\0'))
    else {
        return;
    };
    let text = format!("mappings {{\n{entries}\n}}\n");
    let Ok(options) = with_source(&text, |source| Options::read(Path::new(FILE), source)) else {
        return;
    };
    for mapping in &options.mappings {
        for destination in &mapping.destinations {
            assert!(destination.weight_percent <= 100);
            let transform = Transform::new(&mapping.source, &destination.subject);
            let transform = transform.expect("a mapping that was accepted can be applied");
            for subject in [subject, &mapping.source].map(str::as_bytes) {
                assert_adds_no_whitespace(subject, transform.apply(subject, 1).as_deref());
            }
        }
    }
}

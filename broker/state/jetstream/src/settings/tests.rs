use super::*;

/// Metadata with this key, or without any.
fn with(key: &str, value: Option<&str>) -> Metadata {
    Metadata::from_iter(value.map(|value| (key.to_owned(), value.to_owned())))
}

#[test]
fn an_omitted_weir_key_stays_and_an_empty_value_removes_it() {
    for key in [keys::OWNER, keys::RATE, "weir.archive.after"] {
        for stored in [None, Some("old")] {
            for (requested, expected) in
                [(None, stored), (Some(""), None), (Some("new"), Some("new"))]
            {
                let merged = merge(Some(&with(key, stored)), with(key, requested));
                assert_eq!(merged, with(key, expected), "{stored:?} {requested:?}");
            }
        }
        assert_eq!(merge(None, with(key, Some(""))), Metadata::new());
    }
}

#[test]
fn a_request_replaces_all_other_keys() {
    for key in ["team", "weir.clear-gaps", "_nats.req.level"] {
        for requested in [None, Some(""), Some("new")] {
            let merged = merge(Some(&with(key, Some("old"))), with(key, requested));
            assert_eq!(merged, with(key, requested));
        }
    }
}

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
                let merged = merge(Some(&with(key, stored)), with(key, requested)).unwrap();
                assert_eq!(merged, with(key, expected), "{stored:?} {requested:?}");
            }
        }
        assert_eq!(merge(None, with(key, Some(""))), Ok(Metadata::new()));
    }
}

#[test]
fn a_request_replaces_all_other_keys() {
    for key in ["team", "weir.clear-gaps", "_nats.req.level"] {
        for requested in [None, Some(""), Some("new")] {
            let merged = merge(Some(&with(key, Some("old"))), with(key, requested)).unwrap();
            assert_eq!(merged, with(key, requested));
        }
    }
}

fn policy(settings: &[(&str, &str)]) -> Policy {
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    Policy {
        name: "p".to_owned(),
        settings: settings.iter().map(owned).collect(),
        ..Policy::default()
    }
}

#[test]
fn a_policy_wins_until_it_goes_and_changes_the_outcome_of_no_request() {
    let policy = policy(&[(keys::RATE, "policy"), (keys::DENY_DELETE, "true")]);
    let follow = |stored: &Metadata, policy| follow(stored, policy, |_| Ok(()));
    for own in [None, Some("old"), Some("policy")] {
        let own = with(keys::RATE, own);
        let stored = follow(&own, Some(&policy)).unwrap();
        assert_eq!(follow(&stored, Some(&policy)), None);
        for requested in [None, Some(""), Some("new"), Some("policy")] {
            let requested = with(keys::RATE, requested);
            let merged = merge(Some(&stored), requested.clone()).unwrap();
            assert_eq!(merged[keys::RATE], "policy");
            assert_eq!(merged[keys::POLICY], "p");
            assert_eq!(follow(&merged, None), merge(Some(&own), requested).ok());
        }
        assert_eq!(merge(Some(&stored), stored.clone()).as_ref(), Ok(&stored));
        assert_eq!(merge(None, stored.clone()).as_ref(), Ok(&own));
        let mut echo = stored.clone();
        echo.remove(keys::POLICY_OVERRIDDEN);
        assert_eq!(merge(Some(&stored), echo.clone()).as_ref(), Ok(&stored));
        assert_eq!(merge(Some(&own), echo.clone()).as_ref(), Ok(&own));
        assert_eq!(merge(None, echo), Ok(Metadata::new()));
    }
}

#[test]
fn a_request_cannot_make_or_remove_what_belongs_to_a_policy() {
    let policy = policy(&[(keys::DENY_DELETE, "true")]);
    let stored = follow(&Metadata::new(), Some(&policy), |_| Ok(())).unwrap();
    for key in keys::POLICY_RECORD.into_iter().chain([keys::DENY_DELETE]) {
        let merged = merge(Some(&stored), with(key, Some("")));
        assert_eq!(merged.as_ref(), Ok(&stored), "{key}");
    }
    for key in keys::POLICY_RECORD {
        assert_eq!(merge(None, with(key, Some("x"))), Ok(Metadata::new()));
    }
    for key in [keys::DENY_DELETE, keys::DENY_PURGE] {
        assert!(merge(None, with(key, Some("true"))).is_err());
        let mut forged = with(keys::POLICY_KEYS, Some(key));
        let overridden = format!(r#"{{"{key}":"true"}}"#);
        forged.insert(keys::POLICY_OVERRIDDEN.to_owned(), overridden);
        assert_eq!(merge(None, forged), Ok(Metadata::new()));
    }
}

#[test]
fn a_feature_that_cannot_change_is_reported_and_holds_back_no_other() {
    let policy = policy(&[(keys::ORDER_BY, "2"), (keys::DEAD_LETTER_STREAM, "DEAD")]);
    let keeps_order = |is_ordered: bool| {
        move |candidate: Metadata| match candidate.contains_key(keys::ORDER_BY) == is_ordered {
            true => Ok(()),
            false => Err(refusal("fixed")),
        }
    };
    let older = follow(&Metadata::new(), Some(&policy), keeps_order(false)).unwrap();
    assert_eq!(older[keys::POLICY_KEYS], keys::DEAD_LETTER_STREAM);
    assert_eq!(older[keys::POLICY_ERROR], "weir.dev/order-by: fixed");
    assert_eq!(follow(&older, Some(&policy), keeps_order(false)), None);
    let released = follow(&older, None, keeps_order(false));
    assert_eq!(released, Some(Metadata::new()));

    let newer = follow(&Metadata::new(), Some(&policy), keeps_order(true)).unwrap();
    let released = follow(&newer, None, keeps_order(true)).unwrap();
    assert_eq!(released[keys::POLICY_KEYS], keys::ORDER_BY);
    assert_eq!(released[keys::POLICY_ERROR], "weir.dev/order-by: fixed");
    assert_eq!(follow(&released, None, keeps_order(true)), None);
}

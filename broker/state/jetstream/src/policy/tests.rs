use super::*;
use crate::keys;

fn policy(streams: &str, consumers: &str) -> Policy {
    Policy {
        name: format!("{streams}-{consumers}").replace('*', "+"),
        streams: streams.to_owned(),
        consumers: consumers.to_owned(),
        ..Policy::default()
    }
}

/// Every text of these characters with a length from 1 to `length`.
fn texts(alphabet: &str, length: usize) -> Vec<String> {
    let mut all = Vec::new();
    let mut longest = vec![String::new()];
    for _ in 0..length {
        let extend =
            |text: &String| Vec::from_iter(alphabet.chars().map(|it| format!("{text}{it}")));
        longest = longest.iter().flat_map(extend).collect();
        all.extend_from_slice(&longest);
    }
    all
}

fn matches_by_definition(pattern: &[u8], name: &[u8]) -> bool {
    match pattern {
        [] => name.is_empty(),
        [b'*', rest @ ..] => (0..=name.len()).any(|at| matches_by_definition(rest, &name[at..])),
        [first, rest @ ..] => {
            name.first() == Some(first) && matches_by_definition(rest, &name[1..])
        }
    }
}

#[test]
fn patterns_match_and_overlap_as_defined() {
    let names = texts("ab", 6);
    let patterns = texts("ab*", 4);
    let mut matched = Vec::new();
    for text in &patterns {
        let mut set = 0_u128;
        for (bit, name) in names.iter().enumerate() {
            let expected = matches_by_definition(text.as_bytes(), name.as_bytes());
            assert_eq!(pattern::matches(text, name), expected, "{text} {name}");
            let is_indexed = pattern::anchors_of(name).any(|it| it == pattern::anchor(text));
            assert!(is_indexed || !expected, "{text} {name}");
            set |= u128::from(expected) << bit;
        }
        matched.push((text, set));
    }
    for (one, ones) in &matched {
        for (other, others) in &matched {
            let expected = ones & others != 0;
            assert_eq!(pattern::overlap(one, other), expected, "{one} {other}");
        }
    }
}

#[test]
fn the_most_specific_policy_wins() {
    let ascending = [
        ("*", "*"),
        ("*", "mail"),
        ("*S", "*"),
        ("JOB*", "*"),
        ("JOBS*", "*"),
        ("JOBS", "*"),
        ("JOBS", "m*"),
        ("JOBS", "mail"),
    ];
    let mut set = PolicySet::default();
    for (streams, consumers) in ascending {
        let policy = policy(streams, consumers);
        assert_eq!(set.check_put(&policy), Ok(()));
        set.insert(policy.clone());
        assert_eq!(set.find("JOBS", Some("mail")), Some(&policy));
        assert_eq!(set.find("JOBS", None), None);
        assert_eq!(set.find("$MQTT_state", Some("mail")), None);
    }
    let stored = serde_json::to_string(&set).unwrap();
    assert_eq!(serde_json::from_str::<PolicySet>(&stored).unwrap(), set);
    for (streams, consumers) in ascending.into_iter().rev() {
        let policy = policy(streams, consumers);
        assert_eq!(set.find("JOBS", Some("mail")), Some(&policy));
        set.remove(&policy.name);
    }
    assert_eq!(set, PolicySet::default());
}

#[test]
fn a_tie_is_refused() {
    let mut set = PolicySet::default();
    set.insert(policy("A*", ""));
    assert!(set.check_put(&policy("*B", "")).is_err());
    for (streams, consumers) in [("A*", ""), ("B*", ""), ("*BB", ""), ("*B", "*")] {
        assert_eq!(set.check_put(&policy(streams, consumers)), Ok(()));
    }
}

#[test]
fn every_tie_is_found() {
    let patterns = texts("ab*", 3);
    let mut all = Vec::new();
    for streams in &patterns {
        for consumers in ["", "a", "*", "a*", "b*", "*a", "*a*"] {
            all.push(policy(streams, consumers));
        }
    }
    for one in &all {
        let mut set = PolicySet::default();
        set.insert(one.clone());
        for other in all.iter().filter(|other| other.name != one.name) {
            let is_refused = set.check_put(other).is_err();
            assert_eq!(is_refused, ties::is_tie(one, other), "{one:?} {other:?}");
        }
    }
}

#[test]
fn a_new_policy_is_not_compared_with_others_of_its_form() {
    for form in ["c#", "c#_*", "*_c#", "c*#"] {
        let numbered = |number: usize| policy("S*", &form.replace('#', &number.to_string()));
        let mut index = ties::TieIndex::default();
        for number in 0..1000 {
            assert!(index.candidates(&numbered(number)).is_empty(), "{form}");
            index.insert(&numbered(number));
        }
        assert_eq!(index.candidates(&numbered(7)), [&numbered(7).name]);
    }
}

#[test]
fn a_full_set_visits_few_policies_and_takes_no_more() {
    let mut set = PolicySet::default();
    for number in 0..MAX_POLICIES / 4 {
        set.insert(policy(&format!("S{number}_*"), "*"));
        set.insert(policy(&format!("*_S{number}"), ""));
        set.insert(policy("*", &format!("c{number}_*")));
        set.insert(policy("*", &format!("*_c{number}")));
    }
    assert_eq!(set.candidates("S7_S8", Some("c1_c2")).len(), 4);
    assert!(set.check_put(&policy("NEW", "")).is_err());
    assert_eq!(set.check_put(&policy("S7_*", "*")), Ok(()));
}

#[test]
fn settings_must_suit_what_the_policy_matches() {
    for (consumers, key, value, is_valid) in [
        ("", keys::DENY_PURGE, "true", true),
        ("", keys::DENY_PURGE, "yes", false),
        ("", keys::LEASES, "true", true),
        ("", keys::MESSAGE_RATE, "10", true),
        ("", keys::MESSAGE_RATE, "fast", false),
        ("", keys::DEAD_LETTER_STREAM, "DEAD", false),
        ("*", keys::DEAD_LETTER_STREAM, "DEAD", true),
        ("*", keys::DENY_DELETE, "true", true),
        ("*", keys::DENY_PURGE, "true", false),
        ("*", keys::ORDER_BY, "2", true),
        ("*", keys::ORDER_BY, "", false),
        ("*", keys::BURST, "2", false),
        ("*", keys::OWNER, "me", false),
        ("*", keys::POLICY, "other", false),
        ("*", "team", "a", false),
        ("a.*", keys::ORDER_BY, "2", false),
    ] {
        let policy = Policy {
            name: "p".to_owned(),
            settings: [(key.to_owned(), value.to_owned())].into(),
            ..policy("*", consumers)
        };
        let checked = validate(&policy);
        assert_eq!(checked.is_ok(), is_valid, "{policy:?}: {checked:?}");
    }
    assert!(validate(&policy("", "")).is_err());
}

#[test]
fn only_the_purge_of_one_key_or_object_is_ordinary_work() {
    for (stream, filter, expected) in [
        ("KV_b", "$KV.b.key", true),
        ("OBJ_b", "$O.b.C.id", true),
        ("KV_b", "$KV.b.>", false),
        ("KV_b", "", false),
        ("JOBS", "jobs", false),
    ] {
        let purge = Purge {
            filter: filter.into(),
            upto_seq: 0,
            keep: 0,
        };
        assert_eq!(is_purge_of_one_entry(stream, &purge), expected, "{filter}");
    }
}

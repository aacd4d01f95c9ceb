use mqtt::topic::{filter, from_subject, to_subject};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::seeded;

fn subject_of(topic: &str) -> Vec<u8> {
    let mut subject = b"stale".to_vec();
    to_subject(topic, &mut subject);
    subject
}

fn topic_of(subject: &[u8]) -> Option<String> {
    let mut topic = b"stale".to_vec();
    from_subject(subject, &mut topic).then(|| String::from_utf8(topic).unwrap())
}

#[test]
fn topics_map_as_in_nats_server_and_the_rest_is_escaped() {
    for (topic, subject) in [
        ("foo/bar", "foo.bar"),
        ("/foo/bar", "/.foo.bar"),
        ("foo/bar/", "foo.bar./"),
        ("foo//bar", "foo./.bar"),
        ("//foo/bar", "/./.foo.bar"),
        ("/", "/./"),
        ("foo.bar", "foo//bar"),
        ("./.", "//.//"),
        ("a*/>b", "a*.>b"),
        ("a b", "a/20b"),
        (". \t\r\n\x0c\x7f", "///20/09/0D/0A/0C/7F"),
        ("*/>", "/2A./3E"),
        (".20", "//20"),
    ] {
        assert_eq!(subject_of(topic), subject.as_bytes(), "{topic:?}");
        assert_eq!(topic_of(subject.as_bytes()).as_deref(), Some(topic));
    }
}

#[test]
fn some_subjects_have_no_topic() {
    for subject in [&b"a+b"[..], b"a.#", b"a\0", b"\xff", b"/", &[b'a'; 65_536]] {
        assert_eq!(topic_of(subject), None);
    }
    assert_eq!(topic_of(b"a/b./41.x/2A").as_deref(), Some("ab/41/x2A"));
}

#[test]
fn filters_are_validated_and_mapped() {
    for (text, subject, share) in [
        ("#", ">", ""),
        ("+/+", "*.*", ""),
        ("/+/", "/.*./", ""),
        ("*/#", "/2A.>", ""),
        ("$share", "$share", ""),
        ("$share/g/a/+", "a.*", "g"),
        ("$share/a b.c//", "/./", "a/20b//c"),
    ] {
        let filter = filter(text).unwrap();
        assert_eq!(
            (&*filter.subject, &*filter.share),
            (subject.as_bytes(), share.as_bytes())
        );
    }
    for text in [
        "",
        "a#",
        "#/a",
        "a/#/",
        "a+",
        "+a/b",
        "$share/",
        "$share/g",
        "$share/g/",
        "$share//a",
        "$share/+/a",
        "$share/g#/a",
    ] {
        assert_eq!(filter(text), None, "{text:?}");
    }
}

/// Section 4.7 of both specifications.
fn matches(filter: &[String], topic: &[String]) -> bool {
    match (filter, topic) {
        ([all], _) if all == "#" => true,
        ([wanted, filter @ ..], [level, topic @ ..]) => {
            (wanted == "+" || wanted == level) && matches(filter, topic)
        }
        _ => filter.is_empty() && topic.is_empty(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..seeded() })]

    #[test]
    fn a_topic_is_a_literal_subject_and_comes_back(topic in "[/.*> \t\r\n\x0c\x7f\x0120A3Eé]{1,8}") {
        let subject = subject_of(&topic);
        prop_assert!(subject::is_valid_publish(&subject) && subject::is_literal(&subject));
        prop_assert_eq!(topic_of(&subject), Some(topic));
    }

    #[test]
    fn subjects_match_exactly_when_topics_do(
        mut levels in vec("[+]|[a.*>$]?", 0..3),
        has_tail in any::<bool>(),
        topic in vec("[a.*>$]?", 1..4),
    ) {
        levels.extend(has_tail.then(|| "#".to_owned()));
        let (text, name) = (levels.join("/"), topic.join("/"));
        prop_assume!(!text.is_empty() && !name.is_empty());
        let (filter, subject) = (filter(&text).unwrap(), subject_of(&name));
        prop_assert!(subject::is_valid_subscribe(&filter.subject));
        let is_hidden = name.starts_with('$') && text.starts_with(['+', '#']);
        prop_assert_eq!(
            filter.subjects().any(|it| subject::matches(it, &subject)) && !filter.hides(&subject),
            matches(&levels, &topic) && !is_hidden
        );
    }
}

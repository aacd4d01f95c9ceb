//! Names and comments use the field's terms, not the words that the project has retired.
//!
//! Each distinct name counts once in its crate, so another use of an existing name changes nothing.
//! Each use in a comment counts, except between backticks. Strings are exempt, because they hold
//! nats-server's texts and serialized names.

use std::collections::{BTreeMap, BTreeSet};

use crate::exceptions::{self, List};
use crate::tokens::Kind;
use crate::workspace::{CRATES, Crate};

/// The forms of each word, and the term to use instead.
const RETIRED: [(&str, &str); 17] = [
    ("afar", "remote"),
    ("allegiance", "the current leader"),
    ("allowance allowances", "quota"),
    ("company", "peers"),
    ("damage damages damaged", "corruption"),
    ("founding", "bootstrap"),
    ("judge judges judged judging", "validate or evaluate"),
    ("mending", "repair"),
    ("mishap mishaps", "failure"),
    ("nobody", "no client, caller or peer"),
    ("patience", "timeout"),
    ("pulse pulses", "heartbeat"),
    ("rehearse rehearses rehearsed rehearsal", "dry run"),
    ("somebody", "the client, caller or peer"),
    ("succession", "leadership transfer"),
    ("unserved", "unsupported"),
    ("wanted", "desired"),
];

/// These are ordinary English in a comment, but do not belong in a name.
const RETIRED_IN_NAMES: [(&str, &str); 6] = [
    ("answer answers answered", "response"),
    ("ask asks asked asking", "request"),
    ("hear hears heard", "receive"),
    ("room", "free space or quota"),
    ("say says said", "log or specify"),
    ("tell tells told", "notify"),
];

/// Condition reasons, whose names are public.
const RELEASED_NAMES: [&str; 3] = ["AnswerNotUnderstood", "KeyDamaged", "NoAnswer"];

/// The uses that remain, as `WORD=COUNT`. Raise no count. Lower it once a fifth of the uses is gone.
#[rustfmt::skip]
const EXCEPTIONS: List<'_> = &[
    ("api", "nobody=3 say=1 somebody=2 wanted=1"),
    ("backups", "say=1 wanted=8"),
    ("bridge", "answer=2 ask=1 nobody=4 tell=1 wanted=2"),
    ("client", "say=1"),
    ("coordination", "allowance=2 answer=1 ask=2 hear=1 tell=1"),
    ("cluster-protocol", "allowance=2 answer=1 damage=1 patience=1 tell=1"),
    ("consensus", "answer=18 ask=6 damage=2 founding=5 hear=3 room=2 say=1 tell=1 wanted=1"),
    ("console", "answer=4 ask=4 hear=1 unserved=1 wanted=1"),
    ("controller", "unserved=1 wanted=2"),
    ("convert", "wanted=1"),
    ("e2e", "answer=4 ask=2 nobody=8 somebody=1 tell=2 wanted=3"),
    ("engine", "allowance=3 answer=6 ask=2 damage=3 founding=3 hear=2 nobody=1 patience=1 room=1 tell=3"),
    ("federation", "allowance=1 answer=3 ask=2 hear=3"),
    ("fuzz", "answer=2 damage=9 nobody=2 room=1"),
    ("sockets", "allowance=1 answer=5 ask=1 wanted=3"),
    ("identity", "allowance=1 answer=2 ask=2 nobody=3 wanted=1"),
    ("jetstream", "answer=10 ask=7 damage=4 hear=3 judge=7 nobody=1 rehearse=1 room=2 tell=2 wanted=3"),
    ("kubernetes", "answer=2 ask=1 hear=1 judge=1 nobody=7 room=1 say=2 somebody=5 tell=3 wanted=3"),
    ("messages", "damage=11 room=4 wanted=1"),
    ("migrate", "say=1 somebody=1 wanted=1"),
    ("monitor", "answer=2 ask=1 damage=2 hear=3 room=1 say=1 wanted=3"),
    ("mqtt", "answer=8 ask=1 hear=1 nobody=4 room=1 somebody=1 tell=1 wanted=1"),
    ("mqtt-runtime", "answer=2"),
    ("peers", "answer=1"),
    ("replicas", "allowance=1 answer=7 ask=2 damage=9 hear=4 judge=1 nobody=2 rehearse=1 room=1 tell=3 wanted=1"),
    ("routing", "answer=3 ask=3 room=1 wanted=2"),
    ("server", "allowance=2 answer=3 ask=5 damage=2 founding=2 unserved=1 wanted=2"),
    ("settings", "judge=2 unserved=2 wanted=1"),
    ("sim", "answer=4 ask=1 damage=6 founding=3 hear=1 nobody=14 patience=1 say=1 tell=1 wanted=2"),
    ("storage", "ask=1 damage=10 nobody=1 room=6 wanted=1"),
    ("stream-snapshot", "damage=2"),
    ("subject", "answer=1 nobody=3 wanted=1"),
    ("system", "ask=1 hear=1"),
    ("tools", "answer=3 ask=3 nobody=2 patience=2 wanted=3"),
    ("websocket", "answer=2 ask=1 judge=2 room=2"),
    ("weir", "answer=1 patience=1 tell=2 wanted=3"),
    ("wire", "damage=2 judge=1 wanted=1"),
];

/// The lower-case words of prose, or of a name in snake case or camel case.
fn words(text: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut previous = ' ';
    for letter in text.chars() {
        if letter.is_uppercase() && previous.is_lowercase() {
            spaced.push(' ');
        }
        spaced.push(if letter.is_alphabetic() {
            letter.to_ascii_lowercase()
        } else {
            ' '
        });
        previous = letter;
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

/// For each retired word in a crate, by its first form: its replacement, and the names and places that use it.
fn uses(one: &Crate) -> BTreeMap<&'static str, (&'static str, Vec<String>)> {
    let mut found = BTreeMap::new();
    let mut record = |text: &str, place: &str, retired: &Forms| {
        for (word, better) in words(text).iter().filter_map(|it| retired.get(it.as_str())) {
            let (_, places) = found.entry(*word).or_insert((*better, Vec::new()));
            places.push(place.to_owned());
        }
    };
    let (in_comments, in_names) = (
        forms(&RETIRED),
        forms(&[&RETIRED[..], &RETIRED_IN_NAMES].concat()),
    );
    let names = one
        .files()
        .flat_map(|it| &it.code)
        .filter(|it| it.kind == Kind::Word && !RELEASED_NAMES.contains(&&*it.text));
    for name in names.map(|it| &it.text).collect::<BTreeSet<_>>() {
        record(name, name, &in_names);
    }
    for file in one.files() {
        for comment in &file.comments {
            let prose: String = comment.text.split('`').step_by(2).collect();
            record(
                &prose,
                &format!("{}:{}", file.path, comment.line),
                &in_comments,
            );
        }
    }
    found
}

/// For each form of a word: the first form, and the replacement.
type Forms = BTreeMap<&'static str, (&'static str, &'static str)>;

fn forms(retired: &[(&'static str, &'static str)]) -> Forms {
    let mut forms = Forms::new();
    for (all, better) in retired {
        let first = all.split(' ').next().unwrap();
        forms.extend(all.split(' ').map(|form| (form, (first, *better))));
    }
    forms
}

fn problems(crates: &[Crate], list: List<'_>) -> Vec<String> {
    let entries = exceptions::entries(list).map(|(name, entry)| {
        let (word, count) = entry.split_once('=').expect("WORD=COUNT");
        ((name, word), count.parse().expect("a count"))
    });
    let mut listed: BTreeMap<_, usize> = entries.collect();
    let mut problems = Vec::new();
    for one in crates {
        for (word, (better, places)) in uses(one) {
            let (name, count) = (one.name.as_str(), places.len());
            let allowed = listed.remove(&(name, word)).unwrap_or(0);
            if count > allowed {
                let places = places.join(" ");
                problems.push(format!(
                    "{name}: {word}={count} exceeds {allowed}; write \"{better}\": {places}"
                ));
            } else if count * 5 <= allowed * 4 {
                problems.push(format!("{name}: lower the exception to {word}={count}"));
            }
        }
    }
    let stale = listed.into_keys();
    problems.extend(stale.map(|(name, word)| format!("{name}: remove the exception {word}")));
    problems
}

#[test]
fn retired_words_do_not_spread() {
    exceptions::assert_none(&problems(&CRATES, EXCEPTIONS));
}

#[test]
fn planted_words_and_stale_exceptions_are_reported() {
    let source = r#"
        // Tells the task that a `wanted` file is damaged.
        fn ask_peer(_: ReadPatience, _: ReadPatience) { judge("wanted"); rehearse(); }"#;
    let planted = [Crate::planted("planted", &[("lib.rs", source)])];
    assert_eq!(
        problems(&planted, &[("planted", "judge=2 rehearse=1 wanted=1")]),
        [
            r#"planted: ask=1 exceeds 0; write "request": ask_peer"#,
            r#"planted: damage=1 exceeds 0; write "corruption": lib.rs:2"#,
            "planted: lower the exception to judge=1",
            r#"planted: patience=1 exceeds 0; write "timeout": ReadPatience"#,
            "planted: remove the exception wanted"
        ]
    );
}

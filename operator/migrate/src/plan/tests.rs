use serde_json::{Value, json};

use super::*;
use crate::survey::System;

fn stream(name: &str, options: Value) -> StreamInfo {
    let mut config =
        json!({"name": name, "subjects": [name], "retention": "limits", "storage": "file"});
    config
        .as_object_mut()
        .unwrap()
        .extend(options.as_object().unwrap().clone());
    StreamInfo {
        config: config.into(),
        created: "earlier".to_owned(),
        ..StreamInfo::default()
    }
}

fn copy(config: Value) -> StreamInfo {
    StreamInfo {
        config: config.into(),
        ..StreamInfo::default()
    }
}

/// Gives the source's first stream a consumer.
fn with_consumer(mut survey: Survey, policy: &str) -> Survey {
    let consumer = json!({"name": "c", "config": {"deliver_policy": policy}});
    let consumer = serde_json::from_value(consumer).unwrap();
    let stream = survey.source.streams[0].name().to_owned();
    survey.source.consumers.insert(stream, vec![consumer]);
    survey
}

fn survey(source: Vec<StreamInfo>, target: Vec<StreamInfo>) -> Survey {
    let system = |streams| System {
        version: (2, 15),
        streams,
        ..System::default()
    };
    Survey {
        source: system(source),
        target: system(target),
        link: Link::Up {
            api: "$JS.old.API".to_owned(),
        },
    }
}

/// `NAME:method` of each step.
fn methods(survey: &Survey, choices: &Choices) -> String {
    let steps = plan(survey, choices).unwrap().steps.into_iter();
    let words = steps.map(|step| {
        let method = format!("{:?}", step.method);
        format!("{}:{}", step.name, method.split(['(', ' ']).next().unwrap())
    });
    words.collect::<Vec<_>>().join(" ")
}

fn by_default(survey: &Survey) -> String {
    methods(survey, &Choices::default())
}

#[test]
fn what_a_mirror_would_harm_or_miss_goes_by_backup() {
    for options in [
        json!({"retention": "workqueue"}),
        json!({"retention": "interest"}),
        json!({"allow_msg_counter": true}),
        json!({"allow_msg_schedules": true}),
        json!({"sealed": true}),
        json!({"max_consumers": 1}),
        json!({"mirror": {"name": "S", "external": {"api": "$JS.hub.API"}}}),
    ] {
        let survey = survey(vec![stream("S", options.clone())], vec![]);
        assert_eq!(by_default(&survey), "S:Backup", "{options}");
    }
    assert_eq!(
        by_default(&survey(vec![stream("S", json!({}))], vec![])),
        "S:Live"
    );
}

#[test]
fn the_version_of_the_source_limits_the_methods() {
    let interest = stream("I", json!({"retention": "interest"}));
    let queue = stream("Q", json!({"retention": "workqueue", "storage": "memory"}));
    let mut survey = with_consumer(survey(vec![interest, queue], vec![]), "all");
    assert_eq!(by_default(&survey), "I:Live Q:Backup");
    survey.source.version = (2, 10);
    assert_eq!(by_default(&survey), "I:Backup Q:Blocked");
    survey.source.version = (2, 9);
    assert!(plan(&survey, &Choices::default()).is_err());
}

#[test]
fn waiting_dead_letters_go_by_backup() {
    for (pending, expected) in [(0, "S:Live"), (1, "S:Backup")] {
        let mut survey = survey(vec![stream("S", json!({}))], vec![]);
        let consumer = json!({"name": "c", "config": {}, "dead_letter": {"pending": pending}});
        let consumers = vec![serde_json::from_value(consumer).unwrap()];
        survey.source.consumers.insert("S".to_owned(), consumers);
        assert_eq!(by_default(&survey), expected);
    }
}

#[test]
fn consumers_are_rewritten_only_on_request() {
    let survey = with_consumer(survey(vec![stream("S", json!({}))], vec![]), "new");
    assert_eq!(by_default(&survey), "S:Backup");
    let choices = Choices {
        rewrite_consumers: true,
        ..Choices::default()
    };
    assert_eq!(methods(&survey, &choices), "S:Live");
}

#[test]
fn a_missing_link_is_explained_with_the_lines_that_are_needed() {
    let mut survey = survey(vec![stream("S", json!({}))], vec![]);
    survey.link = Link::Missing;
    let text = |survey: &Survey| plan(survey, &Choices::default()).unwrap().to_string();
    assert!(text(&survey).contains(r#"mappings { "$JS.old.API.>": "$JS.API.>" }"#));
    survey.source.domain = Some("hub".to_owned());
    assert!(text(&survey).contains("leafnodes { remotes:") && !text(&survey).contains("mappings"));
    assert!(
        plan(&survey, &Choices::default())
            .unwrap()
            .check_unblocked()
            .is_err()
    );
    let offline = Choices {
        offline: true,
        ..Choices::default()
    };
    assert_eq!(methods(&survey, &offline), "S:Backup");
}

#[test]
fn origins_move_before_their_copies() {
    let streams = vec![
        stream("A", json!({"mirror": {"name": "B"}})),
        stream("B", json!({"sources": [{"name": "C"}]})),
        stream("C", json!({})),
        stream("X", json!({"sources": [{"name": "Y"}]})),
        stream("Y", json!({"sources": [{"name": "X"}]})),
    ];
    let survey = survey(streams, vec![]);
    assert_eq!(
        by_default(&survey),
        "C:Live B:Backup A:Backup X:Blocked Y:Blocked"
    );
    let choices = Choices {
        streams: vec!["A".to_owned(), "B".to_owned()],
        ..Choices::default()
    };
    assert_eq!(methods(&survey, &choices), "B:Blocked A:Blocked");
}

#[test]
fn an_interest_stream_moves_with_its_copies_unless_they_are_skipped() {
    let streams = vec![
        stream("A", json!({"retention": "interest"})),
        stream("B", json!({})),
        stream("Z", json!({"sources": [{"name": "A"}]})),
    ];
    let survey = survey(streams, vec![]);
    assert_eq!(by_default(&survey), "A:Backup Z:Backup B:Live");
    let mut choices = Choices {
        streams: vec!["A".to_owned()],
        ..Choices::default()
    };
    assert_eq!(methods(&survey, &choices), "A:Blocked");
    choices.skipped = vec!["Z".to_owned()];
    assert_eq!(methods(&survey, &choices), "A:Backup");
}

#[test]
fn a_copy_through_a_durable_consumer_is_blocked() {
    let copy = stream(
        "B",
        json!({"mirror": {"name": "A", "consumer": {"name": "c"}}}),
    );
    let survey = survey(vec![stream("A", json!({})), copy], vec![]);
    assert_eq!(by_default(&survey), "A:Live B:Blocked");
}

#[test]
fn the_targets_own_streams_are_left_alone() {
    let source = stream("S", json!({}));
    for other in [
        copy(source.config.json().clone()),
        copy(json!({"name": "OTHER", "subjects": ["*"]})),
        copy(config::target(&source, Phase::Done, None)),
        source.clone(),
    ] {
        assert_eq!(
            by_default(&survey(vec![source.clone()], vec![other])),
            "S:Blocked"
        );
    }
}

#[test]
fn no_remedy_deletes_a_stream_of_the_target() {
    let source = stream("S", json!({}));
    for (config, expected) in [
        (source.config.json().clone(), "another stream"),
        (config::fenced(&source), "an earlier migration"),
        (config::target(&source, Phase::Promoted, None), "keep both"),
        (config::target(&source, Phase::Done, None), "keep both"),
    ] {
        let survey = survey(vec![source.clone()], vec![copy(config)]);
        let text = plan(&survey, &Choices::default()).unwrap().to_string();
        assert!(text.contains(expected), "{text}");
        assert!(!text.contains("delete"), "{text}");
    }
}

#[test]
fn a_redeclared_source_without_subjects_stays_cut_over() {
    let source = stream("S", json!({"subjects": [], "sources": [{"name": "A"}]}));
    let moved = copy(config::target(&source, Phase::Done, None));
    assert_eq!(by_default(&survey(vec![source], vec![moved])), "S:Done");
}

#[test]
fn a_placeholder_neither_moves_nor_blocks_the_way_back() {
    let held = stream(&placeholder::name_of("S"), json!({"subjects": ["S"]}));
    let back = survey(vec![stream("S", json!({}))], vec![held.clone()]);
    assert_eq!(by_default(&back), "S:Live");
    assert_eq!(by_default(&survey(vec![held], vec![])), "");
}

#[test]
fn mappings_are_printed_after_the_cut_over_until_all_apply() {
    let mut source = stream("S", json!({}));
    source.config = config::fenced(&source).into();
    let moved = copy(config::target(&source, Phase::Done, None));
    let mut survey = survey(vec![source], vec![moved]);
    let is_missing = |survey: &Survey| {
        let plan = plan(survey, &Choices::default()).unwrap();
        let is_missing = !plan.missing_mappings().is_empty();
        assert_eq!(plan.check_source_closed().is_err(), is_missing);
        is_missing
    };
    assert!(is_missing(&survey));
    for (redirect, expected) in [
        (Redirect::Incomplete, true),
        (Redirect::Stopped, false),
        (Redirect::Forwarded, false),
    ] {
        survey.source.redirects.insert("S".to_owned(), redirect);
        assert_eq!(is_missing(&survey), expected);
    }
}

#[test]
fn mappings_on_either_side_block_a_move() {
    for is_on_source in [true, false] {
        let mut survey = survey(vec![stream("S", json!({}))], vec![]);
        let side = match is_on_source {
            true => &mut survey.source,
            false => &mut survey.target,
        };
        side.redirects.insert("S".to_owned(), Redirect::Forwarded);
        assert_eq!(by_default(&survey), "S:Blocked");
    }
}

#[test]
fn a_run_continues_from_the_state_on_the_servers() {
    let mut source = stream("S", json!({}));
    source.config = config::fenced(&source).into();
    for (config, expected) in [
        (config::mirror(&source, "$JS.old.API", None), "S:Live"),
        (config::target(&source, Phase::Promoted, None), "S:Finish"),
        (config::target(&source, Phase::Done, None), "S:Done"),
        (json!({"name": "S", "subjects": ["S"]}), "S:Done"),
    ] {
        assert_eq!(
            by_default(&survey(vec![source.clone()], vec![copy(config)])),
            expected
        );
    }
}

#[test]
fn replicas_need_a_cluster_and_names_must_exist() {
    let survey = survey(vec![stream("S", json!({"num_replicas": 3}))], vec![]);
    assert_eq!(by_default(&survey), "S:Blocked");
    let mut choices = Choices {
        replicas: Some(1),
        ..Choices::default()
    };
    assert_eq!(methods(&survey, &choices), "S:Live");
    choices.skipped = vec!["TYPO".to_owned()];
    assert!(plan(&survey, &choices).is_err());
}

#[test]
fn the_streams_of_mqtt_sessions_stay_behind_with_a_note() {
    let streams = |names: &[&str]| names.iter().map(|name| stream(name, json!({}))).collect();
    let survey = survey(
        streams(&["$MQTT_msgs", "$MQTT_state", "A"]),
        streams(&["$MQTT_state"]),
    );
    assert_eq!(by_default(&survey), "A:Live");
    let text = plan(&survey, &Choices::default()).unwrap().to_string();
    assert!(
        text.starts_with("Skipping $MQTT_msgs, $MQTT_state: "),
        "{text}"
    );
}

#[test]
fn a_scheduled_consumer_moves_by_backup_unless_it_may_repeat_messages() {
    let mut survey = with_consumer(survey(vec![stream("S", json!({}))], vec![]), "all");
    let notes = |survey: &Survey, choices: Choices| {
        plan(survey, &choices).unwrap().steps[0].notes.join("; ")
    };
    let consumer = &mut survey.source.consumers.get_mut("S").unwrap()[0];
    consumer
        .config
        .edit(|it| it["metadata"] = json!({"weir.dev/order-by": "subject"}));
    // The source ignores the setting, so there is one position.
    assert_eq!(by_default(&survey), "S:Live");

    survey.source.consumers.get_mut("S").unwrap()[0]
        .status
        .scheduling = Some(Default::default());
    let mut choices = Choices::default();
    assert_eq!(methods(&survey, &choices), "S:Backup");
    assert!(notes(&survey, choices.clone()).ends_with("the target must be Weir"));
    choices.rewrite_consumers = true;
    assert_eq!(methods(&survey, &choices), "S:Live");
    assert!(notes(&survey, choices).contains("restarts at its ack floor"));
}

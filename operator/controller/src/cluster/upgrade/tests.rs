use serde_json::json;

use api::APPROVE_ANNOTATION;

use super::*;
use crate::cluster::build::tests::{fixture, found, valid};
use crate::cluster::maintenance::Window;

const NEXT_IMAGE: &str = "weir:next";

/// A Cluster that has followed `version`, and that an operator with the default `OnApproval` reconciles.
struct Model {
    cluster: Cluster,
    valid: ValidCluster,
    last: LastApplied,
}

impl Model {
    fn new(version: Option<&str>) -> Model {
        let mut valid = valid("minimal");
        valid.spec.image = None;
        let mut last = LastApplied::of(&valid, 1);
        last.followed.version = version.map(str::to_owned);
        Model {
            cluster: fixture("minimal"),
            valid,
            last,
        }
    }

    fn approve(&mut self, approval: &str) {
        let annotations = self.cluster.annotations_mut();
        annotations.insert(APPROVE_ANNOTATION.to_owned(), approval.to_owned());
    }

    fn timing(&self) -> Timing {
        operator(NEXT_IMAGE).timing(&self.cluster, &self.valid, &self.last)
    }

    fn waits(&self) -> bool {
        matches!(self.timing(), Timing::Unapproved(_))
    }
}

fn operator(broker_image: &str) -> Operator<'_> {
    Operator {
        broker_image,
        follow: FollowOperator::OnApproval,
    }
}

#[test]
fn another_version_or_another_default_image_is_an_upgrade() {
    for (version, is_pinned, has_next_image, expected) in [
        (Some(VERSION), false, false, false),
        (Some(VERSION), true, true, false),
        (Some(VERSION), false, true, true),
        (Some("0.0.1"), true, false, true),
        (None, true, false, true),
        (None, false, true, true),
    ] {
        let mut model = Model::new(version);
        if has_next_image {
            model.valid.image = NEXT_IMAGE.to_owned();
        }
        model.valid.spec.image = is_pinned.then(|| model.valid.image.clone());
        assert_eq!(
            model.waits(),
            expected,
            "{version:?}, {is_pinned}, {has_next_image}"
        );
    }
}

#[test]
fn the_spec_takes_precedence_over_the_default_of_the_operator() {
    let mut model = Model::new(None);
    for (follow, expected) in [
        (FollowOperator::Immediately, Timing::Urgent),
        (FollowOperator::InWindow, Timing::Usual),
    ] {
        model.valid.spec.update.follow_operator = Some(follow);
        assert_eq!(model.timing(), expected);
    }
}

#[test]
fn an_approval_covers_one_version_with_one_default_image() {
    let released = operator(&format!("registry:5000/weir:{VERSION}")).approval(true);
    assert_eq!(released, format!("upgrade-{VERSION}"));
    let mut model = Model::new(None);
    for other in [
        "upgrade-0.0.1".to_owned(),
        released,
        operator("weir:other").approval(true),
    ] {
        model.approve(&other);
        assert!(model.waits(), "{other}");
    }
    model.approve(&format!(
        "archive-1,{}",
        operator(NEXT_IMAGE).approval(true)
    ));
    assert_eq!(model.timing(), Timing::Usual);
}

#[test]
fn only_the_pods_that_an_urgent_upgrade_replaces_ignore_the_window() {
    let Model {
        mut valid,
        mut last,
        ..
    } = Model::new(None);
    let closed = serde_json::from_value(json!({"start": "12:00", "duration": "1h"})).unwrap();
    valid.windows = vec![Window::new(&closed).unwrap()];
    let mut found = found();
    for pool in ["changed", "unchanged"] {
        let pod = json!({"metadata": {"uid": pool, "labels": {names::POOL_LABEL: pool}}});
        let pod = serde_json::from_value(pod).unwrap();
        found.pods.insert(pool.to_owned(), pod);
    }
    let pools = BTreeSet::from(["changed".to_owned()]);
    let begun = last.followed.next(&Timing::Urgent, &pools, &found);
    last.followed = begun.next(&Timing::Usual, &BTreeSet::new(), &found);
    valid.hold.record = Some(last);
    for (uid, expected) in [("changed", true), ("unchanged", false), ("new", false)] {
        let server = Server {
            uid: Some(uid.to_owned()),
            outdated: true,
            ..Server::default()
        };
        let is_time = may_restart(&valid, &server, Timestamp::UNIX_EPOCH);
        assert_eq!(is_time, expected, "{uid}");
    }
}

#[test]
fn while_an_upgrade_waits_a_refused_reload_restarts_no_broker_but_a_request_does() {
    let mut valid = valid("minimal");
    valid.hold.awaited_approval = Some(String::new());
    for outdated in [false, true] {
        let server = Server {
            outdated,
            ..Server::default()
        };
        let is_time = may_restart(&valid, &server, Timestamp::UNIX_EPOCH);
        assert_eq!(is_time, outdated);
    }
}

#[test]
fn the_approval_of_a_version_does_not_cover_a_later_image_with_the_same_tag() {
    let image = format!("mirror/weir:{VERSION}");
    assert_ne!(
        operator(&image).approval(false),
        operator(&image).approval(true)
    );
}

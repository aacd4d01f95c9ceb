//! The brokers end in the same state for any order of creating, changing, renaming and deleting resources, with stale
//! watches, and with the operator killed at any request. `TOPOLOGY_FIRST` sets the first seed.

use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use super::run::{Name, Run, path};
use super::*;

const SEEDS: u64 = 48;
const MESSAGES: u64 = 5;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Delete(Name),
    /// Creates the second resource, and then prunes the first.
    Rename(Name, &'static str),
    /// Sets the description.
    Change(Name),
    Create(Name),
    /// Deletes the Account's Secret, as the deletion of the namespace does.
    DeleteSecret,
}

const ACCOUNT: Name = ("Account", "app");
/// Each asset with its name on the brokers, and whether its policy is `Delete`.
const ASSETS: [(Name, &str, bool); 7] = [
    (("Stream", "dropped"), "dropped", true),
    (("Stream", "kept"), "kept", false),
    (("KVBucket", "settings"), "KV_settings", true),
    (("Consumer", "of-dropped"), "dropped.of-dropped", false),
    (("Consumer", "worker"), "kept.worker", true),
    (("Consumer", "auditor"), "kept.auditor", false),
    (("Stream", "late"), "late", true),
];
const LATE: Name = ASSETS[6].0;

fn policy(deletes: bool) -> &'static str {
    if deletes { "Delete" } else { "Retain" }
}

fn spec(resource: Name) -> Value {
    let account = json!({"name": ACCOUNT.1});
    let Some((_, address, deletes)) = ASSETS.iter().find(|it| it.0 == resource) else {
        return json!({"accountRef": account});
    };
    let mut spec = match (resource.0, address.split_once('.')) {
        (_, Some((stream, name))) => json!({"streamRef": {"name": stream}, "name": name}),
        ("KVBucket", _) => json!({"accountRef": account, "bucket": resource.1}),
        _ => json!({"accountRef": account, "name": address, "subjects": [address]}),
    };
    spec["deletionPolicy"] = policy(*deletes).into();
    spec
}

impl Run {
    async fn take(&mut self, step: Step) {
        match step {
            Step::Delete(name) => self.delete(name),
            Step::Create(name) => self.create(name, spec(name)),
            Step::Change(name) => {
                self.edit(name, |it| it["spec"]["description"] = "changed".into())
            }
            Step::Rename(old, new) => {
                self.create((old.0, new), spec(old));
                self.work_unreliably().await;
                self.delete(old);
            }
            Step::DeleteSecret => self
                .kubernetes
                .remove("/api/v1/namespaces/shop/secrets/app-account"),
        }
        self.work_unreliably().await;
    }

    /// The messages and the description of each stream and consumer.
    fn assets(&self) -> BTreeMap<String, (u64, bool)> {
        let state = self.brokers.state.lock();
        let all = state.assets.values().flatten();
        all.map(|(name, it)| {
            (
                name.clone(),
                (it.messages, it.config["description"] == "changed"),
            )
        })
        .collect()
    }
}

/// Steps whose result does not depend on their order. Steps that need the Account are not combined with its deletion.
fn steps(random: &mut StdRng) -> Vec<Step> {
    let deletes_account = random.random_bool(0.5);
    let mut steps = match deletes_account {
        true => vec![Step::Delete(ACCOUNT), Step::DeleteSecret],
        false => vec![Step::Create(LATE), Step::Delete(("User", "app"))],
    };
    steps.truncate(random.random_range(1..=2));
    let mut orphaned = Vec::new();
    for (name, address, _) in &ASSETS[..6] {
        let is_orphaned =
            deletes_account || orphaned.iter().any(|stream| address.starts_with(stream));
        let step = match random.random_range(0..4) {
            0 => continue,
            1 if !is_orphaned => Step::Change(*name),
            2 if !is_orphaned => Step::Rename(*name, format!("new-{}", name.1).leak()),
            _ => Step::Delete(*name),
        };
        if step != Step::Change(*name) {
            orphaned.push(*address);
        }
        steps.push(step);
    }
    // A Consumer that stays would delay the deletion of its stream.
    if steps.contains(&Step::Delete(ASSETS[0].0)) && !steps.contains(&Step::Delete(ASSETS[3].0)) {
        steps.push(Step::Delete(ASSETS[3].0));
    }
    steps.shuffle(random);
    steps
}

/// The state that the policies require, regardless of the order.
fn expected(steps: &[Step]) -> BTreeMap<String, (u64, bool)> {
    let is_deleted = |address: &str| {
        ASSETS
            .iter()
            .any(|it| it.1 == address && it.2 && steps.contains(&Step::Delete(it.0)))
    };
    let remaining = ASSETS.iter().filter(|(name, address, _)| {
        let exists = *name != LATE || steps.contains(&Step::Create(LATE));
        exists && !is_deleted(address) && !is_deleted(address.split('.').next().unwrap())
    });
    let state = |name: Name| {
        (
            if name == LATE { 0 } else { MESSAGES },
            steps.contains(&Step::Change(name)),
        )
    };
    remaining
        .map(|(name, address, _)| (address.to_string(), state(*name)))
        .collect()
}

/// Returns how often the operator was killed.
async fn check(seed: u64) -> u32 {
    let mut run = Run::new(seed).await;
    let account_deletes = run.random.random_bool(0.5);
    let mut resources = Vec::from_iter(
        ASSETS[..6]
            .iter()
            .map(|it| it.0)
            .chain([ACCOUNT, ("User", "app")]),
    );
    resources.shuffle(&mut run.random);
    for name in resources {
        let account = json!({"jetstreamLimits": {"fileStore": "1Gi"}, "deletionPolicy": policy(account_deletes)});
        run.create(name, if name == ACCOUNT { account } else { spec(name) });
        run.work_unreliably().await;
    }
    run.converge().await;
    for asset in run
        .brokers
        .state
        .lock()
        .assets
        .values_mut()
        .flat_map(BTreeMap::values_mut)
    {
        asset.messages = MESSAGES;
    }

    let steps = steps(&mut run.random);
    for step in &steps {
        run.take(*step).await;
    }
    run.converge().await;
    let context = format!("seed {seed}: {steps:?}");
    assert_eq!(run.assets(), expected(&steps), "{context}");

    if !steps.contains(&Step::Delete(ACCOUNT)) {
        let account = run.kubernetes.get(&path(ACCOUNT)).unwrap();
        let listed = account["status"]["unmanaged"]["items"]
            .as_array()
            .into_iter()
            .flatten();
        let listed =
            BTreeSet::from_iter(listed.map(|it| it["formerOwner"].as_str().unwrap().to_owned()));
        let is_left = |name: Name, address: &str| {
            steps.contains(&Step::Delete(name)) && run.assets().contains_key(address)
        };
        // A listed stream represents its consumers too.
        let left = ASSETS.iter().filter(|(name, address, _)| {
            is_left(*name, address)
                && !(name.0 == "Consumer"
                    && address.starts_with("kept")
                    && is_left(ASSETS[1].0, "kept"))
        });
        assert_eq!(
            listed,
            left.map(|((kind, name), ..)| format!("{kind}/shop/{name}"))
                .collect(),
            "{context}"
        );
    } else if account_deletes {
        // The stream `kept` has messages.
        let (reason, message) = ready(&run.kubernetes, &path(ACCOUNT));
        assert_eq!(reason, "ApprovalNeeded", "{context}");
        let approval = message.rsplit(' ').next().unwrap();
        run.edit(ACCOUNT, |it| {
            it["metadata"]["annotations"][api::APPROVE_ANNOTATION] = approval.into()
        });
        run.work_unreliably().await;
        run.converge().await;
        assert!(
            run.assets().is_empty() && run.brokers.state.lock().claims.is_empty(),
            "{context}"
        );
    }
    let mut objects = run.objects();
    objects.retain(|it| it["metadata"]["deletionTimestamp"].is_string());
    assert!(
        objects.is_empty(),
        "{context}: deletions are stuck: {objects:#?}"
    );
    run.kills
}

#[tokio::test]
#[ignore = "slow: .ci/full test-models"]
async fn the_brokers_end_in_the_state_that_the_policies_require() {
    let first = std::env::var("TOPOLOGY_FIRST").map_or(1, |it| it.parse().unwrap());
    let mut kills = 0;
    for seed in first..first + SEEDS {
        kills += check(seed).await;
    }
    assert!(u64::from(kills) > SEEDS, "{kills} kills");
}

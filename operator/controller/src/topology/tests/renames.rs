//! A pruned resource never deletes what its replacement manages, and an unrelated one never keeps it.

use identity::nkey::{KeyPair, Kind};

use super::run::{Name, Run, path};
use super::*;

const OLD: Name = ("Account", "old");
const NEW: Name = ("Account", "new");
const ORDERS: Name = ("Stream", "orders");
const COPY: Name = ("Stream", "copy");
const SOON: &str = "2020-01-02T00:00:00Z";

fn account(seed: Option<&str>, policy: &str) -> Value {
    let seed = seed.map(|name| json!({"name": name, "key": "seed"}));
    json!({"jetstreamLimits": {"fileStore": "1Gi"}, "deletionPolicy": policy, "keySecretRef": seed})
}

fn stream(account: Name) -> Value {
    json!({"accountRef": {"name": account.1}, "name": "ORDERS", "deletionPolicy": "Delete"})
}

/// An Account with a stream that has messages. The Secrets `a` and `b` hold the same seed.
async fn start(seed: u64, policy: &str) -> Run {
    let mut run = Run::new(seed).await;
    let key = k8s_openapi::ByteString(
        KeyPair::from_entropy(Kind::Account, [7; 32])
            .seed()
            .as_bytes()
            .to_vec(),
    );
    for name in ["a", "b"] {
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": "shop"}, "data": {"seed": key}});
        run.kubernetes
            .put(&format!("/api/v1/namespaces/shop/secrets/{name}"), secret);
    }
    run.create(OLD, account(Some("a"), policy));
    run.create(ORDERS, stream(OLD));
    run.converge().await;
    for asset in run
        .brokers
        .state
        .lock()
        .assets
        .values_mut()
        .flat_map(|it| it.values_mut())
    {
        asset.messages = 5;
    }
    run.now = SOON;
    run
}

fn messages(run: &Run) -> u64 {
    run.brokers
        .state
        .lock()
        .assets
        .values()
        .flatten()
        .map(|(_, it)| it.messages)
        .sum()
}

#[tokio::test]
async fn an_account_that_is_renamed_with_its_key_keeps_its_messages() {
    for seed in 0..12 {
        let mut run = start(seed, "Delete").await;
        run.create(NEW, account(Some("b"), "Delete"));
        let mut copy = stream(NEW);
        copy["managementPolicy"] = ["Full", "CreateOnly"][seed as usize % 2].into();
        run.create(COPY, copy);
        for _ in 0..seed % 3 * 4 {
            run.work_unreliably().await;
        }
        run.delete(OLD);
        run.delete(ORDERS);
        run.converge().await;
        assert_eq!((messages(&run), run.objects().len()), (5, 2), "seed {seed}");

        // The old name has no claim on the account any more.
        run.create(OLD, account(None, "Delete"));
        run.converge().await;
        run.delete(OLD);
        run.converge().await;
        assert_eq!((messages(&run), run.objects().len()), (5, 2), "seed {seed}");
    }
}

#[tokio::test]
async fn an_account_that_is_renamed_without_its_key_loses_messages_only_on_approval() {
    let mut run = start(1, "Retain").await;
    run.create(NEW, account(None, "Retain"));
    run.create(COPY, stream(NEW));
    run.delete(OLD);
    run.delete(ORDERS);
    run.converge().await;
    let (reason, message) = ready(&run.kubernetes, &path(ORDERS));
    assert_eq!((&*reason, messages(&run)), ("ApprovalNeeded", 5));
    run.edit(ORDERS, |it| {
        it["metadata"]["annotations"][api::APPROVE_ANNOTATION] = message.rsplit(' ').next().into()
    });
    run.converge().await;
    assert_eq!((messages(&run), run.objects().len()), (0, 2));
}

#[tokio::test]
async fn a_stream_of_the_same_name_in_another_account_does_not_prevent_a_deletion() {
    for (seed, deletes_account, deleted_at) in [
        (Some("missing"), false, SOON),
        (None, false, SOON),
        (None, true, "2020-01-03T00:00:00Z"),
    ] {
        let mut run = start(1, "Retain").await;
        run.create(NEW, account(seed, "Retain"));
        run.create(COPY, stream(NEW));
        run.converge().await;
        run.now = deleted_at;
        if deletes_account {
            run.delete(OLD);
        }
        run.delete(ORDERS);
        run.converge().await;
        assert_eq!(
            (messages(&run), run.kubernetes.get(&path(ORDERS))),
            (0, None)
        );
    }
}

#[tokio::test]
async fn a_stream_is_listed_after_its_resource_is_created_again_for_another_one() {
    let mut run = start(1, "Retain").await;
    run.edit(ORDERS, |it| it["spec"]["name"] = "OTHER".into());
    run.converge().await;
    let account = run.kubernetes.get(&path(OLD)).unwrap();
    assert_eq!(
        account["status"]["unmanaged"]["items"][0]["name"],
        "stream ORDERS"
    );
}

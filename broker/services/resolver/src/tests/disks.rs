//! A disk that hangs delays only the responses to changes.

use serde_json::Value;

use super::*;

const UPDATE: &str = "$SYS.REQ.CLAIMS.UPDATE";

/// Occupies a queue as a hung disk would, until the result is dropped.
async fn hang(queue: &DiskQueue) -> std::sync::mpsc::Sender<()> {
    let (release, released) = std::sync::mpsc::channel();
    let (start, started) = tokio::sync::oneshot::channel();
    let work = move || {
        start.send(()).ok();
        released.recv().ok();
    };
    tokio::select! {
        _ = queue.run(Instant::now(), work) => {}
        _ = started => {}
    }
    release
}

async fn report(responses: &mut mpsc::UnboundedReceiver<String>) -> Value {
    serde_json::from_str(&responses.recv().await.unwrap()).unwrap()
}

#[tokio::test]
#[ignore = "slow: .ci/full test-models"]
async fn every_change_takes_effect_while_writes_hang_and_none_is_confirmed() {
    let dir = tempfile::tempdir().unwrap();
    let configured = directory(&dir, DirectoryKind::Full);
    let resolver = open(configured.clone()).await.unwrap();
    push(&resolver, &limited(3, 10, 1)).unwrap();
    resolver.start_saving().await;
    let (hub, _) = member("N1", &resolver).await;
    let mut responses = subscribe(&hub, "inbox");
    let hung = hang(&resolver.writes).await;

    // A lookup's response arrives before those to the changes, and shows each in effect.
    for limit in 1..=3 {
        let token = limited(2, 10 - limit, limit);
        request(&hub, UPDATE, &token);
        request(&hub, &lookup_subject(2), "");
        assert_eq!(responses.recv().await, Some(token));
    }
    request(&hub, "$SYS.REQ.CLAIMS.DELETE", &deletion(&[3], 0));
    request(&hub, &lookup_subject(3), "");
    assert_eq!(responses.recv().await, Some(String::new()));
    for _ in 0..4 {
        assert_eq!(report(&mut responses).await["error"]["code"], 503);
    }

    drop(hung);
    request(&hub, UPDATE, &limited(2, 7, 3));
    assert_eq!(report(&mut responses).await["data"]["code"], 200);
    resolver.save_pending().await;
    let restarted = open(configured).await.unwrap();
    assert_eq!(
        [2, 3].map(|number| limit_of(&restarted, number)),
        [Some(3), None]
    );
}

#[tokio::test]
async fn a_reload_does_not_wait_for_a_hung_disk() {
    let dir = tempfile::tempdir().unwrap();
    let with = |entry| preloading(directory(&dir, DirectoryKind::Full), &[(2, entry)]);
    let resolver = start(&with(limited(2, 10, 1))).await.unwrap();
    let _hung = [hang(&resolver.writes).await, hang(&resolver.reads).await];
    let snapshot = prepare(&with(limited(2, 0, 2)), Some(&*resolver))
        .await
        .unwrap();
    resolver.install(snapshot);
    assert_eq!(limit_of(&resolver, 2), Some(2));
    assert_eq!(resolver.unsaved_accounts(), [account(2)]);
}

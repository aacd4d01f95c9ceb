//! A cache follows the full resolvers.

use std::time::SystemTime;

use super::*;
use crate::version::DELETION_GRACE;

fn line(number: u8, age_s: i64, limit: i64) -> String {
    format!("{}|{}", account(number), limited(number, age_s, limit))
}

/// A time at which the full resolvers have handled every deletion that was made so far.
fn later() -> SystemTime {
    SystemTime::now() + DELETION_GRACE
}

async fn exchange(one: &Arc<Resolver>, other: &Arc<Resolver>) {
    for (from, to) in [(one, other), (other, one)] {
        for pack in from.packs() {
            to.merge(&pack);
        }
        to.save_pending().await;
    }
}

#[tokio::test]
async fn a_cache_gets_what_it_missed_from_a_nats_server() {
    let dir = tempfile::tempdir().unwrap();
    let configured = directory(&dir, DirectoryKind::Cache);
    let earlier = open(configured.clone()).await.unwrap();
    for number in 2..=4 {
        push(&earlier, &limited(number, 10, 1)).unwrap();
    }
    earlier.save_pending().await;
    let cache = open(configured).await.unwrap();
    let (sender, mut changes) = mpsc::unbounded_channel();
    cache.on_change(Box::new(move |_, _| {
        sender.send(()).ok();
    }));
    let (hub, _) = member("N1", &cache).await;
    // The first response is to the restarted cache, the second follows a partition.
    for limit in [2, 3] {
        let tombstone = format!("-{}|{}", account(3), deletion(&[3], 5));
        let messages = [
            tombstone,
            line(4, 20, 9),
            line(2, 10 - limit, limit),
            String::new(),
        ];
        let router = hub.router.clone();
        let respond = move |request: &sockets::Delivery<'_>| {
            for message in &messages {
                let response = sockets::Publish {
                    subject: request.reply,
                    payload: message.as_bytes(),
                    ..sockets::Publish::default()
                };
                router.publish(request.account, &response);
            }
        };
        let full = hub.router.subscribe(
            &account(99),
            "$SYS.REQ.CLAIMS.PACK",
            Some("responder"),
            Arc::new(respond),
        );
        while limit_of(&cache, 2) != Some(limit) {
            let changed = tokio::time::timeout(SYNC_INTERVAL / 3, changes.recv());
            changed.await.unwrap();
        }
        assert_eq!(
            [3, 4].map(|number| limit_of(&cache, number)),
            [None, Some(1)]
        );
        hub.router.unsubscribe(full);
    }
}

#[tokio::test]
async fn a_cache_neither_spreads_nor_keeps_a_deletion_that_no_full_resolver_took() {
    for restarts in [false, true] {
        let one = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let mut cache = open(directory(&one, DirectoryKind::Cache)).await.unwrap();
        let full = open(directory(&other, DirectoryKind::Full)).await.unwrap();
        push(&full, &limited(2, 10, 1)).unwrap();
        exchange(&cache, &full).await;
        let before = SystemTime::now();
        cache.delete(&deletion(&[2], 5)).unwrap();
        cache.delete(&deletion(&[2], 0)).unwrap();
        exchange(&cache, &full).await;
        assert_eq!(limit_of(&full, 2), Some(1));
        // A response that may predate the deletion does not end it, nor does an older JWT than the deleted one.
        cache.merge_from_full(&line(2, 10, 1), before);
        cache.merge_from_full(&line(2, 20, 2), later());
        assert_eq!(limit_of(&cache, 2), None);
        if restarts {
            cache = open(directory(&one, DirectoryKind::Cache)).await.unwrap();
            assert!(cache.version(&account(2)).is_none());
        }
        cache.merge_from_full(&line(2, 10, 1), later());
        assert_eq!(limit_of(&cache, 2), Some(1));
        assert_eq!(cache.hash(), full.hash());
    }
}

#[tokio::test]
async fn a_cache_keeps_a_deletion_that_a_full_resolver_took() {
    let one = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let cache = open(directory(&one, DirectoryKind::Cache)).await.unwrap();
    let full = open(directory(&other, DirectoryKind::Full)).await.unwrap();
    for resolver in [&cache, &full] {
        push(resolver, &limited(2, 10, 1)).unwrap();
        resolver.delete(&deletion(&[2], 5)).unwrap();
        resolver.save_pending().await;
    }
    assert_ne!(cache.hash(), full.hash());
    exchange(&cache, &full).await;
    cache.delete(&deletion(&[2], 0)).unwrap();
    let restarted = open(directory(&one, DirectoryKind::Cache)).await.unwrap();
    for cache in [cache, restarted] {
        // From a full resolver that was down.
        cache.merge_from_full(&line(2, 10, 1), later());
        assert_eq!(limit_of(&cache, 2), None);
        assert_eq!(cache.hash(), full.hash());
    }
}

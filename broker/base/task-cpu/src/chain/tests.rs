use std::sync::mpsc::channel;

use tokio::sync::{mpsc, oneshot};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_task_runs_in_the_tokio_task_that_woke_it_and_deferred_work_after_it() {
    let (log, mut logged) = mpsc::unbounded_channel();
    let record = move |name| log.send((name, tokio::task::id())).unwrap();
    detach(async move {
        let (deferred, second) = (record.clone(), record.clone());
        defer(move || deferred("deferred"));
        detach(async move { second("second") });
        record("first");
    });
    let (name, id) = logged.recv().await.unwrap();
    assert_eq!((name, logged.recv().await), ("first", Some(("second", id))));
    let (name, other) = logged.recv().await.unwrap();
    assert!(name == "deferred" && other != id);
}

#[tokio::test]
async fn only_large_work_moves_the_queue_to_another_tokio_task() {
    for (bytes, stays) in [(32 << 10, true), (SMALL_WORK_BYTES_MAX + 1, false)] {
        let (sender, queued) = oneshot::channel();
        let running = chained(async move {
            detach(async move { sender.send(tokio::task::id()).unwrap() });
            before_work(bytes);
            tokio::task::id()
        });
        let running = running.await;
        assert_eq!(queued.await.unwrap() == running, stays, "{bytes}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocked_task_holds_up_no_other() {
    let received = chained(async {
        let (sender, receiver) = channel();
        let send = |number| {
            let sender = sender.clone();
            detach(async move { sender.send(number).unwrap() });
        };
        send(1);
        release();
        let mut received = vec![receiver.recv().unwrap()];
        send(2);
        block_in_place(&mut || {
            received.extend(receiver.recv());
            send(3);
            received.extend(receiver.recv());
        });
        received
    });
    assert_eq!(received.await, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_wake_is_lost_between_threads() {
    let (first, mut input) = mpsc::channel::<usize>(2);
    for stage in 0..3 * QUEUE_MAX {
        let (output, next) = mpsc::channel(1 + stage % 3);
        let mut input = std::mem::replace(&mut input, next);
        let forward = async move {
            while let Some(number) = input.recv().await {
                output.send(number).await.unwrap();
                if number % 7 == stage {
                    release();
                }
            }
        };
        match stage % 9 {
            0 => tokio::spawn(forward),
            _ => tokio::spawn(chained(forward)),
        };
    }
    std::thread::spawn(move || (0..1000).for_each(|it| first.blocking_send(it).unwrap()));
    for number in 0..1000 {
        assert_eq!(input.recv().await, Some(number));
    }
}

#[tokio::test]
async fn a_busy_task_starves_no_other_and_can_be_aborted() {
    let (held, mut dropped) = oneshot::channel::<()>();
    let (started, mut has_started) = mpsc::channel(1);
    let busy = tokio::spawn(chained(std::future::poll_fn(move |context| {
        let _ = (&held, started.try_send(()));
        context.waker().wake_by_ref();
        std::task::Poll::<()>::Pending
    })));
    has_started.recv().await;
    busy.abort();
    assert!(busy.await.unwrap_err().is_cancelled());
    assert_eq!(
        dropped.try_recv(),
        Err(oneshot::error::TryRecvError::Closed)
    );
}

#[tokio::test]
async fn a_panic_ends_only_its_own_task() {
    let (sender, bystander) = oneshot::channel();
    let failed = tokio::spawn(chained(async move {
        detach(async move { sender.send(7).unwrap() });
        panic!("planted");
    }));
    assert!(failed.await.is_err_and(|error| error.is_panic()));
    assert_eq!(bystander.await, Ok(7));
}

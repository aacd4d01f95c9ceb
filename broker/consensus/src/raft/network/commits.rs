//! Piggybacks the commit index on the next entries while they arrive in quick succession.
//!
//! openraft announces each commit to followers in an empty append. For a client that waits for each response, that
//! doubles the messages. Every append carries the commit index, so the announcement is redundant when another append
//! follows.

use std::time::Duration;

use futures::stream::{self, Fuse, Stream, StreamExt};
use tokio::time::{Instant, timeout_at};

/// How long a commit notice waits at most.
const DELAY: Duration = Duration::from_millis(2);

struct Appends<S> {
    input: Fuse<S>,
    /// Until when the latest notice could wait, if no entries have come since.
    deadline: Option<Instant>,
    /// Whether entries followed the previous notice within [`DELAY`]. Only then does a notice wait.
    is_busy: bool,
}

/// The appends for one follower, without the commit notices that a later append makes superfluous.
pub(super) fn coalesce<S: Stream + Unpin>(
    input: S,
    is_notice: impl Fn(&S::Item) -> bool + Copy,
) -> impl Stream<Item = S::Item> {
    let appends = Appends {
        input: input.fuse(),
        deadline: None,
        is_busy: false,
    };
    stream::unfold(appends, move |mut appends| async move {
        let mut append = appends.input.next().await?;
        if is_notice(&append) {
            let deadline = *appends.deadline.insert(Instant::now() + DELAY);
            while appends.is_busy && is_notice(&append) {
                match timeout_at(deadline, appends.input.next()).await {
                    Ok(Some(later)) => append = later,
                    Ok(None) | Err(_) => appends.is_busy = false,
                }
            }
        }
        if !is_notice(&append)
            && let Some(deadline) = appends.deadline.take()
        {
            appends.is_busy = Instant::now() <= deadline;
        }
        Some((append, appends))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes and returns appends with their times in milliseconds. Negative numbers are notices.
    async fn sent(appends: &[(u64, i32)]) -> Vec<(u64, i32)> {
        let start = Instant::now();
        let input = stream::iter(appends).then(|(ms, append)| async move {
            tokio::time::sleep_until(start + Duration::from_millis(*ms)).await;
            *append
        });
        coalesce(Box::pin(input), |append| *append < 0)
            .map(|append| (start.elapsed().as_millis() as u64, append))
            .collect()
            .await
    }

    #[tokio::test(start_paused = true)]
    async fn occasional_commits_are_announced_at_once() {
        let appends = [
            (0, 1),
            (1, -1),
            (10, 2),
            (11, -2),
            (20, 3),
            (21, -3),
            (30, 4),
        ];
        assert_eq!(sent(&appends).await, appends);
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_group_announces_only_its_last_commit() {
        let appends = [
            (0, 1),
            (1, -1),
            (2, 2),
            (3, -2),
            (4, 3),
            (4, 4),
            (5, -3),
            (6, -4),
            (50, 5),
            (51, -5),
            (60, 6),
        ];
        let expected = [
            (0, 1),
            (1, -1),
            (2, 2),
            (4, 3),
            (4, 4),
            (7, -4),
            (50, 5),
            (51, -5),
            (60, 6),
        ];
        assert_eq!(sent(&appends).await, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_notice_is_sent_when_the_appends_end() {
        let appends = [(0, -1), (1, 2), (2, -2)];
        assert_eq!(sent(&appends).await, appends);
    }
}

//! Decides which messages a route or gateway drops, among those that no client of this server waits for.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Instant,
};

use budget::STALL;

/// The precision with which queued bytes are attributed to accounts.
const SPAN_BYTES: u64 = 256 * 1024;
/// An account with less than the backlog divided by this never begins to lose messages.
const EXEMPT_SHARE: u64 = 16;
/// What an account may have queued while it goes on flooding. More would only delay the other accounts.
const FLOOD_BYTES_MAX: u64 = 4 << 20;

/// The state of a link's queue.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub sent: u64,
    pub pending: u64,
    /// The limit on the bytes that are counted here, for all accounts together.
    pub limit: u64,
    pub is_short_of_memory: bool,
}

#[derive(Default)]
pub(crate) struct Overload {
    accounts: BTreeMap<usize, Usage>,
}

#[derive(Default)]
struct Usage {
    /// The number of each span of the link's output, and the account's bytes in it.
    spans: VecDeque<(u64, u64)>,
    bytes: u64,
    dropped_at: Option<Instant>,
}

impl Usage {
    fn queued(&mut self, sent: u64) -> u64 {
        while let Some((_, bytes)) = self.spans.pop_front_if(|it| it.0 < sent / SPAN_BYTES) {
            self.bytes -= bytes;
        }
        self.bytes
    }

    fn add(&mut self, offset: u64, bytes: u64) {
        match self.spans.back_mut() {
            Some((span, sum)) if *span == offset / SPAN_BYTES => *sum += bytes,
            _ => self.spans.push_back((offset / SPAN_BYTES, bytes)),
        }
        self.bytes += bytes;
    }
}

impl Overload {
    /// Counts a message, unless it must be dropped. `can_pause` says that another server may be able to pause its sender,
    /// which needs the whole queue for the messages that are already on their way.
    pub fn admit(
        &mut self,
        account: usize,
        bytes: u64,
        can_pause: bool,
        load: Load,
        now: impl Fn() -> Instant,
    ) -> bool {
        let usage = self.accounts.entry(account).or_default();
        let queued = usage.queued(load.sent);
        let is_flooding = usage.dropped_at.is_some_and(|it| now() - it < STALL);
        let must_drop = is_flooding && !can_pause && queued > FLOOD_BYTES_MAX
            || self.would_overflow(queued, load);
        let usage = self.accounts.entry(account).or_default();
        match must_drop {
            true => usage.dropped_at = Some(now()),
            false => usage.add(load.sent + load.pending, bytes),
        }
        !must_drop
    }

    /// Whether the link is at a limit, and an account with `queued` bytes is among the main causes.
    fn would_overflow(&mut self, queued: u64, load: Load) -> bool {
        let is_full = load.is_short_of_memory || load.pending > load.limit;
        if !is_full || queued < load.pending / EXEMPT_SHARE {
            return false;
        }
        let all = self.accounts.values_mut().map(|it| it.queued(load.sent));
        let (total, most) = all.fold((0, 0), |(total, most), it| (total + it, it.max(most)));
        (load.is_short_of_memory || total > load.limit) && queued >= most / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const LIMIT: u64 = 256 * MIB;

    /// Each round, the link sends 1 MiB and each account offers its rate. Returns the drops and the last backlog.
    fn run(rates: &[u64], can_pause: bool) -> (Vec<u64>, u64) {
        let (mut overload, mut drops) = (Overload::default(), vec![0; rates.len()]);
        let mut load = Load {
            sent: 0,
            pending: 0,
            limit: LIMIT,
            is_short_of_memory: false,
        };
        let now = Instant::now();
        for _ in 0..2000 {
            for (account, bytes) in rates.iter().enumerate() {
                match overload.admit(account, *bytes, can_pause, load, || now) {
                    true => load.pending += bytes,
                    false => drops[account] += 1,
                }
            }
            assert!(load.pending < LIMIT + 16 * MIB, "{rates:?}");
            let written = load.pending.min(MIB);
            (load.sent, load.pending) = (load.sent + written, load.pending - written);
        }
        (drops, load.pending)
    }

    #[test]
    fn a_neighbour_of_flooding_accounts_loses_nothing_and_the_backlog_recedes() {
        for flooders in 1..=10 {
            for neighbour in [1000, MIB / 7, MIB / 2] {
                let rates = [vec![neighbour], vec![3 * MIB / 2; flooders]].concat();
                let (drops, pending) = run(&rates, false);
                assert!(drops[0] == 0 && !drops[1..].contains(&0), "{rates:?}");
                assert!(pending < LIMIT / 2, "{rates:?}");
            }
        }
    }

    #[test]
    fn senders_that_may_be_paused_keep_the_whole_queue() {
        let (drops, pending) = run(&[2 * MIB], true);
        assert!(drops[0] > 0 && pending > LIMIT - 4 * MIB);
    }

    #[test]
    fn an_account_may_burst_again_after_its_flood() {
        let (mut overload, start) = (Overload::default(), Instant::now());
        let load = |is_short_of_memory| Load {
            sent: 0,
            pending: 64 * MIB,
            limit: LIMIT,
            is_short_of_memory,
        };
        assert!(overload.admit(0, 32 * MIB, false, load(false), || start));
        let attempts = [
            (true, start),
            (false, start + STALL / 2),
            (false, start + 2 * STALL),
        ];
        let admitted =
            attempts.map(|(is_short, now)| overload.admit(0, MIB, false, load(is_short), || now));
        assert_eq!(admitted, [false, false, true]);
    }

    #[test]
    fn the_backlog_of_paused_clients_does_not_count() {
        let mut overload = Overload::default();
        let admitted = (0..).take_while(|count| {
            let load = Load {
                sent: 0,
                pending: 2 * LIMIT + count * MIB,
                limit: LIMIT,
                is_short_of_memory: false,
            };
            overload.admit(0, MIB, false, load, Instant::now)
        });
        assert_eq!(admitted.count(), 257);
    }
}

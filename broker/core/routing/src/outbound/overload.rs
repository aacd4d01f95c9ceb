//! Decides which replies to direct gets a route or gateway drops.
//!
//! A flow is an account's small or large replies. So a flood of large values spares the same account's small ones.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Instant,
};

use budget::STALL;

/// The precision with which queued bytes are attributed to flows.
const SPAN_BYTES: u64 = 256 * 1024;
const SMALL_MESSAGE_BYTES_MAX: u64 = 4 * 1024;
/// A flow with less than the backlog divided by this never begins to lose messages.
const EXEMPT_SHARE: u64 = 16;
/// What a flow may have queued while it goes on flooding. More would only delay the others.
const FLOOD_BYTES_MAX: u64 = 4 << 20;
/// That limit applies only while the dropping flows hold more than the backlog divided by this. Otherwise the delay is not
/// theirs, and a modest flow behind another backlog would never stop losing messages.
const FLOOD_SHARE: u64 = 3;

/// The state of a link's queue.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub sent: u64,
    pub pending: u64,
    /// The limit on the bytes of all flows together.
    pub limit: u64,
    pub is_short_of_memory: bool,
}

#[derive(Default)]
pub(crate) struct Overload {
    /// By account, and whether the messages are small.
    flows: BTreeMap<(usize, bool), Flow>,
}

#[derive(Default)]
struct Flow {
    /// The number of each span of the link's output, and the flow's bytes in it.
    spans: VecDeque<(u64, u64)>,
    bytes: u64,
    /// The first and last of a series of drops that are less than [`STALL`] apart.
    drops: Option<(Instant, Instant)>,
}

impl Flow {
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

    /// Whether the drops have lasted so long that they are no burst, and a pause would have stopped the senders.
    fn is_flooding(&mut self, now: impl Fn() -> Instant) -> bool {
        self.drops.take_if(|(_, last)| now() - *last >= STALL);
        self.drops
            .is_some_and(|(first, last)| last - first >= STALL)
    }
}

impl Overload {
    /// Counts a message, unless it must be dropped.
    pub fn admit(
        &mut self,
        account: usize,
        bytes: u64,
        load: Load,
        now: impl Fn() -> Instant,
    ) -> bool {
        let key = (account, bytes <= SMALL_MESSAGE_BYTES_MAX);
        let flow = self.flows.entry(key).or_default();
        let queued = flow.queued(load.sent);
        let is_excess = flow.is_flooding(&now) && queued > FLOOD_BYTES_MAX;
        let must_drop = is_excess && self.floods_delay(load) || self.would_overflow(queued, load);
        let flow = self.flows.entry(key).or_default();
        match must_drop {
            true => flow.drops = Some((flow.drops.map_or_else(&now, |(first, _)| first), now())),
            false => flow.add(load.sent + load.pending, bytes),
        }
        !must_drop
    }

    fn floods_delay(&mut self, load: Load) -> bool {
        let dropping = self.flows.values_mut().filter(|it| it.drops.is_some());
        dropping.map(|it| it.queued(load.sent)).sum::<u64>() > load.pending / FLOOD_SHARE
    }

    /// Whether the link is at a limit, and a flow with `queued` bytes is among the main causes.
    fn would_overflow(&mut self, queued: u64, load: Load) -> bool {
        let is_full = load.is_short_of_memory || load.pending > load.limit;
        if !is_full || queued < load.pending / EXEMPT_SHARE {
            return false;
        }
        let all = self.flows.values_mut().map(|it| it.queued(load.sent));
        let (total, most) = all.fold((0, 0), |(total, most), it| (total + it, it.max(most)));
        (load.is_short_of_memory || total > load.limit) && queued >= most / 2
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MIB: u64 = 1 << 20;
    const LIMIT: u64 = 256 * MIB;
    const ROUND: Duration = Duration::from_millis(50);

    /// A link that sends 1 MiB in each round.
    struct Link {
        overload: Overload,
        load: Load,
        now: Instant,
    }

    impl Link {
        fn with_backlog(pending: u64) -> Link {
            let load = Load {
                sent: 0,
                pending,
                limit: LIMIT,
                is_short_of_memory: false,
            };
            Link {
                overload: Overload::default(),
                load,
                now: Instant::now(),
            }
        }

        /// In each round, offers one message for each account and size. Returns how many of each were dropped.
        fn run(&mut self, rounds: usize, messages: &[(usize, u64)]) -> Vec<u64> {
            let mut drops = vec![0; messages.len()];
            for _ in 0..rounds {
                for ((account, bytes), drops) in messages.iter().zip(&mut drops) {
                    match self
                        .overload
                        .admit(*account, *bytes, self.load, || self.now)
                    {
                        true => self.load.pending += bytes,
                        false => *drops += 1,
                    }
                }
                let written = self.load.pending.min(MIB);
                self.load.sent += written;
                self.load.pending -= written;
                self.now += ROUND;
            }
            drops
        }
    }

    #[test]
    fn only_flooding_flows_lose_messages_and_the_backlog_recedes() {
        for flooders in 1..=10 {
            let fair_share = MIB / (flooders as u64 + 1);
            for neighbour in [(0, 1000), (0, fair_share / 2), (0, fair_share), (1, 1000)] {
                let mut messages = vec![neighbour];
                messages.extend((1..=flooders).map(|account| (account, 3 * MIB / 2)));
                let mut link = Link::with_backlog(0);
                let drops = link.run(2000, &messages);
                assert!(drops[0] == 0 && !drops[1..].contains(&0), "{messages:?}");
                assert!(link.load.pending < LIMIT / 2, "{messages:?}");
            }
        }
    }

    #[test]
    fn a_flood_of_small_messages_is_limited_too() {
        let mut link = Link::with_backlog(0);
        link.run(600, &[(0, 4000); 1000]);
        assert!(link.load.pending < 2 * FLOOD_BYTES_MAX);
    }

    #[test]
    fn a_burst_may_fill_the_link_even_after_a_flood() {
        let mut link = Link::with_backlog(0);
        assert_ne!(link.run(1000, &[(0, 2 * MIB)]), [0]);
        link.run(41, &[]);
        assert_eq!(link.run(1, &[(0, MIB); 256]), [0; 256]);
    }

    #[test]
    fn a_flood_ends_even_if_paused_clients_keep_the_link_busy() {
        for size in [MIB / 100, MIB / 8, MIB / 4] {
            let mut link = Link::with_backlog(0);
            assert_ne!(link.run(400, &[(0, 2 * MIB)]), [0]);
            for round in 0..1000 {
                link.load.pending = link.load.pending.max(LIMIT / 2);
                let is_flood_sent = round >= LIMIT / MIB;
                let drops = link.run(1, &[(0, size)]);
                assert!(drops == [0] || !is_flood_sent, "{size}: {round}");
            }
        }
    }

    #[test]
    fn the_backlog_of_paused_clients_does_not_count() {
        let drops = Link::with_backlog(2 * LIMIT).run(1, &[(0, MIB); 300]);
        assert_eq!(drops.iter().position(|it| *it > 0), Some(257));
    }
}

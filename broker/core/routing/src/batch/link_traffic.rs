//! Sums the link traffic of a batch, so that an account's shared counters are written once and not for each message.

use std::{cell::RefCell, sync::Arc};

use crate::{model::account::Account, policy::LinkKind, traffic::Traffic};

#[derive(Clone, Copy)]
pub(crate) enum Direction {
    Inbound,
    Outbound,
}

const KINDS: [LinkKind; 4] = [
    LinkKind::Route,
    LinkKind::Spoke,
    LinkKind::Hub,
    LinkKind::Gateway,
];

/// Added to the account when dropped.
struct Sums {
    account: Arc<Account>,
    /// By kind of link and direction.
    traffic: [[Traffic; 2]; KINDS.len()],
}

thread_local! {
    static SUMS: RefCell<Option<Sums>> = const { RefCell::new(None) };
}

/// Counts one message.
#[inline]
pub(crate) fn count(account: &Arc<Account>, kind: LinkKind, direction: Direction, bytes: usize) {
    SUMS.with_borrow_mut(|sums| {
        let sums = match sums {
            Some(sums) if Arc::ptr_eq(&sums.account, account) => sums,
            _ => sums.insert(Sums {
                account: account.clone(),
                traffic: Default::default(),
            }),
        };
        let traffic = &mut sums.traffic[kind as usize][direction as usize];
        traffic.messages += 1;
        traffic.bytes += bytes as u64;
    });
    if super::DEPTH.get() == 0 {
        flush();
    }
}

pub(super) fn flush() {
    SUMS.with_borrow_mut(|sums| *sums = None);
}

impl Drop for Sums {
    fn drop(&mut self) {
        for kind in KINDS {
            let totals = self.account.link_traffic(kind);
            let totals = [&totals.inbound, &totals.outbound];
            for (sum, total) in self.traffic[kind as usize].iter().zip(totals) {
                if sum.messages > 0 {
                    total.add(sum.messages, sum.bytes);
                }
            }
        }
    }
}

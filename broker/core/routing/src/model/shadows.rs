//! Shadows: the copies of an importer's subscriptions in the exporting account. [`crate::interest`] maintains them.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::AtomicBool},
};

use parking_lot::Mutex;
use subject::FilterIndex;

use super::{account::Account, imports::StreamLink, subscription::Sub};

/// The importer's subscription that a subscription in the exporting account stands for.
pub struct Shadow {
    pub of: Sub,
    pub link: Arc<StreamLink>,
}

/// The shadows of one account's subscriptions, which are in other accounts.
#[derive(Default)]
pub struct Shadows {
    /// Whether the account imports any stream. It is read without the lock.
    pub(crate) any: AtomicBool,
    pub(crate) table: Mutex<ShadowTable>,
}

#[derive(Default)]
pub(crate) struct ShadowTable {
    pub links: HashMap<u32, Arc<StreamLink>>,
    /// The keys of the links, by their local filters.
    pub by_filter: FilterIndex,
    pub last_key: u32,
    /// By the address of the importer's subscription, and sorted by link.
    pub cast: HashMap<usize, Vec<Cast>>,
}

pub(crate) struct Cast {
    pub link: u32,
    pub account: Arc<Account>,
    pub sub: Sub,
}

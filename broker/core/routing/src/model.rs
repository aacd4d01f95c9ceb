//! The state of routing: accounts, subscriptions, connections and links.
//!
//! These types are one unit because they point to each other. An [`Account`](account::Account) indexes its
//! [`Sub`](subscription::Sub)s. A `Sub` leads to a [`Connection`](connection::Connection), a [`Link`](link::Link), a
//! [`Handler`](delivery::Handler) or an import from another `Account`. A `Connection` holds its `Sub`s and its `Account`,
//! and a `Handler` receives messages and traces that name an `Account`.
//!
//! Nothing here writes to a socket, announces interest or delivers a message. The modules above add those methods:
//! [`crate::batch`] and [`crate::backlog`] to `Connection`, [`crate::interest`] and [`crate::deliver`] to `Account`.

pub mod account;
pub mod connection;
pub(crate) mod counts;
pub mod delivery;
pub(crate) mod imports;
pub(crate) mod latency;
pub(crate) mod link;
pub mod mesh;
pub(crate) mod message;
pub(crate) mod pending;
pub(crate) mod receiver;
pub(crate) mod registry;
pub(crate) mod responses;
pub(crate) mod shadows;
pub mod subs;
pub mod subscription;
pub(crate) mod trace;

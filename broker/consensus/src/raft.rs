//! The replicated driver: openraft, fed from our log, our transport and our machines.
//!
//! ```text
//!  Group::propose ─► Replica ─► openraft ─► LogStore ─► shared write-ahead log
//!                                  │  ▲
//!                        Network ◄─┘  └─► State ─► Machine
//!                           │
//!                       Transport          (the other side: Replica::answer)
//! ```

mod allegiance;
mod alone;
mod company;
mod continuity;
mod frame;
mod log_store;
mod network;
mod receive;
mod record;
mod rejoin;
mod replica;
mod state;
mod survivor;
mod types;

#[cfg(test)]
mod suite;

pub(crate) use alone::leave_others;
pub(crate) use company::admit_others;
pub use frame::reencode_frame;
pub(crate) use replica::{Replica, refuse_unknown, request_group};

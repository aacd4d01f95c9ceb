//! The protocol between the JetStream engines of one cluster, besides Raft.

mod calls;
mod encoded_info;
mod forwarded;
pub mod frame;
mod hello;
mod replies;
pub mod rpc;

pub use calls::PeerCalls;
pub use encoded_info::EncodedInfo;
pub use forwarded::{BatchId, Forwarded, ForwardedRequest, PullReport, RequestKey, WaitingPulls};
pub use hello::{Hello, Lineage};
pub use replies::{
    AccountReport, DeadLetterReceipt, Exclusion, GroupReports, Headroom, ImportPage, ImportTopic,
    LogEnd, MemoryReport, MessageCopy, PressureReport, Space,
};
pub use rpc::{Request, Rpc, UnsupportedRpc};

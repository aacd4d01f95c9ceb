//! The protocol between the JetStream engines of one cluster, besides Raft.

mod forwarded;
pub mod frame;
mod hello;
pub mod holders;
mod replies;
pub mod rpc;

pub use forwarded::{
    BatchId, Forwarded, ForwardedRequest, PullReport, Reader, RequestKey, WaitingPulls,
};
pub use hello::{Hello, Lineage};
pub use replies::{
    AccountReport, DeadLetterReceipt, Exclusion, GroupReports, ImportPage, ImportTopic, LogEnd,
    MessageCopy, Space,
};
pub use rpc::{Request, Rpc, UnsupportedRpc};

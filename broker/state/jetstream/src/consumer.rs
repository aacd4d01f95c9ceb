//! Consumers: their replicated state, and the delivery of their messages.
//!
//! A consumer has two halves. [`State`] is replicated: every server changes it only by applying [`Progress`] that was
//! committed to the stream's log. [`Delivery`] exists only on the leader. It works on its own copy of the state,
//! decides what to send, and produces the progress that the engine proposes. A new leader starts from the replicated
//! state, so it repeats the deliveries that were not committed.
//!
//! Start with [`ConsumerConfig`] for the settings, [`State::apply`] for state changes, and [`Delivery::run`] for
//! sending. The `scheduler` module chooses the next message.

pub mod ack;
pub mod action;
pub mod config;
pub mod delivery;
pub mod detached;
pub mod feed;
pub mod info;
pub mod progress;
mod redelivery;
pub mod request;
mod scheduler;
pub mod scheduling;
pub mod source;
mod start;
pub mod state;
pub mod status;
mod throttle;

pub use ack::{AckPrefix, AckSubject, AckToken, AckVerb};
pub use action::{Action, Advisory};
pub use config::{
    AckPolicy, ConsumerConfig, CopyingStream, CreateLimits, DeliverPolicy, PriorityPolicy,
    ReplayPolicy, StreamFacts, validate_create, validate_restored, validate_update,
};
pub use delivery::{AckOrigin, Delivery, End, Issuer, PullSnapshot, Setup, Step};
pub use info::{
    BlockedKey, ConsumerInfo, DeadLetterInfo, DeliveryRateInfo, LiveInfo, PriorityGroupState,
    PriorityInfo, SchedulingInfo, SequenceInfo,
};
pub use jetstream_api::consumer::rate;
pub use jetstream_api::consumer::redrive::RedriveRequest;
pub use progress::{Fact, Hold, LaneKey, Progress};
pub use request::PullRequest;
pub use scheduler::LaneMemory;
pub use scheduling::Scheduling;
pub use source::{MessageSource, StoreSource};
pub use start::validate_reset;
pub use state::{DeadLetter, DeadLetters, Pending, SequencePair, State};
pub use throttle::RateSnapshot;

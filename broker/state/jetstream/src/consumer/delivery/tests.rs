//! Scenarios with explicit times: what is sent to whom after which inputs.

mod acks;
mod dead_letters;
mod handover;
mod harness;
mod interleavings;
mod isolation;
mod issuers;
mod priorities;
mod pulls;
mod pushes;
mod redrive;
mod refusals;
mod retries;
mod starts;

//! A consumer's settings and its info.

pub mod config;
pub mod info;
pub mod rate;
pub mod redrive;
pub mod retry;
pub mod scheduling;

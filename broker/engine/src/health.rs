//! The reports behind `/safez` and `/quorumz`.

pub(crate) mod quorum;
pub(crate) mod stop_safety;

//! Recovery from lost, corrupt or converted stores. `docs/internals/replication.md` explains why each is safe.
//!
//! | Situation | Module |
//! |---|---|
//! | A replica on this server has failed, is corrupt or has diverged | [`replica`] |
//! | A replica or a store was set aside, and is to be exported or deleted | [`set_aside`] |
//! | This store may have been restored, or be a copy | [`witness`] finds out |
//! | It was rolled back | [`rollback`] |
//! | A crash left files of a removed replica | [`orphans`] |
//! | A stream has permanently lost its quorum | [`streams`], by the rules of [`lost_quorum`] |
//! | The meta group has lost its quorum, and one survivor becomes a new cluster | [`forced`] |
//! | The meta group has lost its quorum, and the survivor continues standalone | [`rescue`], then [`standalone`] |
//! | A standalone server starts as a cluster member | [`migration`] |

pub(crate) mod forced;
pub(crate) mod log_reports;
pub(crate) mod lost_quorum;
pub(crate) mod migration;
pub(crate) mod orphans;
pub(crate) mod replica;
pub(crate) mod rescue;
pub(crate) mod rollback;
pub(crate) mod set_aside;
pub(crate) mod standalone;
pub(crate) mod streams;
pub(crate) mod witness;

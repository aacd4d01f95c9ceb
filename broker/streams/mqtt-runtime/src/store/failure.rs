//! Why a session store has to start over.

use consensus::ProposeError;
use jetstream::ApiError;
use mqtt::legacy::ReplayError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("cannot read its stream: {0}")]
    Read(#[from] messages::Error),
    #[error("cannot fetch its stream from the archive: {0}")]
    Archive(String),
    #[error("message {seq} of its stream: {cause}")]
    Replay { seq: u64, cause: ReplayError },
    #[error("cannot use its stream: {0}")]
    Open(&'static str),
    #[error("cannot propose a record: {0}")]
    Propose(ProposeError),
    #[error("its stream refused a record: {0}")]
    Refused(ApiError),
    #[error("the fate of a record is unknown")]
    Undecided,
    #[error("its task has ended")]
    Ended,
    #[error("invariant violated: {0}")]
    Invariant(&'static str),
}

impl Failure {
    /// The corrupt record that has caused it.
    pub(super) fn corrupt_seq(&self) -> Option<u64> {
        match self {
            Failure::Read(error) => error.corrupt_seq(),
            _ => None,
        }
    }
}

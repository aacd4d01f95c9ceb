//! Classifies the errors of the file system: what has caused one, and what the broker does about it.

use std::io::{self, ErrorKind};
use std::panic::{AssertUnwindSafe, catch_unwind};

use rustix::io::Errno;

/// The kind of operation that has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    Read,
    /// Creating, renaming, linking, listing or removing files.
    Metadata,
    Write,
    Sync,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// The volume or a quota has no blocks or inodes left.
    NoSpace,
    /// The process or the system has no file descriptors left.
    NoDescriptors,
    ReadOnly,
    /// The device has failed, or the file system has found a wrong checksum.
    Device,
    Panic,
    Other,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remedy {
    /// Nothing is lost. The caller keeps its data and tries again.
    Retry,
    /// Another replica supplies the data. The local copy may become readable again, so it must not be given up.
    Repair,
    /// The disk cannot be relied on. The caller keeps its data, and other servers lead meanwhile.
    StepDown,
    /// What is durable is unknown. The file's owner stops, and recovers from its last durable state.
    Stop,
}

#[derive(Debug, thiserror::Error)]
#[error("panic: {0}")]
struct Panicked(String);

/// What to do about an error. `None` if it is not a failure of the disk but a fact about a file, such as its absence.
pub fn classify(access: Access, error: &io::Error) -> Option<Remedy> {
    use ErrorKind::{AlreadyExists, InvalidData, NotFound, UnexpectedEof, Unsupported};
    let is_about_file = matches!(
        error.kind(),
        AlreadyExists | InvalidData | NotFound | UnexpectedEof | Unsupported
    );
    Some(match (access, Cause::of(error)) {
        (Access::Read | Access::Metadata, _) if is_about_file => return None,
        (Access::Sync, _) => Remedy::Stop,
        (_, Cause::NoSpace | Cause::NoDescriptors) => Remedy::Retry,
        (Access::Read, _) => Remedy::Repair,
        // Such as the permissions of one directory, which must not affect other streams.
        (Access::Metadata, Cause::Other) => Remedy::Retry,
        (Access::Metadata | Access::Write, _) => Remedy::StepDown,
    })
}

/// Whether a failed write only has to wait for a resource.
pub fn is_shortage(error: &io::Error) -> bool {
    classify(Access::Write, error) == Some(Remedy::Retry)
}

/// Turns a panic in disk work into an error, because a thread or task that ends unnoticed stalls whatever waits for it.
pub fn catch_panic<T>(work: impl FnOnce() -> T) -> io::Result<T> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| {
        let message = match panic.downcast_ref::<String>() {
            Some(message) => message.as_str(),
            None => panic.downcast_ref::<&str>().unwrap_or(&"no message"),
        };
        io::Error::other(Panicked(message.to_owned()))
    })
}

impl Cause {
    pub const ALL: [Cause; 6] = [
        Cause::NoSpace,
        Cause::NoDescriptors,
        Cause::ReadOnly,
        Cause::Device,
        Cause::Panic,
        Cause::Other,
    ];

    pub fn of(error: &io::Error) -> Cause {
        match (error.kind(), Errno::from_io_error(error)) {
            (ErrorKind::StorageFull | ErrorKind::QuotaExceeded, _) => Cause::NoSpace,
            (ErrorKind::ReadOnlyFilesystem, _) => Cause::ReadOnly,
            (_, Some(Errno::MFILE | Errno::NFILE)) => Cause::NoDescriptors,
            (_, Some(Errno::IO | Errno::BADMSG | Errno::NXIO | Errno::NODEV | Errno::STALE)) => {
                Cause::Device
            }
            _ if error.get_ref().is_some_and(|it| it.is::<Panicked>()) => Cause::Panic,
            _ => Cause::Other,
        }
    }

    /// Its name in metrics and logs.
    pub fn label(self) -> &'static str {
        match self {
            Cause::NoSpace => "no_space",
            Cause::NoDescriptors => "no_descriptors",
            Cause::ReadOnly => "read_only",
            Cause::Device => "device",
            Cause::Panic => "panic",
            Cause::Other => "other",
        }
    }
}

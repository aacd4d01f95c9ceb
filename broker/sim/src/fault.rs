//! What can go wrong, and the weighted sets from which [`crate::nemesis`] draws.

/// Something that goes wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    Crash,
    PowerFailure,
    Isolate,
    CutLink,
    CutOneWay,
    /// One connection between two brokers silently loses everything.
    DropConnection,
    /// All connections of one broker do.
    Silence,
    /// One cluster of a super-cluster is cut off from the others.
    IsolateCluster,
    /// All brokers are off for days.
    LongOutage,
    BadWeather,
    SlowLink,
    SlowDisk,
    /// Until the next [`Fault::SlowDisk`] of that broker.
    HungDisk,
    ClockJump,
    StepDown,
    Usurp,
    DiskFull,
    SyncFailure,
    Rot,
    FlipBit,
    Checkpoint,
    Heal,
}

/// Everything that can go wrong, with its weight.
pub const ALL: &[(Fault, u64)] = &[
    (Fault::Crash, 5),
    (Fault::PowerFailure, 1),
    (Fault::Isolate, 3),
    (Fault::CutLink, 2),
    (Fault::CutOneWay, 2),
    (Fault::DropConnection, 2),
    (Fault::BadWeather, 2),
    (Fault::SlowLink, 2),
    (Fault::SlowDisk, 2),
    (Fault::HungDisk, 1),
    (Fault::ClockJump, 2),
    (Fault::StepDown, 3),
    (Fault::Usurp, 1),
    (Fault::DiskFull, 2),
    (Fault::SyncFailure, 1),
    (Fault::Rot, 3),
    (Fault::FlipBit, 1),
    (Fault::Checkpoint, 3),
    (Fault::Heal, 6),
];

/// The faults that accompany administration, which also crashes leaders and replaces stores by itself.
pub const CONTROL_PLANE: &[(Fault, u64)] = &[
    (Fault::Crash, 10),
    (Fault::PowerFailure, 1),
    (Fault::LongOutage, 1),
    (Fault::Isolate, 3),
    (Fault::Silence, 2),
    (Fault::IsolateCluster, 3),
    (Fault::CutLink, 2),
    (Fault::CutOneWay, 2),
    (Fault::DropConnection, 5),
    (Fault::BadWeather, 1),
    (Fault::SlowLink, 2),
    (Fault::SlowDisk, 1),
    (Fault::ClockJump, 1),
    (Fault::Checkpoint, 4),
    (Fault::Heal, 12),
];

/// What brings out that votes do not last.
pub const ELECTIONS: &[(Fault, u64)] = &[(Fault::Usurp, 4), (Fault::Heal, 1)];

/// What brings out that acknowledged writes do not last.
pub const POWER: &[(Fault, u64)] = &[(Fault::PowerFailure, 1), (Fault::Heal, 2)];

/// Bits flip on one broker after the other, checkpoints included, and brokers start again.
pub const BITS: &[(Fault, u64)] = &[
    (Fault::FlipBit, 6),
    (Fault::Crash, 1),
    (Fault::Checkpoint, 3),
    (Fault::StepDown, 1),
    (Fault::Heal, 1),
];

/// What may happen while brokers look for each other for the first time.
pub const FOUNDING: &[(Fault, u64)] = &[
    (Fault::Crash, 3),
    (Fault::PowerFailure, 1),
    (Fault::Isolate, 3),
    (Fault::CutLink, 3),
    (Fault::CutOneWay, 3),
    (Fault::BadWeather, 2),
    (Fault::SlowLink, 2),
    (Fault::Heal, 3),
];

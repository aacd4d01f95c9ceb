//! A delivery with scheduling settings on a real stream, with control over when its progress is committed.

mod costs;
mod deadlines;
mod fairness;
mod liveness;
mod model;
mod order;
mod rates;
mod rig;
mod tenants;
mod workers;

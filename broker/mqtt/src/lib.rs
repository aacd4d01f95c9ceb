//! MQTT 3.1.1 and 5.0, free of I/O: no sockets, clocks or files. `docs/internals/mqtt.md` has the design.

pub mod limits;
pub mod packet;
pub mod properties;
pub mod session;
pub mod sparkplug;
pub mod topic;

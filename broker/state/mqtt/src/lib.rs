//! MQTT 3.1.1 and 5.0, free of I/O: no sockets, clocks or files. `docs/internals/mqtt.md` has the design.

mod binary;
pub mod bridge;
pub mod capture;
pub mod connection;
pub mod frame;
mod id_map;
pub mod legacy;
pub mod limits;
pub mod link;
pub mod packet;
pub mod properties;
pub mod session;
pub mod sparkplug;
pub mod store;
#[cfg(test)]
mod test_site;
mod text;
pub mod topic;

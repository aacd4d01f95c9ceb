//! Tests with real broker processes. They are one program, because each program has to be linked.

mod archive;
mod at_rest;
mod chart;
mod compatibility;
mod consumers;
mod copying;
mod damage;
mod forming;
mod full_disk;
mod handover;
mod hangs;
mod histories;
mod isolation;
mod kills;
mod leaving;
mod limits;
mod link_config;
mod messages;
mod moving;
mod reference;
mod refusals;
mod restart;
mod rolling;
mod switching;
mod topologies;
mod up;

//! Scenarios and seeded runs on the simulated cluster. They are one program, because each program has to be linked.

mod absence;
mod archive;
mod backups;
mod clocks;
mod copying;
mod damage;
mod dead_letters;
mod disk_work;
mod exclusion;
mod founders;
mod gets;
mod handover;
mod interruptions;
mod jepsen;
mod late_copies;
mod late_ttls;
mod many_streams;
mod mqtt;
mod ordering;
mod pull_handover;
mod readers;
mod requests;
mod scale;
mod simulation;
mod to_cluster;
mod to_standalone;

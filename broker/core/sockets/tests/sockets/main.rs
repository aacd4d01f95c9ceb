//! Byte-level tests: real sockets, hubs of this process.

mod admission;
mod backpressure;
mod client;
mod close_reasons;
mod compression;
mod confined;
mod fan_out;
mod gateway;
mod handlers;
mod healing;
mod hostile;
mod inboxes;
mod leaf;
mod links;
mod login;
mod pool;
mod proxied;
mod queues;
mod routes;
mod sharing;
mod slow;
mod support;
mod tls;
mod trace;
mod way;
mod websocket;

//! Batches with many targets.

use std::sync::{Arc, Condvar, Mutex};

use routing::{
    connection::{Connection, NewConnection, Socket},
    delivery::OriginKind,
};

use crate::support::{DEADLINE, Server, eventually};

/// Counts writes. The first returns only when a second has begun.
#[derive(Default)]
struct Rendezvous(Mutex<u64>, Condvar);

impl Socket for Rendezvous {
    fn try_write(&self, pieces: &[std::io::IoSlice<'_>]) -> std::io::Result<usize> {
        let mut writes = self.0.lock().unwrap();
        *writes += 1;
        self.1.notify_all();
        let waited = self.1.wait_timeout_while(writes, DEADLINE, |it| *it < 2);
        assert!(!waited.unwrap().1.timed_out(), "no other thread writes");
        Ok(pieces[0].len())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_workers_write_a_large_fan_out() {
    const TARGETS: u64 = 203;
    let server = Server::start().await;
    let (router, socket) = (server.hub.router.clone(), Arc::new(Rendezvous::default()));
    let targets = Vec::from_iter((0..TARGETS).map(|id| {
        Connection::new(NewConnection {
            id,
            kind: OriginKind::Client,
            peer: server.clients,
            socket: Some(socket.clone()),
            memory: router.memory().share(""),
            max_pending: 1 << 20,
            tls: None,
            nonce: Box::default(),
        })
    }));
    let send = move || targets.iter().for_each(|it| it.send(0, wire::encode::ping));
    tokio::spawn(async move { router.batch(send) })
        .await
        .unwrap();
    eventually("all are written", || *socket.0.lock().unwrap() == TARGETS).await;
}

//! A small server: a hub with real sockets, JetStream that stands alone, the HTTP service.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::{Blocking, BoxFuture, Consensus, Lane, Limits, NodeId, Timing, TransportError};
use e2e::Connection;
use engine::bus::{Bus, Incoming, Outgoing};
use engine::env::{Env, StorageEnv};
use engine::peer::PeerCalls;
use engine::{Engine, Running};
use futures::FutureExt;
use futures::future;
use identity::Login;
use monitor::{JetStreamFacts, ServerFacts, Sources};
use parking_lot::RwLock;
use sockets::{AuthFailure, Authenticator, ConnectRequest, Delivery, Hub, Publish};
use storage::fs::SimFs;
use storage::wal::{self, Wal};
use tokio::net::TcpListener;

/// Longest time that anything in these tests may take.
pub const TIMEOUT: Duration = Duration::from_secs(20);

pub struct Server {
    pub hub: Arc<Hub>,
    pub sources: Arc<Sources>,
    pub clients: SocketAddr,
    pub http: SocketAddr,
    wal: Option<Wal>,
}

impl Server {
    /// A server with the accounts `A` and `$SYS`.
    pub async fn start() -> Server {
        Server::with(named("NTEST", "n1"), None).await
    }

    pub async fn start_with(options: sockets::Options) -> Server {
        Server::with(options, None).await
    }

    pub async fn start_with_jetstream() -> Server {
        let fs = Arc::new(SimFs::new(1));
        let options = wal::Options::new(wal::monotonic_clock());
        let wal = Wal::open(fs.clone(), &PathBuf::from("wal"), options).unwrap();
        let writing = wal.clone();
        std::thread::spawn(move || writing.run_writer());
        Server::with(named("NTEST", "n1"), Some((fs, wal))).await
    }

    async fn with(options: sockets::Options, jetstream: Option<(Arc<SimFs>, Wal)>) -> Server {
        let hub = Hub::new(options, Arc::new(Everybody));
        hub.router.account("$SYS");
        hub.router.account("A");
        let mut facts = ServerFacts {
            auth_required: true,
            config_digest: "sha256:0".to_owned(),
            ..ServerFacts::default()
        };
        let running = Running::default();
        let mut log = None;
        if let Some((fs, wal)) = jetstream {
            facts.jetstream = Some(jetstream_facts());
            running.set(Some(start_engine(&hub, fs, wal.clone()).await));
            log = Some(wal);
        }
        let sources = Sources::new(hub.clone(), running, facts, || Ok(()));
        let clients = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let http = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Server {
            hub: hub.clone(),
            sources: sources.clone(),
            clients: clients.local_addr().unwrap(),
            http: http.local_addr().unwrap(),
            wal: log,
        };
        tokio::spawn(async move { hub.clients.serve(clients).await });
        tokio::spawn(
            async move { monitor::serve(http, sources, "/base/", future::pending()).await },
        );
        server
    }

    /// A client of account `A`.
    pub async fn client(&self) -> Connection {
        let mut client = Connection::connect(self.clients.port()).await;
        client.info().await;
        client.send("CONNECT {\"verbose\":false,\"user\":\"a\",\"name\":\"test\",\"lang\":\"rust\",\"version\":\"1\"}\r\n").await;
        client.flush().await;
        client
    }

    /// Status, headers and body of a page.
    pub async fn get(&self, path: &str) -> (u16, String, String) {
        self.ask("GET", path).await
    }

    /// The same with any method.
    pub async fn ask(&self, method: &str, path: &str) -> (u16, String, String) {
        let request =
            format!("{method} /base{path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        let response = e2e::http::send(self.http, &request).await.unwrap();
        (
            response.status,
            response.headers.to_ascii_lowercase(),
            response.body,
        )
    }

    pub async fn page(&self, path: &str) -> serde_json::Value {
        let (_, _, body) = self.get(path).await;
        serde_json::from_str(&body).unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.hub.shutdown();
        if let Some(wal) = &self.wal {
            // Ends the writer's thread; the disk is only simulated.
            wal.close().ok();
        }
    }
}

pub fn named(id: &str, name: &str) -> sockets::Options {
    sockets::Options {
        server: sockets::ServerMetadata {
            server_id: id.to_owned(),
            server_name: name.to_owned(),
            ..Default::default()
        },
        ..Default::default()
    }
}

fn jetstream_facts() -> JetStreamFacts {
    JetStreamFacts {
        config: monitor::JetStreamConfig {
            store_dir: "jetstream".to_owned(),
            max_memory: 1 << 20,
            max_storage: 1 << 30,
            sync_interval: 120_000_000_000,
            strict: true,
            ..Default::default()
        },
        limits: monitor::JetStreamLimits {
            default_max_consumers: 1000,
            ..Default::default()
        },
    }
}

async fn start_engine(hub: &Arc<Hub>, fs: Arc<SimFs>, wal: Wal) -> Engine {
    let consensus = Consensus::new(consensus::Options {
        node: NodeId(1),
        wal: wal.clone(),
        transport: Arc::new(Alone),
        timing: Timing::default(),
        limits: Limits::default(),
        blocking: Blocking::Threads,
        seed: 1,
    });
    let env = StorageEnv {
        common: Arc::new(Env {
            options: engine::env::Options {
                server_name: "n1".to_owned(),
                server_id: "NTEST".to_owned(),
                cluster: None,
                domain: String::new(),
                tags: Vec::new(),
                unique_tag: None,
                store_dir: PathBuf::from("jetstream"),
                offers_free_space: false,
                tolerates_unknown_fields: false,
                has_scoped_acks: false,
                files: Default::default(),
                start_id: 1,
                volume_id: None,
            },
            offer: RwLock::new(engine::env::Offer {
                max_file_bytes: 1 << 30,
                max_memory_bytes: 1 << 20,
                ceilings: engine::env::Ceilings::default(),
            }),
            bus: Arc::new(HubBus(hub.clone())),
            clock: engine::clock::SteadyClock::of_system(),
            disk: engine::disk::Disk::new(
                storage::fs::DiskWatch::new(storage::wal::monotonic_clock()),
                wal.clone(),
            ),
            consensus,
            peers: Arc::new(Alone),
            batches: engine::batches::Batches::default(),
            memory: Default::default(),
            contention: Default::default(),
            latencies: Default::default(),
            executions: Default::default(),
            opened_ns: 0.into(),
            random: engine::random::Random::new(1),
            level: Default::default(),
            system: Default::default(),
        }),
        fs,
        wal,
        archive: None,
    };
    let (engine, start) = Engine::new(env).unwrap();
    engine.start_alone(start).await.unwrap();
    engine.enable_account("A", engine::Allowance::Flat(Default::default()));
    engine
}

/// Lets everybody into account `A`.
struct Everybody;

impl Authenticator for Everybody {
    fn auth_required(&self) -> bool {
        true
    }

    fn nonce_required(&self) -> bool {
        false
    }

    fn authenticate(
        &self,
        request: ConnectRequest,
    ) -> future::BoxFuture<'_, Result<Login, AuthFailure>> {
        let login = Login::unrestricted("A", &request.options.user);
        future::ready(Ok(login)).boxed()
    }
}

/// No other servers.
struct Alone;

impl consensus::Transport for Alone {
    fn call(
        &self,
        _: NodeId,
        _: Lane,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        Box::pin(future::pending())
    }
}

impl PeerCalls for Alone {
    fn call(&self, _: NodeId, _: Bytes, _: Duration) -> BoxFuture<'static, Option<Bytes>> {
        Box::pin(future::ready(None))
    }

    fn online(&self) -> Vec<NodeId> {
        Vec::new()
    }

    fn is_online(&self, _: NodeId) -> bool {
        true
    }
}

struct HubBus(Arc<Hub>);

impl Bus for HubBus {
    fn subscribe(
        &self,
        account: &str,
        subject: &str,
        handler: Arc<dyn engine::bus::Handler>,
    ) -> engine::bus::SubscriptionId {
        let deliver = move |delivery: &Delivery<'_>| {
            handler.deliver(&Incoming {
                account: delivery.account.name(),
                subject: delivery.subject,
                reply: Some(delivery.reply).filter(|reply| !reply.is_empty()),
                headers: delivery.headers(),
                payload: delivery.payload(),
                connection: delivery.origin.connection,
                trace: None,
            });
        };
        let id = self
            .0
            .router
            .subscribe(account, subject, None, Arc::new(deliver));
        engine::bus::SubscriptionId(id.0)
    }

    fn unsubscribe(&self, id: engine::bus::SubscriptionId) {
        self.0.router.unsubscribe(sockets::SubscriptionId(id.0));
    }

    fn publish(&self, account: &str, messages: &[Outgoing]) {
        let account = self.0.router.account(account);
        for message in messages {
            let publish = Publish {
                subject: &message.subject,
                shown: message.shown.as_deref().unwrap_or_default(),
                reply: message.reply.as_deref().unwrap_or_default(),
                headers: &message.headers,
                payload: &message.payload,
            };
            self.0.router.publish(&account, &publish);
        }
    }

    fn has_interest(&self, account: &str, subject: &str) -> bool {
        self.0
            .router
            .has_interest(&self.0.router.account(account), subject)
    }
}

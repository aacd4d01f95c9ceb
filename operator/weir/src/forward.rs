//! Forwards a port on loopback to a pod, through the API server.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Context as _;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::{ListParams, Portforwarder};
use kube::{Api, Client, ResourceExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How long it may take to find a pod and open a tunnel to it.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// Further connections wait until one ends.
const CONNECTIONS_MAX: usize = 1024;
/// The pause after a failure to accept, such as for lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub enum Target {
    Pod(String),
    /// Its pod is chosen for each connection, so a client that reconnects reaches one that still runs.
    Service(String),
}

#[derive(Clone)]
pub struct Remote {
    pub client: Client,
    pub namespace: String,
    pub target: Target,
    /// The pod's port.
    pub port: u16,
}

/// Forwards connections until it is dropped.
pub struct Forward {
    /// On loopback.
    pub port: u16,
    _serving: JoinSet<()>,
}

impl Forward {
    /// Fails if no tunnel can be opened now. Later failures close their connection, and are passed to `report`.
    pub async fn start(remote: Remote, report: fn(&str)) -> anyhow::Result<Forward> {
        remote.open().await?.abort();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
        let listener = listener.context("cannot listen on loopback")?;
        let port = listener.local_addr()?.port();
        let mut serving = JoinSet::new();
        serving.spawn(serve(listener, remote, report));
        Ok(Forward {
            port,
            _serving: serving,
        })
    }
}

async fn serve(listener: TcpListener, remote: Remote, report: fn(&str)) {
    let mut connections = JoinSet::new();
    let mut last_failure = None;
    loop {
        let outcome = tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((socket, _)) => {
                    connections.spawn(remote.clone().relay(socket));
                    continue;
                }
                Err(error) => {
                    sleep(ACCEPT_RETRY_DELAY).await;
                    Err(anyhow::Error::new(error).context("cannot accept a connection to forward"))
                }
            },
            Some(ended) = connections.join_next() => ended.map_err(anyhow::Error::new).flatten(),
        };
        // Clients reconnect for as long as an outage lasts, so a failure that repeats is reported once.
        let failure = outcome.err().map(|error| format!("{error:#}"));
        if let Some(text) = &failure
            && failure != last_failure
        {
            report(text);
        }
        last_failure = failure;
    }
}

impl Remote {
    async fn relay(self, mut socket: TcpStream) -> anyhow::Result<()> {
        let mut tunnel = self.open().await?;
        let stream = tunnel.take_stream(self.port);
        let mut stream = stream.context("the tunnel lacks the requested port")?;
        socket.set_nodelay(true)?;
        // Either end may reset its connection. The client sees that, and decides whether to reconnect.
        let _ = tokio::io::copy_bidirectional(&mut socket, &mut stream).await;
        tunnel.abort();
        Ok(())
    }

    async fn open(&self) -> anyhow::Result<Portforwarder> {
        let pods = Api::<Pod>::namespaced(self.client.clone(), &self.namespace);
        let open = async {
            let pod = match &self.target {
                Target::Pod(name) => name.clone(),
                Target::Service(name) => self.pod_of_service(&pods, name).await?,
            };
            anyhow::Ok(pods.portforward(&pod, &[self.port]).await?)
        };
        let opened = timeout(OPEN_TIMEOUT, open).await.ok();
        let opened = opened.context("Kubernetes did not respond in time");
        opened.flatten().with_context(|| {
            let object = match &self.target {
                Target::Pod(name) => format!("pod/{name}"),
                Target::Service(name) => format!("service/{name}"),
            };
            let namespace = &self.namespace;
            format!("cannot forward a port to {object} in namespace {namespace}")
        })
    }

    async fn pod_of_service(&self, pods: &Api<Pod>, name: &str) -> anyhow::Result<String> {
        let services = Api::<Service>::namespaced(self.client.clone(), &self.namespace);
        let service = services.get(name).await?;
        let selector = service.spec.and_then(|spec| spec.selector);
        let selector = selector.filter(|labels| !labels.is_empty());
        let selector = selector.context("it has no selector")?;
        let selected = ListParams::default().labels_from(&selector.into_iter().collect());
        let pods = pods.list(&selected).await?;
        let running = pods.iter().filter(|pod| is_running(pod));
        let is_ending = |pod: &Pod| pod.metadata.deletion_timestamp.is_some();
        let best = running.min_by_key(|pod| (is_ending(pod), !is_ready(pod), pod.name_any()));
        Ok(best.context("none of its pods is running")?.name_any())
    }
}

fn is_running(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|it| it.phase.as_deref());
    phase == Some("Running")
}

pub fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|it| &it.conditions).flatten();
    conditions.any(|it| it.type_ == "Ready" && it.status == "True")
}

#[cfg(test)]
mod tests;

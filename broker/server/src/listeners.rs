//! The sockets that clients and other servers connect to.

use std::sync::Arc;

use anyhow::Context as _;
use settings::Options;
use settings::options::{HandshakeFirst, Port, Tls};
use sockets::{Hub, host_and_port};
use tokio::net::TcpListener;

use crate::files::{self, Ports};
use crate::listen::Reserved;
use crate::{gateways, listen, mqtt, routes, websocket};

/// The listeners that carry messages; monitoring has its own.
pub struct Listeners<Socket> {
    clients: Socket,
    routes: Option<Socket>,
    leafnodes: Option<Socket>,
    gateways: Option<Socket>,
    websockets: Option<Socket>,
    mqtt: Option<Socket>,
}

impl Listeners<Reserved> {
    /// Binds the configured ports, so that a conflict shows before the store is opened. Ports that the system chose are
    /// written back to `options`. The errors begin as nats-server's do.
    pub async fn reserve(options: &mut Options) -> anyhow::Result<Self> {
        let clients = listen::reserve(&options.host, options.port, "client connections").await?;
        options.port = Port::Fixed(clients.address.port());
        let host = routes::host(options).to_owned();
        let routes = reserve_if_set(&host, &mut options.cluster.port, "route connections")
            .await
            .context("Error listening on router port")?;
        let host = options.leafnodes.host().to_owned();
        let leafnodes = reserve_if_set(&host, &mut options.leafnodes.port, "leafnode connections")
            .await
            .context("Error listening on leafnode port")?;
        let host = gateways::host(options).to_owned();
        let gateways = reserve_if_set(&host, &mut options.gateway.port, "gateway connections")
            .await
            .context("Error listening on gateway port")?;
        let host = options.mqtt.host().to_owned();
        let mqtt = reserve_if_set(&host, &mut options.mqtt.port, "MQTT connections")
            .await
            .context("Unable to listen for MQTT connections")?;
        Ok(Listeners {
            clients,
            routes,
            leafnodes,
            gateways,
            websockets: websocket::reserve(options)
                .await
                .context("Unable to listen for websocket connections")?,
            mqtt,
        })
    }

    /// The URLs of the listeners, for the ports file.
    pub fn ports(&self, options: &Options) -> Ports {
        let of_some = |scheme: &str, listener: &Option<Reserved>| {
            listener
                .as_ref()
                .map_or(Vec::new(), |it| files::urls(scheme, it.address))
        };
        Ports {
            nats: files::urls(scheme(&options.tls), self.clients.address),
            cluster: of_some(scheme(&options.cluster.tls), &self.routes),
            websocket: of_some(websocket::scheme(options), &self.websockets),
            leafnodes: of_some(scheme(&options.leafnodes.tls), &self.leafnodes),
            gateway: of_some(scheme(&options.gateway.tls), &self.gateways),
            mqtt: of_some(mqtt::scheme(options), &self.mqtt),
            ..Ports::default()
        }
    }

    /// Opens the port for routes ahead of the others, and dials the other servers.
    pub fn serve_routes(&mut self, options: &Options, hub: &Arc<Hub>) -> anyhow::Result<()> {
        let listener = self.routes.take().map(Reserved::listen).transpose()?;
        listener.map_or(Ok(()), |listener| serve_routes(listener, options, hub))
    }

    /// Opens the ports. Launchers and TCP probes take an open port for a ready server.
    pub fn listen(self) -> anyhow::Result<Listeners<TcpListener>> {
        Ok(Listeners {
            routes: self.routes.map(Reserved::listen).transpose()?,
            leafnodes: self.leafnodes.map(Reserved::listen).transpose()?,
            gateways: self.gateways.map(Reserved::listen).transpose()?,
            websockets: self.websockets.map(Reserved::listen).transpose()?,
            mqtt: self.mqtt.map(Reserved::listen).transpose()?,
            clients: self.clients.listen()?,
        })
    }
}

impl Listeners<TcpListener> {
    /// Accepts connections until the hub stops, and dials the other servers.
    pub fn serve(self, options: &Options, hub: &Arc<Hub>) -> anyhow::Result<()> {
        if let Some(listener) = self.gateways {
            let address = address_of(gateways::host(options), &listener)?;
            tracing::info!("Gateway name is {}", routes::cluster_name(options));
            tracing::info!("Listening for gateways connections on {address}");
            let gateways = hub.gateways.clone();
            task_cpu::spawn("listener", async move { gateways.serve(listener).await });
        }
        if let Some(listener) = self.leafnodes {
            let address = address_of(options.leafnodes.host(), &listener)?;
            tracing::info!("Listening for leafnode connections on {address}");
            let leaves = hub.leaves.clone();
            task_cpu::spawn("listener", async move { leaves.serve(listener).await });
        }
        if let Some(listener) = self.routes {
            serve_routes(listener, options, hub)?;
        }
        if let Some(listener) = self.websockets {
            websocket::serve(listener, options, hub);
        }
        if let Some(listener) = self.mqtt {
            let address = address_of(options.mqtt.host(), &listener)?;
            let (scheme, mqtt) = (mqtt::scheme(options), hub.mqtt.clone());
            tracing::info!("Listening for MQTT clients on {scheme}://{address}");
            task_cpu::spawn("listener", async move { mqtt.serve(listener).await });
        }
        let address = address_of(&options.host, &self.clients)?;
        tracing::info!("Listening for client connections on {address}");
        log_client_tls(options);
        if options.proxy_protocol {
            tracing::info!("PROXY protocol enabled for client connections");
        }
        let (hub, clients) = (hub.clone(), self.clients);
        task_cpu::spawn("listener", async move { hub.clients.serve(clients).await });
        Ok(())
    }
}

fn serve_routes(listener: TcpListener, options: &Options, hub: &Arc<Hub>) -> anyhow::Result<()> {
    tracing::info!("Cluster name is {}", routes::cluster_name(options));
    let address = address_of(routes::host(options), &listener)?;
    tracing::info!("Listening for route connections on {address}");
    let serving = hub.routes.clone();
    task_cpu::spawn("listener", async move { serving.serve(listener).await });
    hub.routes.set_routes(&routes::urls(options)?);
    Ok(())
}

fn log_client_tls(options: &Options) {
    let Some(tls) = &options.tls else {
        return;
    };
    let is_always_first = tls.handshake_first == HandshakeFirst::Always;
    match options.allow_non_tls && !is_always_first {
        true => tracing::info!("TLS available for client connections"),
        false => tracing::info!("TLS required for client connections"),
    }
    if is_always_first {
        tracing::warn!(
            "Clients that are not using \"TLS Handshake First\" option will fail to connect"
        );
    }
}

async fn reserve_if_set(
    host: &str,
    port: &mut Option<Port>,
    purpose: &str,
) -> anyhow::Result<Option<Reserved>> {
    let Some(port) = port else {
        return Ok(None);
    };
    let listener = listen::reserve(host, *port, purpose).await?;
    *port = Port::Fixed(listener.address.port());
    Ok(Some(listener))
}

fn scheme(tls: &Option<Tls>) -> &'static str {
    if tls.is_some() { "tls" } else { "nats" }
}

fn address_of(host: &str, listener: &TcpListener) -> std::io::Result<String> {
    Ok(host_and_port(host, listener.local_addr()?.port()))
}

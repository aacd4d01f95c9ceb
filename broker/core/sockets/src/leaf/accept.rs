//! Leafnodes that dial this server, up to the point where their session starts.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use tokio::net::TcpListener;
use wire::ServerInfo;

use super::{
    Leaves, Negotiated,
    session::{LeafSession, Role},
};
use crate::{
    accept::record_bound_port,
    link::{Handshake, refused, with_timeout},
    login,
    options::HandshakeFirst,
    options::LeafOptions,
    shared::Phase,
};

impl Leaves {
    /// Accepts leafnodes until lame duck mode or shutdown closes the listener.
    pub async fn serve(self: &Arc<Self>, listener: TcpListener) {
        record_bound_port(&self.port, &listener);
        self.routes.announce();
        self.shared
            .accept_until(Phase::LameDuck, listener, |socket, peer| {
                task_cpu::spawn(
                    "leafnode",
                    self.clone().accept(Handshake::new(socket, peer)),
                );
            })
            .await;
    }

    pub(crate) async fn accept(self: Arc<Self>, handshake: Handshake) {
        let (id, peer, nonce) = (self.router.next_id(), handshake.peer, login::nonce());
        let pending = self.handshakes.fetch_add(1, Ordering::Relaxed);
        let is_full = pending + self.router.leaf_connections.lock().len()
            >= self.shared.limits().max_connections;
        let greeted = match &*self.options() {
            _ if is_full => Err(refused("maximum connections exceeded")),
            // Boxed, to keep the future of an established link small.
            options if options.listener.is_some() => {
                Box::pin(self.greet(options, handshake, id, &nonce)).await
            }
            _ => Err(refused("leafnodes are not accepted")),
        };
        self.handshakes.fetch_sub(1, Ordering::Relaxed);
        match greeted {
            Ok((handshake, compression)) => {
                LeafSession::start(&self, handshake, id, &nonce, Role::Accepted, compression)
                    .run()
                    .await;
            }
            // A port probe is not an error.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
            Err(error) => self.shared.log_link_error(format_args!(
                "{peer} - lid:{id} - Leafnode handshake failed: {error}"
            )),
        }
    }

    async fn greet(
        &self,
        options: &LeafOptions,
        mut handshake: Handshake,
        id: u64,
        nonce: &str,
    ) -> io::Result<(Handshake, Negotiated)> {
        let mut info = ServerInfo {
            client_id: id,
            nonce: nonce.to_owned(),
            ..self.info()
        };
        if !handshake.is_deflated {
            info.compression = options.configured.compression.name().to_owned();
        }
        let tls = options.listener.as_ref().and_then(|it| it.tls.as_ref());
        let tls = tls.filter(|_| !handshake.is_websocket);
        let is_tls_first = match tls.map(|tls| tls.handshake_first) {
            None | Some(HandshakeFirst::No) => false,
            Some(HandshakeFirst::Always) => true,
            Some(HandshakeFirst::Fallback(pause)) => handshake.has_input_within(pause).await,
        };
        if !is_tls_first {
            handshake.write_info(&info).await?;
        }
        if let Some(tls) = tls {
            handshake = handshake
                .accept_tls(&self.shared, &tls.config, tls.timeout)
                .await?;
        }
        if is_tls_first {
            handshake.write_info(&info).await?;
        }
        let info_sent_at = Instant::now();
        // A leafnode that wants compression says so in an INFO before its CONNECT.
        let theirs = with_timeout(
            options.configured.authentication_timeout(),
            "authentication",
            handshake.read_info_if_next(),
        )
        .await?;
        handshake.round_trip = Some(info_sent_at.elapsed());
        let theirs = theirs.map_or(String::new(), |info| info.compression);
        let compression = Negotiated::new(&options.configured.compression, &theirs, &handshake);
        if let Some(level) = &compression.level {
            level.set_anonymous(true);
            handshake = handshake.compress(level.clone());
            compression.announced().clone_into(&mut info.compression);
            handshake.write_info(&info).await?;
        }
        Ok((handshake, compression))
    }
}

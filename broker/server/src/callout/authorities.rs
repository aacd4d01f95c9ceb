//! The CAs of each listener, which complete the certificate chains in requests.

use identity::authenticator::ConnectionKind;
use pki::tls::ClientAuthorities;
use settings::Options;

#[derive(Default)]
pub struct Authorities {
    clients: ClientAuthorities,
    websocket: ClientAuthorities,
    mqtt: ClientAuthorities,
    leafnodes: ClientAuthorities,
}

impl Authorities {
    pub fn read(options: &Options) -> anyhow::Result<Authorities> {
        let (websocket, mqtt, leafnodes) = (&options.websocket, &options.mqtt, &options.leafnodes);
        // The files of a block that is not in use may not exist.
        Ok(Authorities {
            clients: ClientAuthorities::read(options.tls.as_ref())?,
            websocket: ClientAuthorities::read(websocket.port.and(websocket.tls.as_ref()))?,
            mqtt: ClientAuthorities::read(mqtt.port.and(mqtt.tls.as_ref()))?,
            leafnodes: ClientAuthorities::read(leafnodes.port.and(leafnodes.tls.as_ref()))?,
        })
    }

    /// Those of the listener that performed the handshake.
    pub fn of(&self, kind: ConnectionKind) -> &ClientAuthorities {
        match kind {
            ConnectionKind::WebSocket | ConnectionKind::MqttWs | ConnectionKind::LeafNodeWs => {
                &self.websocket
            }
            ConnectionKind::Mqtt => &self.mqtt,
            ConnectionKind::LeafNode => &self.leafnodes,
            _ => &self.clients,
        }
    }
}

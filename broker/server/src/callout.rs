//! Auth callout: delegates logins to external services.
//!
//! Each request has its own reply subject; one subscription per account receives all responses.

mod authorities;

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use identity::authenticator::ConnectionKind;
use identity::authenticator::callout::{
    AUDIENCE, Answer, Delegation, INBOX_PREFIX, REDACTED, SUBJECT, XKEY_HEADER,
};
use identity::jwt::{
    AskingClient, AskingServer, AuthorizationRequest, AuthorizationRequestClaims, PresentedOptions,
    PresentedTls,
};
use identity::nkey::{KeyPair, Kind};
use identity::xkey::XKey;
use parking_lot::{Mutex, RwLock};
use pki::now_s;
use sockets::{ConnectRequest, Delivery, Hub, Publish};
use tokio::sync::oneshot;

pub use self::authorities::Authorities;

/// Characters in a line of PEM.
const PEM_LINE: usize = 64;

/// This server's client of the auth callout services.
pub struct Callouts {
    server_key: KeyPair,
    xkey: XKey,
    /// The prefix of every reply subject.
    inbox: String,
    hub: OnceLock<Weak<Hub>>,
    pending: Arc<Mutex<HashMap<String, oneshot::Sender<Bytes>>>>,
    /// The accounts in which the reply inbox is subscribed.
    subscribed: Mutex<HashSet<String>>,
    tags: RwLock<Vec<String>>,
    authorities: RwLock<Authorities>,
}

/// A response, and the user key of its request.
pub struct Response {
    bytes: Bytes,
    user: String,
}

impl Callouts {
    pub fn new(server_key: KeyPair) -> Callouts {
        Callouts {
            server_key,
            xkey: XKey::from_entropy(rand::random()),
            inbox: format!("{INBOX_PREFIX}{:016x}.", rand::random::<u64>()),
            hub: OnceLock::new(),
            pending: Arc::default(),
            subscribed: Mutex::default(),
            tags: RwLock::default(),
            authorities: RwLock::default(),
        }
    }

    /// The public key that responses can be encrypted for.
    pub fn xkey(&self) -> String {
        self.xkey.public_key()
    }

    /// Sets the server tags that requests carry.
    pub fn set_tags(&self, tags: &[String]) {
        *self.tags.write() = tags.to_vec();
    }

    pub fn set_authorities(&self, authorities: Authorities) {
        *self.authorities.write() = authorities;
    }

    /// Must be called before the first request.
    pub fn attach(&self, hub: &Arc<Hub>) {
        self.hub.get_or_init(|| Arc::downgrade(hub));
    }

    /// Sends an authorization request, and waits for the response until the authentication timeout.
    pub async fn call(
        &self,
        delegation: &Delegation,
        request: &ConnectRequest,
    ) -> anyhow::Result<Response> {
        let hub = self.hub.get().and_then(Weak::upgrade);
        let hub = hub.context("server is shutting down")?;
        let timeout = hub.shared.limits().auth_timeout;
        let user = KeyPair::from_entropy(Kind::User, rand::random()).public_key();
        let (headers, payload) =
            self.encode_request(&hub, delegation, request, (&user, timeout))?;
        self.subscribe_once(&hub, &delegation.account);
        let reply = format!("{}{:032x}", self.inbox, rand::random::<u128>());
        let (sender, answer) = oneshot::channel();
        self.pending.lock().insert(reply.clone(), sender);
        let guard = PendingGuard {
            pending: &self.pending,
            reply: &reply,
        };
        let account = hub.router.account(&delegation.account);
        let publish = Publish {
            subject: SUBJECT.as_bytes(),
            reply: reply.as_bytes(),
            headers: &headers,
            payload: &payload,
            ..Publish::default()
        };
        // Without a responder the caller still waits for the timeout, as for a slow one: a service that is just
        // starting may then receive the next request.
        let has_responders = hub.router.publish(&account, &publish);
        drop(hub);
        let answer = tokio::time::timeout(timeout, answer).await;
        drop(guard);
        match answer {
            Ok(Ok(bytes)) => Ok(Response { bytes, user }),
            _ if !has_responders => bail!(
                "no responders on {SUBJECT} in account {}",
                delegation.account
            ),
            _ => bail!("request timed out in account {}", delegation.account),
        }
    }

    /// The response in the form that the authenticator validates.
    pub fn answer<'a>(&'a self, response: &'a Response, server: &'a str) -> Answer<'a> {
        Answer {
            bytes: &response.bytes,
            user: &response.user,
            server,
            xkey: &self.xkey,
        }
    }

    /// Records a refusal, so that the operators of the service in `account` are notified of it.
    pub fn note_refusal(&self, cid: u64, account: &str, reason: &str) {
        if let Some(hub) = self.hub.get().and_then(Weak::upgrade) {
            hub.router.note_refusal(cid, account, reason);
        }
    }

    /// Whether an account has reached its connection limit.
    pub fn is_full(&self, account: &str) -> bool {
        let hub = self.hub.get().and_then(Weak::upgrade);
        let account = hub.and_then(|hub| hub.router.existing_account(account));
        account.is_some_and(|account| account.is_full())
    }

    /// The public key of this server.
    pub fn server(&self) -> String {
        self.server_key.public_key()
    }

    fn subscribe_once(&self, hub: &Arc<Hub>, account: &str) {
        if !self.subscribed.lock().insert(account.to_owned()) {
            return;
        }
        let pending = self.pending.clone();
        let handler = move |delivery: &Delivery<'_>| {
            let subject = String::from_utf8_lossy(delivery.subject);
            if let Some(requester) = pending.lock().remove(&*subject) {
                // The requester may have stopped waiting.
                requester
                    .send(Bytes::copy_from_slice(delivery.payload()))
                    .ok();
            }
        };
        let subject = format!("{}*", self.inbox);
        hub.router
            .subscribe(account, &subject, None, Arc::new(handler));
    }

    /// The header block and the payload of a request.
    fn encode_request(
        &self,
        hub: &Hub,
        delegation: &Delegation,
        request: &ConnectRequest,
        (user, timeout): (&str, Duration),
    ) -> anyhow::Result<(Vec<u8>, Vec<u8>)> {
        let mut claims = AuthorizationRequestClaims::new(&delegation.subject);
        claims.audience = AUDIENCE.to_owned();
        let now_s = now_s();
        claims.expires_at_s =
            Some(now_s.saturating_add(i64::try_from(timeout.as_secs()).unwrap_or(i64::MAX)));
        claims.body = AuthorizationRequest {
            server: self.asking_server(hub, delegation),
            user_nkey: user.to_owned(),
            client_info: asking_client(delegation, request),
            connect_opts: presented_options(delegation, request),
            client_tls: presented_tls(request, &self.authorities.read()),
        };
        let token = claims.encode(&self.server_key, now_s)?;
        let Some(recipient) = &delegation.xkey else {
            return Ok((Vec::new(), token.into_bytes()));
        };
        let payload = self
            .xkey
            .seal(token.as_bytes(), recipient, rand::random())?;
        let headers = format!("NATS/1.0\r\n{XKEY_HEADER}: {}\r\n\r\n", self.xkey());
        Ok((headers.into_bytes(), payload))
    }

    fn asking_server(&self, hub: &Hub, delegation: &Delegation) -> AskingServer {
        let options = hub.shared.options();
        AskingServer {
            name: options.server.server_name.clone(),
            host: hub.shared.client_address().0,
            id: options.server.server_id.clone(),
            version: options.server.version.clone(),
            cluster: hub.shared.cluster_name(),
            tags: self.tags.read().clone(),
            xkey: match delegation.xkey {
                Some(_) => self.xkey(),
                None => String::new(),
            },
        }
    }
}

/// Removes a pending request when dropped, however the wait ends.
struct PendingGuard<'a> {
    pending: &'a Mutex<HashMap<String, oneshot::Sender<Bytes>>>,
    reply: &'a str,
}

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        self.pending.lock().remove(self.reply);
    }
}

fn asking_client(delegation: &Delegation, request: &ConnectRequest) -> AskingClient {
    let options = &request.options;
    let user = [&options.nkey, &options.user];
    let verified = delegation.verified.as_deref();
    let user = user
        .into_iter()
        .chain(verified.map(|login| &login.user))
        .find(|name| !name.is_empty());
    let redacted = (!options.auth_token.is_empty()).then(|| REDACTED.to_owned());
    AskingClient {
        host: request.peer.ip().to_string(),
        id: request.cid,
        user: user.cloned().or(redacted).unwrap_or_default(),
        name: options.name.clone(),
        tags: verified.map_or(Vec::new(), |login| login.tags.clone()),
        name_tag: verified.map_or(String::new(), |login| login.name_tag.clone()),
        kind: match request.kind.is_leafnode() {
            true => "Leafnode".to_owned(),
            false => "Client".to_owned(),
        },
        r#type: match request.kind {
            ConnectionKind::WebSocket => "websocket".to_owned(),
            ConnectionKind::Mqtt | ConnectionKind::MqttWs => "mqtt".to_owned(),
            ConnectionKind::LeafNode | ConnectionKind::LeafNodeWs => String::new(),
            _ => "nats".to_owned(),
        },
        mqtt_id: request.mqtt_client.clone(),
        nonce: match options.sig.is_empty() {
            true => String::new(),
            false => request.nonce.clone(),
        },
    }
}

fn presented_options(delegation: &Delegation, request: &ConnectRequest) -> PresentedOptions {
    let options = &request.options;
    PresentedOptions {
        jwt: match delegation.token.as_str() {
            "" => options.jwt.clone(),
            sentinel => sentinel.to_owned(),
        },
        nkey: options.nkey.clone(),
        sig: options.sig.clone(),
        auth_token: options.auth_token.clone(),
        user: options.user.clone(),
        pass: options.pass.clone(),
        name: options.name.clone(),
        lang: options.lang.clone(),
        version: options.version.clone(),
        protocol: options.protocol,
    }
}

/// The TLS details of a request. There are no unverified certificates, because the handshake accepts none.
fn presented_tls(request: &ConnectRequest, authorities: &Authorities) -> Option<PresentedTls> {
    let tls = request.tls.as_ref()?;
    let chain = authorities
        .of(request.kind)
        .verified_chain(&tls.certificates);
    let chain: Vec<String> = chain.iter().map(|der| pem(der)).collect();
    Some(PresentedTls {
        version: tls.version.to_owned(),
        cipher: tls.cipher.clone(),
        certs: Vec::new(),
        verified_chains: Vec::from_iter((!chain.is_empty()).then_some(chain)),
    })
}

fn pem(der: &[u8]) -> String {
    use base64::Engine;
    let text = base64::engine::general_purpose::STANDARD.encode(der);
    let mut pem = String::from("-----BEGIN CERTIFICATE-----\n");
    let mut rest = text.as_str();
    while !rest.is_empty() {
        let (line, after) = rest.split_at(rest.len().min(PEM_LINE));
        pem.push_str(line);
        pem.push('\n');
        rest = after;
    }
    pem + "-----END CERTIFICATE-----\n"
}

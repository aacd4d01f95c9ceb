//! Binding a leafnode link to an account: the peer's identity and the link's permissions.

use std::sync::Arc;

use identity::{Login, PermissionRules, Permissions, SubjectRules};
use routing::{
    account::Account,
    batch,
    claimed::Claimed,
    connection::traits,
    ingress::Throttle,
    link::{
        Dialect, Link, Site, filter::Filter, inbound::Inbound, subscriptions::RemoteSubscriptions,
    },
    policy::LinkKind,
    reply_routes::Hash,
};
use wire::{CloseReason, ConnectOptions, Error, ServerInfo, SubjectPermission, encode};

use super::{
    Established,
    loops::LoopWatch,
    replace,
    session::{Bound, LeafSession, Role, implied_message_limit, message_limit},
};

use crate::{
    auth::AuthFailure,
    drive::Protocol,
    link::jetstream::leaf_filter,
    link::{LinkSession, RemoteServer},
    login::{authenticate, grant_responses, record_connect_options, set_expiry},
};

/// Maximum number of entries accepted from a leafnode's deny list; each costs time for every message.
const DENIES_MAX: usize = 1024;

/// The peer's properties, as learned in the handshake.
struct Peer {
    server: RemoteServer,
    account: String,
    kind: LinkKind,
    has_headers: bool,
    max_message: usize,
    is_isolated: bool,
    /// The peer may send JetStream API requests without a domain prefix, as it does if the account has an empty
    /// `default_js_domain`.
    sends_api: bool,
    /// Its permissions, expressed like a client's.
    rules: PermissionRules,
}

fn refuse(text: impl Into<String>, reason: CloseReason) -> Error {
    let text = text.into();
    Error::LinkRefused { text, reason }
}

impl LeafSession {
    pub async fn establish_accepted(&mut self, options: Box<ConnectOptions>) -> Result<(), Error> {
        if !options.lang.is_empty() {
            return Err(Error::WrongPortLeafNode);
        }
        if !options.gateway.is_empty() {
            let text = format!(
                "Rejecting connection from gateway {:?} on the leafnode port",
                options.gateway
            );
            return Err(refuse(text, CloseReason::WrongGateway));
        }
        record_connect_options(&self.connection, &options);
        let login = self.authenticate(&options, None).await.inspect_err(|_| {
            self.record_error(format!("authentication error - {}", Claimed::new(&options)));
        })?;
        self.check_server(&options)?;
        if let Some(level) = &self.compression.level {
            level.set_anonymous(false);
        }
        let account = self.leaves.router.account(&login.account);
        let mut rules = login.permissions.rules().cloned().unwrap_or_default();
        let info = ServerInfo {
            client_id: self.connection.id,
            import: to_permission(&rules.subscribe),
            export: to_permission(&rules.publish).filter(|_| rules.allow_responses.is_none()),
            remote_account: account.name().to_owned(),
            acc_is_sys: account.name() == self.leaves.router.system_account(),
            connect_info: true,
            weir_max_message: Some(message_limit(
                &login,
                &account,
                &self.leaves.shared.limits(),
            )),
            ..self.leaves.info()
        };
        let denied = options.deny_pub.iter().take(DENIES_MAX);
        rules
            .subscribe
            .deny
            .extend(with_hub_account(denied, account.name()));
        if self.compression.theirs.is_empty() && options.compress_mode == "off" {
            self.compression.theirs.clone_from(&options.compress_mode);
        }
        let peer = Peer {
            server: RemoteServer {
                id: options.server_id.clone(),
                name: options.name.clone(),
                cluster: options.cluster.clone(),
                domain: options.domain.clone(),
                weir_link: options.weir_link,
            },
            account: options.remote_account.clone(),
            kind: if options.is_hub {
                LinkKind::Hub
            } else {
                LinkKind::Spoke
            },
            has_headers: options.headers,
            max_message: usize::MAX,
            is_isolated: options.isolate,
            // A nats-server does not announce this. Assume that it may, because it filters those requests itself
            // otherwise.
            sends_api: options.weir_sends_api || options.weir_link == 0 && !options.is_hub,
            rules,
        };
        grant_responses(&self.connection, &login);
        self.connection
            .set_receiver_permissions(&account, &login.permissions);
        set_expiry(&self.connection, &login);
        {
            let mut facts = self.connection.facts.lock();
            (facts.login, facts.options) = (Some(Box::new(login)), Some(options));
        }
        batch::run(|| self.bind(account, peer, Some(&info)))
    }

    /// `granted` is the hub's response to `CONNECT`.
    pub fn establish_solicited(&mut self, granted: &ServerInfo) -> Result<(), Error> {
        let Role::Solicited { remote, info } = &self.role else {
            return Ok(());
        };
        let (remote, config) = (remote.clone(), remote.config.load_full());
        let settings = &config.settings.configured;
        let denied =
            |subjects: &[String]| with_hub_account(subjects.iter(), &granted.remote_account);
        let peer = Peer {
            server: RemoteServer::of(info, &info.cluster),
            account: granted.remote_account.clone(),
            kind: if settings.is_hub {
                LinkKind::Spoke
            } else {
                LinkKind::Hub
            },
            has_headers: info.headers,
            max_message: granted
                .weir_max_message
                .unwrap_or_else(|| implied_message_limit(info)),
            is_isolated: settings.isolate,
            sends_api: false,
            // This side's import permissions are the peer's publish permissions.
            rules: PermissionRules {
                publish: rules(
                    granted.import.as_ref(),
                    &denied(&settings.deny_imports),
                    true,
                ),
                subscribe: rules(
                    granted.export.as_ref(),
                    &denied(&settings.deny_exports),
                    false,
                ),
                allow_responses: None,
                has_private_inboxes: false,
                is_confined: false,
            },
        };
        self.connection.set_deadline_ms(u64::MAX);
        {
            let mut facts = self.connection.facts.lock();
            (facts.name, facts.introduced) = (peer.server.name.as_str().into(), true);
        }
        remote.record_established();
        self.bind(self.leaves.router.account(&settings.account), peer, None)
    }

    fn check_server(&self, options: &ConnectOptions) -> Result<(), Error> {
        let violation = |text| Err(refuse(text, CloseReason::ProtocolViolation));
        match options.cluster.as_str() {
            "_" => return violation("cluster name is reserved"),
            name if name.contains(' ') => return violation("cluster name cannot contain spaces"),
            name if !name.is_empty() && name == self.leaves.cluster_name() => {
                let text = "remote leafnode has same cluster name";
                return Err(refuse(text, CloseReason::ClusterNamesIdentical));
            }
            _ => {}
        }
        match &self.leaves.options().configured.min_version {
            Some(min) if version(&options.version) < version(min) => {
                let text = format!("connection rejected since minimum version required is {min:?}");
                Err(refuse(text, CloseReason::MinimumVersionRequired))
            }
            _ => Ok(()),
        }
    }

    async fn authenticate(
        &self,
        options: &ConnectOptions,
        login: Option<Login>,
    ) -> Result<Login, AuthFailure> {
        let is_websocket = self.connection.has_trait(traits::WEBSOCKET);
        let accepts = self
            .leaves
            .options()
            .listener
            .as_ref()
            .and_then(|listener| listener.accepts.clone());
        let is_encrypted = self.connection.facts.lock().tls.is_some();
        if let Some(accepts) = accepts.filter(|_| is_encrypted && !is_websocket)
            && !accepts(&self.connection.certificates())
        {
            return Err(AuthFailure::Violation);
        }
        authenticate(&self.leaves.shared, &self.connection, options, login).await
    }

    /// Checks for revoked credentials and changed permissions. The peer receives new permissions when it reconnects.
    pub async fn try_reauthenticate(&mut self) -> Result<(), Error> {
        let (options, before) = {
            let facts = self.connection.facts.lock();
            (facts.options.clone(), facts.login.clone())
        };
        let (Some(options), Some(before), Some(bound)) = (options, before, &self.bound) else {
            return Ok(());
        };
        let is_removed = bound.account.is_removed();
        let login = self
            .authenticate(&options, Some((*before).clone()))
            .await
            .map_err(AuthFailure::on_established)?;
        if is_removed
            || login.account != before.account
            || login.permissions.rules() != before.permissions.rules()
        {
            return Err(refuse(
                "account or permissions of the leafnode changed",
                CloseReason::ClientClosed,
            ));
        }
        set_expiry(&self.connection, &login);
        if let Some(throttle) = self.bound.as_mut().and_then(|it| it.throttle.as_mut()) {
            throttle.set_login(&login);
        }
        self.connection.facts.lock().login = Some(Box::new(login));
        self.refresh_limits();
        Ok(())
    }

    /// Binds the link to `account`. `response` is sent before the interest.
    fn bind(
        &mut self,
        account: Arc<Account>,
        peer: Peer,
        response: Option<&ServerInfo>,
    ) -> Result<(), Error> {
        let (leaves, connection) = (&self.leaves, &self.connection);
        let permissions = Permissions::try_new(peer.rules);
        let permissions = permissions
            .map_err(|error| refuse(error.to_string(), CloseReason::ProtocolViolation))?;
        let is_isolated = peer.is_isolated || leaves.options().configured.isolate;
        let site = match peer.server.cluster.as_str() {
            "" if peer.server.id.is_empty() => {
                format!("{}/{}", leaves.router.server_name(), connection.id)
            }
            "" => format!("{}/{}", peer.server.id, peer.account),
            cluster => cluster.to_owned(),
        };
        let has_siblings = leaves.router.mesh().is_clustered() && peer.kind == LinkKind::Hub;
        let ingress_group = has_siblings.then(|| {
            [
                b"_ingress_",
                Site::new(leaves.cluster_name().as_bytes()).as_bytes(),
            ]
            .concat()
        });
        // If two sites are each other's hub, only one of them sends loop markers back, so that the same link closes
        // every time.
        let own_site = (
            leaves.cluster_name(),
            &leaves.shared.options().server.server_id,
        );
        let returns_markers =
            peer.kind == LinkKind::Hub && own_site > (peer.server.cluster.clone(), &peer.server.id);
        let is_uplink = response.is_none() && peer.kind == LinkKind::Hub;
        let link = Arc::new(Link {
            connection: connection.clone(),
            kind: peer.kind,
            dialect: Dialect::Leaf {
                site: Site::new(site.as_bytes()),
                is_trusted: is_uplink,
                is_isolated,
                returns_markers,
                ingress_group: ingress_group.map(Into::into),
                max_message: peer.max_message.into(),
            },
            filter: Filter {
                permissions,
                ..leaf_filter(
                    &leaves.shared,
                    &leaves.options(),
                    account.name(),
                    &peer.server,
                    response.is_none(),
                    peer.sends_api,
                )
            },
            has_headers: peer.has_headers && !leaves.shared.limits().no_header_support,
            reply_hash: Hash::default(),
        });
        let identity =
            response.and_then(|_| replace::identity(&peer.server, &peer.account, account.name()));
        if let Some(identity) = &identity {
            leaves.replace(identity, connection.id, &account);
        }
        if let Some(response) = response {
            connection.send(0, |out| encode::info(out, response));
        }
        if !account.attach_leaf(&link) {
            return Err(Error::MaxAccountConnections);
        }
        {
            let mut facts = connection.facts.lock();
            connection.set_account(&mut facts, Some(account.clone()));
            facts.was_admitted = true;
        }
        if let Some(level) = &self.compression.level {
            level.set_peer_version(peer.server.weir_link);
        }
        // Pause notices go only from a hub to a leafnode that dialled it.
        let is_hub = response.is_some() && peer.kind == LinkKind::Spoke;
        let knows_pauses = peer.server.weir_link >= crate::link::VERSION_WITH_PAUSES;
        connection.set_trait(routing::connection::traits::NOTICES, is_hub && knows_pauses);
        connection.set_trait(routing::connection::traits::UPLINK, is_uplink);
        let established = Established {
            link: link.clone(),
            remote: peer.server,
            remote_account: peer.account,
            is_solicited: response.is_none(),
            is_isolated,
            compression: self.compression.clone(),
        };
        leaves.table.lock().links.insert(connection.id, established);
        let login = connection.facts.lock().login.clone();
        // Charge the outbound queue to the account. The driver normally does that at login, but a link that this server
        // dialled has no login.
        connection.out.lock().charge_to(account.share());
        self.bound = Some(Box::new(Bound {
            throttle: login.map(|login| Throttle::new(&account, connection.clone(), &login)),
            subscriptions: RemoteSubscriptions::new(link.clone()),
            inbound: Inbound::new(&leaves.router, account.clone()),
            loops: LoopWatch::new(),
            account,
            link,
            identity,
            announced_limit: response.and_then(|info| info.weir_max_message),
        }));
        self.announce_established();
        Ok(())
    }
}

/// Converts rules to their INFO form. An empty allow list would mean no restriction there, so it becomes a deny of
/// everything.
fn to_permission(rules: &SubjectRules) -> Option<SubjectPermission> {
    let mut deny = rules.deny.clone();
    if rules.allow.as_ref().is_some_and(Vec::is_empty) {
        deny.push(">".to_owned());
    }
    let allow = rules.allow.clone().unwrap_or_default();
    (*rules != SubjectRules::default()).then_some(SubjectPermission { allow, deny })
}

/// Combines a hub's grants with this side's deny list. Queue groups in the entries are for the hub to enforce.
fn rules(
    granted: Option<&SubjectPermission>,
    denied: &[String],
    may_name_queues: bool,
) -> SubjectRules {
    let granted = granted.cloned().unwrap_or_default();
    let subject = |entry: &String| {
        entry
            .split_ascii_whitespace()
            .next()
            .unwrap_or_default()
            .to_owned()
    };
    let is_for_all = |entry: &&String| !(may_name_queues && entry.contains(' '));
    SubjectRules {
        allow: (!granted.allow.is_empty()).then(|| granted.allow.iter().map(subject).collect()),
        deny: granted
            .deny
            .iter()
            .filter(is_for_all)
            .chain(denied)
            .cloned()
            .collect(),
    }
}

/// Major, minor and patch number. A missing or non-numeric part counts as 0.
pub(super) fn version(text: &str) -> [u64; 3] {
    let mut numbers = text.trim_start_matches('v').split(['.', '-', '+']);
    std::array::from_fn(|_| {
        numbers
            .next()
            .and_then(|number| number.parse().ok())
            .unwrap_or(0)
    })
}

/// A remote's deny list with the placeholder for the hub's account resolved.
fn with_hub_account<'a>(subjects: impl Iterator<Item = &'a String>, account: &str) -> Vec<String> {
    let hash = routing::reply_routes::digest::<8>(account.as_bytes());
    let hash = String::from_utf8_lossy(&hash);
    let resolve = |subject: &String| subject.replace("{{account-hash-leaf-remote()}}", &hash);
    subjects.map(resolve).collect()
}

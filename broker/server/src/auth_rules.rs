//! Builds the authentication rules from the configuration: users, credentials and permissions.

use identity::authenticator::callout::Callout;
use identity::authenticator::{
    ANYBODY, Alias, ConnectionKind, GLOBAL_ACCOUNT, LeafRules, ListenerRules, Presented, Rules,
    Secret, SharedSecret, User, is_bcrypt,
};
use identity::jwt::OperatorClaims;
use identity::token::Selector;
use identity::{PermissionRules, Permissions, ResponseRules, SubjectRules};
use settings::Options;
use settings::options::{self, Credentials, LoginProof};

use crate::token_issuers::TokenIssuers;
use crate::{mqtt, system_account};

/// The authentication rules of the configuration.
pub fn rules(options: &Options, operators: Vec<OperatorClaims>, issuers: &TokenIssuers) -> Rules {
    let authorization = &options.authorization;
    let of_server = authorization.default_permissions.as_ref();
    let mut users: Vec<User> = authorization
        .users
        .iter()
        .map(|configured| user(configured, GLOBAL_ACCOUNT, of_server))
        .collect();
    for account in &options.accounts {
        let defaults = account.default_permissions.as_ref();
        users.extend(
            account
                .users
                .iter()
                .map(|one| user(one, &account.name, defaults)),
        );
    }
    let mut no_auth_user = options.no_auth_user.clone();
    if no_auth_user.is_none() && only_system_account(options) {
        // If only the system account has users, anonymous clients are still admitted.
        no_auth_user = Some(ANYBODY.to_owned());
        users.push(User {
            name: ANYBODY.to_owned(),
            secret: Secret::Password(format!("{:032x}", rand::random::<u128>())),
            account: GLOBAL_ACCOUNT.to_owned(),
            permissions: Permissions::default(),
            allowed_connections: Vec::new(),
            proxy_required: false,
            rates: identity::Rates::default(),
        });
    }
    let shared = shared_secret(
        &authorization.user,
        &authorization.password,
        &authorization.token,
    );
    let mut pinned_accounts = options.resolver_pinned_accounts.clone();
    if !pinned_accounts.is_empty() {
        // The system account is always pinned, so that administrators can connect.
        pinned_accounts.extend(options.system_account.clone());
    }
    let websocket = &options.websocket;
    let websocket_tls = websocket.tls.as_ref().filter(|_| websocket.port.is_some());
    Rules {
        users,
        no_auth_user,
        shared,
        map_certificates: options.tls.as_ref().is_some_and(|tls| tls.verify_and_map),
        map_websocket_certificates: websocket_tls.is_some_and(|tls| tls.verify_and_map),
        map_mqtt_certificates: mqtt::tls(options).is_some_and(|tls| tls.verify_and_map),
        operators,
        trusted_keys: options.trusted_keys.clone(),
        pinned_accounts,
        default_sentinel: options.default_sentinel.clone(),
        aliases: options.logins.iter().map(alias).collect(),
        token_issuers: issuers.rules(),
        trusted_proxies: options.trusted_proxies.clone(),
        proxy_required: authorization.proxy_required,
        callout: authorization
            .auth_callout
            .as_ref()
            .map(|it| callout(it, &options.server_tags)),
        accounts: names(options),
        websocket: listener_rules(&websocket.authorization, &websocket.no_auth_user),
        mqtt: listener_rules(&options.mqtt.authorization, &options.mqtt.no_auth_user),
        leafnodes: leafnode_rules(options),
    }
}

fn alias(login: &options::Login) -> Alias {
    let presented = match login.proof.clone() {
        LoginProof::Password { user, password } => Presented::Secret(SharedSecret::User {
            name: user,
            password,
        }),
        LoginProof::Token(token) => Presented::Secret(SharedSecret::Token(token)),
        LoginProof::Nkey(key) => Presented::Nkey(key),
        LoginProof::Anonymous => Presented::Nothing,
    };
    Alias {
        presented,
        account: login.account.clone(),
        user: login.user.clone(),
    }
}

fn callout(configured: &options::AuthCallout, server_tags: &[String]) -> Callout {
    let account = configured.account.as_deref();
    Callout {
        issuer: configured.issuer.clone(),
        account: account.unwrap_or(GLOBAL_ACCOUNT).to_owned(),
        auth_users: configured.auth_users.clone(),
        xkey: configured.xkey.clone(),
        allowed_accounts: configured.allowed_accounts.clone(),
        server_tags: server_tags.to_vec(),
    }
}

/// The account names outside operator mode.
fn names(options: &Options) -> Vec<String> {
    let always = [GLOBAL_ACCOUNT.to_owned(), system_account::name(options)];
    let configured = options.accounts.iter().map(|account| account.name.clone());
    always.into_iter().chain(configured).collect()
}

/// The authentication rules of leafnodes. A single user takes precedence over a key.
fn leafnode_rules(options: &Options) -> LeafRules {
    let configured = &options.leafnodes.authorization;
    let user = |name: &String, secret, account: &Option<String>, proxy_required| User {
        name: name.clone(),
        secret,
        account: account.as_deref().unwrap_or(GLOBAL_ACCOUNT).to_owned(),
        permissions: Permissions::default(),
        allowed_connections: vec![ConnectionKind::LeafNode, ConnectionKind::LeafNodeWs],
        proxy_required: proxy_required || configured.proxy_required,
        rates: identity::Rates::default(),
    };
    let password = Secret::Password(configured.password.clone().unwrap_or_default());
    let single = match (&configured.user, &configured.nkey) {
        (Some(name), _) => Some(user(name, password, &configured.account, false)),
        (None, Some(key)) => Some(user(key, Secret::Nkey, &configured.account, false)),
        (None, None) => None,
    };
    let listed = configured.users.iter().map(|one| {
        let password = Secret::Password(one.password.clone());
        user(&one.user, password, &one.account, one.proxy_required)
    });
    let tls = options.leafnodes.tls.as_ref();
    let tls = tls.filter(|_| options.leafnodes.port.is_some());
    LeafRules {
        map_certificates: single.is_none() && tls.is_some_and(|tls| tls.verify_and_map),
        users: single.into_iter().chain(listed).collect(),
        require_connection_type: options.leafnodes.require_connection_type,
        account: configured.account.clone(),
    }
}

/// The authentication rules of one listener, if it has its own.
fn listener_rules(
    own: &options::ListenerAuthorization,
    no_auth_user: &Option<String>,
) -> Option<ListenerRules> {
    let rules = ListenerRules {
        no_auth_user: no_auth_user.clone(),
        shared: shared_secret(&own.user, &own.password, &own.token),
    };
    (rules.no_auth_user.is_some() || rules.shared.is_some()).then_some(rules)
}

/// The credentials shared by all clients, if configured. A user without a password has an empty one. Flags can set both
/// a user and a token; the token wins.
fn shared_secret(
    user: &Option<String>,
    password: &Option<String>,
    token: &Option<String>,
) -> Option<SharedSecret> {
    match (user, token) {
        (Some(name), None) => Some(SharedSecret::User {
            name: name.clone(),
            password: password.clone().unwrap_or_default(),
        }),
        (_, Some(token)) => Some(SharedSecret::Token(token.clone())),
        (None, None) => None,
    }
}

/// Whether the configuration contains a password or token that is not hashed.
pub fn has_plain_passwords(options: &Options) -> bool {
    let authorization = &options.authorization;
    let shared = [&authorization.password, &authorization.token];
    let passwords = options.users().filter_map(|user| match &user.credentials {
        Credentials::Password { password, .. } => Some(password),
        Credentials::Nkey(_) | Credentials::Token { .. } => None,
    });
    let mut all = passwords.chain(shared.into_iter().flatten());
    // Users that are mapped from a certificate have no password.
    all.any(|password| !password.is_empty() && !is_bcrypt(password))
}

/// Whether the system account is the only authentication setting in the configuration.
fn only_system_account(options: &Options) -> bool {
    let authorization = &options.authorization;
    let has_flags = authorization.user.is_some() || authorization.token.is_some();
    !options.has_account_jwts()
        && !authorization.has_block
        && !has_flags
        && options.token_issuers.is_empty()
        && matches!(options.accounts.as_slice(), [only] if only.name == system_account::name(options))
}

fn user(
    configured: &options::User,
    account: &str,
    defaults: Option<&options::Permissions>,
) -> User {
    let (name, secret) = match &configured.credentials {
        Credentials::Password { user, password } => {
            (user.clone(), Secret::Password(password.clone()))
        }
        Credentials::Nkey(key) => (key.clone(), Secret::Nkey),
        Credentials::Token { user, selector } => {
            let selector = Selector::new(selector.issuer.clone(), &selector.claims);
            (user.clone(), Secret::Token(selector))
        }
    };
    let allowed = configured.permissions.as_ref().or(defaults);
    User {
        name,
        secret,
        account: account.to_owned(),
        permissions: allowed.map(permissions).unwrap_or_default(),
        allowed_connections: configured
            .connection_types
            .iter()
            .copied()
            .map(kind)
            .collect(),
        proxy_required: configured.proxy_required,
        rates: configured.rate_limits,
    }
}

pub fn permissions(configured: &options::Permissions) -> Permissions {
    let subjects = |rules: &options::SubjectPermission| SubjectRules {
        allow: rules.allow.clone(),
        deny: rules.deny.clone(),
    };
    let responses = configured
        .responses
        .as_ref()
        .map(|responses| ResponseRules {
            max_msgs: responses
                .max_messages
                .map_or(-1, |max| i64::try_from(max).unwrap_or(i64::MAX)),
            expires_ns: responses.expires.map_or(-1, |expires| {
                i64::try_from(expires.as_nanos()).unwrap_or(i64::MAX)
            }),
        });
    Permissions::new(PermissionRules {
        publish: subjects(&configured.publish),
        subscribe: subjects(&configured.subscribe),
        allow_responses: responses,
        has_private_inboxes: false,
        is_confined: false,
    })
}

fn kind(configured: options::ConnectionType) -> ConnectionKind {
    use options::ConnectionType::*;
    match configured {
        Standard => ConnectionKind::Standard,
        Websocket => ConnectionKind::WebSocket,
        Leafnode => ConnectionKind::LeafNode,
        LeafnodeWebsocket => ConnectionKind::LeafNodeWs,
        Mqtt => ConnectionKind::Mqtt,
        MqttWebsocket => ConnectionKind::MqttWs,
        InProcess => ConnectionKind::InProcess,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_without_a_password_does_not_open_the_server_to_everybody() {
        let mut options = Options::default();
        options.authorization.user = Some("ann".to_owned());
        options.websocket.authorization.user = Some("web".to_owned());
        let rules = rules(&options, Vec::new(), &TokenIssuers::default());
        let without_password = |name: &str| SharedSecret::User {
            name: name.to_owned(),
            password: String::new(),
        };
        assert_eq!(rules.shared, Some(without_password("ann")));
        let of_websocket = rules.websocket.expect("rules of their own");
        assert_eq!(of_websocket.shared, Some(without_password("web")));
    }

    #[test]
    fn anonymous_clients_are_admitted_only_beside_a_lone_system_account() {
        let is_open = |accounts: &[&str], has_block: bool| {
            let mut options = Options::default();
            options.authorization.has_block = has_block;
            options
                .accounts
                .extend(accounts.iter().map(|name| options::Account {
                    name: name.to_string(),
                    ..options::Account::default()
                }));
            options.accounts[0].users.push(options::User {
                credentials: Credentials::Nkey("U".to_owned()),
                permissions: None,
                connection_types: Vec::new(),
                proxy_required: false,
                rate_limits: identity::Rates::default(),
            });
            rules(&options, Vec::new(), &TokenIssuers::default())
                .no_auth_user
                .is_some()
        };
        assert!(is_open(&["$SYS"], false));
        assert!(!is_open(&["$SYS"], true));
        assert!(!is_open(&["$SYS", "A"], false));
        assert!(!is_open(&["A"], false));
    }
}

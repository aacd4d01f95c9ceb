//! What must hold between options, whether they come from the file or from flags.

use crate::options::{Credentials, Limits, ListenerAuthorization, Options};
use crate::{Problem, Problems};

impl Options {
    /// Refuses options that a server could not run with.
    pub fn validate(&self) -> Result<(), Problems> {
        let checks = [
            self.limits_agree(),
            self.names_are_words(),
            self.account_names_are_words(),
            self.addresses_are_reachable(),
            self.no_auth_user_exists(),
            self.token_issuers_exist(),
            self.operators_rule_alone(),
            self.callout_accounts_exist(),
            self.clustered(),
            self.websocket(),
            self.mqtt(),
            self.gateway_is_complete(),
            self.remotes_are_complete(),
            self.leafnode_accounts_exist(),
            self.default_domains_apply(),
        ];
        let problems: Vec<Problem> = checks
            .into_iter()
            .filter_map(Result::err)
            .map(Problem::general)
            .collect();
        if problems.is_empty() {
            Ok(())
        } else {
            Err(Problems(problems))
        }
    }

    fn limits_agree(&self) -> Result<(), String> {
        let limits = &self.limits;
        if limits.lame_duck_grace_period >= limits.lame_duck_duration {
            return Err(format!(
                "lame duck grace period ({:?}) should be strictly lower than lame duck duration ({:?})",
                limits.lame_duck_grace_period, limits.lame_duck_duration
            ));
        }
        let payload = limits.max_payload;
        if payload != Limits::NO_PAYLOAD_LIMIT && payload > limits.max_pending {
            return Err(format!(
                "max_payload ({payload}) cannot be higher than max_pending ({})",
                limits.max_pending
            ));
        }
        Ok(())
    }

    fn names_are_words(&self) -> Result<(), String> {
        let has_space = |name: &Option<String>| name.as_ref().is_some_and(|n| n.contains(' '));
        if has_space(&self.server_name) {
            return Err("server name cannot contain spaces".into());
        }
        if has_space(&self.cluster.name) {
            return Err("cluster name cannot contain spaces".into());
        }
        Ok(())
    }

    /// Account names are arguments of the route and gateway protocols. A standalone server tolerates spaces, as
    /// nats-server does, because its streams are stored under the account's name.
    fn account_names_are_words(&self) -> Result<(), String> {
        let is_clustered = self.cluster.port.is_some() || self.gateway.port.is_some();
        let is_refused = |c: char| c.is_ascii_control() || (c == ' ' && is_clustered);
        let callout = self.authorization.auth_callout.iter();
        let configured = self.accounts.iter().map(|account| &account.name);
        let mut names = configured
            .chain(&self.system_account)
            .chain(callout.flat_map(|callout| &callout.account));
        match names.find(|name| name.contains(is_refused)) {
            Some(name) => Err(format!(
                "account name {name:?} cannot contain whitespace or control characters"
            )),
            None => Ok(()),
        }
    }

    fn addresses_are_reachable(&self) -> Result<(), String> {
        let advertised = [
            ("client_advertise", &self.client_advertise),
            ("cluster advertise", &self.cluster.advertise),
            ("leafnodes advertise", &self.leafnodes.advertise),
            ("gateway advertise", &self.gateway.advertise),
            ("websocket advertise", &self.websocket.advertise),
        ];
        for (name, address) in advertised {
            if let Some(address) = address.as_deref().filter(|text| !is_address(text)) {
                return Err(format!("{name} must be HOST or HOST:PORT, got {address:?}"));
            }
        }
        Ok(())
    }

    fn no_auth_user_exists(&self) -> Result<(), String> {
        let Some(name) = &self.no_auth_user else {
            return Ok(());
        };
        if !self.operators.is_empty() {
            return Err("no_auth_user not compatible with Trusted Operator".into());
        }
        self.user_exists(name)
    }

    fn user_exists(&self, name: &str) -> Result<(), String> {
        let exists = self.users().any(|user| match &user.credentials {
            Credentials::Password { user, .. } => user == name,
            Credentials::Nkey(key) => key == name,
            Credentials::Token { .. } => false,
        });
        if !exists {
            return Err(format!(
                "no_auth_user: \"{name}\" not present as user or nkey in authorization block or \
                 account configuration"
            ));
        }
        Ok(())
    }

    fn token_issuers_exist(&self) -> Result<(), String> {
        for user in self.users() {
            if let Credentials::Token { user, selector } = &user.credentials
                && !self
                    .token_issuers
                    .iter()
                    .any(|it| it.name == selector.issuer)
            {
                return Err(format!(
                    "user {user:?} names the issuer {:?}, which is not in token_issuers",
                    selector.issuer
                ));
            }
        }
        Ok(())
    }

    /// With operators, accounts and users come from their JWTs and from nowhere else.
    fn operators_rule_alone(&self) -> Result<(), String> {
        if self.operators.is_empty() {
            if !self.logins.is_empty() {
                return Err("logins require an operator; without one, configure users".into());
            }
            return match self.default_sentinel {
                Some(_) => Err("default sentinel requires operators and accounts".into()),
                None => Ok(()),
            };
        }
        if !self.accounts.is_empty() {
            return Err("operators do not allow Accounts to be configured directly".into());
        }
        if !self.authorization.users.is_empty() {
            return Err("operators do not allow users to be configured directly".into());
        }
        if self.authorization.auth_callout.is_some() {
            return Err(
                "operators do not allow authorization callouts to be configured directly".into(),
            );
        }
        if !self.trusted_keys.is_empty() {
            return Err("conflicting options: set either operators or trusted keys".into());
        }
        Ok(())
    }

    fn callout_accounts_exist(&self) -> Result<(), String> {
        let Some(callout) = &self.authorization.auth_callout else {
            return Ok(());
        };
        let exists = |name: &String| self.accounts.iter().any(|account| account.name == *name);
        match callout.allowed_accounts.iter().find(|name| !exists(name)) {
            Some(name) => Err(format!(
                "auth_callout allowed account {name:?} not found in configured accounts"
            )),
            None => Ok(()),
        }
    }

    fn clustered(&self) -> Result<(), String> {
        if !self.jetstream.enabled || self.cluster.port.is_none() {
            return Ok(());
        }
        if self.server_name.is_none() {
            return Err("jetstream cluster requires `server_name` to be set".into());
        }
        if self.cluster.name.is_none() {
            return Err("jetstream cluster requires `cluster.name` to be set".into());
        }
        match self.jetstream.extension_hint.as_deref() {
            None | Some("will_extend" | "no_extend") => Ok(()),
            Some(hint) => Err(format!(
                "jetstream extension_hint must be 'will_extend' or 'no_extend', got {hint:?}"
            )),
        }
    }

    fn websocket(&self) -> Result<(), String> {
        let websocket = &self.websocket;
        if websocket.port.is_none() {
            return Ok(());
        }
        if websocket.tls.is_none() && !websocket.no_tls {
            return Err("websocket requires TLS configuration".into());
        }
        if let Some(name) = websocket.impossible_header() {
            return Err(format!("websocket: invalid header {name:?} not allowed"));
        }
        self.listener_login(
            "websocket",
            &websocket.authorization,
            &websocket.no_auth_user,
        )?;
        match &websocket.jwt_cookie {
            Some(cookie) if !self.has_account_jwts() => Err(format!(
                "trusted operators or trusted keys configuration is required for JWT authentication via cookie {cookie:?}"
            )),
            _ => Ok(()),
        }
    }

    fn mqtt(&self) -> Result<(), String> {
        let mqtt = &self.mqtt;
        if mqtt.port.is_none() {
            return Ok(());
        }
        let is_clustered = self.cluster.port.is_some() || self.gateway.port.is_some();
        if is_clustered && self.server_name.is_none() {
            return Err("mqtt requires server name to be explicitly set".into());
        }
        self.listener_login("mqtt", &mqtt.authorization, &mqtt.no_auth_user)?;
        let has_leafnodes = self.leafnodes.port.is_some() || !self.leafnodes.remotes.is_empty();
        if !(self.jetstream.enabled || is_clustered || has_leafnodes) {
            return Err(
                "mqtt requires JetStream to be enabled if running in standalone mode".into(),
            );
        }
        let is_not_in_token = |c: char| c.is_whitespace() || c.is_control() || ".*>".contains(c);
        match &mqtt.js_domain {
            Some(domain) if domain.contains(is_not_in_token) => Err(format!(
                "mqtt js_domain {domain:?} may not contain ., *, > or whitespace"
            )),
            _ => Ok(()),
        }
    }

    /// A listener's own `authorization` and `no_auth_user`.
    fn listener_login(
        &self,
        block: &str,
        own: &ListenerAuthorization,
        no_auth_user: &Option<String>,
    ) -> Result<(), String> {
        if let Some(name) = no_auth_user {
            if self.has_account_jwts() {
                return Err("no_auth_user not compatible with Trusted Operator".into());
            }
            self.user_exists(name)?;
        }
        let has_users = self.users().next().is_some();
        for (what, value) in [("username", &own.user), ("token", &own.token)] {
            if has_users && value.is_some() {
                return Err(format!(
                    "{block} authentication {what} not compatible with presence of users/nkeys"
                ));
            }
        }
        Ok(())
    }
}

/// A host, with a port or without. IPv6 addresses are in brackets.
fn is_address(text: &str) -> bool {
    let port = match text.strip_prefix('[') {
        Some(bracketed) => match bracketed.split_once(']') {
            Some((_, "")) => return true,
            Some((_, rest)) => rest.strip_prefix(':'),
            None => None,
        },
        None => match text.split_once(':') {
            Some((_, port)) => Some(port),
            None => return true,
        },
    };
    port.is_some_and(|port| port.trim().parse::<i64>().is_ok())
}

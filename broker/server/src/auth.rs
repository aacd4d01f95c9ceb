//! Authenticates connections for the hub.

mod failures;
mod hashing;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use arc_swap::ArcSwap;
use engine::Running;
use futures::future::BoxFuture;
use identity::authenticator::callout::{Delegation, Verdict};
use identity::authenticator::{AccountLookup, Attempt, AuthError, Authenticator, ConnectionKind};
use identity::comparisons::Comparisons;
use identity::jwt::UserClaims;
use identity::{DistinguishedName, Login};
use pki::now_s;
use pki::tls;
use resolver::CurrentRules;
use resolver::Resolver;
use sockets::{AuthFailure, ConnectRequest, Rejection};
use wire::ConnectOptions;

use self::failures::{Applicant, Failures, UNKNOWN_ACCOUNT};
use self::hashing::{HashQueue, Permit};
use crate::callout::Callouts;
use crate::token_issuers::TokenIssuers;

/// Authenticates by the configured rules, account JWTs, issuers' tokens and auth callout services.
pub struct Gate {
    hashing: HashQueue,
    rules: CurrentRules,
    accounts: Arc<Resolver>,
    callouts: Arc<Callouts>,
    token_issuers: Arc<ArcSwap<TokenIssuers>>,
    failures: Failures,
    jetstream: Running,
}

impl Gate {
    pub fn new(
        rules: CurrentRules,
        accounts: Arc<Resolver>,
        callouts: Arc<Callouts>,
        token_issuers: Arc<ArcSwap<TokenIssuers>>,
        jetstream: Running,
    ) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Gate {
            hashing: HashQueue::new(cores),
            rules,
            accounts,
            callouts,
            token_issuers,
            failures: Failures::new(),
            jetstream,
        }
    }

    fn record_failure(&self, applicant: &Applicant, error: &AuthError) {
        let (user, account) = applicant.identity();
        let account = match account {
            Some(account) => self.accounts.account(&account).map(|_| account),
            None => self.rules.load().user(&user).map(|it| it.account.clone()),
        };
        let account = account.as_deref().unwrap_or(UNKNOWN_ACCOUNT);
        self.failures.record(applicant, &user, account, error);
    }

    async fn resolve_login(&self, request: ConnectRequest) -> Result<Login, AuthError> {
        let authenticator = self.rules.load_full();
        if !authenticator.required_of(request.kind) {
            let no_certificate = CertificateIdentity::default();
            let attempt = attempt(&request, &no_certificate);
            return authenticator.authenticate(&attempt, &*self.accounts);
        }
        if let Some(login) = &request.login
            && let Some(grant) = &login.callout
        {
            let no_certificate = CertificateIdentity::default();
            return authenticator.verify_grant(
                grant,
                &attempt(&request, &no_certificate),
                &*self.accounts,
            );
        }
        let request = Arc::new(request);
        let mut verdict = self.decide(&authenticator, &request).await;
        if let Verdict::Decided(Err(error)) = &verdict
            && (self.fetch_missing_account(error).await || self.refresh_token_keys(error).await)
        {
            verdict = self.decide(&authenticator, &request).await;
        }
        match verdict {
            Verdict::Decided(login) => login,
            Verdict::Delegated(delegation) => {
                self.delegate(&authenticator, &delegation, &request).await
            }
        }
    }

    async fn decide(
        &self,
        authenticator: &Arc<Authenticator>,
        request: &Arc<ConnectRequest>,
    ) -> Verdict {
        let on_thread = |permit: Option<Permit>| {
            let (authenticator, request) = (authenticator.clone(), request.clone());
            let accounts = self.accounts.clone();
            // The thread owns the permit, because the hash is computed even if the connection ends meanwhile.
            tokio::task::spawn_blocking(move || {
                verdict(&authenticator, &request, &accounts, permit)
            })
        };
        // Without hashes and account lookups this is quick, and a burst of logins must not start a thread for each.
        let mut decided = match authenticator.is_operator_mode() {
            true => on_thread(None).await,
            false => Ok(verdict(authenticator, request, &self.accounts, None)),
        };
        if matches!(decided, Ok(None)) {
            let is_new = request.login.is_none();
            let Some(permit) = self.hashing.acquire(&request.options.user, is_new).await else {
                return Verdict::Decided(Err(AuthError::Overloaded));
            };
            decided = on_thread(Some(permit)).await;
        }
        let refused = Verdict::Decided(Err(AuthError::Refused));
        decided.ok().flatten().unwrap_or(refused)
    }

    /// The trusted proxy that a client connected through.
    fn proxy(&self, request: &ConnectRequest) -> Option<String> {
        let certificate = CertificateIdentity::default();
        let rules = self.rules.load();
        let proxy = rules.proxy(&attempt(request, &certificate));
        proxy.map(str::to_owned)
    }

    /// Fetches the account whose absence failed a login. Returns whether it was found.
    async fn fetch_missing_account(&self, error: &AuthError) -> bool {
        match error.missing_account() {
            Some(account) => self.accounts.fetch(account).await,
            None => false,
        }
    }

    /// Asks for the keys of the issuer whose token failed a login. Returns whether the keys may have changed.
    async fn refresh_token_keys(&self, error: &AuthError) -> bool {
        let Some(issuer) = error.outdated_issuer() else {
            return false;
        };
        self.token_issuers.load_full().request_refresh(issuer).await;
        true
    }

    async fn delegate(
        &self,
        authenticator: &Authenticator,
        delegation: &Delegation,
        request: &ConnectRequest,
    ) -> Result<Login, AuthError> {
        // A configured user whose account is full is refused without asking the service.
        if let Some(login) = &delegation.verified
            && !authenticator.is_operator_mode()
            && !request.kind.is_leafnode()
            && request.login.is_none()
            && self.callouts.is_full(&login.account)
        {
            return Err(AuthError::AccountFull);
        }
        let called = self.callouts.call(delegation, request).await;
        let certificate = CertificateIdentity::default();
        let attempt = attempt(request, &certificate);
        let outcome = match called {
            Err(error) => Err(AuthError::Service(error.to_string())),
            Ok(response) => {
                let server = self.callouts.server();
                let answer = self.callouts.answer(&response, &server);
                let accept =
                    || authenticator.accept(delegation, &answer, &attempt, &*self.accounts);
                match accept() {
                    Err(error) if self.fetch_missing_account(&error).await => accept(),
                    outcome => outcome,
                }
            }
        };
        if let Err(error) = &outcome {
            let reason = delegation.reason(error, &attempt);
            self.callouts
                .note_refusal(request.cid, &delegation.account, &reason);
        }
        outcome
    }
}

/// The identity in a client's certificate, if the listener maps certificates to users.
#[derive(Default)]
struct CertificateIdentity {
    names: Vec<String>,
    subject: Option<DistinguishedName>,
}

impl CertificateIdentity {
    fn new(authenticator: &Authenticator, request: &ConnectRequest) -> CertificateIdentity {
        let certificates = request.tls.as_ref().map(|tls| &tls.certificates);
        let own = certificates.and_then(|certificates| certificates.first());
        match (authenticator.maps_certificates(request.kind), own) {
            (true, Some(own)) => CertificateIdentity {
                names: tls::names(own),
                subject: tls::subject(own),
            },
            _ => CertificateIdentity::default(),
        }
    }
}

impl sockets::Authenticator for Gate {
    fn auth_required(&self) -> bool {
        self.auth_required_of(ConnectionKind::Standard)
    }

    fn auth_required_of(&self, kind: ConnectionKind) -> bool {
        self.rules.load().announced_to(kind)
    }

    fn has_users(&self, kind: ConnectionKind) -> bool {
        self.rules.load().has_configured_users(kind)
    }

    fn nonce_required(&self) -> bool {
        self.rules.load().needs_nonce()
    }

    fn configured_permissions(&self, user: &str) -> Option<identity::Permissions> {
        Some(self.rules.load().user(user)?.permissions.clone())
    }

    fn has_jetstream(&self, account: &str) -> bool {
        // Without a local engine the answer is unknown: other servers of the cluster may run JetStream.
        let engine = self.jetstream.get();
        engine.is_none_or(|engine| engine.accounts().allowance(account).is_some())
    }

    fn failures(&self) -> Vec<Rejection> {
        self.failures.counts.all()
    }

    fn load_account<'a>(&'a self, name: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            // Configured accounts were checked with the options.
            !self.rules.load().is_operator_mode()
                || self.accounts.account(name).is_some()
                || self.accounts.fetch(name).await
        })
    }

    fn authenticate(
        &self,
        mut request: ConnectRequest,
    ) -> BoxFuture<'_, Result<Login, AuthFailure>> {
        if request.kind.is_mqtt() {
            complete_from_password(&mut request.options);
        }
        Box::pin(async move {
            let applicant = Applicant::new(request.peer, &request.options);
            let is_connected = request.login.is_some();
            let proxy = self.proxy(&request);
            let outcome = self.resolve_login(request).await;
            let outcome = outcome.map(|login| Login { proxy, ..login });
            outcome.map_err(|error| {
                match is_connected {
                    true => {
                        tracing::debug!(peer = %applicant.peer, %error, "reauthentication failed")
                    }
                    false => self.record_failure(&applicant, &error),
                }
                if matches!(error, AuthError::AccountNotPinned(_)) {
                    self.accounts
                        .pinned_account_fails
                        .fetch_add(1, Ordering::Relaxed);
                }
                failure(&error)
            })
        })
    }
}

/// An MQTT CONNECT has only a user name and a password, so the password may also be a token or a user JWT.
fn complete_from_password(options: &mut ConnectOptions) {
    if !options.pass.is_empty() {
        options.auth_token.clone_from(&options.pass);
    }
    if options.jwt.is_empty() && UserClaims::decode(&options.pass).is_ok() {
        options.jwt.clone_from(&options.pass);
    }
}

/// `None` if a hash has to be computed and there is no permit.
fn verdict(
    authenticator: &Authenticator,
    request: &ConnectRequest,
    accounts: &Resolver,
    permit: Option<Permit>,
) -> Option<Verdict> {
    let current = request.login.as_ref();
    let known = current.map(|login| login.hash_results.clone());
    let comparisons = Comparisons::new(known.unwrap_or_default(), permit.is_some());
    let certificate = CertificateIdentity::new(authenticator, request);
    let mut attempt = attempt(request, &certificate);
    attempt.comparisons = Some(&comparisons);
    let mut verdict = match current.and_then(|login| login.token.as_ref()) {
        Some(grant) => authenticator.decide_again(grant, &attempt, accounts),
        None => authenticator.decide(&attempt, accounts),
    };
    let results = comparisons.finish()?;
    if let Verdict::Decided(Ok(login)) = &mut verdict {
        login.hash_results = results;
    }
    Some(verdict)
}

fn attempt<'a>(request: &'a ConnectRequest, certificate: &'a CertificateIdentity) -> Attempt<'a> {
    Attempt {
        options: &request.options,
        nonce: request.nonce.as_bytes(),
        kind: request.kind,
        peer: Some(request.peer.ip()),
        certificate_names: &certificate.names,
        certificate_subject: certificate.subject.as_ref(),
        now_s: now_s(),
        comparisons: None,
    }
}

fn failure(error: &AuthError) -> AuthFailure {
    match error {
        AuthError::UnknownUser => AuthFailure::UnknownUser,
        AuthError::UserRevoked { .. } => AuthFailure::UserRevoked,
        AuthError::UserTime => AuthFailure::UserExpired,
        AuthError::AccountTime(_) => AuthFailure::AccountExpired,
        AuthError::ProxyRequired => AuthFailure::ProxyRequired,
        AuthError::ProxyNotTrusted => AuthFailure::ProxyNotTrusted,
        AuthError::AccountFull => AuthFailure::AccountConnections,
        AuthError::Overloaded => AuthFailure::Timeout,
        _ => AuthFailure::Violation,
    }
}

#[cfg(test)]
mod tests {
    use std::task::Poll;

    use futures::poll;
    use identity::authenticator::callout::{Callout, SUBJECT};
    use identity::authenticator::{GLOBAL_ACCOUNT, Rules, SharedSecret};
    use identity::jwt::AuthorizationRequestClaims;
    use identity::nkey::{KeyPair, Kind};
    use settings::Options;

    use super::*;
    use crate::auth_rules;

    /// A bcrypt hash of an arbitrary password, at the minimum cost.
    const HASH: &str = "$2a$04$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy";

    fn gate(token: &str) -> Gate {
        let mut options = Options::default();
        options.authorization.token = Some(token.to_owned());
        let rules = Authenticator::new(auth_rules::rules(
            &options,
            Vec::new(),
            &TokenIssuers::default(),
        ));
        let jwts = resolver::Snapshot::compile(&options, &rules, None).unwrap();
        let rules: CurrentRules = Arc::new(arc_swap::ArcSwap::from_pointee(rules));
        let accounts = Resolver::new(rules.clone(), jwts);
        let key = KeyPair::from_entropy(Kind::Server, [0; 32]);
        Gate::new(
            rules,
            accounts,
            Arc::new(Callouts::new(key)),
            Arc::default(),
            Running::default(),
        )
    }

    fn anonymous_request() -> ConnectRequest {
        ConnectRequest {
            mqtt_client: String::new(),
            cid: 1,
            options: ConnectOptions::default(),
            kind: ConnectionKind::Standard,
            nonce: String::new(),
            peer: ([127, 0, 0, 1], 1).into(),
            tls: None,
            login: None,
        }
    }

    /// Whether a login completes while all hashing permits are taken.
    async fn is_decided(token: &str) -> bool {
        let gate = gate(token);
        let cores = std::thread::available_parallelism().unwrap().get();
        let _others =
            futures::future::join_all((0..cores).map(|_| gate.hashing.acquire("", true))).await;
        let mut login = sockets::Authenticator::authenticate(&gate, anonymous_request());
        // The comparison may finish before the first poll.
        if let Poll::Ready(decided) = poll!(&mut login) {
            return decided.is_err();
        }
        // The blocking pool has one thread, so this runs after every task spawned before it.
        tokio::task::spawn_blocking(|| ()).await.unwrap();
        matches!(poll!(&mut login), Poll::Ready(Err(_)))
    }

    #[tokio::test]
    async fn a_callout_names_the_cluster_and_is_skipped_for_a_full_account() {
        let gate = gate("secret");
        let issuer = KeyPair::from_entropy(Kind::Account, [1; 32]).public_key();
        let rules = Rules {
            shared: Some(SharedSecret::Token("secret".to_owned())),
            callout: Some(Callout {
                issuer,
                account: "AUTH".to_owned(),
                ..Callout::default()
            }),
            ..Rules::default()
        };
        gate.rules.store(Arc::new(Authenticator::new(rules)));
        let mut options = sockets::Options::default();
        options.server.cluster_name = "east".to_owned();
        options.limits.auth_timeout = std::time::Duration::ZERO;
        let hub = sockets::Hub::new(options, Arc::new(sockets::AllowAll));
        gate.callouts.attach(&hub);
        let (sender, clusters) = std::sync::mpsc::channel();
        let service = move |request: &sockets::Delivery<'_>| {
            let claims =
                AuthorizationRequestClaims::decode(str::from_utf8(request.payload()).unwrap());
            sender.send(claims.unwrap().body.server.cluster).unwrap();
        };
        hub.router
            .subscribe("AUTH", SUBJECT, None, Arc::new(service));
        let mut request = anonymous_request();
        request.options.auth_token = "secret".to_owned();
        for (max_connections, expected) in [
            (1, AuthFailure::Violation),
            (0, AuthFailure::AccountConnections),
        ] {
            let limits = sockets::AccountLimits {
                max_connections,
                ..Default::default()
            };
            hub.update_account(GLOBAL_ACCOUNT, &limits);
            let outcome = sockets::Authenticator::authenticate(&gate, request.clone()).await;
            assert_eq!(outcome.err(), Some(expected));
        }
        assert_eq!(Vec::from_iter(clusters.try_iter()), ["east"]);
    }

    #[tokio::test]
    async fn a_connected_client_is_hashed_again_only_if_its_hash_changes() {
        let same = gate("$2a$04$bCRyqzs1oZfwJZeCqV/C0eEgEBWdpuz/Rq8kNIAHMsJizz6Uz2m4y");
        let mut request = anonymous_request();
        request.options.auth_token = "s3cr3t".to_owned();
        request.login = Some(same.resolve_login(request.clone()).await.unwrap());
        let cores = std::thread::available_parallelism().unwrap().get();
        let _others =
            futures::future::join_all((0..cores).map(|_| same.hashing.acquire("", true))).await;
        for _ in 0..2 {
            let login = futures::FutureExt::now_or_never(same.resolve_login(request.clone()));
            request.login = Some(login.expect("no wait for a permit").unwrap());
        }
        let changed = gate(HASH).resolve_login(request).await;
        assert_eq!(changed.err(), Some(AuthError::Refused));
    }

    #[test]
    fn concurrent_password_hashing_is_limited_by_permits() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime
            .enable_all()
            .max_blocking_threads(1)
            .build()
            .unwrap();
        runtime.block_on(async {
            assert!(!is_decided(HASH).await);
            assert!(is_decided("plain").await);
        });
    }
}

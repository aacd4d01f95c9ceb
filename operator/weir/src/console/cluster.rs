//! The console for a Cluster. It logs in with what the caller's RBAC lets it read, and nothing else.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, anyhow, bail};
use api::User;
use api::user::AuthMethod;
use k8s_openapi::api::core::v1::Secret;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use reconcile::{Caller, Environment, Servers, Tls};

use super::{Access, Options, account_title, name_of, trust};
use crate::forward::{Forward, Remote, Target};
use crate::{kubernetes, system};

const CLIENT_PORT: u16 = 4222;
/// The maximum number of Users per Account whose Secrets are tried.
const CANDIDATES_MAX: usize = 8;

pub async fn access(options: &Options) -> anyhow::Result<(Access, Forward)> {
    let client = options
        .kubeconfig
        .client()
        .await
        .context("cannot reach Kubernetes; pass --server for other brokers")?;
    let namespace = options.namespace.as_deref();
    let namespace = namespace.unwrap_or(client.default_namespace());
    let cluster = kubernetes::find_cluster(&client, namespace, options.cluster.as_deref()).await?;
    let name = cluster.name_any();
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let system = system::key(&secrets, &name).await;
    let system = system.map(|key| Caller::Account(Box::new(key)));

    let mut authorities = None;
    let mut accounts = Vec::new();
    // The environment and the selected context describe other servers.
    let password = |name: &str| std::env::var(name).ok().filter(|_| name == "NATS_PASSWORD");
    let mut login = options.connection.resolve_in(&password, None)?;
    if options.connection.has_credentials() {
        let caller = Caller::Given(login.credentials.clone());
        accounts.push((name_of(&caller), caller));
    } else {
        for (title, users) in candidates(&client, namespace, &name, options).await? {
            match first_login(&client, &users).await {
                Ok((user, caller, ca)) => {
                    authorities = authorities.or(ca);
                    accounts.push((format!("{title} ({user})"), caller));
                }
                Err(error) if options.as_user.is_some() => return Err(error),
                Err(error) => eprintln!("note: Account {title} is left out: {error:#}"),
            }
        }
    }

    let endpoints = cluster.status.as_ref().and_then(|it| it.endpoints.as_ref());
    let is_encrypted = trust::is_encrypted(endpoints, &cluster.spec.listeners.client);
    if is_encrypted && login.ca.is_none() {
        authorities = trust::authorities(&secrets, &name).await.or(authorities);
        if authorities.is_none() && options.connection.has_credentials() {
            authorities = authorities_of_users(&client, namespace, &name, options).await;
        }
    }
    let tls = is_encrypted.then(|| Tls {
        authorities: authorities.unwrap_or_default(),
        server_name: Some(format!("{name}.{namespace}.svc")),
        ..Tls::default()
    });
    let tls = with_files(tls, &login)?;
    if tls.as_ref().is_some_and(|tls| tls.authorities.is_empty()) {
        bail!("Cluster {name} uses TLS, and no Secret that you may read has its CA; pass --tlsca");
    }
    let remote = Remote {
        client: client.clone(),
        namespace: namespace.to_owned(),
        target: Target::Service(name),
        port: CLIENT_PORT,
    };
    let forward = Forward::start(remote, |failure| eprintln!("weir: {failure}")).await?;
    login.urls = vec![format!("nats://127.0.0.1:{}", forward.port)];
    let inbox_prefix = login.inbox_prefix.take();
    let (mut servers, _) = Servers::with_login(login, Environment::system());
    if let Some(tls) = &tls {
        let invalid = |reason| anyhow!("invalid certificates: {reason}");
        servers = servers.with_tls(tls).map_err(invalid)?;
    }
    let access = Access {
        servers,
        inbox_prefix,
        system: system
            .map_err(|error| format!("Only the system account can see servers: {error}.")),
        accounts,
    };
    Ok((access, forward))
}

/// The Cluster's TLS settings with the files of the flags.
fn with_files(tls: Option<Tls>, login: &client::Login) -> anyhow::Result<Option<Tls>> {
    let Some(mut tls) = tls else {
        return Ok(None);
    };
    let read = |path: &Path| {
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
    };
    if let Some(path) = &login.ca {
        tls.authorities = read(path)?;
    }
    if let Some((certificate, key)) = &login.identity {
        tls.identity = Some((read(certificate)?, reconcile::Secret::new(read(key)?)));
    }
    Ok(Some(tls))
}

/// The Cluster's Users that have a credentials file, by Account, the least restricted first.
async fn candidates(
    client: &Client,
    namespace: &str,
    cluster: &str,
    options: &Options,
) -> anyhow::Result<BTreeMap<String, Vec<User>>> {
    let in_namespace = |namespace| Api::<User>::namespaced(client.clone(), namespace);
    let everything = ListParams::default();
    let mut users = match options.as_user.as_deref() {
        Some(given) => {
            let (namespace, name) = given.split_once('/').unwrap_or((namespace, given));
            let user = in_namespace(namespace).get(name).await;
            vec![user.with_context(|| format!("cannot read User {namespace}/{name}"))?]
        }
        None => match Api::<User>::all(client.clone()).list(&everything).await {
            Ok(all) => all.items,
            Err(_) => {
                let own = in_namespace(namespace).list(&everything).await;
                own.context("cannot list Users; pass --as or --creds")?
                    .items
            }
        },
    };
    let id = format!("{namespace}/{cluster}");
    users.retain(|user| {
        let its_cluster = user
            .status
            .as_ref()
            .and_then(|status| status.cluster.as_ref());
        its_cluster == Some(&id)
            && matches!(
                user.spec.auth_method,
                AuthMethod::Jwt | AuthMethod::Password
            )
    });
    if let (Some(given), []) = (&options.as_user, users.as_slice()) {
        bail!("User {given} has no credentials file for Cluster {id}");
    }
    users.sort_by_key(|user| {
        let spec = &user.spec;
        (
            spec.grants.is_some(),
            spec.permissions.is_some(),
            spec.limits.is_some(),
        )
    });
    let mut accounts: BTreeMap<String, Vec<User>> = BTreeMap::new();
    for user in users {
        let account = reconcile::account_id(
            &user.namespace().unwrap_or_default(),
            &user.spec.account_ref,
        );
        let title = account_title(&account.namespace, &account.name, namespace);
        accounts.entry(title).or_default().push(user);
    }
    Ok(accounts)
}

/// The CA bundle in a User's Secret, for a caller who brings other credentials.
async fn authorities_of_users(
    client: &Client,
    namespace: &str,
    cluster: &str,
    options: &Options,
) -> Option<String> {
    let accounts = candidates(client, namespace, cluster, options).await.ok()?;
    for users in accounts.values() {
        if let Ok((_, _, Some(authorities))) = first_login(client, users).await {
            return Some(authorities);
        }
    }
    None
}

/// The name, credentials and CA bundle of the first User whose Secret can be read.
async fn first_login(
    client: &Client,
    users: &[User],
) -> anyhow::Result<(String, Caller, Option<String>)> {
    let mut outcome = Err(anyhow!("it has no User"));
    for user in users.iter().take(CANDIDATES_MAX) {
        outcome = login_of(client, user).await;
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

async fn login_of(
    client: &Client,
    user: &User,
) -> anyhow::Result<(String, Caller, Option<String>)> {
    let namespace = user.namespace().unwrap_or_default();
    let name = user
        .spec
        .secret_template
        .as_ref()
        .and_then(|template| template.name.clone());
    let name = name.unwrap_or_else(|| user.name_any());
    let secret = Api::<Secret>::namespaced(client.clone(), &namespace)
        .get(&name)
        .await;
    let secret = secret.with_context(|| format!("cannot read Secret {namespace}/{name}"))?;
    let mut data = secret.data.unwrap_or_default();
    let mut text = |key| String::from_utf8(data.remove(key)?.0).ok();
    let caller = Caller::from_creds(&text("user.creds").unwrap_or_default());
    let caller =
        caller.with_context(|| format!("Secret {namespace}/{name} has no valid user.creds"))?;
    Ok((user.name_any(), caller, text("ca.crt")))
}

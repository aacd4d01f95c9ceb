//! The Secret of a User, from which clients read their credentials and in which the operator stores the user's key.
//!
//! The desired Secret is built without the API server. It is applied as a whole, so that entries that the User no longer
//! specifies are removed.

use std::collections::BTreeMap;

use api::User;
use api::user::{AuthMethod, SecretEntry, SecretTemplate};
use futures::FutureExt;
use futures::future::BoxFuture;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::{Patch, PatchParams};
use kube::{Api, Resource, ResourceExt};
use parking_lot::Mutex;
use reconcile::{Entry, KeyStore, KeyStoreError, Password, Secret};
use serde_json::json;

use super::ownership::{entries, is_key_entry};
use super::{MANAGED_BY, Secrets, fail, remove_entries};
use crate::context::MANAGER;
use crate::difference::{APPLIED_ANNOTATION, hash, needs_update};
use crate::explain::chain;

pub const CREDS_KEY: &str = "user.creds";
pub const TOKEN_KEY: &str = "user.jwt";
const URL_KEY: &str = "url";
const CA_KEY: &str = "ca.crt";
const USERNAME_KEY: &str = "username";
const PASSWORD_KEY: &str = "password";
const INBOX_PREFIX_KEY: &str = "inbox-prefix";
const MQTT_URL_KEY: &str = "mqtt-url";
const MQTT_CA_KEY: &str = "mqtt-ca.crt";
pub const LEAFNODE_CA_KEY: &str = "leafnode-ca.crt";
const DEFAULT_TYPE: &str = "Opaque";
/// Names the User in a Secret into which an earlier release also wrote keys. It replaces the owner reference, which would make
/// Kubernetes delete the keys along with the User. A Restore sets it too, for a User that may not exist yet.
pub const SHARED_WITH: &str = "weir.dev/shared-with-user";
/// No Secret has this resource version, so applying it creates one or fails with a conflict.
const CREATE_ONLY: &str = "1";

/// The connection details that a User's Secret holds in addition to the credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectionDetails {
    /// The server URLs, separated by commas.
    pub url: String,
    /// The CAs of the servers' certificates, in PEM.
    pub authorities: Option<String>,
    pub mqtt_url: Option<String>,
    /// The CAs of the MQTT listener's certificate, in PEM.
    pub mqtt_authorities: Option<String>,
    /// The CAs of the leafnode listener's certificate, in PEM.
    pub leafnode_authorities: Option<String>,
}

/// Stores the credentials of one User in its Secret, and delegates all other entries to another store.
pub struct UserSecret<'a> {
    others: &'a Secrets,
    api: Api<core::Secret>,
    plan: Plan,
    found: Mutex<Found>,
}

/// The desired Secret, apart from the credentials.
struct Plan {
    namespace: String,
    name: String,
    template: SecretTemplate,
    method: AuthMethod,
    inbox_prefix: Option<String>,
    connection_details: ConnectionDetails,
    owner: OwnerReference,
}

/// The User's Secrets, as they were last read or written.
struct Found {
    current: Option<core::Secret>,
    /// The User's previous Secret, if its name has changed.
    former: Option<core::Secret>,
}

impl Secrets {
    /// Reads the Secret of a User.
    ///
    /// # Errors
    /// If a request to the API server fails.
    pub async fn of_user(
        &self,
        user: &User,
        connection_details: &ConnectionDetails,
    ) -> kube::Result<UserSecret<'_>> {
        let plan = Plan::new(user, connection_details);
        let api: Api<core::Secret> = Api::namespaced(self.client.clone(), &plan.namespace);
        let reported = user.status.as_ref();
        let reported = reported.and_then(|status| status.credentials.as_deref());
        let former = match reported {
            Some(name) if name != plan.name => api.get_opt(name).await?,
            _ => None,
        };
        let found = Found {
            current: api.get_opt(&plan.name).await?,
            former: former.filter(|secret| plan.owns(secret)),
        };
        Ok(UserSecret {
            others: self,
            api,
            plan,
            found: Mutex::new(found),
        })
    }
}

impl UserSecret<'_> {
    /// Moves existing credentials to the Secret that the User now names, and updates that Secret to match its template.
    ///
    /// # Errors
    /// If a Secret cannot be written or deleted.
    pub async fn tidy(&self) -> Result<(), String> {
        // A conflicting Secret is reported when the credentials are read.
        let Ok(found) = self.credentials() else {
            return Ok(());
        };
        if let Some((key, credentials)) = found {
            self.ensure(key, credentials).await?;
        }
        let former = self.found.lock().former.take();
        match former {
            Some(former) => self.delete(&former).await,
            None => Ok(()),
        }
    }

    /// Whether the User's Secret also holds keys of an Account or a Cluster.
    pub fn is_shared(&self) -> bool {
        let found = self.found.lock();
        let current = found.current.as_ref();
        current.is_some_and(|secret| self.plan.owns(secret) && holds_keys(secret))
    }

    /// Removes the User's Secrets, or only its entries from a shared one.
    ///
    /// # Errors
    /// If a request to the API server fails.
    pub async fn remove_all(&self) -> Result<(), String> {
        let found = {
            let mut found = self.found.lock();
            let ours = found.current.take_if(|secret| self.plan.owns(secret));
            [ours, found.former.take()]
        };
        for secret in found.iter().flatten() {
            self.delete(secret).await?;
        }
        Ok(())
    }

    /// The stored credentials and the name of their entry. Fails if the Secret has another owner.
    fn credentials(&self) -> Result<Option<(&'static str, ByteString)>, KeyStoreError> {
        let found = self.found.lock();
        if let Some(current) = &found.current
            && !self.plan.owns(current)
        {
            return Err(KeyStoreError::Taken(format!(
                "Secret {} already exists and is not owned by this User; set another secretTemplate.name",
                self.plan.name
            )));
        }
        let secrets = found.current.iter().chain(&found.former);
        let mut data = secrets.filter_map(|secret| secret.data.as_ref());
        Ok(data.find_map(|data| {
            let entry = |key: &'static str| Some((key, data.get(key)?.clone()));
            entry(CREDS_KEY).or_else(|| entry(TOKEN_KEY))
        }))
    }

    /// Applies the Secret with these credentials, unless it is already up to date.
    async fn ensure(&self, key: &'static str, credentials: ByteString) -> Result<(), String> {
        let mut desired = self.plan.build(key, credentials);
        if self.is_shared() {
            desired.metadata.owner_references = None;
            let user = self.plan.owner.name.clone();
            desired
                .annotations_mut()
                .insert(SHARED_WITH.to_owned(), user);
        }
        let hash = hash(&desired);
        desired
            .annotations_mut()
            .insert(APPLIED_ANNOTATION.to_owned(), hash);
        let current = self.found.lock().current.clone();
        let mut params = PatchParams::apply(MANAGER);
        if let Some(current) = current {
            if !needs_update(&desired, &current) {
                return Ok(());
            }
            if current.type_ != desired.type_ {
                return Err(format!(
                    "the type of Secret {} is immutable; also change secretTemplate.name",
                    self.plan.name
                ));
            }
            // The resource version makes the write fail if the Secret has changed since it was read.
            desired.metadata.resource_version = current.metadata.resource_version;
            params = params.force();
        } else {
            desired.metadata.resource_version = Some(CREATE_ONLY.to_owned());
        }
        let patch = Patch::Apply(&desired);
        let applied = self.api.patch(&self.plan.name, &params, &patch).await;
        let applied = applied.map_err(|error| chain(&error))?;
        self.found.lock().current = Some(applied);
        Ok(())
    }

    /// Deletes the Secret, or only the User's part of a shared one.
    async fn delete(&self, secret: &core::Secret) -> Result<(), String> {
        let disowned = json!({ "ownerReferences": null, "annotations": { SHARED_WITH: null } });
        let is_shared = holds_keys(secret);
        remove_entries(
            &self.api,
            secret,
            |name| !(is_shared && is_key_entry(name)),
            disowned,
        )
        .await
    }
}

/// Whether a Secret holds keys of an Account or a Cluster. Copies of the User's entries made by `extraKeys` do not count.
fn holds_keys(secret: &core::Secret) -> bool {
    let value = |name: &str| secret.data.as_ref()?.get(name);
    let own = [
        CREDS_KEY,
        TOKEN_KEY,
        URL_KEY,
        CA_KEY,
        USERNAME_KEY,
        PASSWORD_KEY,
        INBOX_PREFIX_KEY,
        MQTT_URL_KEY,
        MQTT_CA_KEY,
        LEAFNODE_CA_KEY,
    ]
    .map(value);
    entries(secret).any(|name| is_key_entry(name) && !own.contains(&value(name)))
}

impl Plan {
    fn new(user: &User, connection_details: &ConnectionDetails) -> Plan {
        let template = user.spec.secret_template.clone().unwrap_or_default();
        Plan {
            namespace: user.namespace().unwrap_or_default(),
            name: template.name.clone().unwrap_or_else(|| user.name_any()),
            template,
            method: user.spec.auth_method,
            inbox_prefix: reconcile::private_inbox_prefix(user),
            connection_details: connection_details.clone(),
            owner: OwnerReference {
                // After a rollback, 0.4.0 would stop a Bridge whose Secret names another version.
                api_version: api::ALPHA_API_VERSION.to_owned(),
                // An object from the API server always has a UID.
                ..user.owner_ref(&()).unwrap_or_default()
            },
        }
    }

    /// Whether the Secret belongs to this User. Owners are matched by name, because a User that was restored
    /// from a backup has a new UID.
    fn owns(&self, secret: &core::Secret) -> bool {
        let mut owners = secret.owner_references().iter();
        secret.annotations().get(SHARED_WITH) == Some(&self.owner.name)
            || self.adopts(secret)
            || owners.any(|owner| {
                let (group, _) = owner.api_version.split_once('/').unwrap_or_default();
                (group, &owner.kind, &owner.name)
                    == (api::GROUP, &self.owner.kind, &self.owner.name)
            })
    }

    /// Whether to adopt a Secret whose owner reference a restore has dropped.
    /// The credentials still name their User, so no User adopts another's Secret.
    fn adopts(&self, secret: &core::Secret) -> bool {
        let is_orphan = secret.owner_references().is_empty()
            && !secret.annotations().contains_key(SHARED_WITH)
            && secret
                .labels()
                .get(MANAGED_BY)
                .is_some_and(|by| by == MANAGER);
        let name = |key: &str| {
            let ByteString(bytes) = secret.data.as_ref()?.get(key)?;
            reconcile::issued_for(std::str::from_utf8(bytes).ok()?)
        };
        is_orphan && name(CREDS_KEY).or_else(|| name(TOKEN_KEY)).as_ref() == Some(&self.owner.name)
    }

    fn build(&self, key: &'static str, credentials: ByteString) -> core::Secret {
        let bytes = |text: &str| ByteString(text.as_bytes().to_vec());
        let password = std::str::from_utf8(&credentials.0)
            .ok()
            .and_then(Password::of);
        let mut data = BTreeMap::from([
            (key.to_owned(), credentials),
            (URL_KEY.to_owned(), bytes(&self.connection_details.url)),
        ]);
        if let Some(authorities) = &self.connection_details.authorities {
            data.insert(CA_KEY.to_owned(), bytes(authorities));
        }
        if let Some(authorities) = &self.connection_details.leafnode_authorities {
            data.insert(LEAFNODE_CA_KEY.to_owned(), bytes(authorities));
        }
        if let Some(Password { username, password }) = password {
            data.insert(USERNAME_KEY.to_owned(), bytes(&username));
            data.insert(PASSWORD_KEY.to_owned(), bytes(password.expose()));
        }
        if let Some(prefix) = &self.inbox_prefix {
            data.insert(INBOX_PREFIX_KEY.to_owned(), bytes(prefix));
        }
        // MQTT clients cannot sign a nonce, as the other methods require.
        if !matches!(self.method, AuthMethod::Jwt | AuthMethod::NKey) {
            let ConnectionDetails {
                mqtt_url,
                mqtt_authorities,
                ..
            } = &self.connection_details;
            for (key, text) in [(MQTT_URL_KEY, mqtt_url), (MQTT_CA_KEY, mqtt_authorities)] {
                data.extend(text.as_deref().map(|text| (key.to_owned(), bytes(text))));
            }
        }
        let entries = data.clone();
        for extra in &self.template.extra_keys {
            if let Some(entry) = entries.get(key_of(extra.from)).cloned() {
                data.insert(extra.key.clone(), entry);
            }
        }
        let mut labels = self.template.labels.clone();
        labels.insert(MANAGED_BY.to_owned(), MANAGER.to_owned());
        let type_ = self.template.type_.as_deref().unwrap_or(DEFAULT_TYPE);
        core::Secret {
            metadata: ObjectMeta {
                name: Some(self.name.clone()),
                namespace: Some(self.namespace.clone()),
                labels: Some(labels),
                annotations: Some(self.template.annotations.clone()),
                owner_references: Some(vec![self.owner.clone()]),
                ..ObjectMeta::default()
            },
            type_: Some(type_.to_owned()),
            data: Some(data),
            ..core::Secret::default()
        }
    }
}

fn key_of(entry: SecretEntry) -> &'static str {
    match entry {
        SecretEntry::Credentials => CREDS_KEY,
        SecretEntry::Token => TOKEN_KEY,
        SecretEntry::Url => URL_KEY,
        SecretEntry::Authorities => CA_KEY,
        SecretEntry::Username => USERNAME_KEY,
        SecretEntry::Password => PASSWORD_KEY,
        SecretEntry::InboxPrefix => INBOX_PREFIX_KEY,
        SecretEntry::MqttUrl => MQTT_URL_KEY,
        SecretEntry::MqttAuthorities => MQTT_CA_KEY,
    }
}

/// The name of a user entry in the User's Secret. `None` for other entries.
pub(super) fn key(entry: &Entry) -> Option<&'static str> {
    match entry {
        Entry::UserCreds { .. } => Some(CREDS_KEY),
        Entry::UserToken { .. } => Some(TOKEN_KEY),
        _ => None,
    }
}

impl KeyStore for UserSecret<'_> {
    fn namespace(&self) -> Option<&str> {
        self.others.namespace()
    }

    fn load<'a>(
        &'a self,
        entry: &'a Entry,
    ) -> BoxFuture<'a, Result<Option<Secret>, KeyStoreError>> {
        let Some(desired) = key(entry) else {
            return self.others.load(entry);
        };
        let found = self.credentials().map(|found| {
            let (_, ByteString(bytes)) = found.filter(|(key, _)| *key == desired)?;
            // A value that is not UTF-8 is corrupt and counts as missing, so that it is reissued.
            let text = String::from_utf8(bytes).ok()?;
            Some(Secret::new(text.trim_end()))
        });
        std::future::ready(found).boxed()
    }

    fn save<'a>(
        &'a self,
        entry: &'a Entry,
        secret: &'a Secret,
    ) -> BoxFuture<'a, Result<(), KeyStoreError>> {
        let Some(key) = key(entry) else {
            return self.others.save(entry, secret);
        };
        let credentials = ByteString(secret.expose().as_bytes().to_vec());
        let held = self.ensure(key, credentials);
        held.map(|held| held.map_err(|reason| fail(entry, reason)))
            .boxed()
    }

    fn remove<'a>(&'a self, entry: &'a Entry) -> BoxFuture<'a, Result<(), KeyStoreError>> {
        let Some(desired) = key(entry) else {
            return self.others.remove(entry);
        };
        async move {
            // Keep the Secret if the other form of credentials has replaced this entry.
            if matches!(self.credentials(), Ok(Some((key, _))) if key != desired) {
                return Ok(());
            }
            let removed = self.remove_all().await;
            removed.map_err(|reason| fail(entry, reason))
        }
        .boxed()
    }

    fn place(&self, entry: &Entry) -> String {
        match key(entry) {
            Some(_) => self.plan.name.clone(),
            None => self.others.place(entry),
        }
    }
}

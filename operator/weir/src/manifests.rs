//! Combines the manifest files into what `weir up` applies.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use anyhow::bail;
use api::bridge::BridgePolicy;
use api::cluster::Login;
use api::{Bridge, DEFAULT_NAMESPACE, Kind, Located, Manifest, Resource, ResourceId};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use reconcile::ResourceSet;
use reconcile::token_login::Issuers;

use crate::cluster::{self, LocalCluster};
use crate::files::Content;

/// The maximum number of errors, or of notes, printed for all files together.
const LINES_MAX: usize = 100;

/// The desired state.
#[derive(Debug, Default)]
pub struct Manifests {
    pub set: ResourceSet,
    pub cluster: Option<LocalCluster>,
    /// Their Users are in `set`.
    pub bridges: BTreeMap<Name, Bridge>,
    pub bridge_policy: BridgePolicy,
    pub secrets: BTreeMap<Name, Entries>,
    /// The Cluster's logins. Unlike its other fields, they change without a restart.
    pub logins: ClusterLogins,
    /// Notes about skipped or ignored input, each with its location.
    pub notes: Vec<String>,
}

/// The content of a Secret. The keys are safe as file names.
pub type Entries = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub namespace: String,
    pub name: String,
}

#[derive(Debug, Default)]
pub struct ClusterLogins {
    /// The Cluster's namespace.
    pub namespace: String,
    pub logins: Vec<Login>,
}

impl Name {
    pub fn of(metadata: &ObjectMeta) -> Name {
        let namespace = metadata.namespace.as_deref().filter(|it| !it.is_empty());
        Name {
            namespace: namespace.unwrap_or(DEFAULT_NAMESPACE).to_owned(),
            name: metadata.name.clone().unwrap_or_default(),
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

#[derive(Default)]
struct Loader {
    manifests: Manifests,
    places: HashMap<ResourceId, String>,
    /// The Secrets with their locations. Which of them are used is known only after the last file.
    secrets: Vec<(String, Secret)>,
    errors: Vec<String>,
}

impl Manifests {
    /// Reports the errors of all files together.
    pub fn parse(contents: &[Content]) -> anyhow::Result<Manifests> {
        let mut loader = Loader::default();
        for Content { name, bytes } in contents {
            match api::parse_manifest(bytes) {
                Ok(manifest) => loader.add(name, manifest),
                Err(problems) => {
                    let errors = problems.iter().map(|problem| format!("{name}:{problem}"));
                    loader.errors.extend(errors);
                }
            }
        }
        loader.add_secrets();
        let Loader {
            mut manifests,
            errors,
            ..
        } = loader;
        if !errors.is_empty() {
            bail!("invalid manifests:{}", indented(errors));
        }
        let is_local = |resource: &Resource| resource.target().1.is_none();
        if manifests.cluster.is_none() && !manifests.set.iter().any(is_local) {
            bail!(
                "no resources to run locally; add an Account, or run `weir up` without arguments for a default one{}",
                indented(manifests.notes)
            );
        }
        if !manifests
            .set
            .iter()
            .any(|resource| resource.kind() == Kind::Account)
        {
            let note = "the manifests have no Account, and clients need one to connect; add a manifest with an Account and a User";
            manifests.notes.push(note.to_owned());
        }
        manifests.notes = limited(manifests.notes);
        Ok(manifests)
    }
}

impl Loader {
    fn add(&mut self, file: &str, manifest: Manifest) {
        let notes = &mut self.manifests.notes;
        if manifest == Manifest::default() {
            notes.push(format!("{file}: is empty"));
        }
        notes.extend(manifest.notes.iter().map(|note| format!("{file}:{note}")));
        for Located {
            mut value,
            position,
        } in manifest.clusters
        {
            let name = value.metadata.name.unwrap_or_default();
            let place = format!("{file}:{}: Cluster {name}", position.line);
            if let Some(first) = &self.manifests.cluster {
                notes.push(format!(
                    "{place}: skipped; all Accounts run on one local cluster, {}",
                    first.name
                ));
                continue;
            }
            self.manifests.bridge_policy = value.spec.bridges.take().unwrap_or_default();
            self.manifests.logins = ClusterLogins {
                namespace: value
                    .metadata
                    .namespace
                    .unwrap_or_else(|| "default".to_owned()),
                logins: std::mem::take(&mut value.spec.logins),
            };
            let token_login = value.spec.token_login.take().unwrap_or_default();
            if token_login.service_accounts.is_some() {
                notes.push(format!(
                    "{place}: ignored outside Kubernetes: tokenLogin.serviceAccounts"
                ));
            }
            self.manifests.set.issuers = Issuers {
                namespace: self.manifests.logins.namespace.clone(),
                cluster: name.clone(),
                spec: token_login,
                is_on_kubernetes: false,
            };
            let (local, remarks) = cluster::localize(name, value.spec);
            notes.extend(remarks.iter().map(|remark| format!("{place}: {remark}")));
            self.manifests.cluster = Some(local);
        }
        for Located { value, position } in manifest.resources {
            self.add_resource(format!("{file}:{}", position.line), value);
        }
        for Located { value, position } in manifest.bridges {
            self.add_bridge(format!("{file}:{}", position.line), value);
        }
        let place = |it: Located<Secret>| (format!("{file}:{}", it.position.line), it.value);
        self.secrets.extend(manifest.secrets.into_iter().map(place));
    }

    fn add_bridge(&mut self, place: String, mut bridge: Bridge) {
        let name = Name::of(&bridge.metadata);
        if bridge.spec.image.take().is_some() {
            let note = format!("{place}: Bridge/{name}: ignored outside Kubernetes: image");
            self.manifests.notes.push(note);
        }
        let user = Resource::User(Box::new(bridge.user()));
        match self.manifests.bridges.get(&name) {
            Some(first) if first.spec == bridge.spec => {}
            Some(_) => self.errors.push(format!(
                "{place}: Bridge/{name} is defined twice; rename or remove one of them"
            )),
            None => {
                self.add_resource(format!("{place} (the User of Bridge/{name})"), user);
                self.manifests.bridges.insert(name, bridge);
            }
        }
    }

    fn add_secrets(&mut self) {
        for (place, secret) in std::mem::take(&mut self.secrets) {
            let name = Name::of(&secret.metadata);
            let is_used = self.manifests.bridges.iter().any(|(of, bridge)| {
                let named = bridge.spec.pipeline.secrets();
                of.namespace == name.namespace && named.contains(name.name.as_str())
            });
            let wanted = &self.manifests.logins;
            let mut of_logins = wanted.logins.iter().filter_map(|login| login.secret());
            let is_login = wanted.namespace == name.namespace
                && of_logins.any(|points| points.name == name.name);
            if !is_used && !is_login {
                let note = format!("{place}: skipped Secret {name}: no Bridge or login uses it");
                self.manifests.notes.push(note);
                continue;
            }
            let data = secret.data.into_iter().flatten();
            let mut entries: Entries = data.map(|(key, value)| (key, value.0)).collect();
            let texts = secret.string_data.into_iter().flatten();
            entries.extend(texts.map(|(key, text)| (key, text.into_bytes())));
            let secrets = &mut self.manifests.secrets;
            if let Some(key) = entries.keys().find(|key| !is_secret_key(key)) {
                self.errors.push(format!(
                    "{place}: Secret {name}: {key:?} is not a valid key; use letters, digits and - _ ."
                ));
            } else if *secrets.entry(name.clone()).or_insert(entries.clone()) != entries {
                self.errors.push(format!(
                    "{place}: Secret {name} is defined twice; rename or remove one of them"
                ));
            }
        }
    }

    fn add_resource(&mut self, place: String, mut resource: Resource) {
        // The API server would not take these from a manifest. The reconciler would treat the resource as a Kubernetes
        // object that has no credentials yet, or delete it.
        let metadata = resource.metadata_mut();
        (metadata.uid, metadata.deletion_timestamp) = (None, None);
        let id = resource.id();
        if let Some(first) = self.places.get(&id) {
            if self.manifests.set.get(&id) != Some(&resource) {
                let error = format!(
                    "{place}: {id} is defined differently at {first}; rename or remove one of them"
                );
                self.errors.push(error);
            }
            return;
        }
        if resource.target().1.is_some() {
            self.manifests.notes.push(format!(
                "{place}: {id}: spec.connection needs the Kubernetes operator; to run it locally, use accountRef instead"
            ));
        }
        self.places.insert(id, place);
        self.manifests.set.insert(resource);
    }
}

fn is_secret_key(key: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    !matches!(key, "" | ".") && !key.starts_with("..") && key.bytes().all(is_allowed)
}

fn limited(mut lines: Vec<String>) -> Vec<String> {
    if let Some(more @ 1..) = lines.len().checked_sub(LINES_MAX) {
        lines.truncate(LINES_MAX);
        lines.push(format!("and {more} more"));
    }
    lines
}

fn indented(lines: Vec<String>) -> String {
    limited(lines)
        .iter()
        .map(|line| format!("\n  {line}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACCOUNT: &str =
        "apiVersion: weir.dev/v1alpha1\nkind: Account\nmetadata: {name: a}\nspec: {}\n";

    fn parse(texts: &[&str]) -> Result<Manifests, String> {
        let content = |(index, text): (usize, &&str)| Content {
            name: format!("{index}.yaml"),
            bytes: text.as_bytes().to_vec(),
        };
        let contents: Vec<Content> = texts.iter().enumerate().map(content).collect();
        Manifests::parse(&contents).map_err(|error| error.to_string())
    }

    #[test]
    fn a_resource_may_be_repeated_but_not_contradicted() {
        assert_eq!(parse(&[ACCOUNT, ACCOUNT]).unwrap().set.iter().count(), 1);
        let error = parse(&[ACCOUNT, &ACCOUNT.replace("{}", "{displayName: b}")]).unwrap_err();
        assert!(
            error.contains("1.yaml:1: Account/default/a is defined differently at 0.yaml:1"),
            "{error}"
        );
    }

    #[test]
    fn metadata_of_the_api_server_has_no_effect() {
        let exported = ACCOUNT.replace(
            "name: a",
            "name: a, uid: u, deletionTimestamp: 2030-01-01T00:00:00Z",
        );
        assert_eq!(
            parse(&[&exported]).unwrap().set,
            parse(&[ACCOUNT]).unwrap().set
        );
    }

    #[test]
    fn files_without_resources_are_an_error_that_says_why() {
        let error = parse(&["# nothing\n", "apiVersion: v1\nkind: Pod\n"]).unwrap_err();
        for part in [
            "no resources",
            "0.yaml: is empty",
            "1.yaml:1:1: skipped Pod",
        ] {
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn the_first_cluster_is_used() {
        let cluster = ACCOUNT.replace("Account", "Cluster");
        let manifests =
            parse(&[&cluster, &cluster.replace("name: a", "name: b"), ACCOUNT]).unwrap();
        assert_eq!(manifests.cluster.unwrap().name, "a");
        assert_eq!(
            manifests.notes,
            ["1.yaml:1: Cluster b: skipped; all Accounts run on one local cluster, a"]
        );
    }
}

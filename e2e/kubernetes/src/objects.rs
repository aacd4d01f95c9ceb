//! Resources of any kind as JSON: looking at them and waiting for what they say.

use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams,
};
use kube::{Api, Client};
use serde_json::{Value, json};

/// Time between two looks at the API server.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// How long anything may take that pulls no image and moves no data, on a busy machine.
pub const SOON: Duration = Duration::from_secs(120);
/// How long pods may take to be replaced one after the other, or data to move.
pub const LATER: Duration = Duration::from_secs(420);

/// A kind of resources.
#[derive(Clone, Copy)]
pub struct Kind {
    group: &'static str,
    version: &'static str,
    kind: &'static str,
    pub plural: &'static str,
}

const fn weir(kind: &'static str, plural: &'static str) -> Kind {
    Kind {
        group: "weir.dev",
        version: "v1",
        kind,
        plural,
    }
}

pub const CLUSTER: Kind = weir("Cluster", "clusters");
pub const ACCOUNT: Kind = weir("Account", "accounts");
pub const USER: Kind = weir("User", "users");
pub const STREAM: Kind = weir("Stream", "streams");
pub const CONSUMER: Kind = weir("Consumer", "consumers");
pub const KV_BUCKET: Kind = weir("KVBucket", "kvbuckets");
pub const POLICY: Kind = weir("Policy", "policies");
pub const BRIDGE: Kind = weir("Bridge", "bridges");
pub const BACKUP: Kind = weir("Backup", "backups");
pub const SCHEDULED_BACKUP: Kind = weir("ScheduledBackup", "scheduledbackups");
pub const RESTORE: Kind = weir("Restore", "restores");
pub const OBJECT_STORE: Kind = weir("ObjectStore", "objectstores");

pub const KUSTOMIZATION: Kind = Kind {
    group: "kustomize.toolkit.fluxcd.io",
    version: "v1",
    kind: "Kustomization",
    plural: "kustomizations",
};

/// Resources of one kind in one namespace.
pub struct Objects {
    api: Api<DynamicObject>,
    kind: Kind,
}

impl Objects {
    pub fn new(client: &Client, kind: Kind, namespace: &str) -> Objects {
        let resource = ApiResource {
            group: kind.group.to_owned(),
            version: kind.version.to_owned(),
            api_version: format!("{}/{}", kind.group, kind.version),
            kind: kind.kind.to_owned(),
            plural: kind.plural.to_owned(),
        };
        let api = Api::namespaced_with(client.clone(), namespace, &resource);
        Objects { api, kind }
    }

    pub async fn get(&self, name: &str) -> anyhow::Result<Value> {
        let object = self.api.get(name).await;
        let object = object.with_context(|| format!("{} {name}", self.kind.kind))?;
        Ok(serde_json::to_value(object)?)
    }

    pub async fn names(&self) -> anyhow::Result<Vec<String>> {
        let list = self.api.list(&ListParams::default()).await?;
        let names = list.items.into_iter();
        Ok(names.filter_map(|object| object.metadata.name).collect())
    }

    pub async fn all(&self) -> anyhow::Result<Vec<Value>> {
        let list = self.api.list(&ListParams::default()).await?;
        Ok(list.items.into_iter().map(|object| object.data).collect())
    }

    pub async fn create(&self, name: &str, spec: Value) -> anyhow::Result<()> {
        let object = serde_json::from_value(json!({
            "apiVersion": format!("{}/{}", self.kind.group, self.kind.version),
            "kind": self.kind.kind, "metadata": {"name": name}, "spec": spec,
        }))?;
        self.api.create(&PostParams::default(), &object).await?;
        Ok(())
    }

    /// Changes fields as `kubectl patch --type merge` does.
    pub async fn patch(&self, name: &str, change: Value) -> anyhow::Result<()> {
        let params = PatchParams::default();
        let patched = self.api.patch(name, &params, &Patch::Merge(change)).await;
        patched.with_context(|| format!("change of {} {name}", self.kind.kind))?;
        Ok(())
    }

    /// Has the operator look at an object, which it does now and then anyway.
    pub async fn touch(&self, name: &str) -> anyhow::Result<()> {
        let version = self.get(name).await?["metadata"]["resourceVersion"].clone();
        let annotations = json!({"weir.dev/e2e-looked-at": version});
        let change = json!({"metadata": {"annotations": annotations}});
        self.patch(name, change).await
    }

    pub async fn delete(&self, name: &str) -> anyhow::Result<()> {
        self.api.delete(name, &DeleteParams::default()).await?;
        Ok(())
    }

    /// Waits until the object says what `look` wants; else the time is up with what `look` said.
    pub async fn wait<T>(
        &self,
        deadline: Duration,
        name: &str,
        what: &str,
        mut look: impl FnMut(&Value) -> anyhow::Result<T>,
    ) -> T {
        let what = format!("{} {name} {what}", self.kind.kind);
        wait(deadline, &what, async || look(&self.get(name).await?)).await
    }

    /// Waits until a condition has this reason; what it says.
    pub async fn says(&self, deadline: Duration, name: &str, type_: &str, reason: &str) -> String {
        let what = format!("says {reason}");
        let look = |object: &Value| {
            let found = condition_of(object, type_)?;
            ensure!(found["reason"] == reason, "{found}");
            Ok(found["message"].as_str().unwrap_or_default().to_owned())
        };
        self.wait(deadline, name, &what, look).await
    }

    /// Waits until the operator has carried out the latest change.
    pub async fn ready(&self, deadline: Duration, name: &str) {
        self.wait(deadline, name, "is ready", is_ready).await;
    }

    pub async fn gone(&self, name: &str) {
        let what = format!("{} {name} is gone", self.kind.kind);
        wait(SOON, &what, async || match self.api.get_opt(name).await? {
            Some(object) => Err(anyhow!("finalizers {:?}", object.metadata.finalizers)),
            None => Ok(()),
        })
        .await;
    }
}

/// Waits until `look` finds something on the cluster.
pub async fn wait<T>(
    deadline: Duration,
    what: &str,
    mut look: impl AsyncFnMut() -> anyhow::Result<T>,
) -> T {
    let look = async || look().await.map_err(|error| format!("{error:#}"));
    e2e::within(deadline, LOOK_EVERY, what, look).await
}

fn is_ready(object: &Value) -> anyhow::Result<()> {
    let seen = object["status"]["observedGeneration"].as_i64();
    let latest = object["metadata"]["generation"].as_i64();
    match condition(object, "Ready") {
        Some("True") if seen == latest => Ok(()),
        _ => Err(anyhow!("{}", object["status"])),
    }
}

/// The status of one of its conditions.
pub fn condition<'a>(object: &'a Value, type_: &str) -> Option<&'a str> {
    condition_of(object, type_).ok()?["status"].as_str()
}

/// One of its conditions; else the status that has none.
pub fn condition_of<'a>(object: &'a Value, type_: &str) -> anyhow::Result<&'a Value> {
    let mut conditions = object["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten();
    let found = conditions.find(|condition| condition["type"] == type_);
    found.with_context(|| object["status"].to_string())
}

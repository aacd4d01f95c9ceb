//! Clusters under a platform's policies and quotas, with pod templates, and restarted and rebalanced on request.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use async_nats::jetstream;
use serde_json::{Value, json};

use super::install::helm_install;
use super::{Outcome, chart};
use crate::objects::{
    ACCOUNT, CLUSTER, CONSUMER, Kind, LATER, Objects, SOON, STREAM, USER, condition, wait,
};
use crate::programs::kubectl;
use crate::publishing;
use crate::world::{BROKERS, SYSTEM, World, identities, node_of};

const ASSIGNED_ID: i64 = 1_000_650_000;
const STREAMS: usize = 6;

/// A namespace for one Cluster.
pub struct Space<'a> {
    pub world: &'a World,
    pub name: &'static str,
    pub clusters: Objects,
}

impl<'a> Space<'a> {
    pub async fn new(world: &'a World, name: &'static str) -> anyhow::Result<Space<'a>> {
        kubectl(&["create", "namespace", name]).await?;
        let clusters = Objects::new(&world.client, CLUSTER, name);
        Ok(Space {
            world,
            name,
            clusters,
        })
    }

    pub fn objects(&self, kind: Kind) -> Objects {
        Objects::new(&self.world.client, kind, self.name)
    }

    async fn kubectl(&self, arguments: &[&str]) -> anyhow::Result<String> {
        kubectl(&[arguments, &["-n", self.name]].concat()).await
    }

    pub async fn change(&self, spec: Value) -> anyhow::Result<()> {
        self.clusters.patch(BROKERS, json!({ "spec": spec })).await
    }

    pub async fn brokers(&self) -> anyhow::Result<BTreeMap<String, String>> {
        Ok(identities(
            &self.world.brokers_of(self.name, BROKERS).await?,
        ))
    }

    async fn nodes(&self) -> anyhow::Result<usize> {
        let pods = self.world.brokers_of(self.name, BROKERS).await?;
        let nodes: anyhow::Result<BTreeSet<&str>> = pods.iter().map(node_of).collect();
        Ok(nodes?.len())
    }

    async fn pod(&self) -> anyhow::Result<Value> {
        Ok(json!(
            self.world.brokers_of(self.name, BROKERS).await?.first()
        ))
    }

    async fn is_not_ready_because(&self, cause: &str) {
        let look = |cluster: &Value| {
            let conditions = cluster["status"]["conditions"].to_string();
            ensure!(conditions.contains(cause), "{conditions}");
            Ok(())
        };
        self.clusters.wait(SOON, BROKERS, cause, look).await;
    }

    /// Creates streams `s0`, `s1`, … with one message each.
    pub async fn fill(
        &self,
        streams: usize,
        replicas: usize,
    ) -> anyhow::Result<jetstream::Context> {
        let account =
            json!({"jetstreamLimits": {"fileStore": "256Mi"}, "limits": {"maxConnections": 9}});
        self.objects(ACCOUNT).create("shop", account).await?;
        let shop = json!({"name": "shop"});
        self.objects(USER)
            .create("clerk", json!({ "accountRef": shop }))
            .await?;
        let connecting = async || publishing::connect(&self.world.client, self.name, "clerk").await;
        let context = jetstream::new(wait(SOON, "clerk connects", connecting).await);
        for name in (0..streams).map(|number| format!("s{number}")) {
            let spec = json!({"accountRef": shop, "replicas": replicas, "storage": "File"});
            self.objects(STREAM).create(&name, spec).await?;
            self.objects(STREAM).ready(SOON, &name).await;
            context.publish(name, "kept".into()).await?.await?;
        }
        Ok(context)
    }

    /// Users go first: their finalizers need the brokers.
    pub async fn delete(self) -> anyhow::Result<()> {
        self.kubectl(&["delete", "users.weir.dev", "--all"]).await?;
        self.kubectl(&["delete", "clusters.weir.dev", "--all"])
            .await?;
        kubectl(&["delete", "namespace", self.name, "--wait=false"]).await?;
        Ok(())
    }
}

pub async fn assigned_ids(world: &mut World) -> anyhow::Result<Outcome> {
    let served = kubectl(&["get", "--raw", "/apis/admissionregistration.k8s.io/v1"]).await?;
    if !served.contains("mutatingadmissionpolicies") {
        return Ok(Outcome::Skipped(
            "it needs MutatingAdmissionPolicy, of Kubernetes 1.36".to_owned(),
        ));
    }
    let policy = world.path("e2e/kubernetes/manifests/assigned-ids.yaml");
    kubectl(&["apply", "-f", &policy]).await?;
    let space = Space::new(world, "assigned-ids").await?;
    kubectl(&[
        "label",
        "namespace",
        space.name,
        SYSTEM,
        "assigned-ids=true",
    ])
    .await?;
    wait(SOON, "the policies are in force", async || {
        let dry_run = [
            "run",
            "probe",
            "--image=none",
            "--dry-run=server",
            "-o",
            "json",
        ];
        ensure!(
            space
                .kubectl(&dry_run)
                .await?
                .contains(&ASSIGNED_ID.to_string()),
            "no ID is assigned"
        );
        let fixed = r#"--overrides={"spec": {"securityContext": {"runAsUser": 1}}}"#;
        ensure!(
            space
                .kubectl(&[&dry_run[..], &[fixed]].concat())
                .await
                .is_err(),
            "any ID is allowed"
        );
        Ok(())
    })
    .await;
    space
        .clusters
        .create(BROKERS, json!({"replicas": 1}))
        .await?;
    let said = space
        .clusters
        .says(SOON, BROKERS, "Stalled", "PodRejected")
        .await;
    ensure!(
        said.contains("runAsUser must be in the namespace's range"),
        "{said}"
    );

    let platform_ids = ["--set", "replicas=1,platformIds=true"];
    helm_install(world, &platform_ids).await?;
    space.clusters.ready(LATER, BROKERS).await;
    let user = &space.pod().await?["spec"]["securityContext"]["runAsUser"];
    ensure!(*user == ASSIGNED_ID, "the broker runs as {user}");
    space.fill(1, 1).await?;
    let only_job = [
        "--set",
        "platformIds=true",
        "-s",
        "templates/uninstall.yaml",
    ];
    chart::apply(&chart::render(world, &world.image, &only_job).await?, &[]).await?;
    chart::uninstall_job_log().await?;

    space.delete().await?;
    kubectl(&["label", "namespace", SYSTEM, "assigned-ids-"]).await?;
    kubectl(&["delete", "-f", &policy]).await?;
    helm_install(world, &["--set", "replicas=1"]).await?;
    Ok(Outcome::Passed(format!(
        "with platformIds the operator, a broker and the uninstall Job run as {ASSIGNED_ID}; without: {said}"
    )))
}

pub async fn causes(world: &mut World) -> anyhow::Result<Outcome> {
    let space = Space::new(world, "causes").await?;
    space
        .kubectl(&["create", "quota", "cpu", "--hard=limits.cpu=10"])
        .await?;
    let counted = [
        "wait",
        "quota/cpu",
        "--for=jsonpath={.status.hard}",
        "--timeout=120s",
    ];
    space.kubectl(&counted).await?;
    let spec = json!({
        "replicas": 1, "storage": {"className": "mistyped"},
        "limits": {"maxPayload": 8_388_608}, "imagePullSecrets": [{"name": "registry"}],
    });
    space.clusters.create(BROKERS, spec).await?;
    let quota = space
        .clusters
        .says(SOON, BROKERS, "Stalled", "ResourceQuotaExceeded")
        .await;
    ensure!(quota.contains("limits.cpu"), "{quota}");
    space.kubectl(&["delete", "quota", "cpu"]).await?;
    space
        .is_not_ready_because("PVC data-main-0 is not bound")
        .await;
    space
        .change(json!({"storage": {"className": null}}))
        .await?;
    space.clusters.ready(LATER, BROKERS).await;
    let late = space
        .change(json!({"storage": {"className": "other"}}))
        .await;
    ensure!(late.is_err(), "the class of a bound volume can be changed");

    let consumers = space.objects(CONSUMER);
    let spec = json!({"streamRef": {"name": "s0"}, "ack": {"policy": "Explicit"}, "deliver": {"policy": "LastPerSubject"}, "filterSubjects": ["s0"]});
    consumers.create("reader", spec).await?;
    consumers
        .says(SOON, "reader", "Reconciling", "ReferenceNotUsable")
        .await;
    ensure!(condition(&consumers.get("reader").await?, "Stalled") == Some("False"));
    space.fill(1, 1).await?;
    consumers.ready(SOON, "reader").await;
    let account = space.objects(ACCOUNT).get("shop").await?;
    let key = account["status"]["publicKey"].as_str().context("no key")?;
    // What KEDA's scaler asks and reads.
    let query = format!("jsz?acc={key}&config=true&consumers=true");
    let page: Value =
        serde_json::from_str(&world.broker_page(space.name, "main-0", &query).await?)?;
    let details = &page["account_details"][0];
    let pending = &details["stream_detail"][0]["consumer_detail"][0]["num_pending"];
    ensure!(details["id"] == key && *pending == 1, "{page}");
    let respelt =
        json!({"spec": {"ack": {"policy": "explicit"}, "deliver": {"policy": "lastPerSubject"}}});
    consumers.patch("reader", respelt).await?;
    for kind in ["streams.weir.dev", "consumers.weir.dev"] {
        let table = space.kubectl(&["get", kind]).await?;
        let stream = table
            .lines()
            .nth(1)
            .and_then(|row| row.split_whitespace().nth(1));
        ensure!(table.contains("REASON") && stream == Some("s0"), "{table}");
    }

    let accounts = space.objects(ACCOUNT);
    // Too long for the name of its Secret.
    let long = "a".repeat(250);
    accounts.create(&long, json!({})).await?;
    let refused = accounts.says(SOON, &long, "Ready", "KeyStoreNotReady");
    let refused = refused.await;
    ensure!(!refused.contains("Status {"), "{refused}");
    accounts
        .patch("shop", json!({"spec": {"deletionPolicy": "Delete"}}))
        .await?;
    accounts.ready(SOON, "shop").await;
    space
        .kubectl(&["delete", "users.weir.dev,streams.weir.dev", "--all"])
        .await?;
    accounts.delete("shop").await?;
    let held = accounts
        .says(SOON, "shop", "Stalled", "ApprovalNeeded")
        .await;
    let approval = json!({"weir.dev/approve": held.rsplit(' ').next()});
    accounts
        .patch("shop", json!({"metadata": {"annotations": approval}}))
        .await?;
    accounts.gone("shop").await;
    space.delete().await?;
    Ok(Outcome::Passed(format!(
        "{quota}; a mistyped StorageClass is named and corrected; a Consumer waits for its Stream and takes its account; {held}"
    )))
}

pub async fn pod_template(world: &mut World) -> anyhow::Result<Outcome> {
    let space = Space::new(world, "pod-template").await?;
    let author = "--as=author";
    let role = [
        "create",
        "role",
        "author",
        "--verb=get,create,patch",
        "--resource=clusters.weir.dev",
    ];
    space.kubectl(&role).await?;
    space
        .kubectl(&[
            "create",
            "rolebinding",
            "author",
            "--role=author",
            "--user=author",
        ])
        .await?;
    let spec = json!({"replicas": 1, "storage": {"annotations": {"example/tier": "gold", "example/old": "x"}}, "podTemplate": {
        "env": [{"name": "REGION", "value": "eu"}],
        "volumes": [{"name": "extra", "configMap": {"name": "extra"}}],
        "volumeMounts": [{"name": "extra", "mountPath": "/extra"}],
        "initContainers": [{"name": "prepare", "image": world.image, "args": ["--version"]}],
        "sidecars": [{"name": "second", "image": world.image, "args": ["--addr", "127.0.0.1", "--port", "4333"]}],
        "securityContext": {"runAsUser": 1234, "fsGroup": 1234},
        "serviceAccountAnnotations": {"example/role": "archive"},
    }});
    space.clusters.create(BROKERS, spec).await?;
    space.is_not_ready_because("MountVolume.SetUp failed").await;
    space.kubectl(&["create", "configmap", "extra"]).await?;
    space.clusters.ready(LATER, BROKERS).await;
    let pod = space.pod().await?;
    ensure!(
        pod["status"]["containerStatuses"].as_array().map(Vec::len) == Some(2),
        "{pod}"
    );
    let annotations = async |object: &str| {
        space
            .kubectl(&["get", object, "-o", "jsonpath={.metadata.annotations}"])
            .await
    };
    ensure!(
        annotations("serviceaccount/main")
            .await?
            .contains("archive")
    );

    let patch_as_author = async |spec: Value| {
        let patch = json!({ "spec": spec }).to_string();
        space
            .kubectl(&[
                "patch",
                "clusters.weir.dev",
                BROKERS,
                "--type=merge",
                "-p",
                &patch,
                author,
            ])
            .await
    };
    patch_as_author(
        json!({"storage": {"annotations": {"example/tier": "silver", "example/old": null}}}),
    )
    .await?;
    for spec in [
        json!({"podTemplate": {"env": [{"name": "OTHER"}]}}),
        json!({"image": world.next_image}),
    ] {
        let refused = patch_as_author(spec.clone()).await.err();
        let refused =
            refused.with_context(|| format!("a user who may not create pods set {spec}"))?;
        ensure!(
            refused.to_string().contains("permission to create pods"),
            "{refused}"
        );
    }
    space.clusters.ready(SOON, BROKERS).await;
    let claim = annotations("pvc/data-main-0").await?;
    ensure!(
        claim.contains("silver") && !claim.contains("example/old"),
        "{claim}"
    );
    ensure!(
        space.pod().await?["metadata"]["uid"] == pod["metadata"]["uid"],
        "the broker was restarted"
    );

    space
        .change(json!({"podTemplate": {"labels": {"a": "b c"}}}))
        .await?;
    let invalid = space
        .clusters
        .says(SOON, BROKERS, "Ready", "InvalidSpec")
        .await;
    ensure!(
        invalid.contains("b c") && !invalid.contains("Status {"),
        "{invalid}"
    );
    space.delete().await?;
    Ok(Outcome::Passed(
        "a broker runs with env, a volume, an init container, a sidecar and another user; a missing ConfigMap is named; PVC \
         annotations change in place; only those who may create pods set these fields"
            .to_owned(),
    ))
}

pub async fn restart_and_rebalance(world: &mut World) -> anyhow::Result<Outcome> {
    if !world.can_switch_nodes() {
        return Ok(Outcome::Skipped("it cordons nodes".to_owned()));
    }
    let space = Space::new(world, "rebalance").await?;
    kubectl(&["cordon", "n2", "n3"]).await?;
    space
        .clusters
        .create(BROKERS, json!({"replicas": 3, "storage": {"size": "1Gi"}}))
        .await?;
    space.clusters.ready(LATER, BROKERS).await;
    let crowded = space.nodes().await;
    kubectl(&["uncordon", "n2", "n3"]).await?;
    ensure!(crowded? == 1, "the brokers did not begin on one node");
    let context = space.fill(STREAMS, 3).await?;
    space.clusters.touch(BROKERS).await?;
    space
        .clusters
        .says(LATER, BROKERS, "ServersApart", "Apart")
        .await;
    space.clusters.ready(LATER, BROKERS).await;
    ensure!(space.nodes().await? == 3, "the brokers still share nodes");

    for (names, expected) in [(&["main-1"][..], 1), (&[], 3)] {
        let before = space.brokers().await?;
        space
            .kubectl(&[&["weir", "restart", BROKERS, "--timeout=7m"], names].concat())
            .await?;
        let after = space.brokers().await?;
        let replaced = before
            .iter()
            .filter(|(name, uid)| after.get(*name) != Some(uid))
            .count();
        ensure!(
            replaced == expected && after.len() == 3,
            "{before:?} became {after:?}"
        );
    }

    space.change(json!({"replicas": 4})).await?;
    space.clusters.ready(LATER, BROKERS).await;
    let output = space
        .kubectl(&["weir", "rebalance", BROKERS, "--timeout=7m"])
        .await?;
    let mut loads = BTreeMap::<String, usize>::new();
    for number in 0..STREAMS {
        let info = wait(SOON, "the stream has three replicas", async || {
            let info = context
                .get_stream(format!("s{number}"))
                .await?
                .cached_info()
                .clone();
            let group = info.cluster.context("it is not replicated")?;
            let followers = group.replicas.into_iter().map(|replica| replica.name);
            let holders: Vec<String> = followers.chain(group.leader).collect();
            ensure!(holders.len() == 3, "{holders:?}");
            Ok((holders, info.state.messages))
        });
        let (holders, messages) = info.await;
        ensure!(messages == 1, "stream s{number} has {messages} messages");
        for holder in holders {
            *loads.entry(holder).or_default() += 1;
        }
    }
    // Every stream stays in all three zones, so only the two brokers of one zone share their replicas.
    let mut counts: Vec<usize> = loads.values().copied().collect();
    counts.sort_unstable();
    ensure!(
        counts == [STREAMS / 2, STREAMS / 2, STREAMS, STREAMS],
        "{loads:?} after: {output}"
    );
    drop(context);
    space.delete().await?;
    Ok(Outcome::Passed(format!(
        "three brokers on one node spread over three by themselves; restart replaces one broker or all; after adding a fourth, {}",
        output.lines().last().unwrap_or_default()
    )))
}

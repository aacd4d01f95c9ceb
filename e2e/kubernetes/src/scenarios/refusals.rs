//! Wrong specs are refused at apply, with a sentence that says what to write.

use std::io::Write as _;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use super::Outcome;
use crate::objects::{ACCOUNT, CLUSTER, CONSUMER, KV_BUCKET, Kind, SOON, STREAM, USER, wait};
use crate::programs::kubectl;
use crate::world::World;

/// A wrong resource: its kind, its name, its spec, and what its author is told.
type Wrong = (&'static str, &'static str, &'static str, &'static str);

const WRONG: &[Wrong] = &[
    (
        "Stream",
        "bad",
        "{accountRef: {name: shop}, subjects: [bad], discard: {policy: new, perSubject: true}}",
        "discard.perSubject requires limits.maxMessagesPerSubject; set that limit or remove perSubject",
    ),
    (
        "Stream",
        "bad",
        "{subjects: [bad]}",
        "set exactly one of accountRef (an Account) and connection (external NATS servers)",
    ),
    (
        "Stream",
        "bad",
        "{connection: {servers: ['nats://unlisted.invalid']}}",
        "not in the operator's Helm value secretPolicy.allowedServers",
    ),
    (
        "Stream",
        "bad",
        "{accountRef: {name: shop}, subjects: [bad.one, bad.*]}",
        "subjects must not overlap; remove the narrower one",
    ),
    (
        "Cluster",
        "main.eu",
        "{replicas: 3}",
        "metadata.name is used in pod and DNS names: use at most 36 lowercase letters, digits and dashes, starting with a letter",
    ),
    (
        "Cluster",
        "bad",
        "{replicas: 0}",
        "a Cluster needs at least one broker: set replicas or pools; to stop all brokers and keep their data, set hibernated: true",
    ),
    (
        "Account",
        "bad",
        "{jetstreamLimits: {}}",
        "set fileStore or memoryStore, such as fileStore: 1Gi; to disable JetStream for the account, omit the whole block",
    ),
    (
        "User",
        "bad",
        "{accountRef: {name: shop}, rotateBefore: 1d}",
        "rotateBefore requires expiresAfter: credentials that never expire are not renewed; set expiresAfter or remove rotateBefore",
    ),
    (
        "User",
        "bad",
        "{accountRef: {name: shop}, authMethod: NKey}",
        "publicKey and authMethod: NKey must be set together",
    ),
    (
        "Consumer",
        "bad",
        "{accountRef: {name: shop}, streamName: ORDERS, ack: {policy: none, wait: 30s}}",
        "ack.policy: none does not allow wait, maxPending, maxDeliver or backoff; remove them",
    ),
    (
        "Consumer",
        "bad",
        "{accountRef: {name: shop}, streamName: ORDERS, scheduling: {orderBy: {tokens: [2, 2]}}}",
        "scheduling.orderBy.tokens repeats a position",
    ),
    (
        "Consumer",
        "bad",
        "{accountRef: {name: shop}, streamName: ORDERS, scheduling: {orderBy: {subject: true}}, ack: {policy: all}}",
        "scheduling requires ack.policy: explicit",
    ),
    (
        "Consumer",
        "bad",
        "{accountRef: {name: shop}, streamName: ORDERS, scheduling: {orderBy: {subject: true}, onMaxDeliver: block}, deadLetter: {stream: FAILED}}",
        "scheduling.onMaxDeliver: block contradicts deadLetter",
    ),
    (
        "Consumer",
        "bad",
        "{accountRef: {name: shop}, streamName: ORDERS, scheduling: {orderBy: {tokens: [3]}}, filterSubjects: [orders.*]}",
        "scheduling.orderBy.tokens has a position that no subject of filterSubjects has",
    ),
    (
        "Consumer",
        "bad",
        "{accountRef: {name: shop}, streamName: ORDERS, scheduling: {maxInFlightPerTenant: 5}}",
        "scheduling.maxInFlightPerTenant requires scheduling.fairBy",
    ),
    (
        "Consumer",
        "bad",
        "{accountRef: {name: shop}, streamName: ORDERS, scheduling: {priorities: [{filter: orders.>, weight: 8}, {filter: '*.eu', weight: 1}]}}",
        "the filters of scheduling.priorities overlap",
    ),
    (
        "Consumer",
        "bad",
        "{accountRef: {name: shop}, streamName: ORDERS, scheduling: {deliveryRate: 100/minute}}",
        "a delivery rate must be COUNT/PERIOD",
    ),
    (
        "Consumer",
        "bad",
        "{accountRef: {name: shop}, streamName: ORDERS, scheduling: {priorities: [{filter: jobs.>, weight: 8}]}, filterSubjects: [orders.>]}",
        "a filter of scheduling.priorities overlaps none of filterSubjects",
    ),
    (
        "Consumer",
        "bad",
        "{accountRef: {name: shop}, streamName: ORDERS, metadata: {weir.dev/order-by: subject}}",
        "keys starting with _nats or weir.dev/ are reserved",
    ),
    (
        "KVBucket",
        "bad",
        "{bucket: bad}",
        "set exactly one of accountRef (an Account) and connection (external NATS servers)",
    ),
];

pub async fn at_apply(_world: &mut World) -> anyhow::Result<Outcome> {
    for (kind, name, spec, advice) in WRONG {
        let mut file = tempfile::NamedTempFile::new()?;
        write!(
            file,
            "---\n{{apiVersion: weir.dev/v1alpha1, kind: {kind}, metadata: {{name: {name}}}, spec: {spec}}}"
        )?;
        let path = file.path().display().to_string();
        let refused = kubectl(&["apply", "--dry-run=server", "-f", &path]).await;
        let refusal = refused.err();
        let refusal = refusal.with_context(|| format!("{kind} {spec} was accepted"))?;
        let refusal = format!("{refusal:#}");
        ensure!(refusal.contains(advice), "{kind} {spec}: {refusal}");
    }
    of_secrets().await?;
    let (.., advice) = WRONG[0];
    Ok(Outcome::Passed(format!(
        "{} wrong resources are each refused with advice, such as: {advice}",
        WRONG.len()
    )))
}

/// Specs that use the Secret `NAME`, or need permission to create pods.
const PRIVILEGED: &[(&str, &str)] = &[
    (
        "Stream",
        "{connection: {servers: ['nats://sink.invalid'], tokenSecretRef: {name: NAME, key: k}}}",
    ),
    ("Account", "{keySecretRef: {name: NAME, key: k}}"),
    (
        "Cluster",
        "{logins: [{username: x, passwordSecretRef: {name: NAME, key: k}, userRef: {name: x}}]}",
    ),
    (
        "Cluster",
        "{leafnodeRemotes: [{name: x, accountRef: {name: x}, urls: ['nats://sink.invalid:7422'], credentialsSecretName: NAME}]}",
    ),
    (
        "Backup",
        "{accountRef: {name: x}, repository: {s3: {bucket: any, secretName: NAME}}}",
    ),
];

/// Somebody who may write resources may name only the Secrets that they may get, and no image.
async fn of_secrets() -> anyhow::Result<()> {
    let resources =
        "--resource=streams.weir.dev,accounts.weir.dev,clusters.weir.dev,backups.weir.dev";
    kubectl(&["create", "role", "writer", "--verb=create", resources]).await?;
    kubectl(&[
        "create",
        "role",
        "reader",
        "--verb=get",
        "--resource=secrets",
        "--resource-name=own",
    ])
    .await?;
    for role in ["writer", "reader"] {
        kubectl(&[
            "create",
            "rolebinding",
            role,
            "--role",
            role,
            "--user=writer",
        ])
        .await?;
    }
    let create = async |kind: &str, spec: String| {
        let mut file = tempfile::NamedTempFile::new()?;
        write!(
            file,
            "---\n{{apiVersion: weir.dev/v1alpha1, kind: {kind}, metadata: {{name: x}}, spec: {spec}}}"
        )?;
        let path = file.path().display().to_string();
        kubectl(&["create", "--dry-run=server", "--as=writer", "-f", &path]).await
    };
    let refuse = async |kind: &str, spec: String, reason: &str| {
        let refusal = create(kind, spec.clone()).await.err();
        let refusal = refusal.with_context(|| format!("{kind} {spec} was accepted"))?;
        ensure!(
            format!("{refusal:#}").contains(reason),
            "{kind} {spec}: {refusal:#}"
        );
        Ok(())
    };
    for (kind, spec) in PRIVILEGED {
        let own = async || create(kind, spec.replace("NAME", "own")).await;
        wait(SOON, "a Secret of one's own may be named", own).await;
        refuse(
            kind,
            spec.replace("NAME", "other"),
            "uses Secret other requires permission",
        )
        .await?;
    }
    refuse(
        "Cluster",
        "{image: 'other:1'}".to_owned(),
        "permission to create pods",
    )
    .await
}

/// What may not change in a resource that is there.
pub async fn of_changes(world: &mut World) -> anyhow::Result<Outcome> {
    let changes: &[(Kind, &str, Value, &str)] = &[
        (
            CLUSTER,
            "main",
            json!({"storage": {"size": "1Gi"}}),
            "storage.size cannot be decreased; add a pool with smaller volumes and scale the old one down",
        ),
        (
            ACCOUNT,
            "shop",
            json!({"clusterRef": {"name": "other"}}),
            "an account cannot move between clusters; create a new Account",
        ),
        (
            USER,
            "clerk",
            json!({"accountRef": {"name": "other"}}),
            "accountRef is immutable: credentials belong to one account; create a new User",
        ),
        (
            STREAM,
            "orders",
            json!({"storage": "memory"}),
            "storage is immutable; create a new Stream with another name and move the messages",
        ),
        (
            CONSUMER,
            "shipping",
            json!({"ack": {"policy": "all"}}),
            "ack.policy is immutable; create a new Consumer with another name",
        ),
        (
            CONSUMER,
            "shipping",
            json!({"scheduling": {"orderBy": {"subject": true}}}),
            "scheduling.orderBy is immutable; create a new Consumer with another name",
        ),
        (
            KV_BUCKET,
            "settings",
            json!({"bucket": "other"}),
            "bucket is immutable: buckets cannot be renamed; create a new KVBucket with the new name",
        ),
    ];
    for (kind, name, spec, advice) in changes {
        let refused = world
            .objects(*kind)
            .patch(name, json!({ "spec": spec }))
            .await;
        let refusal = refused.err();
        let refusal = refusal.with_context(|| format!("{name} became {spec}"))?;
        let refusal = format!("{refusal:#}");
        ensure!(refusal.contains(advice), "{name}, {spec}: {refusal}");
    }
    let (.., advice) = &changes[0];
    Ok(Outcome::Passed(format!(
        "{} changes of resources that are there are each refused with what to do instead, such as: {advice}",
        changes.len()
    )))
}

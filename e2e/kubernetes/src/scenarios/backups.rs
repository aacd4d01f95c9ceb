//! Scheduled backups under load, the loss of the namespace, and a new Cluster in another one.

use anyhow::{Context as _, ensure};
use async_nats::jetstream::{self, consumer::PullConsumer};
use futures::StreamExt as _;
use serde_json::{Value, json};

use super::Outcome;
use super::install::STREAM_NAME;
use crate::objects::{
    BACKUP, CLUSTER, CONSUMER, KV_BUCKET, Kind, LATER, Objects, RESTORE, SCHEDULED_BACKUP, SOON,
    STREAM, USER, wait,
};
use crate::programs::kubectl;
use crate::publishing::{self, Publishing};
use crate::s3::{self, S3};
use crate::tenant::Session;
use crate::world::{BROKERS, SYSTEM, World, name_of};

/// Names in examples/backup.yaml and examples/restore.yaml.
const SCHEDULE: &str = "hourly";
const RESTORED: &str = "restored";
const ACKED: u64 = 20;

struct Place<'a> {
    world: &'a World,
    namespace: &'static str,
}

/// What the lost Cluster had.
struct Lost {
    read: e2e::Read,
    backup: Value,
    /// The stream's last sequence before that backup began.
    last_seq_before: u64,
    credentials: String,
    revoked: String,
}

pub async fn namespace_lost(world: &mut World) -> anyhow::Result<Outcome> {
    if !world.can_switch_nodes() {
        return Ok(Outcome::Skipped(
            "its S3 server needs the local cluster".to_owned(),
        ));
    }
    let _s3 = S3::start(world).await?;
    let origin = Place::create(world, "backup-origin").await?;
    let lost = back_up_under_load(&origin).await?;
    origin
        .kubectl("delete namespace backup-origin --timeout=400s")
        .await?;

    let elsewhere = Place::create(world, "backup-elsewhere").await?;
    let (session, messages) = boot_from_backup(&elsewhere, &lost).await?;
    replace_after_approval(&elsewhere, &session).await?;
    refusals(&elsewhere, &lost).await?;
    elsewhere
        .kubectl("delete namespace backup-elsewhere backup-stranger --wait=false")
        .await?;
    Ok(Outcome::Passed(format!(
        "a Cluster in a new namespace has all {messages} messages of the last incremental backup and the ack floor, accepts \
         the old credentials and refuses revoked ones; a restore from a volume waited for approval; a corrupt backup and \
         another namespace's Account were refused"
    )))
}

async fn back_up_under_load(origin: &Place<'_>) -> anyhow::Result<Lost> {
    origin.apply("cluster.yaml", &[]).await?;
    origin.apply("orders.yaml", &[]).await?;
    origin
        .objects(USER)
        .create("former", json!({"accountRef": {"name": "shop"}}))
        .await?;
    origin.objects(CLUSTER).ready(LATER, BROKERS).await;
    origin.all_ready().await;
    origin.objects(USER).ready(SOON, "former").await;
    let (credentials, revoked) = (
        origin.credentials("clerk").await?,
        origin.credentials("former").await?,
    );
    origin.objects(USER).delete("former").await?;
    origin.objects(USER).gone("former").await;

    let session = origin.session(BROKERS, &credentials).await?;
    let publishing =
        Publishing::start(session.client.clone(), STREAM_NAME, "orders.placed").await?;
    let context = publishing.context().clone();
    let changes = [
        ("\"0 * * * *\"", "\"@every 2s\""),
        ("keepLast: 24", "keepLast: 2"),
        ("keepWithin: 7d", ""),
    ];
    origin.apply("backup.yaml", &changes).await?;
    let mut id = origin.next_backup(&Value::Null).await;

    let consumer: PullConsumer = context
        .get_consumer_from_stream("shipping", STREAM_NAME)
        .await?;
    let mut deliveries = consumer
        .stream()
        .max_messages_per_batch(1)
        .messages()
        .await?;
    while let Some(message) = deliveries.next().await {
        let message = message?;
        if message
            .info()
            .map_err(anyhow::Error::from_boxed)?
            .stream_sequence
            > ACKED
        {
            break;
        }
        message
            .double_ack()
            .await
            .map_err(anyhow::Error::from_boxed)?;
    }
    drop(deliveries);
    context
        .get_key_value("settings")
        .await?
        .put("colour", "blue".into())
        .await?;
    let last_seq_before = context
        .get_stream(STREAM_NAME)
        .await?
        .cached_info()
        .state
        .last_sequence;
    // One may have completed unnoticed, and one may be running.
    for _ in 0..3 {
        id = origin.next_backup(&id).await;
    }
    let schedules = origin.objects(SCHEDULED_BACKUP);
    schedules
        .patch(SCHEDULE, json!({"spec": {"suspend": true}}))
        .await?;
    schedules.says(SOON, SCHEDULE, "Ready", "Suspended").await;
    let backup = wait(SOON, "the last backup has completed", async || {
        let mut statuses = Vec::new();
        for name in origin.objects(BACKUP).names().await? {
            statuses.push(origin.objects(BACKUP).get(&name).await?["status"].take());
        }
        ensure!(
            statuses.iter().all(|status| status["phase"] == "Completed"),
            "{statuses:?}"
        );
        statuses
            .into_iter()
            .max_by_key(|status| status["backupId"].to_string())
            .context("there is none")
    });
    let backup = backup.await;
    let message = backup["conditions"][0]["message"].to_string();
    ensure!(message.contains("1 backups expired"), "{message}");
    wait(SOON, "the metric has the last good backup", async || {
        let operator = origin.world.operators().await?.remove(0);
        let page = origin
            .world
            .page(SYSTEM, name_of(&operator), 8080, "metrics")
            .await?;
        let mut lines = page
            .lines()
            .filter(|line| line.starts_with("weir_operator_backup_last_success"));
        ensure!(
            lines.any(|line| line.contains(SCHEDULE) && !line.ends_with(" 0")),
            "{page}"
        );
        Ok(())
    })
    .await;
    publishing.settle().await;
    let read = e2e::read_stream(&context, STREAM_NAME).await;
    Ok(Lost {
        read,
        backup,
        last_seq_before,
        credentials,
        revoked,
    })
}

async fn boot_from_backup(place: &Place<'_>, lost: &Lost) -> anyhow::Result<(Session, usize)> {
    place.apply("restore.yaml", &[]).await?;
    let restores = place.objects(RESTORE);
    let missing = restores
        .says(SOON, "recovery", "Ready", "ResourcesMissing")
        .await;
    ensure!(missing.contains("User clerk"), "{missing}");
    place
        .objects(CLUSTER)
        .says(SOON, RESTORED, "Ready", "AwaitingRestore")
        .await;
    place.apply("orders.yaml", &[]).await?;
    let status = place.finished(RESTORE, "recovery", "Completed").await?;
    for field in ["backupId", "streams", "messages"] {
        ensure!(
            status[field] == lost.backup[field],
            "{status} is not {}",
            lost.backup
        );
    }
    place.all_ready().await;

    let session = place.session(RESTORED, &lost.credentials).await?;
    ensure!(
        place.credentials("clerk").await? == lost.credentials,
        "the credentials were replaced"
    );
    let mut stale = place.session(RESTORED, &lost.credentials).await?;
    stale.credentials.clone_from(&lost.revoked);
    ensure!(
        !stale.is_accepted().await?,
        "revoked credentials are accepted again"
    );

    let context = jetstream::new(session.client.clone());
    let messages = e2e::read_stream(&context, STREAM_NAME).await.messages;
    let count = messages.len();
    // The bucket has the other message.
    ensure!(
        status["messages"] == count + 1 && count as u64 >= lost.last_seq_before,
        "{count} messages of {status}"
    );
    ensure!(
        lost.read.messages.starts_with(&messages),
        "the messages differ from the original ones"
    );
    let floor = context
        .get_stream(STREAM_NAME)
        .await?
        .consumer_info("shipping")
        .await?
        .ack_floor;
    ensure!(floor.stream_sequence == ACKED, "the ack floor is {floor:?}");
    let colour = context
        .get_key_value("settings")
        .await?
        .get("colour")
        .await?;
    ensure!(
        colour.as_deref() == Some(b"blue"),
        "the bucket has {colour:?}"
    );
    wait(SOON, "the Jobs' credentials are deleted", async || {
        let plans = place
            .kubectl("get secrets --selector weir.dev/run --output name")
            .await?;
        ensure!(plans.is_empty(), "{plans}");
        Ok(())
    })
    .await;
    Ok((session, count))
}

async fn replace_after_approval(place: &Place<'_>, session: &Session) -> anyhow::Result<()> {
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
        "spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": "shared", "resources": {"requests": {"storage": "1Gi"}}},
    });
    place.apply_text(&claim.to_string()).await?;
    let mut spec = json!({
        "accountRef": {"name": "shop"},
        "streams": [STREAM_NAME],
        "repository": {"volume": {"claimName": "backups", "path": "shop/orders"}},
    });
    place.objects(BACKUP).create("once", spec.clone()).await?;
    place.finished(BACKUP, "once", "Completed").await?;

    let context = jetstream::new(session.client.clone());
    let last_seq = async || {
        anyhow::Ok(
            context
                .get_stream(STREAM_NAME)
                .await?
                .cached_info()
                .state
                .last_sequence,
        )
    };
    let before = last_seq().await?;
    spec["untilSequence"] = 10.into();
    let restores = place.objects(RESTORE);
    restores.create("rewind", spec).await?;
    let message = restores
        .says(SOON, "rewind", "Stalled", "ApprovalRequired")
        .await;
    ensure!(
        message.contains("shop/ORDERS") && last_seq().await? == before,
        "{message}"
    );
    let approval = restores.get("rewind").await?["status"]["approval"].take();
    restores
        .patch(
            "rewind",
            json!({"metadata": {"annotations": {"weir.dev/approve": approval}}}),
        )
        .await?;
    place.finished(RESTORE, "rewind", "Completed").await?;
    ensure!(last_seq().await? == 10, "the stream was not rewound");
    place.objects(STREAM).touch("orders").await?;
    place.all_ready().await;
    Ok(())
}

async fn refusals(place: &Place<'_>, lost: &Lost) -> anyhow::Result<()> {
    let id = lost.backup["backupId"]
        .as_str()
        .context("the backup has no ID")?;
    s3::put(
        &format!("{}/main/data/{id}/00000001", s3::BUCKET),
        "garbage",
    )
    .await?;
    let s3 = json!({"bucket": s3::BUCKET, "prefix": "main", "endpoint": s3::ENDPOINT, "secretName": "backup-s3"});
    let spec = json!({"accountRef": {"name": "shop"}, "repository": {"s3": s3}});
    place
        .objects(RESTORE)
        .create("corrupt", spec.clone())
        .await?;

    let stranger = Place::create(place.world, "backup-stranger").await?;
    let account = json!({"clusterRef": {"name": RESTORED, "namespace": place.namespace}});
    stranger
        .objects(crate::objects::ACCOUNT)
        .create("shop", account)
        .await?;
    stranger.objects(BACKUP).create("foreign", spec).await?;
    let refused = |object: &Value| {
        let status = object["status"].to_string();
        ensure!(
            status.contains("does not allow accounts of namespace"),
            "{status}"
        );
        Ok(())
    };
    stranger
        .objects(BACKUP)
        .wait(SOON, "foreign", "is refused", refused)
        .await;
    ensure!(
        stranger.kubectl("get jobs --output name").await?.is_empty(),
        "a Job was started"
    );

    let status = place
        .finished(RESTORE, "corrupt", "Failed")
        .await?
        .to_string();
    ensure!(
        status.contains(&format!("data/{id}/00000001 is corrupt")),
        "{status}"
    );
    Ok(())
}

impl<'a> Place<'a> {
    /// A namespace with nothing but the two Secrets that the examples ask for.
    async fn create(world: &'a World, namespace: &'static str) -> anyhow::Result<Place<'a>> {
        let place = Place { world, namespace };
        place
            .kubectl(&format!("create namespace {namespace}"))
            .await?;
        place
            .kubectl(&format!(
                "label namespace {namespace} pod-security.kubernetes.io/enforce=restricted"
            ))
            .await?;
        let keys = format!(
            "--from-literal=accessKeyId={} --from-literal=secretAccessKey={}",
            s3::KEY_ID,
            s3::SECRET
        );
        place
            .kubectl(&format!("create secret generic backup-s3 {keys}"))
            .await?;
        place.kubectl("create secret generic backup-passphrase --from-literal=passphrase=only-for-this-test").await?;
        Ok(place)
    }

    fn objects(&self, kind: Kind) -> Objects {
        Objects::new(&self.world.client, kind, self.namespace)
    }

    async fn kubectl(&self, command: &str) -> anyhow::Result<String> {
        kubectl(
            &command
                .split(' ')
                .chain(["--namespace", self.namespace])
                .collect::<Vec<_>>(),
        )
        .await
    }

    async fn apply(&self, example: &str, changes: &[(&str, &str)]) -> anyhow::Result<()> {
        let text = std::fs::read_to_string(self.world.path(&format!("examples/{example}")))?;
        let text = text.replace(
            "prefix: main",
            &format!("prefix: main\n      endpoint: {}", s3::ENDPOINT),
        );
        self.apply_text(
            &changes
                .iter()
                .fold(text, |text, (from, to)| text.replace(from, to)),
        )
        .await
    }

    async fn apply_text(&self, text: &str) -> anyhow::Result<()> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, text)?;
        self.kubectl(&format!("apply -f {}", file.path().display()))
            .await
            .map(drop)
    }

    async fn all_ready(&self) {
        for (kind, name) in [
            (USER, "clerk"),
            (STREAM, "orders"),
            (CONSUMER, "shipping"),
            (KV_BUCKET, "settings"),
        ] {
            self.objects(kind).ready(LATER, name).await;
        }
    }

    async fn credentials(&self, user: &str) -> anyhow::Result<String> {
        publishing::credentials(&self.world.client, self.namespace, user).await
    }

    async fn session(&self, cluster: &str, credentials: &str) -> anyhow::Result<Session> {
        let address = publishing::address(&self.world.client, self.namespace, cluster).await?;
        let open =
            async || Session::open(format!("nats://{address}:4222"), credentials.to_owned()).await;
        Ok(wait(SOON, "the credentials are accepted", open).await)
    }

    /// The ID of the last good backup, once it is another.
    async fn next_backup(&self, before: &Value) -> Value {
        let look = |object: &Value| {
            let id = &object["status"]["lastBackupId"];
            ensure!(id != before, "{}", object["status"]);
            Ok(id.clone())
        };
        self.objects(SCHEDULED_BACKUP)
            .wait(SOON, SCHEDULE, "has another backup", look)
            .await
    }

    /// The final status, which must have this phase.
    async fn finished(&self, kind: Kind, name: &str, phase: &str) -> anyhow::Result<Value> {
        let look = |object: &Value| {
            ensure!(
                object["status"]["completionTime"].is_string(),
                "{}",
                object["status"]
            );
            Ok(object["status"].clone())
        };
        let status = self
            .objects(kind)
            .wait(LATER, name, "has finished", look)
            .await;
        ensure!(status["phase"] == phase, "{status}");
        Ok(status)
    }
}

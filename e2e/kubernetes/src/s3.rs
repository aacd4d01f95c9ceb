//! An S3 server that the pods of the local cluster reach.

use std::fs::File;

use anyhow::Context as _;
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::objects::{LATER, wait};
use crate::programs::run;
use crate::world::World;

pub const ENDPOINT: &str = "http://10.240.0.1:8333";
pub const BUCKET: &str = "backups";
pub const KEY_ID: &str = "testid";
pub const SECRET: &str = "testsecret";

/// Ends when it is dropped.
pub struct S3 {
    _server: Child,
    _data: TempDir,
}

impl S3 {
    /// Waits until the bucket takes writes.
    pub async fn start(world: &World) -> anyhow::Result<S3> {
        let data = tempfile::tempdir()?;
        let log_path = data.path().join("log");
        let log = File::create(&log_path)?;
        let mut server = Command::new(world.path("e2e/kubernetes/seaweedfs"))
            .arg(data.path())
            .envs([
                ("AWS_ACCESS_KEY_ID", KEY_ID),
                ("AWS_SECRET_ACCESS_KEY", SECRET),
            ])
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()?;
        let writable = wait(LATER, "SeaweedFS takes writes", async || {
            put(BUCKET, "").await.ok();
            put(&format!("{BUCKET}/ready"), "x").await
        });
        tokio::select! {
            () = writable => {}
            status = server.wait() => anyhow::bail!("SeaweedFS ended with {}: {}", status?, std::fs::read_to_string(log_path)?),
        }
        Ok(S3 {
            _server: server,
            _data: data,
        })
    }
}

/// `path` begins with the bucket.
pub async fn put(path: &str, content: &str) -> anyhow::Result<()> {
    let (user, url) = (format!("{KEY_ID}:{SECRET}"), format!("{ENDPOINT}/{path}"));
    let flags = "--silent --show-error --fail --noproxy * --max-time 30 --request PUT --aws-sigv4 aws:amz:r:s3 \
                 --header x-amz-content-sha256:UNSIGNED-PAYLOAD";
    let mut arguments: Vec<&str> = flags.split_whitespace().collect();
    arguments.extend(["--user", &user, "--data-binary", content, &url]);
    run("curl", &arguments)
        .await
        .map(drop)
        .context("writing to S3")
}

//! An S3 server that the pods of the local cluster reach.

use std::process::Command;

use anyhow::Context as _;
use e2e::Process;
use tempfile::TempDir;

use crate::objects::{LATER, wait};
use crate::programs::run;
use crate::world::World;

pub const ENDPOINT: &str = "http://10.240.0.1:8333";
pub const BUCKET: &str = "backups";
pub const KEY_ID: &str = "testid";
pub const SECRET: &str = "testsecret";

/// Ends when it is dropped.
pub struct S3 {
    _server: Process,
    _data: TempDir,
}

impl S3 {
    /// Waits until the bucket takes writes.
    pub async fn start(world: &World) -> anyhow::Result<S3> {
        let data = tempfile::tempdir()?;
        let mut command = Command::new(world.path("e2e/kubernetes/seaweedfs"));
        command.arg(data.path()).envs([
            ("AWS_ACCESS_KEY_ID", KEY_ID),
            ("AWS_SECRET_ACCESS_KEY", SECRET),
        ]);
        let mut server = Process::spawn("SeaweedFS", &mut command, &data.path().join("log"));
        wait(LATER, "SeaweedFS takes writes", async || {
            server.assert_running();
            put(BUCKET, "").await.ok();
            put(&format!("{BUCKET}/ready"), "x").await
        })
        .await;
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

//! A `kubectl port-forward` to a Service or a pod.

use std::convert::Infallible;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, ChildStdout, Command};

use crate::kubeconfig::Kubeconfig;

const START_TIMEOUT: Duration = Duration::from_secs(30);
const RESTART_DELAY: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub struct Remote {
    pub kubeconfig: Kubeconfig,
    pub namespace: String,
    /// Such as `service/main`.
    pub object: String,
    pub port: u16,
    /// Whether kubectl's errors are returned instead of printed. Use it only for a short-lived forward, because nothing
    /// drains kubectl's stderr after startup.
    pub is_quiet: bool,
}

pub struct Forward {
    remote: Remote,
    /// On loopback.
    pub port: u16,
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Forward {
    /// Port 0 lets kubectl choose.
    pub async fn start(remote: Remote, port: u16) -> anyhow::Result<Forward> {
        let Remote {
            namespace, object, ..
        } = &remote;
        let mut child = Command::new("kubectl")
            .args(["port-forward", "--address=127.0.0.1"])
            .arg(format!("--namespace={namespace}"))
            .args(remote.kubeconfig.arguments())
            .arg(object)
            .arg(format!("{port}:{}", remote.port))
            .stderr(if remote.is_quiet {
                Stdio::piped()
            } else {
                Stdio::inherit()
            })
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("cannot run kubectl, which forwards the port; install it, or pass --server")?;
        let mut output = BufReader::new(child.stdout.take().context("kubectl has no output")?);
        let mut line = String::new();
        let read = tokio::time::timeout(START_TIMEOUT, output.read_line(&mut line)).await;
        read.context("kubectl port-forward did not start in time")??;
        let port = line.strip_prefix("Forwarding from 127.0.0.1:");
        let Some(port) = port.and_then(|rest| rest.split(' ').next()?.parse().ok()) else {
            child.start_kill().ok();
            let errors = child.wait_with_output().await?.stderr;
            let failure =
                format!("kubectl cannot forward a port to {object} in namespace {namespace}");
            bail!(
                [&failure, String::from_utf8_lossy(&errors).trim()]
                    .join(": ")
                    .trim_end_matches(": ")
                    .to_owned()
            );
        };
        Ok(Forward {
            remote,
            port,
            child,
            output,
        })
    }

    /// Restarts kubectl when its pod goes away.
    pub async fn keep_running(&mut self) -> Infallible {
        loop {
            // Drain kubectl's output: it prints a line for each connection, and would block on a full pipe. Both calls
            // fail only if kubectl has exited.
            let _ = tokio::io::copy(&mut self.output, &mut tokio::io::sink()).await;
            let _ = self.child.wait().await;
            tokio::time::sleep(RESTART_DELAY).await;
            match Forward::start(self.remote.clone(), self.port).await {
                Ok(forward) => *self = forward,
                Err(error) => eprintln!("weir: {error:#}; retrying"),
            }
        }
    }
}

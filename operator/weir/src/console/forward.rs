//! A `kubectl port-forward` to a Cluster's client port, restarted when its pod goes away.

use std::convert::Infallible;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, ChildStdout, Command};

const CLIENT_PORT: u16 = 4222;
const START_TIMEOUT: Duration = Duration::from_secs(30);
const RESTART_DELAY: Duration = Duration::from_secs(2);

pub struct Forward {
    namespace: String,
    service: String,
    /// On loopback.
    pub port: u16,
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Forward {
    /// Port 0 lets kubectl choose.
    pub async fn start(namespace: &str, service: &str, port: u16) -> anyhow::Result<Forward> {
        let mut child = Command::new("kubectl")
            .args(["port-forward", "--address=127.0.0.1"])
            .arg(format!("--namespace={namespace}"))
            .arg(format!("service/{service}"))
            .arg(format!("{port}:{CLIENT_PORT}"))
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
            bail!("kubectl cannot forward a port to Service {namespace}/{service}");
        };
        Ok(Forward {
            namespace: namespace.to_owned(),
            service: service.to_owned(),
            port,
            child,
            output,
        })
    }

    pub async fn keep_running(&mut self) -> Infallible {
        loop {
            // kubectl prints a line for each connection, and would block on a full pipe. Either step fails only if it is gone.
            let _ = tokio::io::copy(&mut self.output, &mut tokio::io::sink()).await;
            let _ = self.child.wait().await;
            tokio::time::sleep(RESTART_DELAY).await;
            match Forward::start(&self.namespace, &self.service, self.port).await {
                Ok(forward) => *self = forward,
                Err(error) => eprintln!("weir: {error:#}; retrying"),
            }
        }
    }
}

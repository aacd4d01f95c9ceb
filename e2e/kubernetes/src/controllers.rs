//! The controllers of Flux and cert-manager, as processes of this machine. `e2e/kubernetes/gitops/build` makes them.

use std::path::PathBuf;
use std::process::Command;

use e2e::{Process, free_port};
use tempfile::TempDir;

use crate::programs::{kubectl, run};
use crate::world::World;

pub struct Controllers {
    tools: PathBuf,
    pub dir: TempDir,
    processes: Vec<Process>,
}

impl Controllers {
    pub async fn new(world: &World) -> anyhow::Result<Controllers> {
        Ok(Controllers {
            tools: run(world.path("e2e/kubernetes/gitops/build"), &[])
                .await?
                .into(),
            dir: tempfile::tempdir()?,
            processes: Vec::new(),
        })
    }

    pub fn tool(&self, name: &str) -> String {
        self.tools.join(name).display().to_string()
    }

    /// Returns the URL under which the Git repositories in `dir` are served.
    pub async fn start_flux(&mut self) -> anyhow::Result<String> {
        self.install("flux-crds").await?;
        let [git, artifacts] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        let dir = self.dir.path().display().to_string();
        self.start("gitserver", &[&git, &dir]);
        let quiet = ["--metrics-addr=0", "--health-addr=0"];
        let storage = format!("{dir}/artifacts");
        std::fs::create_dir(&storage)?;
        let source = [
            "--storage-path",
            &storage,
            "--storage-addr",
            &artifacts,
            "--storage-adv-addr",
            &artifacts,
        ];
        self.start("source-controller", &[&quiet[..], &source].concat());
        self.start("kustomize-controller", &quiet);
        Ok(format!("http://{git}"))
    }

    pub async fn start_cert_manager(&mut self) -> anyhow::Result<()> {
        self.install("cert-manager-crds").await?;
        self.start("certmanager", &[]);
        Ok(())
    }

    async fn install(&self, crds: &str) -> anyhow::Result<()> {
        let crds = self.tool(crds);
        kubectl(&["apply", "--server-side", "-f", &crds]).await?;
        kubectl(&["wait", "--for=condition=Established", "-f", &crds])
            .await
            .map(drop)
    }

    fn start(&mut self, name: &str, arguments: &[&str]) {
        let mut command = Command::new(self.tool(name));
        command
            .args(arguments)
            .env("RUNTIME_NAMESPACE", "flux-system");
        let log = self.dir.path().join(format!("{name}.log"));
        self.processes
            .push(Process::spawn(name, &mut command, &log));
    }
}

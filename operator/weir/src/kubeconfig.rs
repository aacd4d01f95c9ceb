//! kubectl's flags that choose a Kubernetes cluster.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use kube::config::KubeConfigOptions;
use kube::{Client, Config};

#[derive(Args, Clone, Debug, Default)]
pub struct Kubeconfig {
    /// Kubeconfig file. Default: those in KUBECONFIG, or ~/.kube/config.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig. Default: the current one.
    #[arg(long = "context", visible_alias = "kube-context", value_name = "NAME")]
    kube_context: Option<String>,
}

impl Kubeconfig {
    pub fn is_given(&self) -> bool {
        self.kubeconfig.is_some() || self.kube_context.is_some()
    }

    pub async fn client(&self) -> anyhow::Result<Client> {
        let options = KubeConfigOptions {
            context: self.kube_context.clone(),
            ..KubeConfigOptions::default()
        };
        let config = match &self.kubeconfig {
            Some(path) => {
                Config::from_custom_kubeconfig(kube::config::Kubeconfig::read_from(path)?, &options)
                    .await?
            }
            None if self.is_given() => Config::from_kubeconfig(&options).await?,
            None => Config::infer()
                .await
                .context("cannot load a kubeconfig; set KUBECONFIG")?,
        };
        Client::try_from(config).context("cannot use the kubeconfig")
    }
}

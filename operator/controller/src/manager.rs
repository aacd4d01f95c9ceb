//! The operator's lifecycle: startup, leader election and shutdown.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use futures::future::{BoxFuture, join, join_all};
use kube::Client;
use tokio::signal::unix::{SignalKind, signal};

use crate::api_client::{self, SecretCache};
use crate::cluster;
use crate::context::Context;
use crate::election::Election;
use crate::http::{self, Pages};
use crate::metrics::Metrics;
use crate::migration;
use crate::options::Options;
use crate::stop::{self, Stop, Stopper};
use crate::topology;

/// How long running reconciliations may take to finish at shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs until a signal arrives, or until leadership is lost.
pub async fn run(options: Options) -> anyhow::Result<()> {
    let client = Client::try_default()
        .await
        .context("cannot load Kubernetes client configuration; set KUBECONFIG or run in a pod")?;
    let (metrics, secrets) = (Metrics::new()?, Arc::new(SecretCache::default()));
    let client = api_client::wrap(client, Arc::clone(&secrets), metrics.kubernetes_requests());
    let version = client
        .apiserver_version()
        .await
        .context("cannot reach the Kubernetes API server")?;
    tracing::info!(version = version.git_version, "connected to Kubernetes");
    let context = Arc::new(Context::new(client.clone(), metrics, &options));
    let (stopper, stop) = stop::channel();
    stop_on_signals(stopper)?;
    let pages = Pages::new(Arc::clone(&context));
    let listener = http::listen(options.metrics_address)
        .with_context(|| format!("cannot listen on {}", options.metrics_address))?;
    tokio::spawn(pages.clone().serve(listener, stop.clone()));
    // A replica that waits for the Lease is ready too.
    pages.set_ready(true);

    if !options.leader_election {
        return work(&context, &secrets, &stop).await;
    }
    let namespace = options.lease_namespace(&client);
    let mut election = Election::new(client, &namespace, &options.lease_name, options.identity());
    tokio::select! {
        () = election.win() => tracing::info!("elected leader"),
        () = stop.clone().wait() => return Ok(()),
    }
    let Some((election, ended)) = election.lead(work(&context, &secrets, &stop)).await else {
        // Another replica may already be working, so exit without finishing anything.
        bail!("leader election lost");
    };
    election.release().await;
    ended
}

/// Runs all controllers until `stop`, and lets them finish the reconciliations in progress.
async fn work(context: &Arc<Context>, secrets: &SecretCache, stop: &Stop) -> anyhow::Result<()> {
    context.metrics.set_leader(true);
    let all = async {
        unless_stopped(stop, migration::records::complete(context)).await;
        let storage = unless_stopped(stop, migration::storage::migrate(context));
        join(join_all(controllers(context, stop)), storage).await;
    };
    let stopping = stop.clone();
    let too_late = async {
        stopping.wait().await;
        tracing::info!("shutting down");
        tokio::time::sleep(STOP_TIMEOUT).await;
    };
    tokio::select! {
        () = all => Ok(()),
        _ = join_all(context.watched().into_iter().map(|api| secrets.watch(api))) => bail!("the watch of Secrets has ended"),
        () = too_late => bail!("reconciliations did not finish within {STOP_TIMEOUT:?} of shutdown"),
    }
}

/// Runs a task that can be interrupted anywhere.
async fn unless_stopped(stop: &Stop, task: impl Future<Output = ()>) {
    tokio::select! {
        () = task => {}
        () = stop.clone().wait() => {}
    }
}

/// The controllers of all kinds. Each runs until `stop`.
fn controllers(context: &Arc<Context>, stop: &Stop) -> Vec<BoxFuture<'static, ()>> {
    let mut all = cluster::controllers(context, stop);
    all.extend(crate::volume_id::controllers(context, stop));
    all.extend(crate::backup::controllers(context, stop));
    all.extend(topology::controllers(context, stop));
    all
}

fn stop_on_signals(stopper: Stopper) -> std::io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        stopper.stop();
        // Keep the stopper alive, because dropping it also stops everything.
        std::future::pending::<()>().await;
    });
    Ok(())
}

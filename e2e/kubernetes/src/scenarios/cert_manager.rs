//! cert-manager's controllers issue and renew the certificates of clients' connections and routes, under load.

use anyhow::ensure;
use serde_json::{Value, json};

use super::Outcome;
use crate::controllers::Controllers;
use crate::endpoint::Endpoint;
use crate::lookup;
use crate::objects::{CLUSTER, LATER, Objects, SOON, STREAM, wait};
use crate::programs::kubectl;
use crate::publishing::{self, Publishing};
use crate::world::{World, identities, name_of};

const NAMESPACE: &str = "issued";
const NAME: &str = "main";

/// When each certificate that a broker serves expires.
async fn expiries(world: &World) -> anyhow::Result<Vec<Value>> {
    let mut all = Vec::new();
    for pod in world.brokers_of(NAMESPACE, NAME).await? {
        let varz: Value =
            serde_json::from_str(&world.broker_page(NAMESPACE, name_of(&pod), "varz").await?)?;
        all.extend([&varz, &varz["cluster"]].map(|it| it["tls_cert_not_after"].clone()));
    }
    ensure!(all.iter().all(Value::is_string), "{all:?}");
    Ok(all)
}

pub async fn issued_and_renewed(world: &mut World) -> anyhow::Result<Outcome> {
    let mut controllers = Controllers::new(world).await?;
    controllers.start_cert_manager().await?;
    kubectl(&[
        "apply",
        "-f",
        &world.path("e2e/kubernetes/manifests/issued.yaml"),
    ])
    .await?;
    let clusters = Objects::new(&world.client, CLUSTER, NAMESPACE);
    Objects::new(&world.client, STREAM, NAMESPACE)
        .ready(LATER, "load")
        .await;
    // A changed name makes cert-manager issue the certificate again.
    let address = lookup::address(&world.client, NAMESPACE, NAME).await?;
    let tls = json!({"dnsNames": [address.to_string()]});
    clusters
        .patch(
            NAME,
            json!({"spec": {"listeners": {"client": {"tls": tls}}}}),
        )
        .await?;
    let connect = async || {
        publishing::connect_with(&world.client, NAMESPACE, "app", Endpoint::by_address).await
    };
    let client = wait(SOON, "the certificate has the Service's address", connect).await;
    clusters.ready(LATER, NAME).await;
    let publishing = Publishing::start(client, "LOAD", "load").await?;
    let (brokers, before) = (
        identities(&world.brokers_of(NAMESPACE, NAME).await?),
        expiries(world).await?,
    );

    // As `cmctl renew` does.
    let issuing = json!([{"op": "add", "path": "/status/conditions/-", "value": {"type": "Issuing", "status": "True", "reason": "ManuallyTriggered"}}]);
    for listener in ["client", "cluster"] {
        let certificate = format!("certificates.cert-manager.io/{NAME}-{listener}-issued");
        let patch = [
            "--subresource=status",
            "--type=json",
            "--patch",
            &issuing.to_string(),
        ];
        kubectl(&[&["patch", &certificate, "-n", NAMESPACE], &patch[..]].concat()).await?;
    }
    wait(
        LATER,
        "all brokers serve the renewed certificates",
        async || {
            let now = expiries(world).await?;
            ensure!(
                now.iter().zip(&before).all(|(now, before)| now != before),
                "{now:?}"
            );
            Ok(())
        },
    )
    .await;
    clusters.ready(LATER, NAME).await;
    connect().await?;
    ensure!(
        identities(&world.brokers_of(NAMESPACE, NAME).await?) == brokers,
        "a broker was restarted"
    );
    let pause = publishing.pause(&world.machine).await.longest;
    let acknowledged = publishing.settle().await;
    kubectl(&["delete", "namespace", NAMESPACE]).await?;
    Ok(Outcome::Passed(format!(
        "both certificates were issued, and renewed without a restart; {acknowledged} acknowledged messages kept, longest pause {pause:.1?}"
    )))
}

//! The life of a broker's own Service.

use serde_json::{Value, json};

use super::{CLUSTER, edit, pass};
use crate::kubernetes::Kubernetes;
use crate::names;
use crate::released::{Release, entries};

/// The path of the only broker's Service.
fn service(kubernetes: &Kubernetes) -> Option<String> {
    let services = kubernetes.all("services");
    let own = services
        .iter()
        .find(|it| it["metadata"]["labels"][names::BROKER_LABEL] == "main-0")?;
    let name = own["metadata"]["name"].as_str()?;
    Some(format!("/api/v1/namespaces/shop/services/{name}"))
}

fn reported(kubernetes: &Kubernetes) -> Value {
    kubernetes.get(CLUSTER).unwrap()["status"]["endpoints"]["brokers"].clone()
}

#[tokio::test]
async fn an_address_is_reported_and_configured_until_the_field_is_removed() {
    let (kubernetes, context) = Release::all()[0].restore();
    let expose = |expose: Value| {
        edit(&kubernetes, CLUSTER, |cluster| {
            cluster["spec"]["listeners"] =
                json!({"client": {"tls": {"managed": true}, "expose": expose}});
        });
    };
    let is_configured = |address: &str| {
        let statement = format!("client_advertise: \"{address}\"");
        entries(&kubernetes)
            .values()
            .any(|text| text.contains(&statement))
    };
    expose(json!({"type": "LoadBalancer", "perBroker": {}}));
    pass(&kubernetes, &context).await;
    pass(&kubernetes, &context).await;
    let pending = reported(&kubernetes)[0].clone();
    assert!(pending["client"].is_null(), "{pending}");
    assert!(
        pending["problem"]
            .to_string()
            .contains("has no address yet"),
        "{pending}"
    );

    let path = service(&kubernetes).unwrap();
    for ip in ["192.0.2.7", "192.0.2.8"] {
        edit(&kubernetes, &path, |service| {
            service["status"] = json!({"loadBalancer": {"ingress": [{"ip": ip}]}});
        });
        pass(&kubernetes, &context).await;
        let address = format!("{ip}:4222");
        assert_eq!(
            reported(&kubernetes),
            json!([{"name": "main-0", "client": address}])
        );
        assert!(is_configured(&address));
    }

    expose(json!({"type": "LoadBalancer"}));
    pass(&kubernetes, &context).await;
    assert_eq!(service(&kubernetes), None);
    assert_eq!(reported(&kubernetes), Value::Null);
    assert!(!is_configured("192.0.2.8:4222"));
}

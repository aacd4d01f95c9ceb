//! The reload that the operator requests while restarts wait for a maintenance window.

use e2e::free_port;
use serde_json::{Value, json};

use super::{RELOADED, Site, client, listener, reload};

#[tokio::test]
async fn a_partial_reload_keeps_the_running_options_and_asks_for_a_restart() {
    let config = |user: &str| {
        let users = format!("{{user: s, password: s}}, {{user: {user}, password: {user}}}");
        format!("system_account: S\naccounts {{ S {{ users: [{users}] }} }}\n")
    };
    let site = Site::new();
    let mut broker = site.broker("hub", &config("a")).await;
    let system = client(&broker, "s").await;
    let request = async |service: &str, body: Value| {
        let subject = format!(
            "$SYS.REQ.SERVER.{}.{service}",
            system.server_info().server_id
        );
        let response = system.request(subject, body.to_string().into()).await;
        serde_json::from_slice::<Value>(&response.expect("it responds").payload).expect("JSON")
    };
    let needs_restart = async || {
        request("VARZ", json!({})).await["data"]["metadata"]["weir_restart_required"] == "true"
    };
    for tls in ["", "tls { cert_file: absent.crt, key_file: absent.key }"] {
        let changed = config("b") + &listener(free_port(), tls);
        reload(&mut broker, &changed, "Failed to reload").await;
        assert_eq!(request("RELOAD", json!({})).await["error"]["code"], 500);
        let response = request("RELOAD", json!({"weir_partial": true})).await;
        assert_eq!(response["error"], Value::Null);
        client(&broker, "a").await;
        assert!(needs_restart().await);
        reload(&mut broker, &config("a"), RELOADED).await;
        assert!(!needs_restart().await);
    }
}

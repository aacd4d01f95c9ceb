use serde_json::{Value, json};

use super::*;
use crate::cluster::build::tests::{build, certificate, fixture, found, options};
use crate::cluster::build::{Built, Sizes};
use crate::cluster::observe::{Observed, ServerReport};
use crate::cluster::overrides::checked;
use crate::cluster::validate::{ValidCluster, validate};

/// The fixture with all that it refers to.
struct Linked {
    cluster: Cluster,
    found: Found,
}

impl Linked {
    fn new() -> Linked {
        let mut linked = Linked {
            cluster: fixture("linked"),
            found: found(),
        };
        linked.secret("login", &[(USERNAME, "a@b"), (PASSWORD, "p\"/: $X\n")]);
        linked.secret("hub-ca", &[(CA, &certificate("hub").authority)]);
        linked.account(json!({}), Some(&linked.key()));
        linked
    }

    /// Any valid account key.
    fn key(&self) -> String {
        self.found.bootstrap.system_account.clone()
    }

    fn secret(&mut self, name: &str, entries: &[(&str, &str)]) {
        let data = entries
            .iter()
            .map(|(key, value)| ((*key).to_owned(), ByteString(value.as_bytes().to_vec())));
        let secret = Secret {
            data: Some(data.collect()),
            ..Secret::default()
        };
        self.found.links.secrets.insert(name.to_owned(), secret);
    }

    fn account(&mut self, spec: Value, key: Option<&str>) {
        let account = serde_json::from_value(json!({
            "metadata": {"name": "store", "namespace": "sales"}, "spec": spec, "status": {"publicKey": key},
        }));
        let account = account.expect("an Account");
        let accounts = &mut self.found.links.accounts;
        accounts.insert("hub".to_owned(), Ok(account));
    }

    fn valid(&self) -> ValidCluster {
        let valid = validate(&self.cluster, &self.found, "weir:test").and_then(checked);
        valid.expect("brokers accept the configuration")
    }

    fn built(&self) -> Built {
        build(&self.valid(), &Sizes::new())
    }

    fn options(&self) -> settings::Options {
        options(&self.built().objects.config, "shop-0")
    }
}

#[test]
fn links_reach_the_configuration_as_written() {
    let linked = Linked::new();
    let options = linked.options();
    let [remote] = &options.leafnodes.remotes[..] else {
        panic!("{:?}", options.leafnodes);
    };
    assert_eq!(remote.account, linked.key());
    assert!(remote.is_hub && remote.tls.is_some());
    assert_eq!(remote.deny_imports, [r#"a"}$HOME\#.>"#]);
    let login = "tls://a%40b:p%22%2F%3A%20%24X@";
    assert!(remote.urls.iter().all(|url| url.starts_with(login)));
    assert_eq!(options.gateway.name.as_deref(), Some("shop"));
    assert_eq!(options.gateway.remotes[0].name, "west");

    let objects = linked.built().objects;
    let policy = json!(objects.network_policy)["spec"]["ingress"].clone();
    assert_eq!(
        policy[3],
        json!({"ports": [{"port": 7422, "protocol": "TCP"}]})
    );
    assert_eq!(policy[4]["from"][0]["ipBlock"]["cidr"], "203.0.113.0/24");
    assert_eq!(json!(objects.leafnode_service)["spec"]["type"], "NodePort");
    assert_eq!(json!(objects.client_service)["spec"]["type"], "ClusterIP");
}

#[test]
fn brokers_advertise_what_other_regions_can_reach() {
    let mut linked = Linked::new();
    let advertised = |linked: &Linked| linked.options().gateway.advertise.expect("an address");
    assert_eq!(advertised(&linked), "shop-0.shop-servers.sales.svc:7222");
    let status = json!({"endpoints": {"gatewayExternal": ["tls://192.0.2.7:7222"]}});
    linked.cluster.status = serde_json::from_value(status).expect("a status");
    assert_eq!(advertised(&linked), "192.0.2.7:7222");
    let gateway = linked.cluster.spec.gateway.get_or_insert_default();
    gateway.expose.get_or_insert_default().advertise = Some("east.example".to_owned());
    assert_eq!(advertised(&linked), "east.example:7222");
}

#[test]
fn a_rotated_secret_is_reloaded_and_an_invalid_one_is_not() {
    let mut linked = Linked::new();
    let first = linked.built();
    linked.secret("hub-ca", &[(CA, &certificate("hub").authority)]);
    let rotated = linked.built();
    assert_ne!(first.config_hashes, rotated.config_hashes);
    assert_eq!(first.objects.stateful_sets, rotated.objects.stateful_sets);

    let remotes = linked.options().leafnodes.remotes;
    linked.found.config = Some(rotated.objects.config);
    linked.secret("login", &[(CREDS, "damaged")]);
    let remote = remotes_of(&linked).remove(0);
    assert_eq!(remote.problem.expect("one").reason, "CredentialsNotUsable");
    assert_eq!(linked.options().leafnodes.remotes, remotes);

    linked.cluster.spec.leafnode_remotes[0].urls = vec!["nats://other:7422".to_owned()];
    assert!(linked.options().leafnodes.remotes.is_empty());
}

fn remotes_of(linked: &Linked) -> Vec<Remote> {
    remotes(&linked.cluster, &linked.found)
}

#[test]
fn an_unusable_remote_is_left_out_and_explained() {
    let reason = |change: &dyn Fn(&mut Linked)| {
        let mut linked = Linked::new();
        change(&mut linked);
        let remote = linked.valid().remotes.pop().expect("a remote");
        assert!(remote.resolved.is_none());
        remote.problem.expect("a problem").reason
    };
    let elsewhere = json!({"clusterRef": {"name": "other"}});
    let bundle = certificate("hub").authority.repeat(2000);
    let twice = |it: &mut Linked| {
        let mut copy = it.cluster.spec.leafnode_remotes[0].clone();
        copy.urls = vec!["nats://hub.example:7422".to_owned()];
        it.cluster.spec.leafnode_remotes.push(copy);
    };
    for (found, desired) in [
        (
            reason(&|it| it.found.links.accounts.clear()),
            "ReferenceNotUsable",
        ),
        (
            reason(&|it| it.account(elsewhere.clone(), Some("A"))),
            "ReferenceNotUsable",
        ),
        (reason(&|it| it.account(json!({}), None)), "AccountNotReady"),
        (
            reason(&|it| it.found.links.secrets.clear()),
            "SecretNotFound",
        ),
        (
            reason(&|it| it.secret("login", &[(USERNAME, "a")])),
            "SecretIncomplete",
        ),
        (
            reason(&|it| it.secret("hub-ca", &[(CA, "text")])),
            "CertificateUnusable",
        ),
        (
            reason(&|it| it.secret("hub-ca", &[(CA, &bundle)])),
            "SecretTooLarge",
        ),
        (reason(&twice), "DuplicateRemote"),
    ] {
        assert_eq!(found, desired);
    }
}

#[test]
fn overrides_tune_links_but_do_not_replace_their_fields() {
    let check = |name, overrides: Value| {
        let mut linked = Linked::new();
        linked.cluster = fixture(name);
        linked.cluster.spec.config_overrides = serde_json::from_value(overrides).expect("a map");
        let valid = validate(&linked.cluster, &linked.found, "weir:test").and_then(checked);
        valid.map(drop).map_err(|refused| refused.to_string())
    };
    let tuning = json!({"leafnodes": {"reconnect": "5s"}, "gateway": {"connect_retries": 3}});
    check("linked", tuning).expect("they have no fields");
    for (name, overrides) in [
        ("minimal", json!({"leaf": {"port": 7422}})),
        (
            "minimal",
            json!({"gateway": {"name": "shop", "port": 7222}}),
        ),
        (
            "linked",
            json!({"leafnodes": {"require_connection_type": false}}),
        ),
        ("linked", json!({"leafnodes": {"remotes": []}})),
        (
            "linked",
            json!({"gateway": {"authorization": {"timeout": 1}}}),
        ),
    ] {
        let refused = check(name, overrides).expect_err(name);
        assert!(refused.contains("cannot be overridden"), "{refused}");
    }
}

#[test]
fn the_condition_names_the_link_the_broker_and_the_cause() {
    let linked = Linked::new();
    let valid = linked.valid();
    let server_report = |error: &str| {
        ServerReport {
        leafnode_remotes: serde_json::from_value(json!([{
            "account": linked.key(), "urls": ["hub.example:7422"], "connected": error.is_empty(), "error": error,
        }]))
        .expect("a report"),
        gateways: serde_json::from_value(json!([{"name": "west", "connected": true}]))
            .expect("a report"),
        ..ServerReport::default()
    }
    };
    let mut observed = Observed::default();
    let mut assess = |broker: &str, error| {
        observed
            .servers
            .insert(broker.to_owned(), server_report(error));
        let links = state::assess(&valid, &["shop-0", "shop-1"], &observed);
        let condition = state::condition(&links).expect("there are links");
        (links[0].status().connected, condition)
    };
    let (connected, refused) = assess("shop-1", "Authorization Violation");
    assert_eq!(
        (connected.as_str(), refused.reason),
        ("0/2", api::Reason::Disconnected)
    );
    let start =
        "leafnode remote hub: broker shop-1 is not connected: Authorization Violation; check";
    assert!(refused.message.starts_with(start), "{refused:?}");
    let (connected, silent) = assess("shop-1", "");
    assert_eq!(
        (connected.as_str(), silent.reason),
        ("1/2", api::Reason::NoAnswer)
    );
    assert_eq!(assess("shop-0", "").1.holds, Some(true));
    assert_eq!(state::condition(&[]), None);
}

#[test]
fn a_remote_trusts_the_ca_in_its_users_secret_unless_the_spec_names_another() {
    let own = certificate("own").authority;
    for (url, names_ca, expected) in [
        ("tls://hub:7422", false, true),
        ("nats://hub:7422", false, true),
        ("wss://hub:443", false, false),
        ("tls://hub:7422", true, false),
    ] {
        let mut linked = Linked::new();
        let entries = [(USERNAME, "a"), (PASSWORD, "b"), (LEAFNODE_CA_KEY, &own)];
        linked.secret("login", &entries);
        let remote = &mut linked.cluster.spec.leafnode_remotes[0];
        remote.urls = vec![url.to_owned()];
        remote.tls.take_if(|_| !names_ca);
        let valid = linked.valid();
        let trusted = valid.remotes[0].resolved.as_ref().unwrap().entry(CA);
        assert_eq!(trusted == Some(&own), expected, "{url}");
    }
}

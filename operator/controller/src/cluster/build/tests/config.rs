//! Configurations as brokers parse them, and the overrides that users may add.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use api::cluster::Cluster;
use serde::Deserialize;
use settings::options::{Cipher, Port, Resolver};

use super::{IMAGE, built, certificate, fixture, found, options, valid};
use crate::cluster::overrides::checked;
use crate::cluster::validate::validate;
use crate::names;

#[test]
fn the_broker_parses_the_intended_options() {
    let built = built("everything");
    let options = options(&built.objects.config, "shop-fast-0");
    assert_eq!(options.server_name.as_deref(), Some("shop-fast-0"));
    assert_eq!(options.server_tags, ["env:prod", "disk:nvme"]);
    assert_eq!(options.port, Port::Fixed(4222));
    assert_eq!(options.monitoring.http_port, Some(Port::Fixed(8222)));
    assert_eq!(options.limits.max_connections, 1000);
    assert_eq!(options.limits.max_payload, 2 << 20);
    assert_eq!(options.limits.write_deadline, Duration::from_millis(2500));
    let tls = options.tls.expect("clients use TLS");
    assert!(tls.verify && tls.ca_file.is_some());
    let websocket = &options.websocket;
    assert_eq!(websocket.port, Some(Port::Fixed(8080)));
    assert!(websocket.tls.as_ref().is_some_and(|tls| !tls.verify));
    assert_eq!(websocket.allowed_origins, ["https://shop.example"]);
    assert!(websocket.same_origin && websocket.compression && !websocket.no_tls);
    let jetstream = &options.jetstream;
    assert!(jetstream.enabled);
    assert_eq!(jetstream.store_dir.as_deref(), Some(Path::new("/data")));
    assert_eq!(jetstream.max_store_bytes, Some(8 << 30));
    assert_eq!(jetstream.domain.as_deref(), Some("hub"));
    assert_eq!(jetstream.unique_tag.as_deref(), Some("zone:"));
    assert_eq!(jetstream.limits.max_ha_assets, Some(500));
    assert_eq!(jetstream.encryption_key.as_deref(), Some("new \"key\""));
    assert_eq!(jetstream.previous_encryption_key.as_deref(), Some("$OLD"));
    assert_eq!(jetstream.cipher, Some(Cipher::Aes));
    let archive = jetstream.archive.as_ref().expect("it has a place");
    assert_eq!(archive.url, "s3://old/shop/eu");
    assert_eq!(archive.secret_access_key.as_deref(), Some("hidden"));
    assert_eq!(archive.after, Duration::from_secs(7 * 86400));
    assert_eq!(archive.max_cache_bytes, 2 << 30);
    let routes = &options.cluster.routes;
    let first = "nats://shop-0.shop-servers.sales.svc:6222";
    assert_eq!(routes.len(), 3);
    assert_eq!(routes[0], first);
    assert!(routes[2].contains("shop-fast-0.shop-servers"));
    assert!(options.cluster.no_advertise);
    assert!(options.cluster.tls.is_some_and(|tls| tls.verify));
    assert_eq!(options.operators.len(), 1);
    assert!(options.system_account.is_some());
    assert_eq!(options.resolver_preload.len(), 1);
    assert!(matches!(options.resolver, Some(Resolver::Directory { .. })));
    assert_eq!(
        options.server_metadata.get(names::CONFIG_METADATA),
        built.config_hashes.get("shop-fast-0")
    );
    assert!(options.unserved.is_empty() && options.warnings.is_empty());
}

#[test]
fn overrides_are_written_into_their_blocks() {
    let options = options(&built("everything").objects.config, "shop-0");
    let seconds = Duration::from_secs;
    assert_eq!(options.limits.lame_duck_duration, seconds(45));
    assert_eq!(options.authentication_timeout(), seconds(3));
    let tls = options.tls.expect("clients use TLS");
    assert!(tls.verify && tls.timeout == seconds(4));
    assert_eq!(options.websocket.handshake_timeout, Some(seconds(5)));
    assert_eq!(options.websocket.headers["x-served-by"], "weir");
    assert_eq!(options.jetstream.max_buffered_messages, 20000);
    let limits = &options.jetstream.limits;
    assert_eq!(limits.default_max_consumers, Some(100));
    assert_eq!(limits.max_ha_assets, Some(500));
    assert_eq!(options.cluster.timeouts.ping_interval, Some(seconds(30)));
    assert_eq!(options.cluster.name.as_deref(), Some("shop"));
}

#[test]
fn invalid_overrides_and_those_of_managed_options_are_refused() {
    let check = |fixture: &str, added: &str| {
        let mut cluster = valid(fixture);
        cluster.spec.config_overrides = serde_yaml::from_str(added).expect(added);
        checked(cluster).map(drop)
    };
    for (added, why) in [
        ("{max_paylod: 1}", "unknown field \"max_paylod\""),
        ("{max_control_line: many}", "must be an integer"),
        ("{lame_duck_duration: 5s}", "minimum is 30 seconds"),
        (
            "{ping_interval: 1m, server_name: a}",
            "named after their pods",
        ),
        ("{server_tags: [a]}", "use serverTags"),
        ("{server_metadata: {a: b}}", "server_metadata"),
        ("{port: 4223}", "always 4222"),
        ("{Listen: \"0.0.0.0:1\"}", "always 4222"),
        ("{monitor_port: 1}", "port 8222"),
        ("{http_base_path: /nats}", "port 8222"),
        ("{trace: true}", "use logLevel"),
        ("{log_file: /data/log}", "stderr"),
        ("{resolver: MEMORY}", "Account and User resources"),
        ("{no_sys_acc: true}", "Account and User resources"),
        ("{authorization: {token: a}}", "Account and User resources"),
        ("{accounts: {a: {}}}", "operators do not allow"),
        ("{max_conn: 5}", "use limits.maxConnections"),
        ("{write_deadline: 1m}", "use limits.writeDeadline"),
        ("{proxy_protocol: true}", "without a proxy"),
        ("{jetstream: false}", "use storage"),
        ("{store_dir: /tmp}", "store_dir"),
        ("{jetstream: {max_file: 1G}}", "use jetstream.fileStore"),
        ("{jetstream: {key: secret}}", "use jetstream.encryption"),
        ("{jetstream: {domain: other}}", "use jetstream.domain"),
        (
            "{jetstream: {archive: {url: \"s3://old\"}}}",
            "use jetstream.archive",
        ),
        (
            "{jetstream: {limits: {max_ha_assets: 1}}}",
            "use jetstream.limits",
        ),
        (
            "{cluster: {name: other}}",
            "the operator configures the routes",
        ),
        (
            "{cluster: {tls: {insecure: true}}}",
            "the operator configures the routes",
        ),
        (
            "{cluster: {routes: [\"nats://a:1\"]}}",
            "the operator configures the routes",
        ),
        ("{ws: {port: 1, no_tls: true}}", "listeners.websocket"),
        ("{mqtt: {port: 1883}}", "listeners.mqtt"),
        ("{include: other.conf}", "include"),
    ] {
        let refused = check("minimal", added).expect_err(added);
        assert_eq!(refused.reason(), "InvalidConfig");
        assert!(refused.to_string().contains(why), "{added}: {refused}");
    }
    for (added, why) in [
        ("{tls: {cert_file: /tmp/other.crt}}", "/tmp/other.crt"),
        ("{tls: {handshake_first: true}}", "expects INFO"),
        ("{websocket: {tls: {verify: true}}}", "listeners.websocket"),
    ] {
        let refused = check("everything", added).expect_err(added);
        assert!(refused.to_string().contains(why), "{added}: {refused}");
    }
    let sentinel = "{default_sentinel: eyJ, max_control_line: 8192, cluster: {pool_size: 5}}";
    check("minimal", sentinel).expect("nobody else says this");
}

#[test]
fn an_invalid_configuration_is_refused_before_any_restart() {
    let mut cluster = valid("minimal");
    checked(cluster.clone()).expect("servers start");
    checked(valid("everything")).expect("servers start");
    cluster.spec.limits = serde_yaml::from_str("{maxPending: 512Ki}").expect("limits");
    let refused = checked(cluster).expect_err("no message fits");
    assert_eq!(refused.reason(), "InvalidConfig");
    assert!(refused.to_string().contains("max_pending"), "{refused}");
}

#[test]
fn limits_are_refused_only_if_they_lock_the_operator_out() {
    for (overrides, limits, refused, admitted) in [
        ("{max_control_line: N}", "{}", "999", "1000"),
        ("{max_connect_line: N}", "{}", "999", "1000"),
        (
            "{max_connect_line: 1000, max_control_line: N}",
            "{}",
            "199",
            "200",
        ),
        ("{max_sub_tokens: N}", "{}", "2", "3"),
        ("{no_header_support: N}", "{}", "true", "false"),
        ("{}", "{maxSubscriptions: 1, maxPayload: N}", "699", "700"),
    ] {
        let check = |value: &str| {
            let mut cluster = valid("minimal");
            let spec = &mut cluster.spec;
            spec.config_overrides =
                serde_yaml::from_str(&overrides.replace('N', value)).expect(overrides);
            spec.limits = serde_yaml::from_str(&limits.replace('N', value)).expect(limits);
            checked(cluster).map(drop)
        };
        check(admitted).expect(overrides);
        let error = check(refused).expect_err(overrides);
        assert_eq!(error.reason(), "InvalidConfig");
        assert!(
            error.to_string().contains("lock the operator out"),
            "{error}"
        );
    }
}

#[test]
fn overrides_cannot_remove_the_route_pins() {
    let mut cluster = valid("minimal");
    let added = "{cluster: {tls: {pinned_certs: [], timeout: 9}}}";
    cluster.spec.config_overrides = serde_yaml::from_str(added).expect(added);
    let built = super::build(&checked(cluster).expect(added), &Default::default());
    let tls = options(&built.objects.config, "shop-0")
        .cluster
        .tls
        .expect("routes use TLS");
    assert_eq!((tls.pinned_certs.len(), tls.timeout.as_secs()), (1, 9));
}

#[test]
fn a_server_has_the_tags_of_its_node() {
    let options = options(&built("everything").objects.config, "shop-0");
    assert_eq!(options.server_tags, ["env:prod", "zone:z1"]);
}

#[test]
fn a_server_that_is_being_replaced_keeps_the_tags_of_its_node() {
    let mut found = found();
    let zone = BTreeMap::from([("topology.kubernetes.io/zone".to_owned(), "z2".to_owned())]);
    found.node_labels.insert("n2".to_owned(), zone);
    found.nodes.insert("shop-1".to_owned(), "n2".to_owned());
    let cluster = validate(&fixture("everything"), &found, IMAGE).expect("it is valid");
    let pool = &cluster.pools[0];
    assert_eq!(
        cluster.tags(pool, "shop-1"),
        ["env:prod", "zone:z2", "node:n2"]
    );
    assert_eq!(cluster.tags(pool, "shop-0"), ["env:prod"]);
}

#[test]
fn a_server_has_its_zone_and_node_unless_the_spec_names_them() {
    let mut cluster = valid("minimal");
    cluster.nodes.insert("shop-0".to_owned(), "n1".to_owned());
    let mut pool = cluster.pools[0].clone();
    assert_eq!(cluster.tags(&pool, "shop-0"), ["zone:z1", "node:n1"]);
    pool.tags.push("zone:rack-7".to_owned());
    assert_eq!(cluster.tags(&pool, "shop-0"), ["zone:rack-7", "node:n1"]);
}

/// The test provides the Secrets that the examples name.
#[test]
fn brokers_start_with_the_clusters_of_the_examples() {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples");
    let mut found = found();
    for secret in [
        "secure-tls",
        "fleet-mqtt-tls",
        "exposed-client-issued",
        "exposed-websocket-issued",
    ] {
        found.tls.insert(secret.to_owned(), certificate(secret));
    }
    for name in [
        "cluster", "secure", "exposed", "hub", "edge", "standby", "gateways", "mqtt",
    ] {
        let text = std::fs::read_to_string(examples.join(format!("{name}.yaml")));
        let text = text.expect("it can be read");
        let first = serde_yaml::Deserializer::from_str(&text).next();
        let cluster = Cluster::deserialize(first.expect("a document")).expect("a Cluster");
        let valid = validate(&cluster, &found, IMAGE).expect(name);
        checked(valid).expect(name);
    }
}

#[test]
fn only_approvals_for_the_archive_reach_the_brokers() {
    let mut cluster = fixture("everything");
    let given = "archive-loss-1, recover-2,archive-reset-3".to_owned();
    let annotations = cluster.metadata.annotations.get_or_insert_default();
    annotations.insert(api::APPROVE_ANNOTATION.to_owned(), given);
    let valid = validate(&cluster, &found(), IMAGE).expect("it is valid");
    let text = crate::cluster::build::config::sample(&valid);
    assert!(text.contains(r#"approve: ["archive-loss-1", "archive-reset-3"]"#));
}

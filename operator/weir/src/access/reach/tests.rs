use identity::{PermissionRules, Permissions};
use serde_json::{Value, json};

use super::*;

fn shop() -> Inventory {
    let stream = |config: Value, consumers: Value| {
        let consumers = consumers.as_object().into_iter().flatten();
        let consumers =
            consumers.map(|(name, config)| (name.clone(), Consumer::from(config.clone())));
        let name = config["name"].as_str().unwrap().to_owned();
        let stream = Stream {
            config: config.into(),
            consumers: consumers.collect(),
        };
        (name, stream)
    };
    let streams = [
        stream(
            json!({"name": "ORDERS", "subjects": ["orders.>"]}),
            json!({
                "shipping": {"durable_name": "shipping", "filter_subject": "orders.placed"},
                "tail": {"deliver_subject": "_INBOX.8Kq3vXo1"},
            }),
        ),
        stream(
            json!({"name": "COPY", "mirror": {"name": "ORDERS"}}),
            Value::Null,
        ),
        stream(
            json!({"name": "KV_settings", "subjects": ["$KV.settings.>"]}),
            Value::Null,
        ),
    ];
    let import = Import {
        account: "BANK".to_owned(),
        subject: "bank.$1".to_owned(),
        is_service: true,
    };
    Inventory {
        streams: streams.into(),
        imports: [import].into(),
        has_jetstream: true,
        ..Inventory::default()
    }
}

fn reach_with(rules: Value, inventory: &Inventory) -> Reach {
    let rules: PermissionRules = serde_json::from_value(rules).unwrap();
    let mut login = Login::unrestricted("A", "web");
    login.permissions = Permissions::new(rules.with_private_inboxes());
    let mut account = AccountClaims::new("A");
    account.body.private_inboxes = true;
    of(&login, &account, inventory)
}

/// The reach of a user that receives replies, and may publish to these subjects.
fn publishing(allow: &[&str]) -> Reach {
    let rules = json!({"publish": {"allow": allow}, "subscribe": {"allow": ["_INBOX.>"]}});
    reach_with(rules, &shop())
}

fn subjects(ways: &Ways) -> Vec<&str> {
    let subjects = ways.0.iter().flat_map(|way| &way.scope.subjects);
    subjects.map(String::as_str).collect()
}

#[test]
fn a_publisher_writes_to_the_stream_and_its_mirror_and_reads_nothing() {
    let reach = publishing(&["orders.placed"]);
    assert_eq!(Vec::from_iter(reach.streams.keys()), ["COPY", "ORDERS"]);
    let orders = &reach.streams["ORDERS"];
    assert_eq!(subjects(&orders.write), ["orders.placed"]);
    assert!(orders.read.is_empty() && orders.consumers.is_empty());
    assert!(reach.imports.is_empty());
    assert_eq!(reach.replies.reads_others_via, None);
}

#[test]
fn a_worker_reads_what_its_consumer_filters() {
    let reach = publishing(&[
        "$JS.API.CONSUMER.MSG.NEXT.ORDERS.shipping",
        "$JS.ACK.ORDERS.shipping.>",
        "$JS.ACK.*.*.ORDERS.shipping.>",
    ]);
    let orders = &reach.streams["ORDERS"];
    assert_eq!(subjects(&orders.read), ["orders.placed"]);
    assert_eq!(
        json!(orders.consumers),
        json!({"shipping": ["receive", "acknowledge"]})
    );
}

#[test]
fn every_way_to_read_a_whole_stream_is_found() {
    for permitted in [
        "$JS.API.STREAM.MSG.GET.ORDERS",
        "$JS.API.DIRECT.GET.ORDERS",
        "$JS.API.DIRECT.GET.COPY",
        "$JS.API.STREAM.SNAPSHOT.ORDERS",
        "$JS.API.CONSUMER.CREATE.ORDERS",
        "$JS.API.CONSUMER.CREATE.ORDERS.mine",
        "$JS.API.CONSUMER.CREATE.ORDERS.mine.*",
        "$JS.API.CONSUMER.DURABLE.CREATE.ORDERS.mine",
        "$JS.API.CONSUMER.INFO.ORDERS.tail",
        "$JS.API.STREAM.CREATE.MINE",
        "$JS.API.STREAM.UPDATE.KV_settings",
        "$JS.API.STREAM.RESTORE.MINE",
        "$SYS.REQ.ACCOUNT.PING.CONNZ",
        ">",
    ] {
        let reach = publishing(&[permitted]);
        assert_eq!(
            subjects(&reach.streams["ORDERS"].read),
            [">"],
            "{permitted}"
        );
    }
}

#[test]
fn a_user_that_creates_a_stream_reaches_the_whole_account() {
    let reach = publishing(&["$JS.API.STREAM.CREATE.MINE"]);
    for stream in ["ORDERS", "COPY", "KV_settings"].map(|name| &reach.streams[name]) {
        assert_eq!(subjects(&stream.read), [">"]);
        assert_eq!(subjects(&stream.write), [">"]);
    }
    assert_eq!(subjects(&reach.imports[0].reach), ["bank.*"]);
    assert_eq!(reach.replies.reads_others_via, Some(VIA_OWN_STREAM));
}

#[test]
fn a_bucket_shows_keys_and_a_denied_key_is_still_read_through_a_filter() {
    let rules = json!({
        "publish": {
            "allow": ["$KV.settings.flags.*", "$JS.API.CONSUMER.CREATE.KV_settings.*.$KV.settings.flags.*"],
            "deny": ["$KV.settings.flags.root", "$JS.API.CONSUMER.CREATE.KV_settings.*.$KV.settings.flags.root"],
        },
        "subscribe": {"allow": ["_INBOX_user.web.>"]},
    });
    let reach = reach_with(rules, &shop());
    let bucket = &reach.streams["KV_settings"];
    assert_eq!(
        json!(bucket.write),
        json!([{"subjects": ["flags.*"], "except": ["flags.root"], "via": null}])
    );
    assert_eq!(bucket.read.0[0].scope, Scope::of(["flags.>".to_owned()]));
    assert_eq!(reach.replies.prefix.as_deref(), Some("_INBOX_user.web"));
}

#[test]
fn denying_the_api_leaves_its_form_in_a_domain_open() {
    let rules = json!({"publish": {"deny": ["$JS.API.>"]}});
    let mut inventory = shop();
    let deletes = |inventory: &Inventory| {
        let reach = reach_with(rules.clone(), inventory);
        reach.streams["ORDERS"].operations.contains(&"delete")
    };
    assert!(!deletes(&inventory));
    inventory.domains.insert("hub".to_owned());
    assert!(deletes(&inventory));
}

#[test]
fn a_responder_that_can_send_itself_requests_writes_anywhere() {
    let writes = |publish: &str| {
        let rules = json!({
            "publish": {"allow": [publish]},
            "subscribe": {"allow": ["price"]},
            "allow_responses": {"max_msgs": 1, "expires_ns": -1},
        });
        reach_with(rules, &shop()).streams.contains_key("ORDERS")
    };
    assert!(writes("price") && !writes("log"));
}

#[test]
fn an_unrestricted_user_reads_the_replies_to_others() {
    let reach = reach_with(json!({}), &shop());
    assert_eq!(
        reach.replies.reads_others_via,
        Some("a wildcard subscription")
    );
    assert_eq!(subjects(&reach.publish), [">"]);
    assert!(reach.notes.is_empty());
}

/// The reach of a User with these grants and permissions, where streams accept rollups and schedules, and the bucket has
/// the consumers of others.
fn granted(grants: Value, permissions: Value) -> Reach {
    let user = json!({
        "apiVersion": "weir.dev/v1", "kind": "User",
        "metadata": {"name": "web", "namespace": "shop"},
        "spec": {"accountRef": {"name": "shop"}, "grants": grants, "permissions": permissions},
    });
    let user: api::User = serde_json::from_value(user).unwrap();
    let targets = json!({"streams": {"ORDERS": ["orders.>"]}});
    let targets: reconcile::Targets = serde_json::from_value(targets).unwrap();
    let rules = reconcile::user_limits(&user, &targets).permission_rules();

    let mut inventory = shop();
    for (name, subjects) in [("ORDERS", "orders.>"), ("KV_settings", "$KV.settings.>")] {
        let config = json!({
            "name": name, "subjects": [subjects], "allow_rollup_hdrs": true, "allow_msg_schedules": true,
        });
        inventory.streams.get_mut(name).unwrap().config = config.into();
    }
    let bucket = inventory.streams.get_mut("KV_settings").unwrap();
    for (name, config) in [
        ("indexer", json!({"durable_name": "indexer"})),
        ("watcher", json!({"deliver_subject": "_INBOX.8Kq3vXo1"})),
    ] {
        bucket.consumers.insert(name.to_owned(), config.into());
    }
    reach_with(json!(rules), &inventory)
}

#[test]
fn a_user_with_grants_reaches_exactly_what_they_name() {
    let grants = json!({
        "streams": [{"name": "ORDERS", "subjects": ["orders.web.*"]}],
        "consumers": [{"stream": "ORDERS", "name": "shipping"}],
        "buckets": [{"name": "settings", "read": ["flags.*"], "write": ["flags.web"]}],
    });
    let reach = granted(grants, Value::Null);
    let orders = &reach.streams["ORDERS"];
    assert_eq!(subjects(&orders.write), ["orders.web.*"]);
    assert_eq!(subjects(&orders.read), ["orders.placed"]);
    assert_eq!(orders.operations, ["purge the subjects that it writes"]);
    assert_eq!(
        json!(orders.consumers),
        json!({"shipping": ["receive", "acknowledge"]})
    );
    let bucket = &reach.streams["KV_settings"];
    assert_eq!(subjects(&bucket.write), ["flags.web"]);
    assert_eq!(subjects(&bucket.read), ["flags.*"]);
    assert_eq!(
        bucket.operations,
        [
            "purge the subjects that it writes",
            "list the subjects that it may watch",
            "create watchers"
        ]
    );
    assert!(bucket.consumers.is_empty(), "{bucket:?}");
    assert_eq!(reach.replies.prefix.as_deref(), Some("_INBOX_user._web"));
    assert_eq!(reach.replies.reads_others_via, None);
    assert!(reach.imports.is_empty() && reach.notes.is_empty());
}

#[test]
fn a_reader_of_a_whole_bucket_changes_nothing() {
    let grants = json!({"buckets": [{"name": "settings", "read": [">"]}]});
    let reach = granted(grants, Value::Null);
    assert_eq!(Vec::from_iter(reach.streams.keys()), ["KV_settings"]);
    let bucket = &reach.streams["KV_settings"];
    assert_eq!(subjects(&bucket.read), [">"]);
    assert!(bucket.write.is_empty() && bucket.consumers.is_empty());
}

#[test]
fn a_key_that_is_denied_to_a_user_with_grants_stays_closed() {
    let grants = json!({"buckets": [{"name": "settings", "write": ["flags.*"]}]});
    let deny = ["$JS.API.DIRECT.GET.KV_settings.$KV.settings.flags.root"];
    let reach = granted(grants, json!({"publish": {"deny": deny}}));
    let bucket = &reach.streams["KV_settings"];
    assert_eq!(
        json!(bucket.read),
        json!([{"subjects": ["flags.*"], "except": ["flags.root"], "via": "direct get"}])
    );
    assert_eq!(bucket.operations, ["purge the subjects that it writes"]);
}

#[test]
fn a_confined_responder_gains_nothing_from_its_own_requests() {
    let rules = json!({
        "publish": {"allow": ["price"]},
        "subscribe": {"allow": ["price"]},
        "allow_responses": {"max_msgs": 1, "expires_ns": -1},
        "is_confined": true,
    });
    let reach = reach_with(rules, &shop());
    assert_eq!(subjects(&reach.publish), ["price"]);
    assert!(reach.streams.is_empty());
}

#[test]
fn a_user_with_grants_manages_the_consumers_that_its_permissions_allow() {
    let reach = granted(
        json!({}),
        json!({"publish": {"allow": ["$JS.API.CONSUMER.>"]}}),
    );
    let orders = &reach.streams["ORDERS"];
    assert!(orders.operations.contains(&"create consumers"));
    for operation in ["update", "delete"] {
        assert!(orders.consumers["shipping"].contains(&operation));
    }
}

#[test]
fn every_way_in_which_a_stream_is_copied_extends_reads_and_writes() {
    let dead_letters =
        json!({"ack_policy": "explicit", "metadata": {"weir.dev/dead-letter-stream": "LOG"}});
    for (republish, consumer) in [
        (json!({"dest": "log.{{wildcard(1)}}"}), json!({})),
        (Value::Null, json!({"deliver_subject": "log.orders"})),
        (Value::Null, dead_letters),
    ] {
        let mut inventory = shop();
        let log = Stream {
            config: json!({"name": "LOG", "subjects": ["log.*"]}).into(),
            ..Stream::default()
        };
        inventory.streams.insert("LOG".to_owned(), log);
        let orders = inventory.streams.get_mut("ORDERS").unwrap();
        orders.config =
            json!({"name": "ORDERS", "subjects": ["orders.*"], "republish": republish}).into();
        orders
            .consumers
            .insert("copier".to_owned(), consumer.into());
        let reach_of = |allowed: &str| {
            let rules =
                json!({"publish": {"allow": [allowed]}, "subscribe": {"allow": ["_INBOX.>"]}});
            reach_with(rules, &inventory)
        };
        let reader = reach_of("$JS.API.DIRECT.GET.LOG");
        assert_eq!(subjects(&reader.streams["ORDERS"].read), [">"]);
        let writer = reach_of("orders.placed");
        assert_eq!(subjects(&writer.streams["LOG"].write), [">"]);
        assert_eq!(
            subjects(&writer.publish).contains(&"log.>"),
            !republish.is_null()
        );
    }
}

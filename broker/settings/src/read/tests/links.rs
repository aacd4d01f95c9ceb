//! `leafnodes`, `gateway` and `default_js_domain`.

use wire::route::compression::Level;

use super::*;

const ACCOUNT_KEY: &str = "ACQURQYUH7VFPEAQIX2TIPEZXL6DVAAB44IDJK4H5WNLEKC5IQBJS64B";

fn remote(options: &str) -> LeafRemote {
    let text = format!("leaf {{ remotes: [{{url: 'nats://hub'\n{options}\n}}] }}");
    ok(&text).leafnodes.remotes.remove(0)
}

#[test]
fn compression_that_is_on_adapts_for_leafnodes_and_is_fast_for_routes() {
    for options in ["", "compression: true", "compression: enabled"] {
        assert_eq!(
            remote(options).compression,
            Compression::auto(),
            "{options}"
        );
    }
    assert_eq!(remote("compression: false").compression, Compression::Off);
    let cluster = ok("cluster { compression: true }").cluster;
    assert_eq!(cluster.compression, Compression::Always(Level::Fast));
}

#[test]
fn the_path_of_credentials_is_expanded() {
    for path in ["~/a.creds", "$HOME/a.creds", "${HOME}/$UNSET/a.creds"] {
        let expected = RemoteCredentials::File("/home/a/a.creds".into());
        let found = remote(&format!("creds: '{path}'")).credentials;
        assert_eq!(found, Some(expected), "{path}");
    }
}

#[test]
fn leadership_migrates_at_once_unless_there_is_a_delay() {
    let delay =
        |value: &str| remote(&format!("js_cluster_migrate: {value}")).jetstream_cluster_migrate;
    assert_eq!(delay("false"), None);
    assert_eq!(delay("true"), Some(Duration::ZERO));
    assert_eq!(
        delay("{leader_migrate_delay: '5s'}"),
        Some(Duration::from_secs(5))
    );
}

#[test]
fn a_bad_seed_is_not_repeated_in_the_error() {
    let problems = read("leaf { remotes: [{nkey: SUSECRET}] }").expect_err("it is too short");
    assert!(!problems.to_string().contains("SECRET"), "{problems}");
}

#[test]
fn links_that_contradict_other_options_are_refused() {
    let operator = "operator: 'eyJ.a.b'\n";
    let remotes = "leaf { remotes: [{url: 'nats://hub'}] }";
    let cases = [
        ("gateway { port: 1 }", "gateway has no name"),
        ("gateway { name: a }", "has no port"),
        (
            "gateway { name: a, port: 1, gateways: [{url: b}] }",
            "list 0 has no name",
        ),
        (
            "gateway { name: a, port: 1, gateways: [{name: b}] }",
            "has no URL",
        ),
        ("leaf { remotes: [{}] }", "has no URL"),
        (
            "leaf { remotes: [{urls: ['ws://a', 'nats://b']}] }",
            "mix of websocket",
        ),
        (
            "leaf { authorization { account: A } }",
            "cannot find local account",
        ),
        (
            &format!("cluster {{ port: 1 }}\n{remotes}"),
            "requires `cluster.name`",
        ),
        (&format!("{operator}{remotes}"), "requires account nkeys"),
        (
            &format!("{operator}leaf {{ authorization {{ users: [{{user: a}}] }} }}"),
            "does not allow specifying users",
        ),
        ("default_js_domain { A: hub }", "non existing account"),
        ("default_js_domain { '$SYS': hub }", "system account"),
        ("default_js_domain { '$G': 'a..b' }", "invalid domain name"),
        (
            "accounts { A { jetstream: true } }\ndefault_js_domain { A: hub }",
            "enabled JetStream",
        ),
    ];
    for (text, reason) in cases {
        let problems = ok(text).validate().expect_err(text).to_string();
        assert!(problems.contains(reason), "{text}: {problems}");
    }
    let text = format!("{operator}leaf {{ remotes: [{{url: hub, account: {ACCOUNT_KEY}}}] }}");
    assert_eq!(ok(&text).validate(), Ok(()));
}

#[test]
fn algorithms_must_include_one_that_is_verified() {
    assert_eq!(
        ok("allowed_algorithms: [Ed25519]").allowed_algorithms,
        ["ed25519"]
    );
    check_errors("allowed_algorithms: [other]", &["must include"]);
}

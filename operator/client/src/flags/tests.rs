use serde_json::json;
use tempfile::TempDir;

use super::*;

#[derive(Clone)]
struct Source;

impl Side for Source {
    const NAME: &'static str = "from";
    const HEADING: &'static str = "Source";
}

/// A home directory with the contexts `prod`, which is selected, and `edge`, whose NKey is in that directory.
fn home() -> TempDir {
    let home = tempfile::tempdir().unwrap();
    let write = |path: &str, text: String| std::fs::write(home.path().join(path), text).unwrap();
    std::fs::create_dir_all(home.path().join(".config/nats/context")).unwrap();
    let prod = json!({"url": "a:1, b:2", "user": "app", "password": "pw", "jetstream_domain": "hub", "token": ""});
    write(".config/nats/context/prod.json", prod.to_string());
    let edge =
        json!({"url": "edge", "nkey": "~/${KIND}.nk", "tls_first": true, "inbox_prefix": "_OWN"});
    write(".config/nats/context/edge.json", edge.to_string());
    write(".config/nats/context.txt", "prod\n".to_owned());
    write("user.nk", nkeys::KeyPair::new_user().seed().unwrap());
    home
}

/// `line` has variables as NAME=VALUE, and flags.
fn resolve<S: Side>(line: &str) -> Result<Login> {
    let home = home();
    let (mut variables, mut words) = (BTreeMap::new(), vec!["test"]);
    variables.insert("HOME", home.path().to_str().unwrap());
    for word in line.split_whitespace() {
        match word.split_once('=') {
            Some((name, value)) => drop(variables.insert(name, value)),
            None => words.push(word),
        }
    }
    let matches = Flags::<S>::augment_args(Command::new("test")).try_get_matches_from(words)?;
    let variable = |name: &str| variables.get(name).map(ToString::to_string);
    Flags::<S>::from_arg_matches(&matches)?.resolve_in(&variable, None)
}

fn summary(login: Login) -> String {
    let user = login
        .credentials
        .user
        .clone()
        .map(|(name, password)| format!("{name}:{password}"));
    let who = user
        .or(login.credentials.token.clone())
        .or(login.credentials.jwt.clone());
    format!(
        "{} {} {}",
        login.urls.join(","),
        who.as_deref().unwrap_or("-"),
        login.api()
    )
}

#[test]
fn flags_override_variables_which_override_the_context() {
    for (line, expected) in [
        ("", "nats://a:1,nats://b:2 app:pw $JS.hub.API"),
        ("--no-context", "nats://127.0.0.1:4222 - $JS.API"),
        (
            "NATS_URL=c NATS_PASSWORD=new",
            "nats://c app:new $JS.hub.API",
        ),
        (
            "NATS_URL=c NATS_TOKEN=t -s d --domain x",
            "nats://d t $JS.x.API",
        ),
        (
            "NATS_TOKEN=t -s u:p%40@d --js-api-prefix JS.a",
            "nats://d u:p@ JS.a",
        ),
        (
            "NATS_URL=u:p@c NATS_CREDS=missing --token t",
            "nats://c t $JS.hub.API",
        ),
        ("-s c --user other", "nats://c other $JS.hub.API"),
        (
            "-s c --user other --password env://P P=x",
            "nats://c other:x $JS.hub.API",
        ),
        ("-s c --jwt data:;base64,ZXlK", "nats://c eyJ $JS.hub.API"),
    ] {
        assert_eq!(summary(resolve::<()>(line).unwrap()), expected, "{line}");
    }
}

#[test]
fn paths_in_a_context_are_expanded() {
    let login = resolve::<()>("NATS_CONTEXT=edge KIND=user").unwrap();
    assert!(login.credentials.seed.is_some() && login.tls_first);
    assert_eq!(login.inbox_prefix.as_deref(), Some("_OWN"));
}

#[test]
fn a_side_uses_only_its_own_settings() {
    let line = "NATS_URL=c NATS_TOKEN=t NATS_FROM_PASSWORD=p --from d --from-user u";
    assert_eq!(
        summary(resolve::<Source>(line).unwrap()),
        "nats://d u:p $JS.API"
    );
    assert_eq!(
        resolve::<Source>("--from-context prod").unwrap().urls.len(),
        2
    );
    assert!(resolve::<Source>("NATS_URL=c").is_err());
}

#[test]
fn unusable_settings_are_refused() {
    for (line, expected) in [
        ("--context typo", "cannot use the context typo"),
        ("NATS_SOCKS_PROXY=proxy", "not supported"),
        ("--creds nsc://a/b/c", "not supported"),
        (
            "--creds data:;base64,ZXlK",
            "invalid credentials file in a data: URI",
        ),
        ("--tls-ca missing.pem", "cannot read missing.pem"),
        ("--tlscert /", "both tlscert and tlskey"),
        ("--inbox-prefix a.*", "without wildcards"),
        ("--timeout 0s", "not a timeout"),
        ("-s t@c --token other", "different logins"),
    ] {
        let error = format!("{:#}", resolve::<()>(line).unwrap_err());
        assert!(error.contains(expected), "{line}: {error}");
    }
}

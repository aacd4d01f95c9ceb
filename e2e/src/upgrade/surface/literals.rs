//! Public names that no generated file or help text lists. They are read from the string literals of production code.

use std::path::Path;

use super::{Names, text};
use crate::upgrade::files;

const OPERATOR: [&str; 3] = [
    "operator/api/src",
    "operator/controller/src",
    "operator/reconcile/src",
];
/// The sources that name message headers, or keys in the metadata of streams and consumers.
const MESSAGING: [&str; 14] = [
    "broker/streams/coordination/src",
    "broker/streams/cluster-protocol/src",
    "broker/streams/engine/src",
    "broker/streams/federation/src",
    "broker/streams/mqtt-runtime/src",
    "broker/streams/replicas/src",
    "broker/core/sockets/src",
    "broker/state/jetstream/src",
    "broker/state/jetstream-api/src",
    "broker/state/mqtt/src",
    "broker/core/routing/src",
    "broker/protocol/wire/src",
    "operator/bridge/src",
    "operator/client/src",
];
const HEADER_PREFIXES: [&str; 2] = ["Weir-", "Nmqtt-"];
const HTTP_ROUTERS: [(&str, &str); 4] = [
    ("weir-server", "broker/services/monitor/src/http.rs"),
    ("weir-operator", "operator/controller/src/http.rs"),
    ("weir-bridge", "operator/bridge/src/http/monitor.rs"),
    ("weir console", "operator/console/src/routes.rs"),
];
const SYSTEM_PREFIXES: [&str; 5] = [
    "$JS.EVENT.AUDIT",
    "$SYS.REQ.",
    "$SYS.ACCOUNT.",
    "$SYS.SERVER.",
    "$SYS.DEBUG.",
];
const EVENT_PREFIXES: [&str; 2] = ["io.nats.", "dev.weir."];
const SECRET_KEY_SUFFIXES: [&str; 5] = [".nk", ".jwt", ".creds", ".crt", ".key"];
/// Words in the operator that look like reasons, and are values of Kubernetes or NATS, or kinds.
const NOT_REASONS: &str = "Always AlwaysAllow Certificate CertificateStatus Certificates Chunked Cluster Complete ContainerCreating \
    DoesNotExist Ei Exists ExternalProvisioning FailedAttachVolume FailedCreate FailedCreatePodSandBox FailedMount Failure \
    FallbackToLogsOnError False Gi Gt IfHealthyBudget IfNotPresent Image In Ingress Issuing Job Ki List Lt Mi Never None NotIn OnDelete OnRootMismatch \
    Opaque Parallel PartialEq PersistentVolumeClaims Pi PodInitializing PodScheduled Pods PreferNoSchedule Push ReadWriteOnce Reconcile \
    ReplicaFailure Retain RollingUpdate RuntimeDefault ScheduleAnyway Secret Service Singleton StatefulSets Status Stream Terminating Ti \
    True User Warning";

pub fn list(source: &Path) -> Names {
    let mut names = Names::new();
    let mut add = |kind: &str, paths: &[&str], pick: &dyn Fn(&str, &str) -> Option<String>| {
        let lines = paths.iter().flat_map(|path| code(&source.join(path)));
        let mut found = Vec::new();
        for line in lines {
            let literals = line.split('"').skip(1).step_by(2);
            found.extend(literals.filter_map(|literal| pick(&line, literal)));
        }
        assert!(!found.is_empty(), "found no {kind} in {paths:?}");
        names.extend(found.into_iter().map(|name| format!("{kind} {name}")));
    };
    let only = |is_wanted: bool, literal: &str| is_wanted.then(|| literal.to_owned());

    add(
        "subject",
        &["broker/state/jetstream/src/api/subject.rs"],
        &|line, verb| {
            let is_verb = line.ends_with("\";") && is_upper_case(verb);
            is_verb.then(|| format!("$JS.API.{verb}"))
        },
    );
    add(
        "subject",
        &[
            "broker/server/src",
            "broker/services/resolver/src",
            "broker/services/system/src",
            "broker/protocol/wire/src/reserved.rs",
        ],
        &|_, subject| {
            let is_public = SYSTEM_PREFIXES.iter().any(|it| subject.starts_with(it));
            let tokens = subject.split('.');
            let tokens = tokens.map(|token| if token.starts_with('{') { "*" } else { token });
            let subject = tokens.collect::<Vec<_>>().join(".");
            only(is_public && !subject.ends_with(['.', '*']), &subject)
        },
    );
    add(
        "subject",
        &["broker/server/src/system", "broker/services/system/src"],
        &|line, service| {
            let of =
                |table: &str| line.contains(&format!("\", {table}::")) && is_upper_case(service);
            // The released sources have the first names of each list.
            let server = ["OfServer", "Order", "ServerEndpoint", "Command"]
                .into_iter()
                .any(of);
            let account = ["OfAccount", "AccountEndpoint"].into_iter().any(of);
            let scope = server
                .then_some("SERVER")
                .or(account.then_some("ACCOUNT"))?;
            Some(format!("$SYS.REQ.{scope}.*.{service}"))
        },
    );
    add(
        "event",
        &[
            "broker/streams/engine/src/api/audit",
            "broker/state/jetstream/src",
            "broker/server/src",
            "broker/services/resolver/src",
            "broker/services/system/src",
        ],
        &|_, schema| {
            let is_event = EVENT_PREFIXES.iter().any(|it| schema.starts_with(it));
            only(
                is_event && !schema.contains('{') && !schema.ends_with('.'),
                schema,
            )
        },
    );
    for (program, router) in HTTP_ROUTERS {
        add(&format!("route {program}"), &[router], &|_, path| {
            let name = path.strip_prefix('/')?;
            only(name.starts_with(char::is_alphabetic), path)
        });
    }
    add(
        "bridge-metric",
        &["operator/bridge/src/status.rs"],
        &|line, name| {
            let is_name = name.chars().all(|it| it.is_ascii_lowercase() || it == '_');
            let is_first = line.starts_with(&format!("\"{name}\","))
                || line.contains(&format!("Opts::new(\"{name}\""));
            (is_name && is_first).then(|| format!("weir_bridge_{name}"))
        },
    );
    let declarations = [
        "status.rs",
        "cluster/status.rs",
        "cluster/logins.rs",
        "cluster/token_login.rs",
    ];
    for file in declarations.map(|file| format!("operator/api/src/{file}")) {
        add("condition", &[&file], &|line, name| {
            only(line.starts_with("pub const") && is_pascal_case(name), name)
        });
    }
    add("reason", &OPERATOR[1..], &|_, word| {
        let is_foreign = NOT_REASONS.split(' ').any(|other| other == word);
        only(is_pascal_case(word) && !is_foreign, word)
    });
    add("secret-key", &OPERATOR, &|line, key| {
        let is_declared = line.contains("_KEY: &str") || line.contains("_KEYS: &str");
        let is_file = SECRET_KEY_SUFFIXES.iter().any(|it| key.ends_with(it));
        only(
            (is_declared || is_file) && !key.contains(['/', '{', ' ', '*', '<']),
            key,
        )
    });
    let with_shared_keys = [&OPERATOR[..], &["broker/state/jetstream-api/src/keys.rs"]].concat();
    add("metadata-key", &with_shared_keys, &|_, key| {
        only(
            key.starts_with("weir.dev/") && !key.ends_with('/') && !key.contains(['{', ' ', '=']),
            key,
        )
    });
    add("jetstream-metadata-key", &MESSAGING, &|_, key| {
        let name = key
            .strip_prefix("weir.dev/")
            .or(key.strip_prefix("weir."))?;
        only(is_complete_name(name), key)
    });
    add("header", &MESSAGING, &|_, name| {
        let is_own = HEADER_PREFIXES.iter().any(|it| name.starts_with(it));
        only(is_own && is_complete_name(name), name)
    });
    names.extend(declared_reasons(source));
    names
}

/// The variants of the enum of reasons. Releases without it have string literals instead.
fn declared_reasons(source: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(source.join("operator/api/src/reason.rs"));
    let text = text.unwrap_or_default();
    let names = text
        .lines()
        .filter_map(|line| Some(line.trim().split_once(": \"")?.0));
    names
        .filter(|name| is_pascal_case(name))
        .map(|name| format!("reason {name}"))
        .collect()
}

/// Words joined by hyphens or dots: no prefix, format string or sentence.
fn is_complete_name(text: &str) -> bool {
    let is_word = |word: &str| !word.is_empty() && word.chars().all(char::is_alphanumeric);
    text.split(['-', '.']).all(is_word)
}

fn is_upper_case(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|it| matches!(it, 'A'..='Z' | '.' | '_'))
}

fn is_pascal_case(text: &str) -> bool {
    text.starts_with(char::is_uppercase)
        && text.contains(char::is_lowercase)
        && text.chars().all(char::is_alphanumeric)
}

/// The trimmed lines of a file, or of the Rust files in a directory, without comments and tests.
fn code(path: &Path) -> Vec<String> {
    let mut sources = files(path, ".rs");
    sources.retain(|file| {
        let name = file.strip_prefix(path).unwrap_or(file).to_string_lossy();
        !name.contains("tests") && !name.contains("testing")
    });
    sources.extend(path.is_file().then(|| path.to_owned()));
    let mut lines = Vec::new();
    for source in sources.iter().map(|file| text(file)) {
        let code = source.split("#[cfg(test)]\nmod tests {").next();
        let code = code.unwrap_or_default().lines().map(str::trim);
        lines.extend(
            code.filter(|line| !line.starts_with("//"))
                .map(str::to_owned),
        );
    }
    lines
}

//! What kubectl reads is read the same way.

use serde_json::json;

use super::*;

fn manifest(bytes: impl AsRef<[u8]>) -> Manifest {
    parse_manifest(bytes.as_ref()).unwrap_or_else(|problems| panic!("{problems:?}"))
}

fn resources(bytes: impl AsRef<[u8]>) -> Vec<Resource> {
    let resources = manifest(bytes).resources.into_iter();
    resources.map(|found| found.value).collect()
}

fn names(text: &str) -> Vec<String> {
    resources(text)
        .iter()
        .map(|found| found.id().name)
        .collect()
}

fn notes(bytes: impl AsRef<[u8]>) -> String {
    let notes = manifest(bytes).notes;
    notes.iter().map(|note| note.to_string() + "\n").collect()
}

fn account(name: &str) -> Value {
    json!({"apiVersion": API_VERSION, "kind": "Account", "metadata": {"name": name}, "spec": {}})
}

#[track_caller]
fn same(spec: &str, plain: &str) {
    assert_eq!(read_one(&stream(spec)), read_one(&stream(plain)));
}

#[test]
fn encodings_and_line_endings_make_no_difference() {
    let text = format!(
        "---\n{ACCOUNT}spec: {{}}\n---\n{}",
        stream("description: |\n  café\n  😀")
    );
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 =
        |bytes: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
    for bytes in [
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
        windows.clone().into_bytes(),
        text.replace('\n', "\r").into_bytes(),
        text.replace("---", "\u{feff}--- # next").into_bytes(),
        format!("%YAML 1.1\n{text}...\n").into_bytes(),
    ] {
        assert_eq!(resources(bytes), resources(&text));
    }
    let latin1 = [text.as_bytes(), b"# caf\xe9\n"].concat();
    assert!(notes(latin1).starts_with("15:6: invalid UTF-8"));
    refused("a\0:\0", 1, "", "save the file as UTF-8");
}

#[test]
fn json_objects_may_follow_each_other() {
    let (a, b) = (account("a"), account("b"));
    let tabs = format!("{a:#}\n{b:#}\n").replace("  ", "\t");
    for text in [format!("{a}{b}"), format!("{a}\n---\n{b}"), tabs] {
        assert_eq!(names(&text), ["a", "b"], "{text}");
    }
    let escaped = a
        .to_string()
        .replace("{}", r#"{"displayName":"\ud83d\ude00\/"}"#);
    let plain = a.to_string().replace("{}", r#"{"displayName":"😀/"}"#);
    assert_eq!(resources(escaped), resources(plain));
    let wrong = format!("{a}\n{:#}", account("B"));
    refused(&wrong, 6, "metadata.name", "lowercase");
    refused(&format!("{a}\n{{\"kind\": "), 2, "", "unclosed bracket");
    refused(&format!("[{a}]"), 1, "", "kind: List");
}

#[test]
fn lists_are_flattened() {
    let list =
        |items: Value| json!({"apiVersion": "v1", "kind": "List", "metadata": {}, "items": items});
    let typed = json!({
        "apiVersion": API_VERSION, "kind": "AccountList", "items": [{"metadata": {"name": "c"}, "spec": {}}],
    });
    let all = list(json!([
        account("a"),
        list(json!([account("b")])),
        typed,
        list(Value::Null)
    ]));
    assert_eq!(names(&all.to_string()), ["a", "b", "c"]);
    let wrong = format!(
        "kind: List\nitems:\n- {}\n- {}\n",
        account("a"),
        account("B")
    );
    refused(&wrong, 4, "metadata.name", "lowercase");
    refused("kind: List\nitem: []", 1, "items", "must be a list");
}

#[test]
fn the_output_of_kubectl_get_is_read() {
    let metadata = "name: shop, namespace: '', uid: 1a, resourceVersion: '7', generation: 2, finalizers: [a/b], \
                    creationTimestamp: 2030-01-01T00:00:00Z, managedFields: [{manager: kubectl, fieldsV1: {'f:spec': {.: {}}}}]";
    let text =
        ACCOUNT.replace("name: shop", metadata) + "spec: {}\nstatus: {publicKey: A, newer: 1}\n";
    let found = read_one(&text);
    assert_eq!(found.id().to_string(), "Account/default/shop");
    assert_eq!(found.sync_status(), None);
}

#[test]
fn scalars_and_null_fields_are_read_as_by_kubectl() {
    same("denyDelete: yes\nsealed: Off", "denyDelete: true");
    same(
        "limits: {maxMessages: 1e+06, maxBytes: 010}",
        "limits: {maxMessages: 1000000, maxBytes: 8}",
    );
    same("description:\nreplicas: null\nlimits: ~", "");
    same(
        "description: !!str yes\nreplicas: !!int '3'",
        "description: 'yes'\nreplicas: 3",
    );
    same("description: !!binary aGk=", "description: hi");
    same("metadata: {1: a, yes: b}", "metadata: {'1': a, 'true': b}");
    let empty = ACCOUNT.replace(
        "name: shop",
        "name: shop, annotations: , creationTimestamp: null",
    );
    assert_eq!(names(&(empty + "spec: {}")), ["shop"]);
    refused(
        &stream("description: false"),
        6,
        "spec.description",
        "quotes",
    );
    refused(&stream("replicas: .inf"), 6, "", "not a finite number");
}

#[test]
fn strings_that_kubectl_would_misread_are_kept_with_a_note() {
    let spec = "description: no\nsubjects: [007]\nmetadata: {a: on}";
    same(
        spec,
        "description: 'no'\nsubjects: ['007']\nmetadata: {a: 'on'}",
    );
    assert!(notes(stream(spec)).starts_with("6:16: kubectl reads no as false"));
    assert_eq!(names(&(ACCOUNT.replace("shop", "y") + "spec: {}")), ["y"]);
}

#[test]
fn merge_keys_and_duplicates_follow_kubectl() {
    same(
        "description: &a x\nsubjects: [*a]",
        "description: x\nsubjects: [x]",
    );
    same(
        "limits: {<<: [{maxAge: 1h}, {maxAge: 2h, maxMessages: 1}], maxMessages: 5}",
        "limits: {maxAge: 1h, maxMessages: 5}",
    );
    assert_eq!(notes(stream("<<: {replicas: 3}\nreplicas: 5")), "");
    for (spec, note) in [
        (
            "replicas: 5\n<<: {replicas: 3}",
            "7:3: the merge key overrides replicas of line 6",
        ),
        (
            "replicas: 5\nreplicas: 3",
            "7:3: duplicate key replicas overrides line 6",
        ),
    ] {
        same(spec, "replicas: 3");
        assert!(notes(stream(spec)).starts_with(note), "{spec}");
    }
    refused(&stream("<<: 1"), 6, "", "takes a mapping");
    refused(&stream("<<:\n  replicas: 9"), 7, "spec.replicas", "maximum");
    refused(&stream("").repeat(2), 6, "", "separate objects with a ---");
}

#[test]
fn other_kinds_are_skipped_with_a_note() {
    let object = |version: &str, kind: &str| format!("---\napiVersion: {version}\nkind: {kind}\n");
    let others = [
        object("v1", "ConfigMap"),
        object("v1", "ConfigMap"),
        object("postgresql.cnpg.io/v1", "Cluster"),
        object("example.com/v1", "AllowList"),
        object("jetstream.nats.io/v1beta2", "Stream"),
        object("kustomize.config.k8s.io/v1beta1", "Kustomization"),
    ];
    let text = format!("{ACCOUNT}spec: {{}}\n{}", others.concat());
    assert_eq!(names(&text), ["shop"]);
    let notes = notes(&text);
    for note in [
        "6:1: skipped AllowList, Cluster, ConfigMap (2)",
        "NACK",
        "kubectl kustomize",
    ] {
        assert!(notes.contains(note), "{notes}");
    }
    for version in [
        "weir.dev/v2",
        "weir.dev",
        "wier.dev/v1alpha1",
        "weir.io/v1alpha1",
        "Weir.dev/v1alpha1",
        "weir/v1alpha1",
        "v1",
        "apps/v1",
    ] {
        refused(&object(version, "Stream"), 2, "apiVersion", API_VERSION);
    }
    for kind in ["stream", "Straem", "Streams"] {
        refused(&object(API_VERSION, kind), 3, "kind", "mean \"Stream\"");
    }
    refused(&object(API_VERSION, "StremList"), 3, "kind", "unknown kind");
}

#[test]
fn clusters_are_validated() {
    let valid = document(
        "Cluster",
        "configOverrides: {websocket: {handshake_timeout: 5s}}",
    );
    assert_eq!(manifest(valid).clusters[0].value.spec.replicas, 3);
    refused(
        &document("Cluster", "replica: 1"),
        5,
        "spec.replica",
        "\"replicas\"",
    );
    refused(
        &document("Cluster", "limits: {maxPayload: 1Gi}"),
        5,
        "spec.limits",
        "maxPending",
    );
}

#[test]
fn usual_mistakes_get_a_remedy() {
    refused(&stream("subjects: [*.placed]"), 6, "", "quote");
    refused(&stream("subjects: [*]"), 6, "", "quote");
    refused(&stream("subjects:\n- >"), 7, "spec.subjects[0]", "quote");
    refused(
        &(stream("name: A") + "\tstorage: file\n"),
        7,
        "",
        "not tabs",
    );
    refused(&stream("replicas: {{ .Values.n }}"), 6, "", "helm template");
    refused(&stream("description: a: b"), 6, "", "quote values");
    refused("a: b\n```\n", 2, "", "code fence");
    let dotted = stream("metadata:\n  a: b\n  c.d: 1");
    refused(&dotted, 8, "spec.metadata[\"c.d\"]", "quotes");
}

#[test]
fn expansion_nesting_and_counts_are_bounded() {
    let mut bomb = "a0: &a0 x\n".to_owned();
    for level in 1..30 {
        let aliases = format!("*a{}, ", level - 1).repeat(9);
        bomb += &format!("a{level}: &a{level} [{aliases}]\n");
    }
    refused(&bomb, 7, "", "aliases expand to more than 16 MiB");
    refused("a: &a [*a]", 1, "", "its own anchor");
    refused(&("[".repeat(200) + &"]".repeat(200)), 1, "", "flatten");
    refused(&"- ".repeat(100_000), 1, "", "flatten");
    let many = "---\n{apiVersion: v1, kind: Pod}\n".repeat(OBJECTS_MAX + 5);
    refused(&many, 2 * OBJECTS_MAX + 2, "", "split it");
    let problems = parse_documents(&"---\na\n".repeat(500)).expect_err("not objects");
    assert_eq!(problems.len(), PROBLEMS_MAX + 1);
}

//! The definitions in `crds/` and in the chart are those of the types. `UPDATE_CRDS=1` writes them
//! again.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use api::crds;
use serde_json::Value;

const FOLDERS: [&str; 2] = ["crds", "charts/weir/files/crds"];

#[test]
fn files_are_what_the_types_say() {
    for folder in FOLDERS {
        let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
            .join("../..")
            .join(folder);
        let mut names = BTreeSet::new();
        for definition in crds::definitions() {
            let generated = crds::to_yaml(&definition).expect("a definition is plain data");
            let name = crds::file_name(&definition);
            let path = folder.join(&name);
            if std::env::var_os("UPDATE_CRDS").is_some() {
                fs::write(&path, &generated).expect("the folder is writable");
            }
            let written = fs::read_to_string(&path).unwrap_or_default();
            assert!(
                written == generated,
                "{} is not what the types say; run UPDATE_CRDS=1 cargo test -p api --test crds",
                path.display()
            );
            names.insert(name);
        }
        let files = fs::read_dir(&folder).expect("the folder is there");
        for file in files {
            let name = file.expect("it can be read").file_name();
            assert!(
                names.contains(name.to_string_lossy().as_ref()),
                "{name:?} in {} defines no kind",
                folder.display()
            );
        }
    }
}

/// A client-side `kubectl apply` stores the whole object in an annotation, and annotations may total 256 KiB.
#[test]
fn definitions_fit_a_client_side_apply() {
    for definition in crds::definitions() {
        let json = serde_json::to_string(&definition).expect("a definition is plain data");
        // kubectl escapes these as six characters each.
        let bytes = json.len() + 5 * json.matches(['<', '>', '&']).count();
        assert!(
            bytes < 200 << 10,
            "{:?} has {bytes} bytes",
            definition.metadata.name
        );
    }
}

/// The path of every field below a schema, and whether it has no fields itself.
fn fields(schema: &Value, path: &str, out: &mut Vec<(String, bool)>) {
    let (schema, prefix) = match schema["items"].get("properties") {
        Some(_) => (&schema["items"], format!("{path}[].")),
        None => (schema, format!("{path}.")),
    };
    let properties = schema["properties"].as_object();
    out.push((path.to_owned(), properties.is_none()));
    for (name, field) in properties.into_iter().flatten() {
        fields(
            field,
            format!("{prefix}{name}").trim_start_matches('.'),
            out,
        );
    }
}

#[test]
fn the_policy_covers_every_field_that_names_a_secret_an_image_or_a_destination() {
    let policy: Value =
        serde_yaml::from_str(include_str!("../../../charts/weir/files/field-policy.yaml")).unwrap();
    let mut uncovered = Vec::new();
    for definition in crds::definitions() {
        let definition = serde_json::to_value(definition).unwrap();
        let plural = &definition["spec"]["names"]["plural"];
        let mut groups = policy["groups"].as_array().unwrap().iter();
        let group = groups
            .find(|group| group["resources"].as_array().unwrap().contains(plural))
            .unwrap();
        let list = |name: &str| -> Vec<&str> {
            let listed = group[name]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str);
            listed
                .chain(
                    group[name]
                        .as_object()
                        .into_iter()
                        .flatten()
                        .map(|(key, _)| &**key),
                )
                .collect()
        };
        let mut all = Vec::new();
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        fields(&schema["properties"]["spec"], "", &mut all);
        for listed in ["secrets", "destinations", "exempt"]
            .into_iter()
            .flat_map(list)
        {
            assert!(
                all.iter().any(|(path, _)| path == listed),
                "{plural} have no {listed}"
            );
        }
        for (path, _) in all.iter().filter(|(_, is_leaf)| *is_leaf) {
            let is_in = |name| {
                let is_below = |prefix: &&str| {
                    path.strip_prefix(prefix)
                        .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
                };
                list(name).iter().any(is_below)
            };
            let lower = path.to_lowercase();
            let ends = |words: &[&str]| words.iter().any(|word| lower.ends_with(word));
            let needed = if lower.contains("secret") && !ends(&["ref.key"]) {
                "secrets"
            } else if ends(&["image", "serviceaccountname"]) {
                "pod"
            } else if ends(&[
                "url", "urls", "uri", "servers", "brokers", "endpoint", "host", "address",
            ]) {
                "destinations"
            } else {
                continue;
            };
            if ![needed, "pod", "exempt"].into_iter().any(is_in) {
                uncovered.push(format!("{plural}: {path} belongs in {needed}"));
            }
        }
    }
    assert!(uncovered.is_empty(), "{uncovered:#?}");
}

#[test]
fn no_resource_is_current_before_the_operator_has_seen_it() {
    for definition in api::crds::definitions() {
        let version = serde_json::to_value(&definition.spec.versions[0]).unwrap();
        let status = &version["schema"]["openAPIV3Schema"]["properties"]["status"];
        assert_eq!(status["default"]["observedGeneration"], -1);
        assert!(
            status["required"].is_null(),
            "{}",
            definition.spec.names.kind
        );
    }
}

/// Nothing converts between the versions.
#[test]
fn both_versions_have_the_same_fields_and_v1_is_stored() {
    for definition in crds::definitions() {
        let versions = &definition.spec.versions;
        let served = Vec::from_iter(versions.iter().map(|it| (&*it.name, it.served, it.storage)));
        assert_eq!(served, [("v1alpha1", true, false), ("v1", true, true)]);
        let deprecated = Vec::from_iter(versions.iter().map(|it| it.deprecated == Some(true)));
        assert_eq!(deprecated, [true, false]);
        let [alpha, stable] = [0, 1].map(|index| {
            let mut all = Vec::new();
            fields(
                &serde_json::json!(versions[index].schema)["openAPIV3Schema"],
                "",
                &mut all,
            );
            // `v1alpha1` preserves these names as unknown fields.
            all.retain(|(path, _)| {
                !(path.starts_with("spec.podTemplate.") && path.ends_with("[].name"))
            });
            Vec::from_iter(all.into_iter().map(|(path, _)| path))
        });
        assert_eq!(alpha, stable);
    }
}

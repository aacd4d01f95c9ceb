//! Reads a Bridge, and the Secrets beside it, from YAML or JSON.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bridge_spec::{BridgeId, Pipeline};
use serde::Deserialize;
use serde_json::Value;

use crate::secrets::SecretData;

/// Fields of the spec that only the operator and `weir up` read.
const DEPLOYMENT_FIELDS: [&str; 8] = [
    "accountRef",
    "clientCertificateSecretName",
    "connection",
    "image",
    "imagePullPolicy",
    "imagePullSecrets",
    "podTemplate",
    "resources",
];

pub struct Manifest {
    pub id: BridgeId,
    pub spec: Pipeline,
    pub secrets: SecretData,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Secret {
    data: BTreeMap<String, String>,
    string_data: BTreeMap<String, String>,
}

pub fn parse(file: &[u8], wanted: Option<&str>) -> Result<Manifest> {
    let mut documents = Vec::new();
    for document in serde_yaml::Deserializer::from_str(&text(file)?) {
        let mut document = serde_yaml::Value::deserialize(document)?;
        document.apply_merge()?;
        match serde_json::to_value(document)? {
            Value::Object(mut list) if list.contains_key("items") => {
                documents.extend(Vec::<Value>::deserialize(
                    list.remove("items").unwrap_or_default(),
                )?);
            }
            document => documents.push(document),
        }
    }
    let is_wanted = |document: &&Value| {
        document["kind"] == "Bridge" && wanted.is_none_or(|wanted| name(document) == wanted)
    };
    let bridge = match documents.iter().filter(is_wanted).collect::<Vec<_>>()[..] {
        [bridge] => bridge,
        [] => bail!(
            "it holds no Bridge{}",
            wanted
                .map(|name| format!(" named {name}"))
                .unwrap_or_default()
        ),
        ref several => {
            let names: Vec<&str> = several.iter().map(|bridge| name(bridge)).collect();
            bail!(
                "it holds several Bridges; choose one with --name: {}",
                names.join(", ")
            );
        }
    };
    ensure!(!name(bridge).is_empty(), "the Bridge has no metadata.name");
    let mut secrets = SecretData::new();
    for document in &documents {
        if document["kind"] == "Secret" && namespace(document) == namespace(bridge) {
            let data =
                secret_data(document).with_context(|| format!("Secret {}", name(document)))?;
            secrets.insert(name(document).to_owned(), data);
        }
    }
    Ok(Manifest {
        id: BridgeId::new(namespace(bridge), name(bridge)),
        spec: pipeline(bridge["spec"].clone())?,
        secrets,
    })
}

/// UTF-8, or UTF-16 with a byte order mark, as PowerShell writes it.
fn text(file: &[u8]) -> Result<String> {
    let wide = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16(&units).context("it is not valid UTF-16")
    };
    match file {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => {
            String::from_utf8(rest.to_vec()).context("it is not UTF-8")
        }
    }
}

fn name(document: &Value) -> &str {
    document["metadata"]["name"].as_str().unwrap_or_default()
}

fn namespace(document: &Value) -> &str {
    document["metadata"]["namespace"]
        .as_str()
        .unwrap_or("default")
}

fn secret_data(document: &Value) -> Result<BTreeMap<String, Vec<u8>>> {
    // The error of the parser would quote the value.
    let secret = Secret::deserialize(document)
        .ok()
        .context("its values must be strings; put numbers in quotes")?;
    let mut data = BTreeMap::new();
    for (key, encoded) in secret.data {
        let decoded = BASE64_STANDARD
            .decode(encoded.replace(char::is_whitespace, ""))
            .ok();
        let decoded = decoded.with_context(|| format!("data.{key} is not base64"))?;
        data.insert(key, decoded);
    }
    data.extend(
        secret
            .string_data
            .into_iter()
            .map(|(key, value)| (key, value.into_bytes())),
    );
    Ok(data)
}

fn pipeline(mut written: Value) -> Result<Pipeline> {
    if let Some(fields) = written.as_object_mut() {
        fields.retain(|field, _| !DEPLOYMENT_FIELDS.contains(&field.as_str()));
    }
    let spec: Pipeline = serde_path_to_error::deserialize(&written).context("spec")?;
    let mut problems = Vec::new();
    find_unknown(
        "spec",
        &written,
        &serde_json::to_value(&spec)?,
        &mut problems,
    );
    problems.extend(spec.validate().iter().map(ToString::to_string));
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(spec)
}

/// Finds fields that hold something and did not survive a round trip. Serde cannot report them in flattened types.
fn find_unknown(path: &str, written: &Value, understood: &Value, problems: &mut Vec<String>) {
    for (field, value) in written.as_object().into_iter().flatten() {
        let path = format!("{path}.{field}");
        match (understood.get(field), value) {
            (Some(understood), _) => find_unknown(&path, value, understood, problems),
            (None, Value::Null | Value::Bool(false)) => {}
            (None, Value::Array(items)) if items.is_empty() => {}
            (None, Value::Object(fields))
                if fields.is_empty() && path.starts_with("spec.headers.") => {}
            (None, _) => problems.push(format!("{path}: unknown field")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "---
kind: Bridge
metadata: {name: in.v2, namespace: shop}
spec:
  accountRef: {name: shop}
  paused: false
  source: {redisStream: {url: 'redis://r', key: k, credentials: {secretName: login}}}
  sink: {stream: {name: S, subject: s}}
---
kind: Secret
metadata: {name: login, namespace: shop}
data: {password: cHc=}
---
kind: Secret
metadata: {name: other}
---
";

    #[test]
    fn files_are_read_as_editors_save_them() {
        let windows = FILE.replace('\n', "\r\n");
        let utf16 = "\u{feff}"
            .encode_utf16()
            .chain(windows.encode_utf16())
            .flat_map(u16::to_le_bytes);
        for file in [
            FILE.into(),
            format!("\u{feff}{windows}").into_bytes(),
            utf16.collect(),
        ] {
            let manifest = parse(&file, None).unwrap();
            assert_eq!(manifest.id.to_string(), "shop_in_v2");
            assert_eq!(Vec::from_iter(manifest.secrets.keys()), ["login"]);
            assert_eq!(manifest.secrets["login"]["password"], b"pw");
        }
    }

    #[test]
    fn a_misspelt_field_is_an_error() {
        let error = parse(FILE.replace("credentials", "credential").as_bytes(), None)
            .err()
            .unwrap();
        assert_eq!(
            error.to_string(),
            "spec.source.redisStream.credential: unknown field"
        );
    }
}

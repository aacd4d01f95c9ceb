//! Describes a node of a JSON Schema, or of the OpenAPI schema of a CRD.

use serde_yaml::Value;

use super::items;
use super::markdown::{code, prose};

pub fn literal(value: &Value) -> String {
    match value.as_str() {
        Some(text) if !text.is_empty() => code(text),
        _ => code(&serde_json::to_string(value).expect("it is JSON")),
    }
}

pub fn type_of(node: &Value) -> String {
    if node["x-kubernetes-int-or-string"] == true {
        return "integer or string".to_owned();
    }
    let (element, value) = (&node["items"], &node["additionalProperties"]);
    match &node["type"] {
        Value::Sequence(types) => {
            let types: Vec<_> = types.iter().filter_map(Value::as_str).collect();
            types.join(" or ")
        }
        Value::String(_) if element.is_mapping() => format!("list of {}", type_of(element)),
        Value::String(_) if value.is_mapping() => format!("map of {}", type_of(value)),
        Value::String(name) => name.clone(),
        _ if node["enum"][0].is_string() => "string".to_owned(),
        _ => "any".to_owned(),
    }
}

/// `description`, followed by the values that the node allows.
pub fn describe(description: &str, node: &Value) -> String {
    let mut sentences = vec![prose(description)];
    for node in [node, &node["items"], &node["additionalProperties"]] {
        let values = items(&node["enum"]).filter(|value| !value.is_null());
        let all: Vec<_> = values.map(literal).collect();
        // Of two spellings of a value, the later one is documented.
        let plain = |value: &String| value.to_lowercase().replace('_', "");
        let mut values = all.clone();
        values
            .retain(|value| all.iter().rfind(|other| plain(other) == plain(value)) == Some(value));
        if !values.is_empty() {
            sentences.push(format!("Values: {}.", values.join(", ")));
        }
    }
    for (key, label) in [("minimum", "Minimum"), ("maximum", "Maximum")] {
        sentences.extend(node[key].as_f64().map(|bound| format!("{label}: {bound}.")));
    }
    sentences.join(" ").trim().to_owned()
}

//! Reads the contexts that `nats context` writes.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Map, Value};

use super::{Layer, SETTINGS, Variables};

/// The name that `nats context select` has stored.
pub fn selected(variables: Variables<'_>) -> Result<Option<String>> {
    let Some(path) = directory(variables).map(|it| it.join("context.txt")) else {
        return Ok(None);
    };
    match std::fs::read_to_string(&path) {
        Ok(name) => Ok(Some(name.trim().to_owned()).filter(|name| !name.is_empty())),
        // A container's user may have a home directory that it cannot read.
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied
            ) =>
        {
            Ok(None)
        }
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

pub fn load(name: &str, variables: Variables<'_>) -> Result<Layer> {
    let path = match name.ends_with(".json") && Path::new(name).is_file() {
        true => PathBuf::from(name),
        false => {
            ensure!(!name.contains('/'), "no such JSON file");
            let directory = directory(variables).context("HOME is not set")?;
            directory.join(format!("context/{name}.json"))
        }
    };
    let bytes = std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let fields: Map<String, Value> = serde_json::from_slice(&bytes)?;
    let text = |key: &str| match fields.get(key)? {
        Value::String(text) if !text.is_empty() => Some(text.clone()),
        Value::Bool(true) => Some("true".to_owned()),
        _ => None,
    };
    ensure!(
        text("nsc").is_none(),
        "nsc lookups are not supported; name the credentials file"
    );
    let settings = SETTINGS.iter().filter_map(|setting| {
        let text = text(setting.context_key)?;
        Some(match setting.value_name {
            "FILE" => (setting.flag, expand(&text, variables)),
            _ => (setting.flag, text),
        })
    });
    Ok(settings.collect())
}

fn directory(variables: Variables<'_>) -> Option<PathBuf> {
    let in_home = || Some(Path::new(&variables("HOME")?).join(".config"));
    let config = variables("XDG_CONFIG_HOME").map(PathBuf::from);
    Some(config.or_else(in_home)?.join("nats"))
}

/// Replaces a leading `~`, `$NAME` and `${NAME}`.
fn expand(path: &str, variables: Variables<'_>) -> String {
    let path = path
        .strip_prefix('~')
        .map_or(path.to_owned(), |rest| format!("${{HOME}}{rest}"));
    let mut parts = path.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let braced = part.strip_prefix('{').and_then(|part| part.split_once('}'));
        let end = part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let (name, rest) = braced.unwrap_or(part.split_at(end.unwrap_or(part.len())));
        expanded += &(variables(name).unwrap_or_default() + rest);
    }
    expanded
}

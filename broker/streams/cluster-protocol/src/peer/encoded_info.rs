//! A stream's info on its way from the stream's leader to a client.

use jetstream::api::stream::StreamInfo;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

/// The JSON text of a [`StreamInfo`]. Other servers pass it on unchanged, with the fields that only a newer release knows.
#[derive(Debug, Clone)]
pub struct EncodedInfo {
    name: String,
    json: Box<RawValue>,
}

#[derive(Deserialize)]
struct NamedInfo {
    config: NamedConfig,
}

#[derive(Deserialize)]
struct NamedConfig {
    name: String,
}

impl EncodedInfo {
    pub fn new(info: StreamInfo) -> Option<EncodedInfo> {
        let json = to_raw_value(&info).ok()?;
        let name = info.config.name;
        Some(EncodedInfo { name, json })
    }

    /// The stream's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn to_value(&self) -> Value {
        serde_json::from_str(self.json.get()).unwrap_or_default()
    }
}

impl Serialize for EncodedInfo {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for EncodedInfo {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Box::<RawValue>::deserialize(deserializer)?;
        let named: NamedInfo = serde_json::from_str(json.get()).map_err(D::Error::custom)?;
        let name = named.config.name;
        Ok(EncodedInfo { name, json })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_info_is_passed_on_with_the_fields_of_a_newer_release() {
        let text = r#"[{"later":1,"config":{"newer":[true],"name":"S"}}]"#;
        let infos: Vec<EncodedInfo> = serde_json::from_str(text).unwrap();
        assert_eq!(infos[0].name(), "S");
        assert_eq!(infos[0].to_value()["later"], 1);
        assert_eq!(serde_json::to_string(&infos).unwrap(), text);
    }
}

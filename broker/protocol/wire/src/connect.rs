//! The body of `CONNECT`.

use primitives::json::is_empty;
use serde::{Deserialize, Serialize};
use smart_default::SmartDefault;

use crate::json::parse_lenient;

/// The body of `CONNECT`, of clients, routes and leaf nodes. Keys that are absent keep the values of
/// [`ConnectOptions::default`].
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, SmartDefault)]
#[serde(default)]
pub struct ConnectOptions {
    /// Whether every accepted operation is answered with `+OK`. True when absent.
    #[serde_with(skip_apply)]
    #[default(true)]
    pub verbose: bool,
    /// Whether published subjects are validated. True when absent.
    #[serde_with(skip_apply)]
    #[default(true)]
    pub pedantic: bool,
    /// Whether the client receives what it publishes. True when absent.
    #[serde_with(skip_apply)]
    #[default(true)]
    pub echo: bool,
    #[serde_with(skip_apply)]
    pub tls_required: bool,
    pub nkey: String,
    pub jwt: String,
    /// Signature of the nonce, base64.
    pub sig: String,
    pub auth_token: String,
    pub user: String,
    pub pass: String,
    #[serde_with(skip_apply)]
    pub name: String,
    #[serde_with(skip_apply)]
    pub lang: String,
    #[serde_with(skip_apply)]
    pub version: String,
    /// 0, or 1 when the client understands asynchronous `INFO`.
    #[serde_with(skip_apply)]
    pub protocol: i64,
    /// Any use is an authorization violation.
    pub account: String,
    /// Any use is an authorization violation.
    pub new_account: bool,
    pub headers: bool,
    pub no_responders: bool,
    /// Signature of the nonce by a trusted proxy, base64.
    pub proxy_sig: String,

    // Routes and leaf nodes.
    pub import: Option<SubjectPermission>,
    pub export: Option<SubjectPermission>,
    pub server_id: String,
    pub cluster: String,
    pub cluster_dynamic: bool,
    pub lnoc: bool,
    pub lnocu: bool,
    pub ln: bool,
    pub gateway: String,
    pub remote_account: String,
    pub domain: String,
    pub is_hub: bool,
    pub jetstream: bool,
    pub deny_pub: Vec<String>,
    pub isolate: bool,
    pub compress_mode: String,
    /// See [`crate::ServerInfo::weir_link`].
    pub weir_link: u64,
    /// A leafnode sends its account's JetStream requests to the hub without a domain prefix.
    pub weir_sends_api: bool,
}

/// Subjects that a peer may or may not import or export.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SubjectPermission {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deny: Vec<String>,
}

impl ConnectOptions {
    /// Parses the JSON of a `CONNECT` line. An error ends the connection; what is no letter, as some names have it,
    /// is replaced.
    pub fn parse(json: &[u8]) -> Result<ConnectOptions, serde_json::Error> {
        let mut json = String::from_utf8_lossy(json).into_owned().into_bytes();
        replace_lone_surrogates(&mut json);
        parse_lenient(&json)
    }

    /// The JSON text.
    pub fn to_json(&self) -> Vec<u8> {
        // Strings, numbers and lists of strings always serialise.
        serde_json::to_vec(self).unwrap_or_default()
    }
}

/// Secrets stay out of logs.
impl std::fmt::Debug for ConnectOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConnectOptions")
            .field("name", &self.name)
            .field("user", &self.user)
            .field("nkey", &self.nkey)
            .field("lang", &self.lang)
            .field("version", &self.version)
            .field("protocol", &self.protocol)
            .field("verbose", &self.verbose)
            .field("pedantic", &self.pedantic)
            .field("echo", &self.echo)
            .field("headers", &self.headers)
            .field("no_responders", &self.no_responders)
            .finish_non_exhaustive()
    }
}

/// Halves of a UTF-16 pair that are escaped alone (`\ud800`) stand for no letter. They become U+FFFD, which says so.
fn replace_lone_surrogates(json: &mut [u8]) {
    let mut rest = json;
    while let Some(at) = memchr::memchr(b'\\', rest) {
        let escape = rest.get_mut(at..).unwrap_or_default();
        let len = match (unit(escape), escape.get(6..).and_then(unit)) {
            (None, _) => 2,
            (Some(0xD800..=0xDBFF), Some(0xDC00..=0xDFFF)) => 12,
            (Some(0xD800..=0xDFFF), _) => {
                if let Some(digits) = escape.get_mut(2..6) {
                    digits.copy_from_slice(b"fffd");
                }
                6
            }
            (Some(_), _) => 6,
        };
        rest = escape.get_mut(len..).unwrap_or_default();
    }
}

/// The UTF-16 unit that an escape at the start of the text stands for.
fn unit(text: &[u8]) -> Option<u16> {
    let digits = std::str::from_utf8(text.strip_prefix(b"\\u")?.get(..4)?).ok()?;
    u16::from_str_radix(digits, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(json: &str) -> ConnectOptions {
        ConnectOptions::parse(json.as_bytes()).expect("valid options")
    }

    #[test]
    fn absent_keys_keep_their_defaults() {
        let options = parse("{}");
        assert_eq!(options, ConnectOptions::default());
        assert_eq!(options, parse("null"));
        assert!(options.verbose && options.pedantic && options.echo);
        assert!(!options.headers && options.protocol == 0);
    }

    #[test]
    fn a_name_in_another_encoding_keeps_nobody_out() {
        let options = ConnectOptions::parse(b"{\"name\":\"M\xfcller\"}").expect("valid options");
        assert_eq!(options.name, "M\u{fffd}ller");
    }

    #[test]
    fn halves_of_letters_keep_nobody_out() {
        for (escaped, name) in [
            (r"\ud800", "\u{fffd}"),
            (r"a\udc00b", "a\u{fffd}b"),
            (r"\ud800\u0041", "\u{fffd}A"),
            (r"\ud800\ud83d\ude00", "\u{fffd}\u{1f600}"),
            (r"\uD800\n", "\u{fffd}\n"),
            (r"\\ud800", r"\ud800"),
        ] {
            assert_eq!(parse(&format!(r#"{{"name":"{escaped}"}}"#)).name, name);
        }
        for broken in [
            r#"{"name":"\"#,
            r#"{"name":"\ud8"#,
            r#"{"name":"\ud8"}"#,
            r"\ud800",
        ] {
            assert!(
                ConnectOptions::parse(broken.as_bytes()).is_err(),
                "{broken}"
            );
        }
    }

    #[test]
    fn unknown_values_may_be_anything() {
        let deep = format!("{}{}", "[".repeat(200), "]".repeat(200));
        for value in ["1e999", "[-1e999]", &"9".repeat(400), &deep] {
            assert_eq!(parse(&format!(r#"{{"x":{value},"name":"n"}}"#)).name, "n");
        }
        for value in ["1e999", "1.0", "01", "-"] {
            let json = format!(r#"{{"protocol":{value}}}"#);
            assert!(ConnectOptions::parse(json.as_bytes()).is_err(), "{json}");
        }
    }

    #[test]
    fn the_last_of_several_values_counts() {
        assert_eq!(parse(r#"{"name":"a","name":"b"}"#).name, "b");
    }

    #[test]
    fn what_clients_send() {
        let options = parse(
            r#"{"verbose":false,"pedantic":false,"echo":false,"tls_required":false,"lang":"go",
                "version":"1.0","protocol":1,"headers":true,"no_responders":true,"user":"u",
                "pass":"p","name":null,"unknown":{"x":[1]},"auth_token":"t"}"#,
        );
        assert!(!options.verbose && !options.pedantic && !options.echo);
        assert!(options.headers && options.no_responders);
        assert_eq!((options.user.as_str(), options.pass.as_str()), ("u", "p"));
        assert_eq!(
            (options.auth_token.as_str(), options.name.as_str()),
            ("t", "")
        );
        assert_eq!(options.protocol, 1);
    }

    #[test]
    fn keys_are_known_in_any_case() {
        assert_eq!(parse(r#"{"User":"u","VERBOSE":false}"#).user, "u");
    }

    #[test]
    fn what_is_not_an_object_of_options_is_refused() {
        for json in [
            "",
            "[]",
            "1",
            "{",
            r#"{"verbose":1}"#,
            r#"{"user":{}}"#,
            "{} x",
        ] {
            assert!(ConnectOptions::parse(json.as_bytes()).is_err(), "{json}");
        }
    }

    #[test]
    fn options_survive_writing_and_reading() {
        let options = ConnectOptions {
            name: "route".to_owned(),
            cluster: "c".to_owned(),
            lnoc: true,
            deny_pub: vec!["a.>".to_owned()],
            import: Some(SubjectPermission {
                allow: vec!["x".to_owned()],
                deny: Vec::new(),
            }),
            ..ConnectOptions::default()
        };
        assert_eq!(
            ConnectOptions::parse(&options.to_json()).expect("it parses again"),
            options
        );
    }

    #[test]
    fn secrets_are_not_printed() {
        let options =
            parse(r#"{"pass":"hidden","auth_token":"hidden","jwt":"hidden","sig":"hidden"}"#);
        assert!(!format!("{options:?}").contains("hidden"));
    }
}

//! Parses the JSON of API requests. Unknown fields are errors by default, `null` means unset, and names are
//! case-insensitive. Parsing takes memory only for the result, and refuses lists that are far larger than their text.

mod fields;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::error::ApiError;

pub use fields::Unknown;

/// Part of every error about a list that is too long, by which such refusals are counted.
pub const TOO_LARGE: &str = "request too large";

/// Reads a request. A field that is `null` counts as absent, and a request that is `null` or empty
/// has no fields; an unknown field is an error, if `T` denies unknown fields. Errors are
/// [`ApiError::invalid_json`].
pub fn parse<T: DeserializeOwned>(text: &[u8]) -> Result<T, ApiError> {
    parse_except(text, Unknown::Shown, None)
}

/// Like [`parse`], for a request that has one field besides those of `T`, which the caller reads itself.
pub fn parse_except<T: DeserializeOwned>(
    text: &[u8],
    unknown: Unknown,
    except: Option<&'static str>,
) -> Result<T, ApiError> {
    fields::read(or_no_fields(text), unknown, except).map_err(|error| match error.is_eof() {
        true => ApiError::invalid_json("unexpected EOF"),
        false => refused(error),
    })
}

fn or_no_fields(text: &[u8]) -> &[u8] {
    match text.trim_ascii().is_empty() {
        true => b"{}",
        false => text,
    }
}

/// Parses one of the few requests that may not be empty.
pub fn parse_document<T: DeserializeOwned>(text: &[u8]) -> Result<T, ApiError> {
    strictly(text).map_err(refused)
}

/// Like [`parse`], but ignores unknown fields.
pub fn parse_tolerantly<T: DeserializeOwned>(text: &[u8]) -> Result<T, ApiError> {
    pass_over(or_no_fields(text)).map_err(refused)
}

/// Like [`parse`], but for an already parsed JSON value.
pub fn read<T: DeserializeOwned>(value: &Value, unknown: Unknown) -> Result<T, ApiError> {
    fields::read(&to_vec(value), unknown, None).map_err(refused)
}

/// Parses JSON that is not a regular API request, such as a pull request, and ignores unknown fields.
pub fn pass_over<T: DeserializeOwned>(text: &[u8]) -> Result<T, serde_json::Error> {
    fields::read(text, Unknown::PassedOver, None)
}

/// Like [`pass_over`], but `T` may refuse unknown fields.
pub fn strictly<T: DeserializeOwned>(text: &[u8]) -> Result<T, serde_json::Error> {
    fields::read(text, Unknown::Shown, None)
}

/// Reads the fields of `T` one by one, and skips those that cannot be read.
pub fn understood<T: DeserializeOwned + Default>(text: &Value) -> T {
    let read = |fields: Map<String, Value>| read(&fields.into(), Unknown::PassedOver);
    let fields = text.as_object().cloned().unwrap_or_default();
    let is_known = |(name, value): &(String, Value)| {
        let alone = [(name.clone(), value.clone())];
        read(alone.into_iter().collect()).is_ok()
    };
    let known = fields.into_iter().filter(is_known).collect();
    read(known).unwrap_or_default()
}

/// Whether a request is meant to be JSON. For requests with an optional body, any other text counts as empty.
pub fn is_structured(text: &[u8]) -> bool {
    matches!(text.trim_ascii_start(), [b'{' | b'[', ..])
}

/// Whether a request is empty: no bytes, white space, `null` or `{}`.
pub fn is_blank(text: &[u8]) -> bool {
    let text = text.trim_ascii();
    match text {
        b"" | b"null" => true,
        [b'{', between @ .., b'}'] => between.trim_ascii().is_empty(),
        _ => false,
    }
}

/// Reads the offset of a paged request. A negative one counts as 0.
pub fn page_offset<'de, D: serde::Deserializer<'de>>(from: D) -> Result<usize, D::Error> {
    <i64 as serde::Deserialize>::deserialize(from)
        .map(|offset| usize::try_from(offset).unwrap_or(0))
}

/// `serde_json::to_vec` for types whose serialisation has no way to fail.
pub fn to_vec<T: serde::Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn refused(error: serde_json::Error) -> ApiError {
    ApiError::invalid_json(words(&error))
}

const CUT_OFF: &str = "unexpected end of JSON input";

/// Formats a JSON error with nats-server's texts for truncated input and unknown values. Clients recognise an unknown
/// field by the text `json: unknown field "name"`.
pub fn words(error: &serde_json::Error) -> String {
    if error.is_eof() {
        return CUT_OFF.to_owned();
    }
    let text = error.to_string();
    let unknown = |prefix| {
        let rest = text.strip_prefix(prefix)?;
        rest.split('`').next()
    };
    if let Some(field) = unknown("unknown field `") {
        return format!("json: unknown field {field:?}");
    }
    match unknown("unknown variant `") {
        Some(value) => unknown_value(value, &text),
        None => format!("json: {text}"),
    }
}

/// nats-server's error text for an unknown enum value. `expected` is serde's list of valid values, which identifies the
/// enum.
fn unknown_value(value: &str, expected: &str) -> String {
    if expected.ends_with("`s2`") {
        return "unknown compression algorithm".to_owned();
    }
    if expected.ends_with("`prioritized`") {
        return format!("unknown priority policy: {value:?}");
    }
    if expected.ends_with("`create`, `update`") {
        return format!("unknown consumer action: {value:?}");
    }
    let quoted = format!("{value:?}");
    format!("can not unmarshal {quoted:?}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Default, serde::Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Request {
        count: u64,
        names: Vec<String>,
    }

    #[test]
    fn an_unknown_field_is_named() {
        let error = parse::<Request>(br#"{"count":1,"colour":"red"}"#).unwrap_err();
        assert_eq!(error.err_code, 10025);
        assert_eq!(
            error.description,
            r#"invalid JSON: json: unknown field "colour""#
        );
    }

    #[test]
    fn fields_are_found_in_any_case_at_any_depth() {
        use crate::config::StreamConfig;
        let text = br#"{"Name":"S","MAX_AGE":5,"Placement":{"Tags":["A"]},"Metadata":{"Team":"x"},
            "sources":[{"NAME":"O"}],"Discard":"New"}"#;
        let exact = br#"{"name":"S","max_age":5,"placement":{"tags":["A"]},"metadata":{"Team":"x"},
            "sources":[{"name":"O"}],"discard":"new"}"#;
        let expected: StreamConfig = parse(exact).unwrap();
        assert_eq!(parse::<StreamConfig>(text).unwrap(), expected);
        assert_eq!(parse_tolerantly::<StreamConfig>(text).unwrap(), expected);
        let twice: Request = parse(br#"{"count":1,"Count":2}"#).unwrap();
        assert_eq!(twice.count, 1);
    }

    #[test]
    fn an_error_names_the_field() {
        use crate::config::StreamConfig;
        let text = br#"{"consumer_limits":{"max_ack_pending":"5"}}"#;
        let error = parse::<StreamConfig>(text).unwrap_err();
        let expected =
            r#"invalid JSON: json: max_ack_pending: invalid type: string "5", expected i64"#;
        assert_eq!(error.description, expected);
    }

    #[test]
    fn white_space_and_escapes_may_be_anywhere() {
        let text = b" { \"\\u0063ount\" : 1 , \"names\" : [ \"]\" , \"\\\",\" ] } ";
        let names = vec!["]".to_owned(), "\",".to_owned()];
        assert_eq!(parse(text), Ok(Request { count: 1, names }));
        assert_eq!(parse(br#"{"names":[ ]}"#), Ok(Request::default()));
    }

    #[test]
    fn a_list_that_takes_far_more_than_its_text_is_refused() {
        use crate::config::StreamConfig;
        let with = |source: &str, count| {
            let text = format!(r#"{{"sources":[{}]}}"#, vec![source; count].join(","));
            parse::<StreamConfig>(text.as_bytes()).map(|config| config.sources.len())
        };
        let error = with("{}", 5000).unwrap_err();
        let expected = "invalid JSON: json: request too large: a list of 5000 entries";
        assert_eq!(error.description, expected);
        // The most that fit into the default `max_payload`.
        assert_eq!(with(r#"{"name":"A"}"#, 80_000), Ok(80_000));
        assert!(with(r#"{"name":"A"}"#, 100_000).is_err());
    }

    #[test]
    fn nested_lists_share_one_budget() {
        let source = format!(r#"{{"subject_transforms":[{}]}}"#, ["{}"; 1000].join(","));
        let text = format!(r#"{{"sources":[{}]}}"#, vec![source; 400].join(","));
        let error = parse::<crate::config::StreamConfig>(text.as_bytes()).unwrap_err();
        assert!(error.description.contains(TOO_LARGE), "{error}");
    }

    #[test]
    fn deep_values_are_passed_over_but_not_read() {
        let deep = format!(r#"{{"x":{}{}}}"#, "[".repeat(10_000), "]".repeat(10_000));
        assert_eq!(parse_tolerantly(deep.as_bytes()), Ok(Request::default()));
        assert!(parse::<Value>(deep.as_bytes()).is_err());
    }

    #[test]
    fn a_list_is_no_structure() {
        assert!(parse::<Request>(b"[]").is_err());
        assert!(parse::<Request>(b"[1]").is_err());
    }

    #[test]
    fn only_objects_and_lists_are_meant_to_be_read() {
        for text in ["{", " [1]", "\n{}"] {
            assert!(is_structured(text.as_bytes()), "{text:?}");
        }
        for text in ["", "null", "5", "all", "\"{}\""] {
            assert!(!is_structured(text.as_bytes()), "{text:?}");
        }
    }

    #[test]
    fn null_counts_as_absent() {
        let request: Request = parse(br#"{"count":null,"names":null}"#).unwrap();
        assert_eq!(request, Request::default());
        assert_eq!(parse::<Request>(b"null").unwrap(), Request::default());
        let config = br#"{"metadata":{"a":null}}"#;
        let config: crate::config::StreamConfig = parse(config).unwrap();
        assert_eq!(config.metadata["a"], "");
    }

    #[test]
    fn a_request_can_say_nothing_in_several_ways() {
        for text in ["", " ", "null", "{}", " { }\n"] {
            assert!(is_blank(text.as_bytes()), "{text:?}");
        }
        for text in ["{", "[]", "{{}", "nul", r#"{"count":1}"#] {
            assert!(!is_blank(text.as_bytes()), "{text:?}");
        }
    }

    #[test]
    fn unknown_fields_can_be_passed_over_at_any_depth() {
        use crate::config::StreamConfig;
        let text = br#"{"name":"S","colour":"red","storage":"memory","subjects":["a","b"],
            "placement":{"cluster":"C","name":"x","tags":null},"sources":[{"name":"O","storage":1}],
            "max_age":5,"metadata":{"any":"thing"}}"#;
        assert!(parse::<StreamConfig>(text).is_err());
        let read: StreamConfig = parse_tolerantly(text).unwrap();
        let known = br#"{"name":"S","storage":"memory","subjects":["a","b"],
            "placement":{"cluster":"C"},"sources":[{"name":"O"}],"max_age":5,
            "metadata":{"any":"thing"}}"#;
        assert_eq!(read, parse(known).unwrap());
        assert_eq!(
            parse_tolerantly::<Request>(b"").unwrap(),
            Request::default()
        );
        assert!(parse_tolerantly::<Request>(br#"{"count":"1"}"#).is_err());
        assert!(parse_tolerantly::<StreamConfig>(br#"{"storage":"tape"}"#).is_err());
    }

    #[test]
    fn a_wrong_type_is_refused() {
        assert_eq!(
            parse::<Request>(br#"{"count":"1"}"#).unwrap_err().err_code,
            10025
        );
    }

    #[test]
    fn an_end_that_comes_too_early_is_told() {
        let said = |error: ApiError| error.description.to_string();
        let cut_off = parse::<Request>(b"{").unwrap_err();
        assert_eq!(said(cut_off), "invalid JSON: unexpected EOF");
        assert_eq!(parse::<Request>(b" ").unwrap(), Request::default());
        let expected = "invalid JSON: unexpected end of JSON input";
        for text in ["", "{"] {
            let cut_off = parse_document::<Request>(text.as_bytes()).unwrap_err();
            assert_eq!(said(cut_off), expected);
        }
    }
}

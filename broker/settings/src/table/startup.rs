//! Further top-level options that only a restart can change.

use super::{Meaning, Reload, Row, Section, show};
use crate::read::Reader;
use crate::read::resolver;

pub const ROWS: &[Row] = &[
    Row {
        section: Section::Server,
        names: &["disable_sublist_cache", "no_sublist_cache"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Disable the cache of subscription matches."),
        field: field!(disable_sublist_cache, Reader::boolean),
        reload: Reload::Fixed("NoSublistCache", |options| {
            options.disable_sublist_cache.to_string()
        }),
    },
    Row {
        section: Section::Server,
        names: &["feature_flags"],
        kind: "map of booleans",
        default: "",
        meaning: Meaning::Supported(
            "`js_ack_fc_v2` adds the domain and account hash to ack and flow control subjects. Other flags are ignored.",
        ),
        field: field!(feature_flags, Reader::flag_map),
        reload: Reload::Fixed("FeatureFlags", |options| show::map(&options.feature_flags)),
    },
    Row {
        section: Section::Security,
        names: &["trusted_keys", "trusted"],
        kind: "strings",
        default: "",
        meaning: Meaning::Supported("Trusted operator public keys, in place of `operator`."),
        field: field!(trusted_keys, resolver::trusted_keys),
        reload: Reload::Fixed("TrustedKeys", |options| options.trusted_keys.join(",")),
    },
    Row {
        section: Section::Security,
        names: &[
            "operator",
            "operators",
            "root",
            "roots",
            "root_operator",
            "root_operators",
        ],
        kind: "strings",
        default: "",
        meaning: Meaning::Supported(
            "Trusted operator JWTs, or files that hold them. Enables operator mode.",
        ),
        field: field!(operators, resolver::operators),
        reload: Reload::Fixed("TrustedOperators", |options| {
            let texts = options
                .operators
                .iter()
                .map(|operator| operator.text.as_str());
            texts.collect::<Vec<_>>().join(",")
        }),
    },
    Row {
        section: Section::Server,
        names: &["default_js_domain"],
        kind: "map of strings",
        default: "",
        meaning: Meaning::Supported(
            "By account without JetStream: the domain that its `$JS.API` requests go to. An empty domain lets them cross leafnode links unchanged.",
        ),
        field: field!(default_jetstream_domain, Reader::string_map),
        reload: Reload::Fixed("DefaultJSDomain", |options| {
            show::map(&options.default_jetstream_domain)
        }),
    },
];

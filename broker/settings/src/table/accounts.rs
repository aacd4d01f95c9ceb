//! Accounts, their users, and where they come from.

use super::{Changes, Meaning, Part, Reload, Row, Section, refusal, show};
use crate::options::Options;
use crate::read::Reader;
use crate::read::resolver;

/// The system account of a server that names none.
const SYSTEM_ACCOUNT: &str = "$SYS";

pub const ROWS: &[Row] = &[
    Row {
        section: Section::Security,
        names: &["accounts"],
        kind: "map from name to {Account}, or list of names",
        default: "",
        meaning: Meaning::Supported("Accounts. Not allowed in operator mode."),
        field: field!(accounts).read_by(|reader, entry, options| reader.accounts(entry, options)),
        reload: Reload::Named(Part::Accounts, "accounts"),
    },
    Row {
        section: Section::Server,
        names: &["mappings", "maps"],
        kind: "map from subject to subject or list of {Mapping destination}",
        default: "",
        meaning: Meaning::Supported("Subject mappings of the global account."),
        field: field!(mappings, Reader::global_mappings),
        reload: Reload::Named(Part::Accounts, "mappings"),
    },
    Row {
        section: Section::Security,
        names: &["no_auth_user"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported(
            "User for clients that present no credentials. Not allowed in operator mode.",
        ),
        field: field!(no_auth_user, Reader::text),
        reload: Reload::Logged(Part::Accounts, |new| {
            format!("no_auth_user = {}", show::text(&new.no_auth_user))
        }),
    },
    Row {
        section: Section::Security,
        names: &["default_sentinel"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("User JWT for clients that present none. Operator mode only."),
        field: field!(default_sentinel, Reader::text),
        reload: Reload::Named(Part::Accounts, "default_sentinel"),
    },
    Row {
        section: Section::Security,
        names: &["logins"],
        kind: "list of {Login}",
        default: "",
        meaning: Meaning::Supported(
            "Logins without a JWT that stand for users in account JWTs. Operator mode only.",
        ),
        field: field!(logins, Reader::logins),
        reload: Reload::Named(Part::Accounts, "logins"),
    },
    Row {
        section: Section::Security,
        names: &["token_issuers"],
        kind: "list of {Token issuer}",
        default: "",
        meaning: Meaning::Supported(
            "Issuers whose tokens log clients in, such as OpenID Connect providers. Weir only.",
        ),
        field: field!(token_issuers, Reader::token_issuers),
        reload: Reload::Named(Part::Accounts, "token_issuers"),
    },
    Row {
        section: Section::Security,
        names: &["proxies"],
        kind: "{Proxies}",
        default: "",
        meaning: Meaning::Supported("Trusted proxies."),
        field: field!(trusted_proxies, Reader::proxies),
        reload: Reload::Named(Part::Accounts, "proxies trusted keys"),
    },
    Row {
        section: Section::Security,
        names: &["resolver", "account_resolver", "accounts_resolver"],
        kind: "string or {Resolver}",
        default: "",
        meaning: Meaning::Supported("Source of account JWTs: `MEMORY`, `URL(...)` or a block."),
        field: field!(resolver, resolver::read),
        reload: Reload::Checked(check_resolver),
    },
    Row {
        section: Section::Security,
        names: &["resolver_preload"],
        kind: "map of strings",
        default: "",
        meaning: Meaning::Supported("Account JWTs to load at startup, by account public key."),
        field: field!(resolver_preload, resolver::preload),
        reload: Reload::Named(Part::Accounts, "resolver_preload"),
    },
    Row {
        section: Section::Security,
        names: &["resolver_pinned_accounts"],
        kind: "strings",
        default: "all",
        meaning: Meaning::Supported("Public keys of the only accounts whose users may connect."),
        field: field!(resolver_pinned_accounts, Reader::strings),
        reload: Reload::Named(Part::Accounts, "resolver_pinned_accounts"),
    },
    Row {
        section: Section::Security,
        names: &["resolver_tls"],
        kind: "{TLS}",
        default: "",
        meaning: Meaning::Supported("TLS for requests to a URL resolver."),
        field: field!(resolver_tls, Reader::client_tls),
        reload: Reload::Named(Part::Accounts, "resolver_tls"),
    },
    Row {
        section: Section::Security,
        names: &["system_account", "system"],
        kind: "string",
        default: "`$SYS`",
        meaning: Meaning::Supported("Name or public key of the system account."),
        field: field!(system_account, Reader::text),
        reload: Reload::Checked(check_system_account),
    },
    Row {
        section: Section::Security,
        names: &["no_system_account", "no_system", "no_sys_acc"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Do not create the default system account."),
        field: field!(no_system_account, Reader::boolean),
        reload: Reload::Fixed("NoSystemAccount", |options| {
            options.no_system_account.to_string()
        }),
    },
];

/// A resolver can be replaced, but neither added nor removed.
fn check_resolver(old: &Options, new: &Options, changes: &mut Changes) -> Result<(), String> {
    if old.resolver.is_some() != new.resolver.is_some() {
        let reason = "config reload does not support moving to or from an account resolver";
        return Err(reason.to_owned());
    }
    if old.resolver != new.resolver {
        changes.add(Part::Accounts, "resolver");
    }
    Ok(())
}

/// A file that names the default may stop doing so, which changes nothing.
fn check_system_account(old: &Options, new: &Options, _: &mut Changes) -> Result<(), String> {
    let old = &old.system_account;
    let new = &new.system_account;
    if old == new || (old.as_deref() == Some(SYSTEM_ACCOUNT) && new.is_none()) {
        return Ok(());
    }
    Err(refusal("SystemAccount", &show::text(old), &show::text(new)))
}

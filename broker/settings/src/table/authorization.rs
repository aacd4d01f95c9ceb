//! `authorization`.

use super::{Changes, Meaning, Part, Reload, Row, Section, read_block};
use crate::options::{Authorization, Options};
use crate::read::Reader;
use crate::read::users;
use crate::value::Entry;

pub const ROWS: &[Row] = &[
    Row {
        section: Section::Security,
        names: &["authorization"],
        kind: "{Authorization}",
        default: "",
        meaning: Meaning::Supported("Authentication of clients in the global account."),
        field: field!(authorization.has_block).read_by(read_authorization),
        // The row of `users` logs the presence of the block.
        reload: Reload::Indirect,
    },
    Row {
        section: Section::Authorization,
        names: &["user", "username"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported(
            "Name of the only user. Not allowed together with `users` or `token`.",
        ),
        field: field!(authorization.user, Reader::text),
        reload: Reload::Named(Part::Accounts, "authorization username"),
    },
    Row {
        section: Section::Authorization,
        names: &["password", "pass"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("Password of that user, in plaintext or as a bcrypt hash."),
        field: field!(authorization.password, Reader::text),
        reload: Reload::Named(Part::Accounts, "authorization password"),
    },
    Row {
        section: Section::Authorization,
        names: &["token"],
        kind: "string",
        default: "",
        meaning: Meaning::Supported("Token for all clients, in plaintext or as a bcrypt hash."),
        field: field!(authorization.token, Reader::text),
        reload: Reload::Named(Part::Accounts, "authorization token"),
    },
    Row {
        section: Section::Authorization,
        names: &["timeout"],
        kind: "seconds",
        default: "`2`, or the TLS timeout plus 1",
        meaning: Meaning::Supported("Time for a client to authenticate."),
        field: field!(authorization.timeout, Reader::authentication_timeout),
        reload: Reload::Compared(compare_timeout),
    },
    Row {
        section: Section::Authorization,
        names: &["users"],
        kind: "list of {User}",
        default: "",
        meaning: Meaning::Supported("Users of the global account."),
        field: field!(authorization.users, users::read),
        reload: Reload::Compared(compare_users),
    },
    Row {
        section: Section::Authorization,
        names: &["default_permissions", "default_permission", "permissions"],
        kind: "{Permissions}",
        default: "",
        meaning: Meaning::Supported("Permissions of users that have none of their own."),
        field: field!(authorization.default_permissions, Reader::permissions),
        reload: Reload::Named(Part::Accounts, "authorization users"),
    },
    Row {
        section: Section::Authorization,
        names: &["auth_callout", "auth_hook"],
        kind: "{Auth callout}",
        default: "",
        meaning: Meaning::Supported("Delegate authentication to a service."),
        field: field!(authorization.auth_callout, Reader::auth_callout),
        reload: Reload::Named(Part::Accounts, "auth_callout"),
    },
    Row {
        section: Section::Authorization,
        names: &["proxy_required"],
        kind: "boolean",
        default: "`false`",
        meaning: Meaning::Supported("Accept only clients that come through a trusted proxy."),
        field: field!(authorization.proxy_required, Reader::boolean),
        reload: Reload::Logged(Part::Accounts, |new| {
            format!("proxy_required = {}", new.authorization.proxy_required)
        }),
    },
];

fn read_authorization(reader: &mut Reader<'_>, entry: &Entry, options: &mut Options) {
    options.authorization = Authorization {
        has_block: true,
        ..Authorization::default()
    };
    read_block(reader, entry, Section::Authorization, options);
}

/// The timeout in effect, which by default follows that of TLS.
fn compare_timeout(old: &Options, new: &Options, changes: &mut Changes) {
    let timeout = new.authentication_timeout();
    if old.authentication_timeout() != timeout {
        let seconds = timeout.as_secs_f64();
        changes.add(Part::Limits, format!("authorization timeout = {seconds}"));
    }
}

fn compare_users(old: &Options, new: &Options, changes: &mut Changes) {
    // The block alone ends anonymous access beside a lone system account.
    let is_closed =
        |options: &Options| options.authorization.has_block && options.accounts.len() == 1;
    if old.authorization.users != new.authorization.users || is_closed(old) != is_closed(new) {
        changes.add(Part::Accounts, "authorization users");
    }
}

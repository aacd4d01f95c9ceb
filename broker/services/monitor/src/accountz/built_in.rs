//! Services that every account has without being configured: nats-server shares them from the system account.

use sockets::ShareKind;

use super::shared::{ExportInfo, ImportInfo, kind_name};

/// The system account's service subjects, with `*` for the account, and whether several servers respond.
const EXPORTS: &[(&str, bool)] = &[
    (CONNECTIONS, true),
    (STATISTICS, true),
    ("$SYS.DEBUG.SUBSCRIBERS", false),
    (USER_INFO, false),
    (JETSTREAM_API, false),
];
const CONNECTIONS: &str = "$SYS.REQ.ACCOUNT.*.CONNZ";
const STATISTICS: &str = "$SYS.REQ.ACCOUNT.*.STATZ";
const USER_INFO: &str = "$SYS.REQ.USER.*.INFO";
const JETSTREAM_API: &str = "$JS.API.>";

/// The subjects under which accounts import these services, and whether the requester's identity is shared.
const IMPORTS: &[(&str, &str, bool)] = &[
    (CONNECTIONS, "$SYS.REQ.ACCOUNT.PING.CONNZ", false),
    (CONNECTIONS, "$SYS.REQ.SERVER.PING.CONNZ", false),
    (STATISTICS, "$SYS.REQ.ACCOUNT.PING.STATZ", false),
    (USER_INFO, "$SYS.REQ.USER.INFO", true),
    (JETSTREAM_API, JETSTREAM_API, true),
];

/// The system account's built-in exports.
pub(super) fn exports(has_jetstream: bool) -> impl Iterator<Item = ExportInfo> {
    let offered = EXPORTS
        .iter()
        .filter(move |(subject, _)| has_jetstream || *subject != JETSTREAM_API);
    offered.map(|(subject, is_of_many)| ExportInfo {
        subject: (*subject).to_owned(),
        kind: kind_name(ShareKind::Service),
        response_type: Some(if *is_of_many { "Streamed" } else { "Singleton" }),
        ..ExportInfo::default()
    })
}

/// An account's built-in imports. The system account itself imports only the user info service.
pub(super) fn imports(
    account: &str,
    system_account: &str,
    has_jetstream: bool,
) -> impl Iterator<Item = ImportInfo> {
    let is_system = account == system_account;
    let found = IMPORTS.iter().filter(move |(subject, ..)| match *subject {
        USER_INFO => true,
        JETSTREAM_API => has_jetstream && !is_system,
        _ => !is_system,
    });
    found.map(move |(subject, local, share)| ImportInfo {
        subject: subject.replace('*', account),
        account: system_account.to_owned(),
        to: Some((*local).to_owned()),
        local_subject: (*local).to_owned(),
        kind: kind_name(ShareKind::Service),
        share: *share,
        ..ImportInfo::default()
    })
}

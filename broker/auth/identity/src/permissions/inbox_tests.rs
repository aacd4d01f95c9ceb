//! What a restricted user receives of the inboxes in its account.

use super::*;

const TOKEN: &str = "8Kq3vXo1TzLw5RbYc7NdEf";

fn rules(allow: &[&str], deny: &[&str]) -> PermissionRules {
    let list = |subjects: &[&str]| Vec::from_iter(subjects.iter().map(|it| (*it).to_owned()));
    PermissionRules {
        subscribe: SubjectRules {
            allow: (!allow.is_empty()).then(|| list(allow)),
            deny: list(deny),
        },
        ..PermissionRules::default()
    }
}

fn private(allow: &[&str], deny: &[&str]) -> Permissions {
    Permissions::new(rules(allow, deny).with_private_inboxes())
}

/// Whether a message reaches a subscription, as a session decides it.
fn receives(permissions: &Permissions, filter: &str, queue: Option<&str>, subject: &str) -> bool {
    let filter = filter.as_bytes();
    let queue = queue.map(str::as_bytes);
    subject::matches(filter, subject.as_bytes())
        && permissions.can_subscribe(filter, queue)
        && permissions
            .delivery_filter(filter, queue)
            .is_none_or(|it| it.can_deliver(subject.as_bytes(), queue))
}

/// Every filter that matches a subject.
fn filters_of(subject: &str) -> Vec<String> {
    let mut heads = vec![String::new()];
    let mut filters = Vec::new();
    for token in subject.split('.') {
        filters.extend(heads.iter().map(|head| format!("{head}>")));
        heads = heads
            .iter()
            .flat_map(|head| [format!("{head}{token}."), format!("{head}*.")])
            .collect();
    }
    filters.extend(heads.iter().map(|it| it.trim_end_matches('.').to_owned()));
    filters
}

#[test]
fn the_inboxes_of_the_official_clients_work() {
    let permissions = private(&["_INBOX.>", "_INBOX_user.web.>"], &[]);
    let forms = [
        // Old-style requests, push consumers, and the pulls of Go, Python and Rust.
        ("R", "R"),
        // Requests in most clients, and the pulls of Java, JavaScript and older Go and Python APIs.
        ("R.*", "R.1"),
        // Requests in Rust.
        ("R.R.*", "R.R.1"),
        // Asynchronous publishes in Go.
        ("a1B2c3.*", "a1B2c3.d4E5f6"),
        // Fast batches.
        ("R.>", "R.200.ok.7.1.$FI"),
    ];
    for prefix in ["_INBOX", "_INBOX_user.web"] {
        for (filter, reply) in forms {
            let expand = |form: &str| format!("{prefix}.{}", form.replace('R', TOKEN));
            let filter = expand(filter);
            assert!(
                receives(&permissions, &filter, None, &expand(reply)),
                "{filter}"
            );
            assert!(
                permissions
                    .delivery_filter(filter.as_bytes(), None)
                    .is_none(),
                "{filter}"
            );
        }
    }
}

#[test]
fn no_filter_receives_a_reply_without_naming_its_token() {
    let grants: [(&[&str], &[&str]); 6] = [
        (&["_INBOX.>"], &[]),
        (&["_INBOX.*", "_INBOX.*.*"], &[]),
        (&["*.*", "*.*.*", "*.*.*.*"], &[]),
        (&["> workers"], &[]),
        (&[">"], &["secret"]),
        (&[], &["secret"]),
    ];
    let prefixes = [
        "_INBOX",
        inboxes::TOOLS_PREFIX,
        &format!("{}.web", inboxes::USERS_PREFIX),
        "_INBOX_bridge.shop_in",
    ];
    let replies = prefixes
        .iter()
        .flat_map(|prefix| ["", ".1", ".1.2"].map(|rest| format!("{prefix}.{TOKEN}{rest}")));
    for reply in replies {
        let mut filters = filters_of(&reply);
        filters.retain(|filter| !filter.contains(TOKEN));
        for (allow, deny) in grants {
            let permissions = private(allow, deny);
            for filter in &filters {
                for queue in [None, Some("workers")] {
                    assert!(
                        !receives(&permissions, filter, queue, &reply),
                        "{allow:?} {deny:?}: {filter} {queue:?} receives {reply}"
                    );
                }
            }
        }
    }
}

#[test]
fn a_wide_subscription_keeps_its_other_messages() {
    let permissions = private(&[], &["secret"]);
    assert!(!permissions.can_subscribe(b"_INBOX.>", None));
    assert!(receives(&permissions, ">", None, "orders.placed"));
    assert!(receives(&permissions, "_INBOX_app.>", None, "_INBOX_app.1"));
    assert!(!receives(&permissions, ">", None, "secret"));
}

#[test]
fn a_private_prefix_is_closed_even_if_its_token_is_known() {
    let permissions = private(&["_INBOX.>", "_INBOX_user.web.>"], &[]);
    for prefix in ["_INBOX_user.clerk", inboxes::TOOLS_PREFIX] {
        let reply = format!("{prefix}.{TOKEN}");
        assert!(!receives(&permissions, &reply, None, &reply), "{reply}");
    }
}

#[test]
fn unrestricted_and_configured_permissions_keep_their_meaning() {
    let configured = Permissions::new(rules(&["_INBOX.>"], &[]));
    for permissions in [private(&[], &[]), private(&["a", ">"], &[]), configured] {
        assert!(receives(&permissions, "_INBOX.>", None, "_INBOX.a.1"));
    }
    assert!(private(&[], &[]).rules().is_none());
}

#[test]
fn only_a_restricted_user_with_a_wildcard_on_all_inboxes_shares_them() {
    let shares =
        |allow: &[&str], deny: &[&str]| Permissions::new(rules(allow, deny)).shares_inboxes();
    assert!(shares(&["_INBOX.>"], &[]));
    assert!(shares(&["_INBOX.*.*"], &[]));
    assert!(shares(&[], &["secret"]));
    assert!(!shares(&[">"], &[]));
    assert!(!shares(&["_INBOX_web.>"], &[]));
    assert!(!shares(&[], &["_INBOX.>"]));
    assert!(!private(&["_INBOX.>"], &[]).shares_inboxes());
}

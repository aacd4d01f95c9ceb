//! The response to `$SYS.REQ.USER.INFO`.

use identity::{PermissionRules, ResponseRules, SubjectRules};
use serde::Serialize;
use sockets::OriginKind;
use wire::SubjectPermission;

use super::{Request, Shared};

#[derive(Debug, Serialize)]
pub struct UserInfo {
    user: String,
    account: String,
    account_name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    user_name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    permissions: Option<Permissions>,
    /// Nanoseconds until the login expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<i64>,
}

#[derive(Debug, Serialize)]
struct Permissions {
    publish: SubjectPermission,
    subscribe: SubjectPermission,
    #[serde(skip_serializing_if = "Option::is_none")]
    responses: Option<Responses>,
}

#[derive(Debug, Serialize)]
struct Responses {
    max: i64,
    /// Nanoseconds.
    ttl: i64,
}

/// Describes the requester. `None` unless it is a client that is still connected.
pub(super) fn info(shared: &Shared, request: &Request) -> Option<UserInfo> {
    if request.origin.kind != OriginKind::Client {
        return None;
    }
    let connection = shared.hub.router.connection(request.origin.connection)?;
    let login = connection.login.as_deref();
    Some(UserInfo {
        user: connection.user,
        account: request.account.name().to_owned(),
        account_name: request.account.tag(),
        user_name: login.map_or(String::new(), |login| login.name_tag.clone()),
        permissions: login
            .and_then(|login| login.permissions.rules())
            .map(permissions),
        expires: login.and_then(|login| login.expires_at_s).map(|at_s| {
            let at_ns = at_s.saturating_mul(1_000_000_000);
            at_ns.saturating_sub(monitor::now().0)
        }),
    })
}

fn permissions(rules: &PermissionRules) -> Permissions {
    Permissions {
        publish: subjects(&rules.publish),
        subscribe: subjects(&rules.subscribe),
        responses: rules.allow_responses.map(responses),
    }
}

fn subjects(rules: &SubjectRules) -> SubjectPermission {
    SubjectPermission {
        allow: rules.allow.clone().unwrap_or_default(),
        deny: rules.deny.clone(),
    }
}

fn responses(rules: ResponseRules) -> Responses {
    let rules = rules.with_defaults();
    Responses {
        max: rules.max_msgs,
        ttl: rules.expires_ns,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permissions_are_reported_as_configured() {
        let rules = PermissionRules {
            publish: SubjectRules {
                allow: Some(vec!["foo.>".into()]),
                deny: Vec::new(),
            },
            subscribe: SubjectRules::default(),
            allow_responses: Some(ResponseRules {
                max_msgs: 3,
                expires_ns: 5,
            }),
            has_private_inboxes: false,
            is_confined: false,
        };
        let actual = serde_json::to_value(permissions(&rules)).unwrap();
        let expected = serde_json::json!({
            "publish": {"allow": ["foo.>"]},
            "subscribe": {},
            "responses": {"max": 3, "ttl": 5},
        });
        assert_eq!(actual, expected);
    }
}

//! The kinds of system requests, and the filter that selects servers.

use monitor::statsz::ServerInfo;
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// Maximum size of a request's options, in bytes.
const MAX_BODY: usize = 64 * 1024;

/// The kind of a system request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// A monitoring page from each server that matches the filter.
    Server(ServerEndpoint),
    /// A command for this server only.
    Command(Command),
    /// A page from each server about the account named in the subject.
    Account(AccountEndpoint),
    /// A page from each server about the requester's account.
    OwnAccount(AccountEndpoint),
    /// Information about the requester, from the server it is connected to.
    User,
    /// The cluster-wide subscriber count, from the requester's server.
    ClusterSubscribers,
    /// Each server's own subscriber count.
    LocalSubscribers,
}

impl RequestKind {
    /// Whether the request has an effect even without a reply subject.
    pub fn needs_no_reply(self) -> bool {
        matches!(
            self,
            RequestKind::Command(_) | RequestKind::Server(ServerEndpoint::Statsz)
        )
    }

    /// Whether users of any account may send the request.
    pub fn is_user_request(self) -> bool {
        matches!(self, RequestKind::OwnAccount(_) | RequestKind::User)
    }

    /// Whether the request is slow, because it queries other servers, collects a profile or reads files.
    pub fn is_slow(self) -> bool {
        let is_slow_endpoint = matches!(
            self,
            RequestKind::Server(
                ServerEndpoint::Safez | ServerEndpoint::Profilez | ServerEndpoint::Accessz
            )
        );
        is_slow_endpoint || self == RequestKind::ClusterSubscribers
    }

    /// The account that a request is about: the one named in `$SYS.REQ.ACCOUNT.<name>.<service>`,
    /// or else the requester's.
    pub fn target_account(self, subject: &[u8], requester_account: &str) -> String {
        let RequestKind::Account(_) = self else {
            return requester_account.to_owned();
        };
        let name = subject
            .split(|byte| *byte == b'.')
            .nth(3)
            .unwrap_or_default();
        String::from_utf8_lossy(name).into_owned()
    }
}

/// Monitoring endpoints for a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerEndpoint {
    Idz,
    Statsz,
    Varz,
    Subsz,
    Connz,
    Routez,
    Gatewayz,
    Leafz,
    Accountz,
    Jsz,
    Healthz,
    Safez,
    Profilez,
    Expvarz,
    Ipqueuesz,
    Raftz,
    Diagz,
    Accessz,
}

impl ServerEndpoint {
    pub const ALL: &[(&str, ServerEndpoint)] = &[
        ("IDZ", ServerEndpoint::Idz),
        ("STATSZ", ServerEndpoint::Statsz),
        ("VARZ", ServerEndpoint::Varz),
        ("SUBSZ", ServerEndpoint::Subsz),
        ("CONNZ", ServerEndpoint::Connz),
        ("ROUTEZ", ServerEndpoint::Routez),
        ("GATEWAYZ", ServerEndpoint::Gatewayz),
        ("LEAFZ", ServerEndpoint::Leafz),
        ("ACCOUNTZ", ServerEndpoint::Accountz),
        ("JSZ", ServerEndpoint::Jsz),
        ("HEALTHZ", ServerEndpoint::Healthz),
        ("SAFEZ", ServerEndpoint::Safez),
        ("PROFILEZ", ServerEndpoint::Profilez),
        ("EXPVARZ", ServerEndpoint::Expvarz),
        ("IPQUEUESZ", ServerEndpoint::Ipqueuesz),
        ("RAFTZ", ServerEndpoint::Raftz),
        ("DIAGZ", ServerEndpoint::Diagz),
        ("ACCESSZ", ServerEndpoint::Accessz),
    ];
}

/// Control commands for a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    Reload,
    /// Closes one connection.
    Kick,
    /// Sends one client a lame duck notice.
    LameDuck,
}

impl Command {
    pub const ALL: &[(&str, Command)] = &[
        ("RELOAD", Command::Reload),
        ("KICK", Command::Kick),
        ("LDM", Command::LameDuck),
    ];
}

/// Monitoring endpoints for an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountEndpoint {
    Subsz,
    Connz,
    Leafz,
    Jsz,
    Info,
    Statz,
    Conns,
    /// Only for the requester's own account.
    Diagz,
}

impl AccountEndpoint {
    pub const ALL: &[(&str, AccountEndpoint)] = &[
        ("SUBSZ", AccountEndpoint::Subsz),
        ("CONNZ", AccountEndpoint::Connz),
        ("LEAFZ", AccountEndpoint::Leafz),
        ("JSZ", AccountEndpoint::Jsz),
        ("INFO", AccountEndpoint::Info),
        ("STATZ", AccountEndpoint::Statz),
        ("CONNS", AccountEndpoint::Conns),
    ];
}

/// Selects the servers that a request is for. An empty field matches every server.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Filter {
    server_name: String,
    cluster: String,
    host: String,
    /// Requires equal names instead of a substring match.
    exact_match: bool,
    /// The server must have all of these tags.
    tags: Vec<String>,
    domain: String,
}

impl Filter {
    pub fn accepts(&self, server: &ServerInfo) -> bool {
        let name_matches = |pattern: &str, actual: &str| match self.exact_match {
            _ if pattern.is_empty() => true,
            true => pattern == actual,
            false => actual.contains(pattern),
        };
        name_matches(&self.server_name, &server.name)
            && name_matches(&self.cluster, &server.cluster)
            && name_matches(&self.host, &server.host)
            && self.tags.iter().all(|tag| {
                let mut known = server.tags.iter();
                known.any(|known| known.eq_ignore_ascii_case(tag))
            })
            && (self.domain.is_empty() || self.domain == server.domain)
    }
}

/// The connection that a command targets.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ConnectionOptions {
    pub cid: u64,
}

/// Parses the options in a request's body. An empty body means defaults. So does `null`, for the
/// whole body or for one field, since Go encodes nil values that way.
pub fn options<T: Default + DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    if body.iter().all(u8::is_ascii_whitespace) {
        return Ok(T::default());
    }
    if body.len() > MAX_BODY {
        return Err(format!(
            "request of {} bytes is too long, the limit is {MAX_BODY}",
            body.len()
        ));
    }
    jetstream::json::pass_over(body).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server() -> ServerInfo {
        ServerInfo {
            name: "n1-east".into(),
            host: "10.0.0.1".into(),
            id: "NA".into(),
            cluster: "C1".into(),
            domain: "hub".into(),
            ver: String::new(),
            tags: vec!["az:1".into(), "ssd".into()],
            metadata: Default::default(),
            feature_flags: Default::default(),
            jetstream: true,
            flags: 1,
            seq: 1,
            time: Default::default(),
        }
    }

    #[test]
    fn a_filter_matches_by_substring_or_exactly() {
        let accepts = |body: &str| {
            options::<Filter>(body.as_bytes())
                .unwrap()
                .accepts(&server())
        };
        assert!(accepts(""));
        assert!(accepts("{}"));
        assert!(accepts("null"));
        assert!(accepts(r#"{"server_name":"east","cluster":"C"}"#));
        assert!(!accepts(r#"{"Server_Name":"west"}"#));
        assert!(!accepts(r#"{"server_name":"east","exact_match":true}"#));
        assert!(accepts(
            r#"{"server_name":"n1-east","exact_match":true,"sort":"cid"}"#
        ));
        assert!(!accepts(r#"{"cluster":"C2"}"#));
        assert!(accepts(r#"{"tags":["SSD","az:1"]}"#));
        assert!(!accepts(r#"{"tags":["ssd","az:2"]}"#));
        assert!(accepts(r#"{"domain":"hub","tags":null}"#));
        assert!(!accepts(r#"{"domain":"hu"}"#));
    }

    #[test]
    fn only_account_requests_take_the_account_from_the_subject() {
        let subject = b"$SYS.REQ.ACCOUNT.ORDERS.CONNZ";
        assert_eq!(
            RequestKind::Account(AccountEndpoint::Connz).target_account(subject, "A"),
            "ORDERS"
        );
        assert_eq!(
            RequestKind::OwnAccount(AccountEndpoint::Connz).target_account(subject, "A"),
            "A"
        );
        assert_eq!(
            RequestKind::Account(AccountEndpoint::Connz).target_account(b"short", "A"),
            ""
        );
    }

    #[test]
    fn a_malformed_body_is_an_error() {
        assert!(options::<Filter>(b"{\"sort\":").is_err());
        assert!(options::<Filter>(b"[]").is_err());
        assert!(
            options::<Filter>(&vec![b'['; MAX_BODY + 1])
                .unwrap_err()
                .contains("too long")
        );
    }
}

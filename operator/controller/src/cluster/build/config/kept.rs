//! Updates the statements of a stored configuration that must not wait for a restart. All of them can be reloaded.
//!
//! Each has a line of its own. No text of a user can look like such a line, because values and the names of overrides are quoted.

use serde_json::Value;

use crate::cluster::route_tls::CERTIFICATE_FILE;

const METADATA: &str = "server_metadata ";
const LOGINS: &str = "logins: ";
const TRUST: &str = "resolver_preload ";
const LEVEL_PIN: &str = "  max_feature_level: ";
const OVERRIDDEN_LEVEL_PIN: &str = "  \"max_feature_level\": ";
const PINS: &str = ", pinned_certs: ";
const HIDDEN: &str = "  no_advertise: ";
const REMOTES_START: &str = "  remotes: [";
const REMOTES_END: &str = "  ]";
const REMOTE_END: &str = "    }";

/// The text `stored` with the credentials, the membership, the addresses, the recovery and the level pin of `desired`.
/// It has no metadata.
pub fn refresh(stored: &str, desired: &str) -> String {
    let lines = stored.lines().filter(|line| !line.starts_with(METADATA));
    let mut text = Text(lines.map(str::to_owned).collect());
    let desired = Text(desired.lines().map(str::to_owned).collect());
    // The last of these is the gateway's login.
    for start in ["server_tags: ", "  routes: ", "  authorization { user: "] {
        text.replace(start, desired.line(start));
    }
    for (start, after) in [("token_issuers: ", TRUST), ("  recovery { ", "jetstream {")] {
        text.set(start, desired.line(start), after);
    }
    // The size of the store includes the archive.
    if text.line("    url: ") == desired.line("    url: ") {
        text.replace("  max_file_store: ", desired.line("  max_file_store: "));
        text.set(
            "    approve: ",
            desired.line("    approve: "),
            "  archive {",
        );
    }
    let logins = logins(&text, &desired);
    text.set(LOGINS, logins.as_deref(), TRUST);
    text.take_addresses(&desired);
    text.take_level_pin(&desired);
    text.take_pins(&desired);
    text.take_remotes(&desired);
    text.0.join("\n") + "\n"
}

/// The desired logins, without an anonymous one that may be safe only with the desired TLS options.
fn logins(stored: &Text, desired: &Text) -> Option<String> {
    let earlier = stored.logins();
    let is_anonymous = |entry: &Value| entry["anonymous"] == true;
    let may_rotate =
        earlier.iter().any(is_anonymous) && stored.listener_tls() == desired.listener_tls();
    let mut entries = desired.logins();
    entries.retain(|entry| !is_anonymous(entry) || may_rotate || earlier.contains(entry));
    (!entries.is_empty()).then(|| format!("{LOGINS}{}", Value::from(entries)))
}

struct Text(Vec<String>);

impl Text {
    fn position(&self, start: &str) -> Option<usize> {
        self.0.iter().position(|line| line.starts_with(start))
    }

    fn line(&self, start: &str) -> Option<&str> {
        Some(&self.0[self.position(start)?])
    }

    /// Replaces a statement if both texts have it.
    fn replace(&mut self, start: &str, line: Option<&str>) {
        if let Some((at, line)) = self.position(start).zip(line) {
            line.clone_into(&mut self.0[at]);
        }
    }

    /// Replaces or removes a statement, or adds it after another.
    fn set(&mut self, start: &str, line: Option<&str>, after: &str) {
        match (self.position(start), line, self.position(after)) {
            (Some(_), Some(_), _) => self.replace(start, line),
            (Some(at), None, _) => drop(self.0.remove(at)),
            (None, Some(line), Some(at)) => self.0.insert(at + 1, line.to_owned()),
            (None, ..) => {}
        }
    }

    fn logins(&self) -> Vec<Value> {
        let json = self.line(LOGINS).and_then(|line| line.strip_prefix(LOGINS));
        json.and_then(|json| serde_json::from_str(json).ok())
            .unwrap_or_default()
    }

    fn listener_tls(&self) -> Vec<&String> {
        let is_tls = |line: &&String| line.starts_with("tls {") || line.starts_with("  tls {");
        let lines = self.0.iter().filter(is_tls);
        lines.filter(|line| !line.contains(PINS)).collect()
    }

    /// Services do not wait for a restart, so neither does what a broker advertises to clients.
    fn take_addresses(&mut self, desired: &Text) {
        self.replace("client_advertise: ", desired.line("client_advertise: "));
        self.set(HIDDEN, desired.line(HIDDEN), "  routes: ");
        if let Some((own, theirs)) = self.websocket_address().zip(desired.websocket_address()) {
            self.0[own].clone_from(&desired.0[theirs]);
        }
    }

    /// The line of the WebSocket listener's address. Leafnodes and gateways have a statement of the same name.
    fn websocket_address(&self) -> Option<usize> {
        let start = self.position("websocket {")?;
        let mut lines = self.0[start..].iter();
        Some(start + lines.position(|line| line.starts_with("  advertise: "))?)
    }

    /// The operator's pin stays if an override replaces it, because that reaches this text only with a restart.
    fn take_level_pin(&mut self, desired: &Text) {
        if desired.line(OVERRIDDEN_LEVEL_PIN).is_none() {
            self.set(LEVEL_PIN, desired.line(LEVEL_PIN), "jetstream {");
        }
    }

    /// The pins are the last of the routes' TLS options.
    fn take_pins(&mut self, desired: &Text) {
        let path = crate::names::CONFIG_PATH;
        let start = format!("  tls {{ cert_file: \"{path}/{CERTIFICATE_FILE}\"");
        let own = self.line(&start).and_then(|line| line.rsplit_once(PINS));
        let theirs = desired.line(&start).and_then(|line| line.rsplit_once(PINS));
        let line = own
            .zip(theirs)
            .map(|((options, _), (_, pins))| format!("{options}{PINS}{pins}"));
        self.replace(&start, line.as_deref());
    }

    /// The lines of the leafnode remotes.
    fn remotes(&self) -> Option<std::ops::Range<usize>> {
        let first = self.position(REMOTES_START)? + 1;
        let count = self.0[first..]
            .iter()
            .position(|line| line == REMOTES_END)?;
        Some(first..first + count)
    }

    /// Takes the desired remotes. While the JetStream domain differs, it connects no further account.
    fn take_remotes(&mut self, desired: &Text) {
        let Some(own) = self.remotes() else {
            return;
        };
        let is_same_domain = self.line("  domain: ") == desired.line("  domain: ");
        let is_linked = |line: &String| {
            line.starts_with("      account: ") && self.0[own.clone()].contains(line)
        };
        let remotes = desired.0[desired.remotes().unwrap_or_default()]
            .split_inclusive(|line| line == REMOTE_END);
        let taken = remotes.filter(|remote| is_same_domain || remote.iter().any(is_linked));
        let taken: Vec<String> = taken.flatten().cloned().collect();
        self.0.splice(own, taken);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::draft;
    use super::*;
    use crate::cluster::build::tests::valid;

    fn with_logins(tls: &str, logins: &Value) -> String {
        format!("{TRUST}{{}}\n{LOGINS}{logins}\n{tls}\n")
    }

    #[test]
    fn an_unchanged_text_stays_as_it_is() {
        for name in ["minimal", "everything", "mqtt"] {
            let cluster = valid(name);
            let text = draft(&cluster, &cluster.pools[0], "shop-0");
            assert_eq!(refresh(&format!("{text}{METADATA}{{}}\n"), &text), text);
        }
    }

    #[test]
    fn membership_addresses_and_recovery_follow_and_other_options_stay() {
        let mut stored = valid("minimal");
        let mut desired = valid("everything");
        let text = |cluster: &crate::cluster::validate::ValidCluster| {
            draft(cluster, &cluster.pools[0], "shop-0")
        };
        let before = text(&stored);
        desired.recovery.fenced = vec!["a".repeat(16)];
        let pinned = |text: String| text.replace(&"0".repeat(64), &"1".repeat(64));
        let refreshed = refresh(&before, &pinned(text(&desired)));

        stored.recovery.fenced = vec!["a".repeat(16)];
        stored.spec.server_tags = desired.spec.server_tags.clone();
        let read = |text: &str| settings::Options {
            config_digest: Default::default(),
            ..crate::cluster::overrides::read(text).expect("it is valid")
        };
        let mut expected = read(&pinned(text(&stored)));
        expected.client_advertise = Some("shop-0.shop-servers.sales.svc:4222".to_owned());
        expected.cluster.no_advertise = true;
        assert_eq!(read(&refreshed), expected);
    }

    #[test]
    fn the_websocket_address_follows_and_the_gateway_address_stays() {
        let text = |websocket: &str, gateway: &str| {
            format!(
                "websocket {{\n  advertise: {websocket}\n}}\ngateway {{\n  advertise: {gateway}\n}}\n"
            )
        };
        assert_eq!(refresh(&text("a", "b"), &text("c", "d")), text("c", "b"));
    }

    #[test]
    fn the_level_pin_follows_but_stays_while_its_override_waits() {
        let free = "jetstream {\n}\n";
        let pinned = format!("jetstream {{\n{LEVEL_PIN}5\n}}\n");
        assert_eq!(refresh(free, &pinned), pinned);
        assert_eq!(refresh(&pinned, free), free);

        let mut cluster = valid("minimal");
        let pin = json!({"max_feature_level": 5});
        let overrides = &mut cluster.spec.config_overrides;
        overrides.insert("jetstream".to_owned(), pin);
        let overridden = draft(&cluster, &cluster.pools[0], "shop-0");
        assert_eq!(refresh(&pinned, &overridden), pinned);
    }

    #[test]
    fn an_anonymous_login_is_removed_at_once_but_not_granted() {
        let named = json!({"user": "a"});
        let guest = |key: &str| json!({"anonymous": true, "as": key});
        for (before, tls, after, expected) in [
            (json!([guest("1")]), "", json!([named]), json!([named])),
            (
                json!([named]),
                "",
                json!([named, guest("1")]),
                json!([named]),
            ),
            (
                json!([guest("1")]),
                "",
                json!([guest("2")]),
                json!([guest("2")]),
            ),
            (
                json!([guest("1")]),
                "tls { }",
                json!([guest("1")]),
                json!([guest("1")]),
            ),
            (
                json!([guest("1")]),
                "tls { }",
                json!([named, guest("2")]),
                json!([named]),
            ),
        ] {
            let refreshed = refresh(&with_logins("", &before), &with_logins(tls, &after));
            assert_eq!(refreshed, with_logins("", &expected));
        }
    }

    #[test]
    fn remotes_follow_but_no_account_is_linked_before_its_domain() {
        let text = |domain: &str, remotes: &[(&str, &str)]| {
            let remotes = remotes.iter().map(|(account, file)| {
                format!(
                    "    {{\n      account: {account}\n      credentials: {file}\n{REMOTE_END}\n"
                )
            });
            let remotes = remotes.collect::<Vec<_>>().concat();
            format!("{REMOTES_START}\n{remotes}{REMOTES_END}\n  domain: {domain}\n")
        };
        let stored = text("a", &[("A", "1"), ("B", "1")]);
        let desired = [("A", "2"), ("C", "1")];
        assert_eq!(refresh(&stored, &text("a", &desired)), text("a", &desired));
        assert_eq!(
            refresh(&stored, &text("b", &desired)),
            text("a", &desired[..1])
        );
        assert_eq!(refresh(&stored, "  domain: a\n"), text("a", &[]));
    }
}

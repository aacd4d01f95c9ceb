//! The `accountRef` or the `connection` of a converted resource.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::chart::{Capacity, DEFAULT_ACCOUNT};
use crate::output::set;
use crate::source::{Source, is_blank, object};
use crate::{Conversion, Severity, Target};

/// How a resource or a NACK Account reaches its servers.
const CONNECTION_FIELDS: [&str; 6] = ["servers", "creds", "nkey", "tls", "token", "user"];

/// A NACK Account's Secret, the field that names a key in it, and the field of `connection`.
const SECRET_FIELDS: [(&str, &str, &str); 5] = [
    ("creds", "file", "credsSecretRef"),
    ("nkey", "seed", "nkeySecretRef"),
    ("token", "token", "tokenSecretRef"),
    ("user", "user", "usernameSecretRef"),
    ("user", "password", "passwordSecretRef"),
];

/// Namespace and name of a NACK Account.
type Key = (String, String);

pub struct Placement<'a> {
    target: &'a Target,
    capacity: Capacity,
    connections: BTreeMap<Key, Value>,
    /// The names of Weir's Accounts.
    accounts: BTreeMap<Key, String>,
    /// The names of the Secrets made for logins in URLs, by namespace and login.
    secrets: BTreeMap<(String, String), String>,
}

impl<'a> Placement<'a> {
    pub fn new(target: &'a Target, capacity: Capacity) -> Placement<'a> {
        Placement {
            target,
            capacity,
            connections: BTreeMap::new(),
            accounts: BTreeMap::new(),
            secrets: BTreeMap::new(),
        }
    }

    pub fn add_account(&mut self, metadata: &Value, mut spec: Source, out: &mut Conversion) {
        let key = (text(&metadata["namespace"]), text(&metadata["name"]));
        // NACK finds Accounts by their resource names.
        spec.take("name");
        if !matches!(self.target, Target::Servers(_)) {
            self.account(key, out);
            forget_connection(&mut spec, out);
            return spec.report_rest(out);
        }
        let mut connection = object();
        for (group, field, target) in SECRET_FIELDS {
            if let Some(name) = spec
                .get(&format!("{group}.secret.name"))
                .as_str()
                .map(str::to_owned)
            {
                connection[target] =
                    json!({"name": name, "key": spec.take(&format!("{group}.{field}"))});
            }
        }
        for (group, ..) in SECRET_FIELDS {
            spec.take(&format!("{group}.secret.name"));
        }
        if let Some(name) = spec.text("tls.secret.name") {
            set(&mut connection, "tls.secretName", name);
            for (field, key) in [
                ("tls.ca", "ca.crt"),
                ("tls.cert", "tls.crt"),
                ("tls.key", "tls.key"),
            ] {
                if spec.text(field).is_some_and(|found| found != key) {
                    spec.note(
                        Severity::Lost,
                        field,
                        &format!("Weir reads the key {key}; add it to the Secret"),
                        out,
                    );
                }
            }
        }
        self.read_connection(metadata, &mut spec, &mut connection, out);
        self.connections.insert(key, connection);
        spec.report_rest(out);
    }

    /// The field to set, and its value. `None` after an error.
    pub fn place(
        &mut self,
        metadata: &Value,
        spec: &mut Source,
        out: &mut Conversion,
    ) -> Option<(&'static str, Value)> {
        let namespace = text(&metadata["namespace"]);
        let account = spec.text("account").map(|name| (namespace.clone(), name));
        let Target::Servers(fallback) = self.target else {
            forget_connection(spec, out);
            let name = self.account(account.unwrap_or_default(), out);
            return Some(("accountRef", refer(&name, &namespace, out)));
        };
        let connection = account.map_or(Some(object()), |key| self.connections.get(&key).cloned());
        let Some(mut connection) = connection else {
            spec.note(
                Severity::Error,
                "account",
                "this NACK Account is not among the files; add it",
                out,
            );
            return None;
        };
        self.read_connection(metadata, spec, &mut connection, out);
        if connection.get("servers").is_none() {
            if fallback.is_empty() {
                spec.note(
                    Severity::Error,
                    "servers",
                    "unset; pass the NACK controller's URL with --server",
                    out,
                );
                return None;
            }
            self.set_servers(metadata, fallback, &mut connection, out);
        }
        Some(("connection", connection))
    }

    fn read_connection(
        &mut self,
        metadata: &Value,
        spec: &mut Source,
        connection: &mut Value,
        out: &mut Conversion,
    ) {
        let urls = spec.take_as("servers", |urls| {
            serde_json::from_value::<Vec<String>>(urls.clone()).ok()
        });
        self.set_servers(metadata, &urls.unwrap_or_default(), connection, out);
        for field in ["creds", "nkey", "tls"] {
            spec.lose(
                field,
                "names files in NACK's pod; put them in a Secret and name it in connection",
                out,
            );
        }
        if spec.flag("tlsFirst") == Some(true) {
            spec.note(
                Severity::Lost,
                "tlsFirst",
                "connection cannot start with the TLS handshake",
                out,
            );
        }
    }

    /// Moves a login in the URLs to a Secret.
    fn set_servers(
        &mut self,
        metadata: &Value,
        urls: &[String],
        connection: &mut Value,
        out: &mut Conversion,
    ) {
        let mut servers = Vec::new();
        for url in urls.iter().flat_map(|urls| split_urls(urls)) {
            let (scheme, rest) = url.split_once("://").unwrap_or(("nats", url));
            let (login, address) = rest.rsplit_once('@').unwrap_or(("", rest));
            servers.push(format!("{scheme}://{address}"));
            if login.is_empty() {
                continue;
            }
            let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
            let entries = match login.split_once(':') {
                Some((user, password)) => {
                    vec![("username", decoded(user)), ("password", decoded(password))]
                }
                None => vec![("token", decoded(login))],
            };
            let known = self
                .secrets
                .entry((text(&metadata["namespace"]), login.to_owned()));
            let name = known.or_insert_with(|| {
                let name =
                    out.unused_name("Secret", &format!("{}-nats-login", text(&metadata["name"])));
                let mut secret = json!({"name": name});
                set(&mut secret, "namespace", metadata["namespace"].clone());
                out.add_secret(secret, entries.iter().cloned().collect());
                name
            });
            for (key, _) in entries {
                connection[format!("{key}SecretRef")] = json!({"name": name, "key": key});
            }
        }
        if !servers.is_empty() {
            connection["servers"] = servers.into();
        }
    }

    /// The Account for a NACK Account, or with the default key, for NACK's own login.
    fn account(&mut self, key: Key, out: &mut Conversion) -> String {
        if let Target::Account(name) = self.target {
            return name.clone();
        }
        if let Some(name) = self.accounts.get(&key) {
            return name.clone();
        }
        let mut wanted = if key.1.is_empty() {
            DEFAULT_ACCOUNT.to_owned()
        } else {
            key.1.clone()
        };
        if self.accounts.values().any(|name| *name == wanted) {
            wanted = format!("{}-{wanted}", key.0);
        }
        if out.find("Account", &wanted).is_none() {
            wanted = out.unused_name("Account", &wanted);
            let place = format!("Account {wanted}");
            let message = "created for NACK's resources; check jetstreamLimits and add Users, or name an existing Account with --account";
            out.note(Severity::Note, &place, message);
            let spec = json!({"jetstreamLimits": self.capacity.limits()});
            out.add(&place, "Account", out.metadata(&wanted), spec);
        }
        self.accounts.insert(key, wanted.clone());
        wanted
    }
}

/// NACK joins URLs with commas, so one entry may hold several. A comma in a password is not followed by a scheme.
fn split_urls(urls: &str) -> Vec<&str> {
    let parts: Vec<&str> = urls.split(',').map(str::trim).collect();
    match urls.contains('@') && !parts.iter().all(|part| part.contains("://")) {
        true => vec![urls],
        false => parts,
    }
}

/// A reference from a namespace to an Account, which is opened to that namespace.
fn refer(account: &str, namespace: &str, out: &mut Conversion) -> Value {
    let Some(home) = out.namespace.clone().filter(|home| home != namespace) else {
        return json!({"name": account});
    };
    match out.find("Account", account) {
        Some(found) => {
            let allowed = &mut found["spec"]["allowedNamespaces"];
            let mut names = allowed.as_array().cloned().unwrap_or_default();
            if !names.iter().any(|name| name == namespace) {
                names.push(namespace.into());
            }
            *allowed = names.into();
        }
        None => {
            let place = format!("Account {home}/{account}");
            let message = format!("must list {namespace} in allowedNamespaces");
            if !out
                .notes
                .iter()
                .any(|note| note.to_string().ends_with(&message))
            {
                out.note(Severity::Note, &place, &message);
            }
        }
    }
    json!({"name": account, "namespace": home})
}

fn forget_connection(spec: &mut Source, out: &mut Conversion) {
    let mut lost: Vec<&str> = CONNECTION_FIELDS
        .into_iter()
        .filter(|field| !is_blank(&spec.take(field)))
        .collect();
    lost.extend((spec.flag("tlsFirst") == Some(true)).then_some("tlsFirst"));
    if !lost.is_empty() {
        spec.note(
            Severity::Lost,
            &lost.join(", "),
            "the operator logs in to Accounts by itself; --keep-servers keeps the connection",
            out,
        );
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

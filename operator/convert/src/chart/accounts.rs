//! Accounts and users of `config.merge`, as Accounts, Users, the Cluster's `logins` and one Secret.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::config::{number, quantity, string, strings, unquoted};
use super::{Capacity, DEFAULT_ACCOUNT, permissions};
use crate::output::set;
use crate::source::{Source, is_blank, object, same};
use crate::{Conversion, Severity};

type Limit = (
    &'static [&'static str],
    &'static str,
    fn(&Value) -> Option<Value>,
);

const LIMITS: [Limit; 7] = [
    (
        &["limits.max_connections", "limits.max_conn"],
        "limits.connections",
        number,
    ),
    (
        &["limits.max_subscriptions", "limits.max_subs"],
        "limits.subscriptions",
        number,
    ),
    (
        &["limits.max_payload", "limits.max_pay"],
        "limits.maxPayload",
        quantity,
    ),
    (
        &[
            "jetstream.max_file",
            "jetstream.max_store",
            "jetstream.max_disk",
        ],
        "jetstreamLimits.fileStore",
        quantity,
    ),
    (
        &["jetstream.max_memory", "jetstream.max_mem"],
        "jetstreamLimits.memoryStore",
        quantity,
    ),
    (
        &["jetstream.max_streams"],
        "jetstreamLimits.streams",
        number,
    ),
    (
        &["jetstream.max_consumers"],
        "jetstreamLimits.consumers",
        number,
    ),
];

fn system_account(values: &Source) -> &str {
    let name = values.get("config.merge.system_account").as_str();
    name.filter(|name| !name.is_empty()).unwrap_or("$SYS")
}

/// Whether `accounts` leaves the global account open: it has only the system account, or no users.
fn accounts_are_open(values: &Source) -> bool {
    let may_name_users = |key: &String| {
        let key = key.to_ascii_lowercase();
        key == "users" || key.contains("include")
    };
    let has_no_users = |account: &Value| {
        account
            .as_object()
            .is_some_and(|fields| !fields.keys().any(may_name_users))
    };
    values
        .get("config.merge.accounts")
        .as_object()
        .is_some_and(|accounts| {
            accounts.keys().all(|name| name == system_account(values))
                || accounts.values().all(has_no_users)
        })
}

/// Whether the servers certainly let in clients without credentials.
pub fn is_open(values: &Source) -> bool {
    let may_authenticate = |key: &String| {
        if key == "accounts" || key == "system_account" {
            return !accounts_are_open(values);
        }
        let key = key.to_ascii_lowercase();
        [
            "auth", "account", "operator", "resolver", "trusted", "include",
        ]
        .iter()
        .any(|word| key.contains(word))
    };
    let options = values.get("config.merge").as_object();
    let hidden = [
        "config.patch",
        "configMap.merge",
        "configMap.patch",
        "container.patch",
        "container.merge.args",
        "container.merge.command",
        "config.nats.tls.merge",
    ];
    let listeners =
        ["websocket", "mqtt", "leafnodes"].map(|name| format!("config.{name}.merge.authorization"));
    !options.is_some_and(|options| options.keys().any(may_authenticate))
        && values.get("auth.enabled") != true
        && values.get("config.resolver.enabled") != true
        && hidden
            .into_iter()
            .chain(listeners.iter().map(String::as_str))
            .all(|path| is_blank(values.get(path)))
}

struct Tenants<'a> {
    out: &'a mut Conversion,
    secret_name: String,
    secrets: Value,
    environment: Value,
    used_variables: BTreeSet<String>,
    /// Resource names, by name in the configuration.
    accounts: BTreeMap<String, String>,
    no_auth_user: Option<String>,
    logins: Vec<Value>,
}

/// Returns the Cluster's `logins`. `capacity` is `None` without JetStream.
pub fn convert(
    values: &mut Source,
    cluster: &str,
    capacity: Option<Capacity>,
    is_open: bool,
    out: &mut Conversion,
) -> Vec<Value> {
    let mut tenants = Tenants {
        secret_name: out.unused_name("Secret", &format!("{cluster}-logins")),
        out,
        secrets: object(),
        environment: values.get("container.env").clone(),
        used_variables: BTreeSet::new(),
        accounts: BTreeMap::new(),
        no_auth_user: values.text("config.merge.no_auth_user"),
        logins: Vec::new(),
    };
    let system = system_account(values).to_owned();
    values.text("config.merge.system_account");
    let (system, accounts): (Vec<_>, Vec<_>) = values
        .entries("config.merge.accounts")
        .into_iter()
        .partition(|(name, _)| *name == system);
    for (_, account) in system {
        account.note(
            Severity::Lost,
            "",
            "the operator runs the system account; kubectl weir creds logs in to it",
            tenants.out,
        );
    }
    let mut authorization = values.part("config.merge.authorization");
    if is_open || accounts.is_empty() || !is_blank(authorization.whole()) {
        tenants.global(&mut authorization, capacity, is_open);
    }
    authorization.report_rest(tenants.out);
    for (name, _) in &accounts {
        let resource = tenants.out.unused_name("Account", name);
        tenants.accounts.insert(name.clone(), resource);
    }
    for (name, mut account) in accounts {
        tenants.account(&name, &mut account, capacity);
        account.report_rest(tenants.out);
    }
    let Tenants {
        out,
        secrets,
        logins,
        ..
    } = tenants;
    if tenants.no_auth_user.is_some() {
        values.note(
            Severity::Lost,
            "config.merge.no_auth_user",
            "names no converted user",
            out,
        );
    }
    if logins.is_empty() {
        let message = "no login could be derived, so the Cluster refuses all present clients, also those without credentials; \
                       if the servers accept those, add an anonymous entry to logins";
        values.note(Severity::Lost, "config", message, out);
    }
    for (name, variable) in values.entries("container.env") {
        if !tenants.used_variables.contains(&name) {
            variable.note(
                Severity::Lost,
                "",
                "add it to podTemplate.env if a broker needs it",
                out,
            );
        }
    }
    if !is_blank(&secrets) {
        out.add_secret(out.metadata(&tenants.secret_name), secrets);
    }
    logins
}

impl Tenants<'_> {
    /// The global account, and the logins of `authorization`.
    fn global(&mut self, authorization: &mut Source, capacity: Option<Capacity>, is_open: bool) {
        let name = self.out.unused_name("Account", DEFAULT_ACCOUNT);
        let mut spec = object();
        set(&mut spec, "jetstreamLimits", capacity.map(Capacity::limits));
        self.add_account(&name, authorization, spec);
        if ["user", "username", "token"]
            .iter()
            .any(|field| !authorization.get(field).is_null())
        {
            self.user(&name, authorization);
        }
        if is_open {
            let login = json!({"anonymous": true});
            self.add_user(
                &authorization.place,
                &name,
                "anonymous",
                object(),
                vec![login],
            );
            let message = "unset, so the Cluster accepts clients without credentials too; remove that entry of logins to require them";
            authorization.note(Severity::Note, "", message, self.out);
        }
    }

    fn account(&mut self, name: &str, account: &mut Source, capacity: Option<Capacity>) {
        let mut spec = json!({"displayName": name});
        let switch = account.take_as("jetstream", |value| match value.as_str() {
            Some("enabled" | "enable") => Some(true),
            Some("disabled" | "disable") => Some(false),
            _ => value.as_bool(),
        });
        if switch.unwrap_or(account.get("jetstream").is_object()) {
            set(&mut spec, "jetstreamLimits", capacity.map(Capacity::limits));
        }
        for (names, field, read) in LIMITS {
            set(
                &mut spec,
                field,
                account.take_as(account.spelling(names), read),
            );
        }
        for (field, translate) in [
            (
                "exports",
                Self::export as fn(&Self, &mut Source) -> Option<Value>,
            ),
            ("imports", Self::import),
        ] {
            let mut converted = Vec::new();
            for mut item in account.items(field) {
                match translate(self, &mut item) {
                    Some(found) => {
                        converted.push(found);
                        item.report_rest(self.out);
                    }
                    None => item.note(
                        Severity::Lost,
                        "",
                        "has a variable, or names an account that is not converted",
                        self.out,
                    ),
                }
            }
            set(&mut spec, field, same(converted.into()));
        }
        let mut mappings = Vec::new();
        for (subject, destination) in account.entries("mappings") {
            match string(destination.whole()) {
                Some(to) => {
                    mappings.push(json!({"subject": subject, "destinations": [{"subject": to}]}))
                }
                None => destination.report_rest(self.out),
            }
        }
        set(&mut spec, "mappings", same(mappings.into()));
        self.add_account(&self.accounts[name].clone(), account, spec);
    }

    /// With the `default_permissions` and the `users` of a block.
    fn add_account(&mut self, name: &str, block: &mut Source, mut spec: Value) {
        let field = block.spelling(&["default_permissions", "default_permission", "permissions"]);
        set(
            &mut spec,
            "defaultPermissions",
            block.take_as(field, permissions::convert),
        );
        self.out
            .add(&block.place, "Account", self.out.metadata(name), spec);
        if !is_blank(block.get(field)) {
            return block.lose(
                "users",
                &format!("left out, because {field} cannot be converted"),
                self.out,
            );
        }
        for mut user in block.items("users") {
            if self.user(name, &mut user) {
                user.report_rest(self.out);
            }
        }
    }

    fn export(&self, item: &mut Source) -> Option<Value> {
        let field = item.spelling(&["stream", "service"]);
        let mut export = json!({"type": type_of(field), "subject": item.take_as(field, string)?});
        if !is_blank(item.get("accounts")) {
            let names = item.take_as("accounts", strings)?;
            let importer = |name: &Value| {
                Some(json!({"accountRef": {"name": self.accounts.get(name.as_str()?)?}}))
            };
            export["importers"] = names
                .as_array()?
                .iter()
                .map(importer)
                .collect::<Option<_>>()?;
        }
        Some(export)
    }

    fn import(&self, item: &mut Source) -> Option<Value> {
        let field = item.spelling(&["stream", "service"]);
        let account = self
            .accounts
            .get(&item.text(&format!("{field}.account"))?)?;
        let subject = item.take_as(&format!("{field}.subject"), string)?;
        let mut import =
            json!({"type": type_of(field), "subject": subject, "accountRef": {"name": account}});
        let prefixed = item
            .text("prefix")
            .zip(subject.as_str())
            .map(|(prefix, subject)| format!("{prefix}.{subject}"));
        set(&mut import, "localSubject", item.text("to").or(prefixed));
        Some(import)
    }

    /// Returns whether the user is converted. If not, it says so.
    fn user(&mut self, account: &str, user: &mut Source) -> bool {
        let converted = self.try_user(account, user);
        if let Err(reason) = converted {
            user.note(
                Severity::Lost,
                "",
                &format!("this user is left out: {reason}"),
                self.out,
            );
        }
        converted.is_ok()
    }

    fn try_user(&mut self, account: &str, user: &mut Source) -> Result<(), &'static str> {
        let mut spec = object();
        let field = user.spelling(&["permissions", "permission", "authorization"]);
        if !is_blank(user.get(field))
            || user
                .get(field)
                .as_object()
                .is_some_and(|rules| !rules.is_empty())
        {
            spec["permissions"] = user
                .take_as(field, permissions::convert)
                .ok_or("its permissions cannot be converted")?;
        }
        let field = user.spelling(&["allowed_connection_types", "connection_types", "clients"]);
        if !is_blank(user.get(field)) {
            let types = user
                .take_as(field, strings)
                .ok_or("its connection types cannot be converted")?;
            let types = types
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str);
            set(
                &mut spec,
                "limits.allowedConnectionTypes",
                types.map(str::to_ascii_uppercase).collect::<Vec<_>>(),
            );
        }
        let username = user.take_as(user.spelling(&["user", "username"]), string);
        let username = username.as_ref().and_then(Value::as_str);
        let password = user.spelling(&["password", "pass"]);
        let mut logins = Vec::new();
        let wanted = if let Some(username) = username {
            if !is_blank(user.get(password)) {
                let secret = self.secret(user, password, username);
                logins.push(json!({"username": username, "passwordSecretRef": secret}));
            }
            username
        } else if let Some(key) = user.take_as("nkey", string) {
            logins.push(json!({"nkey": key}));
            "nkey"
        } else if !is_blank(user.get("token")) {
            logins.push(json!({"tokenSecretRef": self.secret(user, "token", "token")}));
            "token"
        } else {
            return Err("it has no literal name, NKey or token");
        };
        if self
            .no_auth_user
            .take_if(|name| Some(name.as_str()) == username)
            .is_some()
        {
            logins.push(json!({"anonymous": true}));
        }
        if logins.is_empty() {
            return Err("it has no password, and Weir maps no certificates to Users");
        }
        self.add_user(&user.place, account, wanted, spec, logins);
        Ok(())
    }

    fn add_user(
        &mut self,
        place: &str,
        account: &str,
        wanted: &str,
        mut spec: Value,
        logins: Vec<Value>,
    ) {
        // Its Secret has its name, which must not be that of a Secret that the application has.
        let name = self.out.unused_name("User", &format!("{account}-{wanted}"));
        (spec["accountRef"], spec["authMethod"]) = (json!({"name": account}), "Password".into());
        if self.out.add(place, "User", self.out.metadata(&name), spec) {
            for mut login in logins {
                login["userRef"] = json!({"name": name});
                self.logins.push(login);
            }
        }
    }

    /// A reference to a password or token: the Secret that its variable comes from, or a new key of the one made here.
    fn secret(&mut self, user: &mut Source, field: &str, wanted: &str) -> Value {
        let mut value = user.take(field);
        if let Some(inside) = value.as_str().and_then(unquoted).map(str::to_owned) {
            // A bcrypt hash starts with a dollar sign too.
            value = match inside.strip_prefix('$').filter(|name| !name.contains('$')) {
                Some(name) => {
                    self.used_variables.insert(name.to_owned());
                    self.environment[name].clone()
                }
                None => inside.trim_matches('"').into(),
            };
        }
        if let Some(from) = value.pointer("/valueFrom/secretKeyRef") {
            return json!({"name": from["name"], "key": from["key"]});
        }
        let key = self.out.unused_name("key", wanted);
        match value.get("value").unwrap_or(&value) {
            Value::String(text) => self.secrets[&key] = text.as_str().into(),
            _ => {
                let message = format!(
                    "its value is not a string in these files; put it in the key {key} of Secret {}",
                    self.secret_name
                );
                user.note(Severity::Lost, field, &message, self.out);
            }
        }
        json!({"name": self.secret_name, "key": key})
    }
}

fn type_of(field: &str) -> &'static str {
    if field == "service" {
        "Service"
    } else {
        "Stream"
    }
}

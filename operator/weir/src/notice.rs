//! The messages that `weir up` prints.

use std::path::Path;

use api::status::{DELIVERY_BLOCKED, MQTT_AVAILABLE};
use api::user::AuthMethod;
use api::{Resource, ResourceId, User};
use kube::ResourceExt as _;
use reconcile::{Directory, Entry, KeyStore, Outcome, Report, ResourceSet, Status, account_id};

use crate::brokers::Layout;
use crate::watch::REMOVAL_DELAY;

/// Commands of the `nats` CLI for the default account, which has no streams yet.
const FIRST_STEPS: [&str; 3] = [
    "stream add DEMO --subjects 'demo.>' --defaults",
    "pub demo.hello world",
    "stream get DEMO 1",
];

/// The error code with which a single broker refuses replicas.
const NOT_CLUSTERED: &str = "(10074)";

/// The error with which a cluster refuses more replicas than it has servers.
const TOO_FEW_SERVERS: &str = "(10005)";

/// Where to connect, with which credentials, and what to try.
pub fn welcome(
    layout: &Layout<'_>,
    console: Option<&str>,
    keys: &Directory,
    system: &Path,
    (set, report): (&ResourceSet, &Report),
    is_default: bool,
) -> String {
    let servers = layout.client_urls().join(",");
    let mut text = format!(
        "\nweir is up: {} broker{}\n  connect to   {servers}\n  monitoring   {}/metrics\n",
        layout.replicas,
        if layout.replicas == 1 { "" } else { "s" },
        layout.monitor_url(),
    );
    if let Some(url) = console {
        text.push_str(&format!("  console      {url}\n"));
    }
    let mqtt = layout.mqtt_urls();
    if !mqtt.is_empty() {
        text.push_str(&format!("  mqtt         {}\n", mqtt.join(",")));
    }
    let users = set.iter().filter_map(|resource| match resource {
        Resource::User(user)
            if !user.labels().contains_key(api::bridge::LABEL)
                && !user.spec.auth_method.is_token() =>
        {
            Some((resource.id(), user.spec.auth_method))
        }
        _ => None,
    });
    let users: Vec<(String, AuthMethod, String)> = users
        .map(|(id, method)| (id.name.clone(), method, keys.place(&entry(id, method))))
        .collect();
    if !users.is_empty() {
        text.push_str("  credentials\n");
    }
    for (name, _, place) in &users {
        text.push_str(&format!("    {name:<12} {place}\n"));
    }
    let mut with_creds = users.iter().filter(|user| user.1 == AuthMethod::Jwt);
    text.push_str("  try\n");
    let nats = |creds: &str| format!("    nats --server {servers} --creds {}", shell_word(creds));
    if let Some((_, _, creds)) = with_creds.next() {
        let commands: &[&str] = if is_default {
            &FIRST_STEPS
        } else {
            &["stream ls", "account info"]
        };
        text.extend(
            commands
                .iter()
                .map(|command| format!("{} {command}\n", nats(creds))),
        );
    }
    text += &(nats(&system.display().to_string()) + " server list\n");
    let mut devices = devices(set);
    let login = devices.find_map(|(id, user)| mqtt_login(id, user, keys, report));
    if let Some((port, (login, filter))) = layout.mqtt_port.zip(login) {
        text += &format!("    mosquitto_sub -h 127.0.0.1 -p {port} {login} -t {filter} -v\n");
    }
    text
}

/// The Users that MQTT clients can log in as.
fn devices(set: &ResourceSet) -> impl Iterator<Item = (ResourceId, &User)> {
    set.iter().filter_map(|resource| match resource {
        Resource::User(user)
            if matches!(
                user.spec.auth_method,
                AuthMethod::Password | AuthMethod::Bearer
            ) =>
        {
            Some((resource.id(), &**user))
        }
        _ => None,
    })
}

/// Flags with a User's credentials, which read the password from its file, and a topic filter that it may subscribe to.
fn mqtt_login(
    id: ResourceId,
    user: &User,
    keys: &Directory,
    report: &Report,
) -> Option<(String, String)> {
    let outcome = report.outcomes.iter().find(|outcome| outcome.id == id)?;
    let Status::User(status) = &outcome.status else {
        return None;
    };
    let file = shell_word(&keys.place(&entry(id, user.spec.auth_method)));
    let reader = match user.spec.auth_method {
        AuthMethod::Password => "grep ^SU",
        _ => "cat",
    };
    let login = format!(
        "-u {} -P \"$({reader} {file})\"",
        status.account_key.as_ref()?
    );
    let permissions = user.spec.permissions.as_ref();
    let allowed = permissions.and_then(|it| it.subscribe.as_ref()?.allow.as_ref()?.last());
    let subject = allowed
        .and_then(|rule| rule.split(' ').next())
        .unwrap_or(">");
    let levels: Vec<&str> = subject
        .split('.')
        .map(|token| match token {
            "*" => "+",
            ">" => "#",
            token => token,
        })
        .collect();
    Some((login, shell_word(&levels.join("/"))))
}

/// Why MQTT does not work in Accounts that have a User with a password.
pub fn mqtt_notes(set: &ResourceSet, report: &Report) -> Vec<String> {
    let has_device = |account: &ResourceId| {
        devices(set).any(|(id, user)| {
            user.spec.auth_method == AuthMethod::Password
                && account_id(&id.namespace, &user.spec.account_ref) == *account
        })
    };
    let notes = report.outcomes.iter().filter_map(|outcome| {
        let mut conditions = outcome.sync().conditions.iter();
        let found =
            conditions.find(|found| found.type_ == MQTT_AVAILABLE && found.status == "False")?;
        has_device(&outcome.id).then(|| format!("{}: {}", outcome.id, found.message))
    });
    notes.collect()
}

/// Why Consumers cannot copy dead letters.
pub fn dead_letter_notes(report: &Report) -> Vec<String> {
    let notes = report.outcomes.iter().filter_map(|outcome| {
        let Status::Consumer(status) = &outcome.status else {
            return None;
        };
        Some(format!(
            "{}: {}",
            outcome.id,
            status.dead_letter.as_ref()?.error.as_ref()?
        ))
    });
    notes.collect()
}

/// Blocked keys, held-back delivery, manual pauses and incomplete policies of ready resources.
pub fn scheduling_notes(report: &Report) -> Vec<String> {
    let types = [
        DELIVERY_BLOCKED,
        api::status::MANUALLY_PAUSED,
        api::status::POLICY_INCOMPLETE,
    ];
    let mut notes = Vec::new();
    for outcome in report.outcomes.iter().filter(|it| it.error.is_none()) {
        for found in &outcome.sync().conditions {
            if types.contains(&found.type_.as_str()) && found.status == "True" {
                notes.push(format!("{}: {}", outcome.id, found.message));
            }
        }
    }
    notes
}

/// Quotes a path for a command that is pasted into a shell.
fn shell_word(text: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "/._-".contains(letter);
    match text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', "'\\''")),
    }
}

/// The notes that have not been printed yet.
pub fn notes(notes: &[String], printed: &[String]) -> String {
    let new = notes.iter().filter(|note| !printed.contains(note));
    new.map(|note| format!("note: {note}\n")).collect()
}

/// Announces a change that waits in case a file is only partly saved.
pub fn delayed(removed: &[ResourceId]) -> String {
    let action = match removed {
        [] => "a manifest looks truncated; applying it".to_owned(),
        [only] => format!("removing {only}"),
        [first, others @ ..] => format!("removing {first} and {} more", others.len()),
    };
    format!("{action} in {REMOVAL_DELAY:?} unless the files change again\n")
}

/// Where a user's credentials are.
fn entry(user: ResourceId, method: AuthMethod) -> Entry {
    let ResourceId {
        namespace, name, ..
    } = user;
    match method {
        AuthMethod::Jwt | AuthMethod::Password => Entry::UserCreds { namespace, name },
        AuthMethod::NKey | AuthMethod::Bearer | AuthMethod::ServiceAccount | AuthMethod::Oidc => {
            Entry::UserToken { namespace, name }
        }
    }
}

/// The changes of a pass, one per line.
pub fn changes(report: &Report) -> String {
    let lines = report.changed().map(|(id, action)| {
        let action = format!("{action:?}").to_lowercase();
        format!("  {action:<10} {id}\n")
    });
    let gone = report.outcomes.iter().filter(|outcome| outcome.is_gone);
    let skipped = gone.filter_map(|it| {
        Some(format!(
            "  {:<10} {}: {}\n",
            "skipped",
            it.id,
            it.error.as_ref()?
        ))
    });
    lines.chain(skipped).collect()
}

/// The resources that do not match the files, with the reasons.
pub fn failures(report: &Report) -> String {
    let failed = report
        .outcomes
        .iter()
        .filter(|outcome| !outcome.is_synced());
    let unenforced = report.unenforced.iter();
    let unenforced =
        unenforced.map(|what| format!("  revocations or restrictions pending: {what}\n"));
    failed.map(failure).chain(unenforced).collect()
}

/// Whether something waits for servers that may still join.
pub fn lacks_servers(report: &Report) -> bool {
    let mut errors = report
        .outcomes
        .iter()
        .filter_map(|outcome| outcome.error.as_deref());
    errors.any(|error| error.contains(TOO_FEW_SERVERS))
}

fn failure(outcome: &Outcome) -> String {
    let reason = outcome.error.as_deref().unwrap_or("not reconciled yet");
    let mut text = format!("  {}: {reason}\n", outcome.id);
    if reason.contains(NOT_CLUSTERED) {
        text.push_str("    a standalone broker cannot replicate; use --replicas 3, or set replicas: 1 in the resource\n");
    }
    for difference in outcome.diff() {
        text.push_str(&format!("    {difference}\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_can_be_pasted_into_a_shell() {
        assert_eq!(shell_word("/a/b-c.creds"), "/a/b-c.creds");
        assert_eq!(shell_word("/it's a/b"), r"'/it'\''s a/b'");
    }
}

//! The text output of `weir access`. Pure.

use std::collections::BTreeSet;

use diagnostics::access::Configuration;
use identity::jwt::{AccountClaims, UserClaims};
use k8s_openapi::jiff::Timestamp;

use super::reach::{Reach, Replies, StreamKind, StreamReach, Ways};
use super::rollout::{Broker, Rollout, Standing, Version};
use crate::table::table;

pub fn user(user: &UserClaims, account: Option<&AccountClaims>, standing: &Standing) -> String {
    let login = match standing {
        Standing::Valid { expires_at: None } => "valid".to_owned(),
        Standing::Valid {
            expires_at: Some(end_s),
        } => format!("valid until {}", time(*end_s)),
        Standing::Expired => "expired".to_owned(),
        Standing::Revoked => "revoked".to_owned(),
        Standing::Refused { reason } => format!("refused: {reason}"),
    };
    let mut text = format!("User:     {} ({})\n", user.name, user.subject);
    if let Some(account) = account {
        text += &format!("Account:  {} ({})\n", account.name, account.subject);
    }
    text + &format!("Login:    {login}\n\n")
}

pub fn reach(reach: &Reach) -> String {
    let mut rows = Vec::new();
    add_ways(&mut rows, "subjects", "publish", &reach.publish);
    add_ways(&mut rows, "subjects", "subscribe", &reach.subscribe);
    for (name, stream) in &reach.streams {
        add_stream(&mut rows, name, stream);
    }
    for it in &reach.imports {
        let object = format!("import from {}", it.import.account);
        let access = if it.import.is_service {
            "request"
        } else {
            "subscribe"
        };
        add_ways(&mut rows, &object, access, &it.reach);
    }
    let mut text = table("", ["OBJECT", "ACCESS", "EXTENT"], &rows) + "\n";
    text += &replies(&reach.replies);
    for note in &reach.notes {
        text += &format!("{note}\n");
    }
    text + "\n"
}

fn add_stream(rows: &mut Vec<[String; 3]>, name: &str, stream: &StreamReach) {
    let short = name.split_once('_').map_or(name, |(_, short)| short);
    let object = match stream.kind {
        StreamKind::Stream => format!("stream {name}"),
        StreamKind::Bucket => format!("bucket {short}"),
        StreamKind::ObjectStore => format!("object store {short}"),
    };
    add_ways(rows, &object, "write", &stream.write);
    add_ways(rows, &object, "read", &stream.read);
    add_ways(rows, &object, "watch", &stream.watch);
    if !stream.operations.is_empty() {
        rows.push([
            object,
            "administer".to_owned(),
            stream.operations.join(", "),
        ]);
    }
    for (consumer, operations) in &stream.consumers {
        let object = format!("consumer {name}/{consumer}");
        rows.push([object, "use".to_owned(), operations.join(", ")]);
    }
}

fn add_ways(rows: &mut Vec<[String; 3]>, object: &str, access: &str, ways: &Ways) {
    let list = |subjects: &BTreeSet<String>| match subjects.contains(">") {
        true => "all".to_owned(),
        false => Vec::from_iter(subjects.iter().map(String::as_str)).join(", "),
    };
    for way in &ways.0 {
        let mut extent = list(&way.scope.subjects);
        if !way.scope.except.is_empty() {
            extent += &format!(" except {}", list(&way.scope.except));
        }
        if let Some(via) = &way.via {
            extent += &format!(" (via {via})");
        }
        rows.push([object.to_owned(), access.to_owned(), extent]);
    }
}

fn replies(replies: &Replies) -> String {
    let mut text = match replies.are_private {
        true => "Its replies are private, except from unrestricted users and those that learn its inbox.\n",
        false => "Its replies on _INBOX are not private: any user that may subscribe to _INBOX.> reads them.\n",
    }
    .to_owned();
    if let Some(prefix) = &replies.prefix {
        text += &format!("Its own inbox prefix is {prefix}.\n");
    }
    if let Some(via) = replies.reads_others_via {
        text += &format!("It can read the replies to other users, via {via}.\n");
    }
    text
}

pub fn rollout(rollout: &Rollout) -> String {
    let rows: Vec<[String; 5]> = rollout.brokers.iter().map(broker).collect();
    let head = ["BROKER", "APPLIED", "ACCOUNT", "CONFIGURATION", "LOGIN"];
    let mut text = table("", head, &rows);
    for broker in &rollout.brokers {
        let name = &broker.name;
        match &broker.state {
            None => {
                text += &format!(
                    "{name} may still admit withdrawn access, and streams that only it holds are not listed.\n"
                );
            }
            Some(state) if state.unsaved_accounts > 0 => {
                text += &format!("{name} has changes that it could not store yet; see its log.\n");
            }
            Some(_) => {}
        }
    }
    for problem in &rollout.problems {
        text += &format!("{problem}\n");
    }
    text
}

fn broker(broker: &Broker) -> [String; 5] {
    let name = broker.name.as_str();
    let Some(state) = &broker.state else {
        return [name, "unknown", "no response", "", ""].map(str::to_owned);
    };
    let version = match state.account {
        Version::Current => "newest JWT",
        Version::Absent => "deleted or unknown",
        Version::Configured => "in its configuration",
        Version::NotFetched => "not fetched yet",
        Version::Installing => "being installed",
        Version::Outdated => "older JWT",
        Version::NotDeleted => "not deleted",
        Version::Conflicting => "one of several JWTs of the same second",
        Version::Missing => "deleted or missing, unlike on others",
    };
    let account = match state.issued_at {
        Some(at_s) => format!("{version} ({})", time(at_s)),
        None => version.to_owned(),
    };
    let configuration = match state.configuration {
        Configuration::Current => "current",
        Configuration::Outdated => "not reloaded",
        Configuration::Unreadable => "invalid file",
    };
    let login = match state.admits {
        Some(true) => "admitted",
        Some(false) => "refused",
        None => "",
    };
    let applied = if broker.is_applied { "yes" } else { "no" };
    [name, applied, account.as_str(), configuration, login].map(str::to_owned)
}

fn time(at_s: i64) -> String {
    Timestamp::from_second(at_s).map_or_else(|_| at_s.to_string(), |time| time.to_string())
}

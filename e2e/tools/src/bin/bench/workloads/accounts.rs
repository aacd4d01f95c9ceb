//! Work for one account beside many others.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use nkeys::KeyPair;
use serde_json::{Value, json};

use super::several;
use crate::deployment::{API_WINDOW, create_streams};
use crate::figures::{CPU, Figures, Metric};
use crate::measure::{come_to_rest, cost, cpu_seconds, for_a_round, idle, memory, repeat, settle};
use crate::row::Round;
use crate::server::{LAZY, Server, Setup};
use crate::target::Target;
use crate::{Outcome, ensure};

/// The configuration of an account with one user of the same name.
fn account(name: &str, options: &str) -> String {
    format!("{name} {{ users: [{{ user: {name}, password: {name} }}], {options} }}\n")
}

/// Starts a server with the JetStream accounts `a0`, `a1` and so on.
fn start(target: &Target, count: usize) -> Outcome<[Server; 1]> {
    let accounts: String = (0..count)
        .map(|it| account(&format!("a{it}"), "jetstream: enabled"))
        .collect();
    let setup = Setup::jetstream(LAZY).with(&format!("accounts {{\n{accounts}}}"));
    let servers = [Server::start(target, setup)?];
    settle(&servers)?;
    Ok(servers)
}

fn create_first_streams(server: &Server, accounts: usize) -> Outcome<usize> {
    (0..accounts)
        .map(|it| create_streams(&mut server.requester_as(&format!("a{it}"))?, 1, 1))
        .sum()
}

/// An operation logs in to an account and creates its first stream.
pub fn first_stream(target: &Target, count: usize) -> Outcome<Figures> {
    let servers = start(target, count)?;
    cost(&servers, || create_first_streams(&servers[0], count))?.with_memory(&servers)
}

/// An operation is `$JS.API.INFO`. Every account has one stream.
pub fn info(target: &Target, count: usize) -> Outcome<Round> {
    let servers = start(target, count)?;
    create_first_streams(&servers[0], count)?;
    let mut client = servers[0].requester_as("a0")?;
    come_to_rest(target);
    Ok(Box::new(move |target| {
        settle(&servers)?;
        let idle = idle(target, &servers)?;
        let info = cost(&servers, || {
            client.pipeline(for_a_round(target), API_WINDOW, |client, _| {
                client.queue_request("$JS.API.INFO", b"")
            })
        })?;
        let jsz = repeat(target, &servers, |_| {
            let listed = servers[0]
                .monitor("/jsz?accounts=1&streams=1")?
                .matches("\"T0\"")
                .count();
            ensure(listed == count, || {
                format!("/jsz lists {listed} of {count} streams")
            })?;
            Ok(count)
        })?;
        let jsz = (Metric::Lower("CPU of `/jsz` per account, µs"), jsz.cpu_us);
        Ok([info.with_memory(&servers)?, vec![idle, jsz]].concat())
    }))
}

/// One account imports from all others, and a reload changes every export. An operation is one account of the reload.
pub fn reload(target: &Target, count: usize) -> Outcome<Figures> {
    let exports = "exports: [{ stream: \"events.>\" }, { stream: before_reload }]";
    let exporters: String = (0..count)
        .map(|it| account(&format!("a{it}"), exports))
        .collect();
    let imports: String = (0..count)
        .map(|it| format!("{{ stream: {{ account: a{it}, subject: events.{it} }} }}\n"))
        .collect();
    let importer = account("importer", &format!("imports: [\n{imports}]"));
    let marker = account("before_reload", exports);
    let setup = Setup::default().with(&format!("accounts {{\n{exporters}{importer}{marker}}}"));
    let servers = [Server::start(target, setup)?];
    settle(&servers)?;
    let start_us = cpu_seconds(&servers)? * 1e6 / count as f64;
    let cost = cost(&servers, || {
        servers[0].reload("before_reload", "after_reload")?;
        target.until(|| {
            settle(&servers)?;
            servers[0].requester_as("after_reload")
        })?;
        Ok(count)
    })?;
    Ok(vec![
        (CPU, cost.cpu_us),
        memory(&servers)?,
        (Metric::Lower("CPU of the start per account, µs"), start_us),
    ])
}

/// An operation updates the JWT of one account, beside the clients of another.
pub fn jwt_update(target: &Target, clients: usize) -> Outcome<Round> {
    let (operator, resolver) = (KeyPair::new_operator(), tempfile::tempdir()?);
    let [system, busy, updated] = [(); 3].map(|()| KeyPair::new_account());
    let mut config = format!(
        "operator: {:?}\nsystem_account: {}\nresolver {{ type: full, dir: {:?} }}\nresolver_preload {{\n",
        issue(&operator, &operator, 0, json!({"type": "operator"}))?,
        system.public_key(),
        resolver.path()
    );
    for account in [&system, &busy, &updated] {
        config += &format!(
            "{}: {:?}\n",
            account.public_key(),
            account_jwt(&operator, account, 0)?
        );
    }
    let servers = [Server::start(
        target,
        Setup::default().with(&(config + "}")),
    )?];
    let login = bearer_login(&busy)?;
    let bystanders = several(clients, |_| servers[0].connect_with(login.clone(), None))?;
    let mut member = servers[0].connect_with(bearer_login(&updated)?, None)?;
    let mut admin = servers[0]
        .connect_with(bearer_login(&system)?, None)?
        .with_inbox()?;
    let mut revision = 0;
    Ok(Box::new(move |target| {
        let _kept_for_all_rounds = (&resolver, &bystanders);
        let cost = repeat(target, &servers, |_| {
            revision += 1;
            admin.queue_request(
                "$SYS.REQ.CLAIMS.UPDATE",
                account_jwt(&operator, &updated, revision)?.as_bytes(),
            );
            let answer = admin.message()?.json()?;
            ensure(answer["data"]["code"] == 200, || {
                answer["error"].to_string()
            })?;
            Ok(1)
        })?;
        member.sync()?;
        cost.with_memory(&servers)
    }))
}

fn account_jwt(operator: &KeyPair, account: &KeyPair, revision: u64) -> Outcome<String> {
    let limits = json!({"conn": 1_000_000 + revision, "subs": -1, "data": -1, "payload": -1});
    issue(
        operator,
        account,
        revision,
        json!({"type": "account", "limits": limits}),
    )
}

fn bearer_login(account: &KeyPair) -> Outcome<Value> {
    let user = json!({"type": "user", "bearer_token": true, "subs": -1, "data": -1, "payload": -1});
    Ok(json!({"jwt": issue(account, &KeyPair::new_user(), 0, user)?}))
}

fn issue(issuer: &KeyPair, subject: &KeyPair, revision: u64, mut nats: Value) -> Outcome<String> {
    const FIRST_ISSUED_AT: u64 = 1_600_000_000;
    nats["version"] = json!(2);
    let header = json!({"typ": "JWT", "alg": "ed25519-nkey"});
    let claims = json!({
        "iss": issuer.public_key(), "sub": subject.public_key(), "iat": FIRST_ISSUED_AT + revision,
        "jti": revision.to_string(), "nats": nats,
    });
    let signed = [header, claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let signature = URL_SAFE_NO_PAD.encode(issuer.sign(signed.as_bytes())?);
    Ok(format!("{signed}.{signature}"))
}

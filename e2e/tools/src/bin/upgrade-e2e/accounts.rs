//! The last release beside a broker that has stored an account's deletion, and on that broker's resolver directory.

use std::path::{Path, PathBuf};

use async_nats::{Client, ConnectErrorKind, ConnectOptions};
use e2e::{Broker, Cluster, Setup, until};
use identity::Creds;
use identity::jwt::{
    AccountClaims, GenericClaims, OperatorClaims, OperatorLimits, UserClaims, UserLimits,
};
use identity::nkey::{KeyPair, Kind};
use serde_json::{Value, json};

const SYSTEM: u8 = 1;
const DELETED: u8 = 2;
/// Each of these is known to one broker only. Its arrival shows that the other has merged that broker's versions.
const ON_UPGRADED: u8 = 3;
const ON_RELEASED: u8 = 4;

const ISSUED_AT_S: i64 = 1_700_000_000;

pub async fn run(released: &Path) {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let mut setups = Cluster::setups(2, dir.path());
    for (setup, own) in setups.iter_mut().zip([ON_UPGRADED, ON_RELEASED]) {
        let directory = resolver_directory(setup);
        setup.extra = config(&directory);
        std::fs::create_dir_all(&directory).expect("the directory can be made");
        for number in [SYSTEM, DELETED, own] {
            let file = directory.join(format!("{}.jwt", account(number).public_key()));
            std::fs::write(file, jwt(number)).expect("it can be written");
        }
    }

    println!("an account is deleted while a broker of the last release is down");
    let upgraded = Broker::start(setups[0].clone()).await;
    delete(&upgraded).await;
    let absent = Broker::start(Setup {
        program: Some(released.to_owned()),
        ..setups[1].clone()
    })
    .await;
    for (broker, number) in [(&upgraded, ON_RELEASED), (&absent, ON_UPGRADED)] {
        let name = format!("{}.jwt", account(number).public_key());
        let file = resolver_directory(&broker.setup).join(name);
        until("the brokers synchronize", async || std::fs::metadata(&file)).await;
        expect(broker, number, true).await;
    }
    expect(&upgraded, DELETED, false).await;
    absent.kill().await;
    upgraded.kill().await;

    println!("the last release starts on a directory with a deletion");
    let rolled_back = Broker::start(Setup {
        program: Some(released.to_owned()),
        extra: setups[0].extra.clone(),
        ..Setup::alone("rolled-back", dir.path())
    })
    .await;
    expect(&rolled_back, ON_UPGRADED, true).await;
    expect(&rolled_back, DELETED, false).await;
    rolled_back.kill().await;

    println!("the deletion reaches the other broker once that is upgraded");
    let first = Broker::start(setups[0].clone()).await;
    let second = Broker::start(setups[1].clone()).await;
    expect(&second, DELETED, false).await;
    expect(&first, DELETED, false).await;
}

fn operator() -> KeyPair {
    KeyPair::from_entropy(Kind::Operator, [1; 32])
}

fn account(number: u8) -> KeyPair {
    KeyPair::from_entropy(Kind::Account, [number; 32])
}

fn jwt(number: u8) -> String {
    let mut claims = AccountClaims::new(&account(number).public_key());
    claims.body.limits = OperatorLimits::unlimited();
    claims
        .encode(&operator(), ISSUED_AT_S)
        .expect("valid claims")
}

fn resolver_directory(setup: &Setup) -> PathBuf {
    setup.store_dir.with_extension("accounts")
}

fn config(directory: &Path) -> String {
    let claims = OperatorClaims::new(&operator().public_key());
    format!(
        "accounts {{}}\noperator: {:?}\nsystem_account: {}\n\
         resolver: {{ type: full, allow_delete: true, dir: {directory:?} }}\n",
        claims
            .encode(&operator(), ISSUED_AT_S)
            .expect("valid claims"),
        account(SYSTEM).public_key(),
    )
}

async fn connect(broker: &Broker, number: u8) -> Result<Client, ConnectErrorKind> {
    let key = KeyPair::from_entropy(Kind::User, [number; 32]);
    let mut claims = UserClaims::new(&key.public_key());
    claims.body.limits = UserLimits::unlimited();
    let jwt = claims
        .encode(&account(number), ISSUED_AT_S)
        .expect("valid claims");
    let options = ConnectOptions::with_credentials(&Creds { jwt, key }.to_text());
    let connected = options
        .expect("valid credentials")
        .connect(broker.setup.url())
        .await;
    connected.map_err(|error| error.kind())
}

async fn delete(broker: &Broker) {
    let mut claims = GenericClaims::new(&operator().public_key());
    let accounts = json!([account(DELETED).public_key()]);
    claims.body.0.insert("accounts".to_owned(), accounts);
    let token = claims
        .encode(&operator(), ISSUED_AT_S)
        .expect("valid claims");
    let client = until("the system user is admitted", async || {
        connect(broker, SYSTEM).await
    })
    .await;
    let response = client.request("$SYS.REQ.CLAIMS.DELETE", token.into()).await;
    let response: Value =
        serde_json::from_slice(&response.expect("a response").payload).expect("JSON");
    assert_eq!(
        response["data"]["message"], "deleted 1 accounts",
        "{response}"
    );
}

/// Waits until the broker admits or refuses an account's users.
async fn expect(broker: &Broker, number: u8, is_admitted: bool) {
    until(
        "the account has the expected access",
        async || match connect(broker, number).await.map(drop) {
            Ok(()) if is_admitted => Ok(()),
            Err(ConnectErrorKind::AuthorizationViolation) if !is_admitted => Ok(()),
            outcome => Err(outcome),
        },
    )
    .await;
}

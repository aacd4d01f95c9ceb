//! Prints configurations of an operator with accounts and users of all kinds, with tokens in comments:
//! `e2e/compatibility/compare/wire/accounts.conf`, or with the argument `resolver` that of `resolver.conf`.

use identity::jwt::{
    AccountClaims, Export, Generic, GenericClaims, OperatorClaims, OperatorLimits, SigningKey,
    UserClaims, UserLimits, UserScope,
};
use identity::nkey::{KeyPair, Kind};

const ISSUED_AT_S: i64 = 1_700_000_000;

type Outcome = Result<(), Box<dyn std::error::Error>>;

struct World {
    operator: KeyPair,
    preloads: Vec<(String, String)>,
}

fn main() -> Outcome {
    let operator = KeyPair::from_entropy(Kind::Operator, [41; 32]);
    let system = key(42);
    let mut claims = OperatorClaims::new(&operator.public_key());
    claims.name = "operator".to_owned();
    claims.body.system_account = system.public_key();
    let mut world = World {
        operator,
        preloads: Vec::new(),
    };
    println!("# Made by `cargo run --example operators`.");
    world.account("SYS", 42, |_| {})?;
    println!("operator: {}", claims.encode(&world.operator, ISSUED_AT_S)?);
    println!("system_account: {}", system.public_key());
    match std::env::args().nth(1).as_deref() {
        Some("resolver") => resolver(&world)?,
        _ => {
            println!("resolver: MEMORY");
            accounts(&mut world)?;
        }
    }
    println!("resolver_preload {{");
    for (account, token) in world.preloads {
        println!("  {account}: {token}");
    }
    println!("}}");
    Ok(())
}

fn key(number: u8) -> KeyPair {
    KeyPair::from_entropy(Kind::Account, [number; 32])
}

/// Prints the token of a user who needs no signature.
fn user(name: &str, signer: &KeyPair, change: impl FnOnce(&mut UserClaims)) -> Outcome {
    let mut entropy = [0; 32];
    for (byte, letter) in entropy.iter_mut().zip(name.bytes()) {
        *byte = letter;
    }
    let key = KeyPair::from_entropy(Kind::User, entropy);
    let mut claims = UserClaims::new(&key.public_key());
    claims.name = name.to_owned();
    claims.body.limits = UserLimits::unlimited();
    claims.body.limits.bearer_token = true;
    change(&mut claims);
    println!("# {name} {}", claims.encode(signer, ISSUED_AT_S)?);
    Ok(())
}

impl World {
    fn token(
        &self,
        name: &str,
        number: u8,
        change: impl FnOnce(&mut AccountClaims),
    ) -> Result<String, Box<dyn std::error::Error>> {
        let mut claims = AccountClaims::new(&key(number).public_key());
        claims.name = name.to_owned();
        claims.body.limits = OperatorLimits::unlimited();
        change(&mut claims);
        Ok(claims.encode(&self.operator, ISSUED_AT_S)?)
    }

    fn account(
        &mut self,
        name: &str,
        number: u8,
        change: impl FnOnce(&mut AccountClaims),
    ) -> Outcome {
        let token = self.token(name, number, change)?;
        self.preloads.push((key(number).public_key(), token));
        Ok(())
    }
}

/// Accounts and users, good and bad.
fn accounts(world: &mut World) -> Outcome {
    world.account("LIMITED", 50, |claims| {
        claims.body.limits.subs = 2;
        claims.body.limits.payload = 10;
        claims.body.limits.conn = 3;
    })?;
    user("limited", &key(50), |_| {})?;
    user("tight", &key(50), |claims| {
        claims.body.limits.subs = 1;
        claims.body.limits.payload = 5;
    })?;

    world.account("OPEN", 51, |_| {})?;
    user("open", &key(51), |_| {})?;
    user("expired", &key(51), |claims| {
        claims.expires_at_s = Some(ISSUED_AT_S + 1);
    })?;
    user("early", &key(51), |claims| {
        claims.not_before_s = Some(4_000_000_000);
    })?;
    user("elsewhere", &key(51), |claims| {
        claims.body.limits.src = vec!["10.0.0.0/8".to_owned()];
    })?;
    user("here", &key(51), |claims| {
        claims.body.limits.src = vec!["10.0.0.0/8".to_owned(), "127.0.0.0/8".to_owned()];
    })?;
    user("nowhere", &key(51), |claims| {
        claims.body.limits.src = vec!["127.0.0.0/8".to_owned(), "nowhere".to_owned()];
    })?;
    for (name, kind) in [("browser", "WEBSOCKET"), ("future", "TELEPATHY")] {
        user(name, &key(51), |claims| {
            claims.body.limits.allowed_connection_types = vec![kind.to_owned()];
        })?;
    }
    user("both", &key(51), |claims| {
        let kinds = ["TELEPATHY", "standard"].map(str::to_owned);
        claims.body.limits.allowed_connection_types = kinds.to_vec();
    })?;
    user("signed", &key(51), |claims| {
        claims.body.limits.bearer_token = false;
    })?;
    user("proxied", &key(51), |claims| {
        claims.body.limits.proxy_required = true;
    })?;
    user("foreign", &key(99), |_| {})?;
    user("blank", &key(51), |claims| {
        claims.body.limits.publish.allow = vec!["a b".to_owned()];
    })?;
    user("berlin", &key(51), |claims| {
        let day = [("00:00:00", "12:00:01"), ("12:00:00", "23:59:59")];
        claims.body.limits.times = day
            .map(|(start, end)| identity::jwt::TimeRange {
                start: start.to_owned(),
                end: end.to_owned(),
            })
            .to_vec();
        claims.body.limits.times_location = "Europe/Berlin".to_owned();
    })?;

    let export = |subject: &str| Export {
        subject: subject.to_owned(),
        ..Export::default()
    };
    world.account("EXPORTS", 52, |claims| {
        claims.body.exports = vec![export("a"), export("b")];
        claims.body.limits.exports = 1;
    })?;
    user("exports", &key(52), |_| {})?;
    world.account("WILD", 53, |claims| {
        claims.body.exports = vec![export("a.*")];
        claims.body.limits.exports = 1;
        claims.body.limits.wildcards = false;
    })?;
    user("wild", &key(53), |_| {})?;
    world.account("UNBEARING", 54, |claims| {
        claims.body.limits.disallow_bearer = true;
    })?;
    user("bearer", &key(54), |_| {})?;
    world.account("REVOKING", 55, |claims| {
        let revocations = &mut claims.body.revocations.0;
        revocations.insert("*".to_owned(), ISSUED_AT_S);
    })?;
    user("revoked", &key(55), |_| {})?;
    world.account("EXPIRED", 56, |claims| {
        claims.expires_at_s = Some(ISSUED_AT_S + 1);
    })?;
    user("late", &key(56), |_| {})?;

    let mut template = UserLimits::unlimited();
    template.bearer_token = true;
    template.publish.allow = vec!["{{name()}}.>".to_owned(), "t.{{tag(team)}}".to_owned()];
    template.subscribe.allow = vec!["in.{{account-name()}}".to_owned()];
    let scope = UserScope::new(&key(58).public_key(), template);
    world.account("SCOPED", 57, |claims| {
        claims.body.signing_keys = vec![SigningKey::Scoped(Box::new(scope))];
    })?;
    let of_scope = |claims: &mut UserClaims| {
        claims.body.issuer_account = key(57).public_key();
        claims.body.limits = UserLimits::default();
        claims.tags = vec!["team:red".to_owned(), "team:blue".to_owned()];
    };
    user("scoped", &key(58), of_scope)?;
    user("greedy", &key(58), |claims| {
        of_scope(claims);
        claims.body.limits.payload = 5;
    })
}

/// Tokens to push, and requests to delete them.
fn resolver(world: &World) -> Outcome {
    println!("resolver {{ type: full, dir: $JWT_DIR, allow_delete: true, timeout: \"1s\" }}");
    user("sys", &key(42), |_| {})?;
    user("guest", &key(60), |_| {})?;
    println!("# first {}", world.token("NEW", 60, |_| {})?);
    let second = world.token("NEW", 60, |claims| claims.body.limits.subs = 1)?;
    println!("# second {second}");
    let faulty = world.token("NEW", 60, |claims| {
        claims.body.exports = vec![Export::default()];
        claims.body.limits.exports = 0;
    })?;
    println!("# faulty {faulty}");
    let requests = [
        ("delete", world.operator.clone(), vec![key(60).public_key()]),
        (
            "delete-system",
            world.operator.clone(),
            vec![key(42).public_key()],
        ),
        (
            "delete-nothing",
            world.operator.clone(),
            vec!["A".to_owned()],
        ),
        (
            "delete-stranger",
            KeyPair::from_entropy(Kind::Operator, [98; 32]),
            vec![key(60).public_key()],
        ),
    ];
    for (name, signer, accounts) in requests {
        let mut request = GenericClaims::new(&signer.public_key());
        let accounts = serde_json::Value::from(accounts);
        request.body = Generic([("accounts".to_owned(), accounts)].into());
        println!("# {name} {}", request.encode(&signer, ISSUED_AT_S)?);
    }
    Ok(())
}

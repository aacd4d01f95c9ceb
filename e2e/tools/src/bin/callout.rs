//! An authentication service for tests: what it answers depends on the user's name.
//!
//! `callout keys` prints the public keys, `callout world` the configuration of an operator with
//! accounts that delegate to the service, with tokens of users in comments. `callout ADDRESS CONNECT [sealed|operator]` connects with
//! this CONNECT body, says `ready`, and prints every question before it answers. It also takes messages on
//! `listening`: a server that knows of interest in that subject knows the service.

use std::time::{SystemTime, UNIX_EPOCH};

use e2e::raw::Message;
use e2e::{Connection, Frame};
use identity::jwt::{
    AccountClaims, AuthorizationRequestClaims, AuthorizationResponseClaims, ExternalAuthorization,
    OperatorClaims, OperatorLimits, UserClaims, UserLimits,
};
use identity::nkey::{KeyPair, Kind};
use identity::xkey::XKey;

type Failure = Box<dyn std::error::Error>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let keys = Keys::new();
    match arguments[..] {
        ["keys"] => {
            println!("issuer {}", keys.issuer.public_key());
            println!("place {}", keys.place.public_key());
            println!("xkey {}", keys.xkey.public_key());
            Ok(())
        }
        ["world"] => keys.world(),
        [address, connect] => keys.serve(address, connect, Mode::Plain).await,
        [address, connect, "sealed"] => keys.serve(address, connect, Mode::Sealed).await,
        [address, connect, "operator"] => keys.serve(address, connect, Mode::Operator).await,
        _ => Err(
            "usage: callout keys | callout world | callout ADDRESS CONNECT [sealed|operator]"
                .into(),
        ),
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Plain,
    Sealed,
    /// Accounts are keys, and the users' own account signs for them.
    Operator,
}

struct Keys {
    /// Signs answers; in operator mode the key of the service's account.
    issuer: KeyPair,
    /// The account of users in operator mode.
    place: KeyPair,
    xkey: XKey,
}

impl Keys {
    fn new() -> Keys {
        Keys {
            issuer: KeyPair::from_entropy(Kind::Account, [1; 32]),
            place: KeyPair::from_entropy(Kind::Account, [2; 32]),
            xkey: XKey::from_entropy([3; 32]),
        }
    }

    fn world(&self) -> Result<(), Failure> {
        const ISSUED_AT_S: i64 = 1_700_000_000;
        let operator = KeyPair::from_entropy(Kind::Operator, [4; 32]);
        let system = KeyPair::from_entropy(Kind::Account, [5; 32]);
        let user = |number, signer: &KeyPair| {
            let mut user =
                UserClaims::new(&KeyPair::from_entropy(Kind::User, [number; 32]).public_key());
            user.body.limits = UserLimits::unlimited();
            user.body.limits.bearer_token = true;
            user.encode(signer, ISSUED_AT_S)
        };
        let mut claims = OperatorClaims::new(&operator.public_key());
        claims.name = "operator".to_owned();
        claims.body.system_account = system.public_key();
        println!("# Made by `callout world`.");
        println!("# service {}", user(6, &self.issuer)?);
        println!("# sentinel {}", user(7, &self.issuer)?);
        println!("# plain {}", user(8, &self.place)?);
        println!("operator: {}", claims.encode(&operator, ISSUED_AT_S)?);
        println!("resolver: MEMORY\nresolver_preload {{");
        for (name, key) in [("AUTH", &self.issuer), ("A", &self.place), ("SYS", &system)] {
            let mut account = AccountClaims::new(&key.public_key());
            account.name = name.to_owned();
            account.body.limits = OperatorLimits::unlimited();
            if name == "AUTH" {
                account.body.authorization = ExternalAuthorization {
                    auth_users: vec![KeyPair::from_entropy(Kind::User, [6; 32]).public_key()],
                    allowed_accounts: vec![self.place.public_key()],
                    xkey: self.xkey.public_key(),
                };
            }
            println!(
                "  {}: {}",
                key.public_key(),
                account.encode(&operator, ISSUED_AT_S)?
            );
        }
        println!("}}\nsystem_account: {}", system.public_key());
        println!("default_sentinel: {}", user(9, &self.issuer)?);
        Ok(())
    }

    async fn serve(&self, address: &str, connect: &str, mode: Mode) -> Result<(), Failure> {
        let mut client = Connection::open(address).await?.without_deadline();
        client.info().await;
        let hello =
            format!("CONNECT {connect}\r\nSUB $SYS.REQ.USER.AUTH 1\r\nSUB listening 2\r\nPING\r\n");
        client.send(hello).await;
        while let Some(frame) = client.frame().await {
            match frame {
                Frame::Control(line) if line == "PONG\r\n" => println!("ready"),
                Frame::Control(line) => println!("{}", line.trim()),
                // A client probes whether its server knows the service.
                Frame::Message(probe) if probe.subject == "listening" => {}
                Frame::Message(request) => {
                    if let Some(response) = self.respond(&request, mode)? {
                        client.publish(&request.reply, &response).await?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Prints a request and returns the payload of its response, if it gets one.
    fn respond(&self, request: &Message, mode: Mode) -> Result<Option<Vec<u8>>, Failure> {
        let mut token = request.payload.to_vec();
        if !request.headers.is_empty() {
            let headers = String::from_utf8_lossy(&request.headers);
            let sender = headers.trim().rsplit(' ').next().unwrap_or_default();
            println!("headers {}", headers.trim().replace("\r\n", " | "));
            token = self.xkey.open(&token, sender)?;
        }
        let asked = &AuthorizationRequestClaims::decode(&String::from_utf8(token)?)?;
        let body = serde_json::to_string(&asked.body)?;
        println!("{} of {} for {}", body, asked.issuer, asked.subject);
        println!("audience {}, named {:?}", asked.audience, asked.name);
        let Some(answer) = self.answer_to(asked, mode)? else {
            return Ok(None);
        };
        let answer = match mode {
            Mode::Sealed | Mode::Operator if asked.body.connect_opts.name != "unsealed" => {
                let server = &asked.body.server.xkey;
                self.xkey.seal(answer.as_bytes(), server, [7; 24])?
            }
            _ => answer.into_bytes(),
        };
        Ok(Some(answer))
    }

    /// The answer; `None` for a user that gets none.
    fn answer_to(
        &self,
        asked: &AuthorizationRequestClaims,
        mode: Mode,
    ) -> Result<Option<String>, Failure> {
        let now_s = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())?;
        let name = asked.body.connect_opts.user.as_str();
        let stranger = KeyPair::from_entropy(Kind::Account, [9; 32]);
        let other = KeyPair::from_entropy(Kind::User, [9; 32]).public_key();
        let mut response = AuthorizationResponseClaims::new(&asked.body.user_nkey);
        response.audience = asked.body.server.id.clone();
        let mut user = UserClaims::new(&asked.body.user_nkey);
        user.body.limits = UserLimits::unlimited();
        user.audience = "A".to_owned();
        let mut signer = if mode == Mode::Operator {
            &self.place
        } else {
            &self.issuer
        };
        let mut answerer = &self.issuer;
        match name {
            "silent" => return Ok(None),
            "empty" => return Ok(Some(String::new())),
            "garbage" => return Ok(Some("eyJ.garbage".to_owned())),
            "named" => user.name = "Ann".to_owned(),
            "limited" => user.body.limits.publish.allow = vec!["allowed".to_owned()],
            "few" => user.body.limits.subs = 1,
            "websocket" => {
                user.body.limits.allowed_connection_types = vec!["WEBSOCKET".to_owned()];
            }
            "proxied" => user.body.limits.proxy_required = true,
            "other-user" => user.subject = other,
            "other-question" => response.subject = other,
            "other-server" => {
                response.audience = KeyPair::from_entropy(Kind::Server, [9; 32]).public_key();
            }
            "stranger-answers" => answerer = &stranger,
            "stranger-signs" => signer = &stranger,
            "nowhere" => user.audience = "NOWHERE".to_owned(),
            "service-account" => {
                user.audience = "AUTH".to_owned();
                signer = &self.issuer;
            }
            "expired" => user.expires_at_s = Some(now_s - 100),
            "short" => user.expires_at_s = Some(now_s + 3),
            "late" => response.expires_at_s = Some(now_s - 100),
            "both" => response.body.error = "no".to_owned(),
            "refused" => response.body.error = "not today".to_owned(),
            _ => {}
        }
        if name != "refused" {
            response.body.jwt = user.encode(signer, now_s)?;
        }
        Ok(Some(response.encode(answerer, now_s)?))
    }
}

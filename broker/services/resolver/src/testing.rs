//! Keys and tokens for tests.

use identity::authenticator::{Authenticator, Rules};
use identity::jwt::{AccountClaims, GenericClaims, OperatorClaims, OperatorLimits};
use identity::nkey::{KeyPair, Kind};

/// The time from which ages are counted. It is fixed, so that the order of tokens does not depend on a test's speed.
pub const EPOCH_S: i64 = 1_700_000_000;

pub fn operator() -> KeyPair {
    KeyPair::from_entropy(Kind::Operator, [1; 32])
}

pub fn account(number: u8) -> String {
    KeyPair::from_entropy(Kind::Account, [number; 32]).public_key()
}

/// Rules that trust the operator.
pub fn rules() -> Authenticator {
    Authenticator::new(Rules {
        operators: vec![OperatorClaims::new(&operator().public_key())],
        ..Rules::default()
    })
}

/// The JWT of an account, issued `age_s` seconds before [`EPOCH_S`].
pub fn jwt(number: u8, age_s: i64, change: impl FnOnce(&mut AccountClaims)) -> String {
    let mut claims = AccountClaims::new(&account(number));
    claims.body.limits = OperatorLimits::unlimited();
    change(&mut claims);
    claims.encode(&operator(), EPOCH_S - age_s).unwrap()
}

/// The claims of a request to delete accounts.
pub fn deletion_claims(signer: &KeyPair, accounts: Vec<String>) -> GenericClaims {
    let mut claims = GenericClaims::new(&signer.public_key());
    claims.body.0.insert("accounts".to_owned(), accounts.into());
    claims
}

/// The operator's request to delete accounts, issued `age_s` seconds before [`EPOCH_S`].
pub fn deletion(numbers: &[u8], age_s: i64) -> String {
    let accounts = numbers.iter().copied().map(account).collect();
    let claims = deletion_claims(&operator(), accounts);
    claims.encode(&operator(), EPOCH_S - age_s).unwrap()
}

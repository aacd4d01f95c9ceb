//! Claims about an operator.

use primitives::json::is_empty;
use serde::{Deserialize, Serialize};

use super::{Body, OperatorClaims};
use crate::nkey::Kind;

/// What an operator's claims say.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Operator {
    /// Further keys that sign accounts for this operator.
    pub signing_keys: Vec<String>,
    pub account_server_url: String,
    pub operator_service_urls: Vec<String>,
    /// Public key of the system account.
    pub system_account: String,
    pub assert_server_version: String,
    /// Only signing keys may sign, never the operator's or an account's own key.
    pub strict_signing_key_usage: bool,
}

impl Body for Operator {
    const NAME: &'static str = "operator";
    const SUBJECT: Kind = Kind::Operator;
    const ISSUERS: &'static [Kind] = &[Kind::Operator];
}

impl OperatorClaims {
    /// The keys that may sign accounts for this operator.
    pub fn trusted_keys(&self) -> impl Iterator<Item = &str> {
        let own = (!self.body.strict_signing_key_usage).then_some(self.subject.as_str());
        own.into_iter()
            .chain(self.body.signing_keys.iter().map(String::as_str))
    }
}

//! Compiles who may connect and what their accounts may do, for start-up, `-t` and reloads alike.
//!
//! Compiling can fail and changes nothing. Installing the result cannot fail and needs no disk.

use anyhow::bail;
use identity::authenticator::Authenticator;
use resolver::Resolver;
use settings::{Options, unserved};

use crate::accounts::Accounts;
use crate::token_issuers::TokenIssuers;
use crate::{auth_rules, old_store, operators, system_account};

/// The validated access rules of one configuration.
pub struct Snapshot {
    pub logins: Logins,
    pub accounts: Accounts,
}

/// The parts of a snapshot that authenticate connections.
pub struct Logins {
    pub rules: Authenticator,
    pub token_issuers: TokenIssuers,
    pub jwts: resolver::Snapshot,
}

/// The state of a running server that a reload builds on.
#[derive(Clone, Copy)]
pub struct Current<'a> {
    pub token_issuers: &'a TokenIssuers,
    pub resolver: &'a Resolver,
}

impl Snapshot {
    /// Compiles the options for a start, or for a reload of `current`. Writes no file and contacts no other host. Unset
    /// `options` are filled from the operators' claims.
    pub fn compile(options: &mut Options, current: Option<Current<'_>>) -> anyhow::Result<Self> {
        if let Some(reason) = unserved::find(options) {
            bail!(reason);
        }
        old_store::refuse_pin(options)?;
        let operators = operators::read(options)?;
        operators::complete(options, &operators)?;
        let no_issuers = TokenIssuers::default();
        let previous_issuers = current.map_or(&no_issuers, |current| current.token_issuers);
        let token_issuers = TokenIssuers::new(&options.token_issuers, previous_issuers)?;
        let rules = Authenticator::new(auth_rules::rules(options, operators, &token_issuers));
        let resolver = current.map(|current| current.resolver);
        let jwts = resolver::Snapshot::compile(options, &rules, resolver)?;
        // A configured system account outlives its entry in the file, but one with a JWT does not.
        if current.is_none() || options.has_account_jwts() {
            system_account::refuse_missing(options, |account| jwts.may_resolve(account))?;
        }
        Ok(Snapshot {
            logins: Logins {
                rules,
                token_issuers,
                jwts,
            },
            accounts: Accounts::compile(options)?,
        })
    }

    /// Adds the stored account JWTs, and checks that a new URL resolver is reachable. `-t` leaves this out.
    pub async fn load(&mut self, running: Option<&Resolver>) -> anyhow::Result<()> {
        let Logins { rules, jwts, .. } = &mut self.logins;
        jwts.load(rules, running).await
    }
}

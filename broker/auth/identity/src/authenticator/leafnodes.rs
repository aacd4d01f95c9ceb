//! The users of the leafnode listener. Without any, leafnodes log in as clients do.

use super::admission::{Context, Proof};
use super::{AuthError, Authenticator, ConnectionKind, GLOBAL_ACCOUNT, Secret, User};
use crate::Login;

/// How leafnodes log in, where that differs from clients.
#[derive(Clone, Debug, Default)]
pub struct LeafRules {
    /// If there are any, only these are admitted, and no callout is asked.
    pub users: Vec<User>,
    /// Users are identified by their client certificate.
    pub map_certificates: bool,
    /// Users without a list of connection types may not connect a leafnode.
    pub require_connection_type: bool,
    /// The account of leafnodes on a server without authentication.
    pub account: Option<String>,
}

impl Authenticator {
    pub(super) fn has_leaf_users(&self, kind: ConnectionKind) -> bool {
        kind.is_leafnode() && !self.rules.leafnodes.users.is_empty()
    }

    pub(super) fn admit_leaf_user(&self, context: Context<'_>) -> Result<Login, AuthError> {
        let (attempt, rules) = (context.attempt, &self.rules.leafnodes);
        let options = attempt.options;
        let user = match rules.map_certificates {
            true => {
                let mut names = attempt.certificate_names.iter();
                names.find_map(|name| rules.users.iter().find(|user| user.name == *name))
            }
            false => rules.users.iter().find(|user| match user.secret {
                Secret::Password(_) => user.name == options.user,
                Secret::Nkey => user.name == options.nkey,
                Secret::Token(_) => false,
            }),
        };
        let user = user.ok_or(AuthError::UnknownUser)?;
        let proof = match user.secret {
            Secret::Password(_) | Secret::Token(_) => user.password_proof(&options.pass),
            Secret::Nkey => Proof::Signature(&user.name),
        };
        let mut login = user.candidate(proof).admit(context)?;
        if self.is_operator_mode() && login.account != GLOBAL_ACCOUNT {
            let account = context.accounts.account(&login.account);
            let account =
                account.ok_or_else(|| AuthError::UnknownAccount(login.account.clone()))?;
            self.check_account(&account, attempt.now_s)?;
            login.account_expires_at_s = account.expires_at_s;
        }
        Ok(login)
    }
}

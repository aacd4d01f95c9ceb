//! Reads the operator JWTs and applies their settings.

use anyhow::{Context, bail};
use identity::jwt::{OperatorClaims, UserClaims, UserLimits};
use identity::nkey::Kind;
use settings::Options;
use settings::options::Resolver;

use crate::NATS_VERSION;

/// The path under which `nsc` stores JWTs on an account server.
const ACCOUNTS_PATH: &str = "accounts";

/// The claims of the configured operators.
pub fn read(options: &Options) -> anyhow::Result<Vec<OperatorClaims>> {
    let operators = options.operators.iter().map(|operator| {
        let token = identity::creds::token_in(&operator.text);
        OperatorClaims::decode(token).with_context(|| match &operator.file {
            Some(file) => format!("operator JWT in {}", file.display()),
            None => "operator JWT in the configuration".to_owned(),
        })
    });
    operators.collect()
}

/// Fills unset options from the operator's claims, and rejects options that contradict them.
pub fn complete(options: &mut Options, operators: &[OperatorClaims]) -> anyhow::Result<()> {
    if operators.is_empty() {
        return Ok(());
    }
    if let [operator] = operators {
        let url = operator.body.account_server_url.trim_end_matches('/');
        if options.resolver.is_none() && !url.is_empty() {
            options.resolver = Some(Resolver::Url(format!("{url}/{ACCOUNTS_PATH}")));
        }
        let system_account = Some(&operator.body.system_account).filter(|name| !name.is_empty());
        if options.system_account.is_none() {
            options.system_account = system_account.cloned();
        }
    }
    check_accounts(options, operators)?;
    for operator in operators {
        check_version(&operator.body.assert_server_version)
            .with_context(|| format!("operator {}", operator.subject))?;
    }
    match &options.default_sentinel {
        Some(sentinel) => check_sentinel(sentinel),
        None => Ok(()),
    }
}

fn check_accounts(options: &Options, operators: &[OperatorClaims]) -> anyhow::Result<()> {
    let Some(resolver) = &options.resolver else {
        bail!("operators require an account resolver to be configured");
    };
    let mut named = operators
        .iter()
        .map(|operator| operator.body.system_account.as_str())
        .filter(|name| !name.is_empty())
        .peekable();
    match &options.system_account {
        Some(account) if named.peek().is_some() && !named.any(|name| name == account) => {
            bail!("system_account in config and operator JWT must be identical")
        }
        None if matches!(resolver, Resolver::Directory { .. }) => bail!(
            "the resolver requires a system account: set system_account in the configuration or \
             the operator JWT"
        ),
        _ => {}
    }
    let pinned = options.resolver_pinned_accounts.iter();
    match pinned.clone().find(|key| !Kind::Account.is_public_key(key)) {
        Some(key) => bail!("pinned account key {key:?} is not a valid public account nkey"),
        None => Ok(()),
    }
}

/// An operator may require a minimum server version.
fn check_version(asserted: &str) -> anyhow::Result<()> {
    let parse = |version: &str| -> Option<Vec<u32>> {
        let parts = version.split('.').map(|part| part.parse().ok());
        parts.collect::<Option<_>>()
    };
    if asserted.is_empty() {
        return Ok(());
    }
    let wanted =
        parse(asserted).with_context(|| format!("invalid assert_server_version {asserted:?}"))?;
    let own = parse(NATS_VERSION).unwrap_or_default();
    let mut parts = ["major", "minor", "update"].iter().zip(wanted).zip(own);
    match parts.find(|((_, wanted), own)| wanted != own) {
        Some(((part, wanted), own)) if wanted > own => {
            bail!("expected {part} version {wanted} > server {part} version {own}")
        }
        _ => Ok(()),
    }
}

/// The sentinel must be a bearer token: a client without credentials cannot sign the nonce.
fn check_sentinel(sentinel: &str) -> anyhow::Result<()> {
    let user = UserClaims::decode(sentinel).context("default sentinel JWT not valid")?;
    let is_scoped =
        !user.body.issuer_account.is_empty() && user.body.limits == UserLimits::default();
    // A scoped user's limits are unknown until its account is loaded.
    if !user.body.limits.bearer_token && !is_scoped {
        bail!("default sentinel must be a bearer token");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use identity::nkey::KeyPair;

    use super::*;

    fn operator() -> OperatorClaims {
        let key = KeyPair::from_entropy(Kind::Operator, [1; 32]);
        OperatorClaims::new(&key.public_key())
    }

    #[test]
    fn operator_claims_fill_unset_options() {
        let mut operator = operator();
        operator.body.account_server_url = "http://accounts.example/jwt/v1/".to_owned();
        operator.body.system_account = "SYS".to_owned();
        let mut options = Options::default();
        complete(&mut options, std::slice::from_ref(&operator)).unwrap();
        let url = "http://accounts.example/jwt/v1/accounts".to_owned();
        assert_eq!(options.resolver, Some(Resolver::Url(url)));
        assert_eq!(options.system_account.as_deref(), Some("SYS"));

        let mut options = Options {
            resolver: Some(Resolver::Memory),
            system_account: Some("OTHER".to_owned()),
            ..Options::default()
        };
        let error = complete(&mut options, &[operator]).unwrap_err();
        assert!(error.to_string().contains("identical"), "{error}");
        assert_eq!(options.resolver, Some(Resolver::Memory));
    }

    #[test]
    fn an_operator_needs_a_resolver_and_servers_that_are_new_enough() {
        assert!(complete(&mut Options::default(), &[operator()]).is_err());
        let check = |version: &str| {
            let mut operator = operator();
            operator.body.assert_server_version = version.to_owned();
            let mut options = Options {
                resolver: Some(Resolver::Memory),
                ..Options::default()
            };
            complete(&mut options, &[operator]).is_ok()
        };
        assert!(check("2.15.3") && check("2.9.30") && check("1.99"));
        assert!(!check("2.16.0") && !check("3.0.0") && !check("new"));
    }

    #[test]
    fn a_sentinel_is_a_token_that_needs_no_signature() {
        let account = KeyPair::from_entropy(Kind::Account, [2; 32]);
        let user = KeyPair::from_entropy(Kind::User, [3; 32]);
        let mut claims = UserClaims::new(&user.public_key());
        claims.body.limits = UserLimits::unlimited();
        assert!(check_sentinel(&claims.encode(&account, 1).unwrap()).is_err());
        claims.body.limits.bearer_token = true;
        check_sentinel(&claims.encode(&account, 1).unwrap()).unwrap();
        assert!(check_sentinel("none").is_err());
    }
}

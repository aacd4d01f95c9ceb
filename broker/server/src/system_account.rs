//! The system account that the configuration names or implies.

use anyhow::bail;
use identity::authenticator::GLOBAL_ACCOUNT;
use settings::Options;

/// The name of the system account unless one is configured.
const DEFAULT_NAME: &str = "$SYS";

pub fn name(options: &Options) -> String {
    options
        .system_account
        .clone()
        .unwrap_or_else(|| DEFAULT_NAME.to_owned())
}

/// Whether the server has a system account, in which it publishes its events. JetStream requires one.
pub fn is_enabled(options: &Options) -> bool {
    !options.no_system_account || options.system_account.is_some() || options.jetstream.enabled
}

/// Fails if the configured system account does not exist: no system request could reach the server.
pub fn refuse_missing(options: &Options, has_jwt: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    let Some(name) = &options.system_account else {
        return Ok(());
    };
    let is_configured = options.accounts.iter().any(|account| account.name == *name);
    if is_configured || name == GLOBAL_ACCOUNT || has_jwt(name) {
        return Ok(());
    }
    let remedy = match options.has_account_jwts() {
        false => "add it to accounts, or remove system_account",
        true => "add its JWT to resolver_preload",
    };
    bail!("error resolving system account: account missing: {name:?}; {remedy}")
}

#[cfg(test)]
mod tests {
    use settings::options::Account;

    use super::*;

    #[test]
    fn the_system_account_must_exist() {
        let account = |name: &str| Account {
            name: name.to_owned(),
            ..Account::default()
        };
        let mut options = Options {
            accounts: vec![account("A")],
            ..Options::default()
        };
        let check = |options: &Options, has_jwt: bool| refuse_missing(options, |_| has_jwt).is_ok();
        assert!(check(&options, false));
        for (name, is_there) in [("A", true), (GLOBAL_ACCOUNT, true), ("$SYS", false)] {
            options.system_account = Some(name.to_owned());
            assert_eq!(check(&options, false), is_there, "{name}");
            assert!(check(&options, true), "{name}");
        }
    }

    #[test]
    fn jetstream_overrides_no_system_account() {
        let mut options = Options::default();
        assert!(is_enabled(&options));
        options.no_system_account = true;
        assert!(!is_enabled(&options));
        options.jetstream.enabled = true;
        assert!(is_enabled(&options));
    }
}

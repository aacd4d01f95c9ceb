//! The connection flags of the `nats` CLI, as a group that any clap command can flatten.
//!
//! One table names each setting as a flag, as a variable and in a context. `resolve` combines the three.

mod context;
mod resolve;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use anyhow::Result;
use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Args, Command, FromArgMatches};

use crate::{Credentials, Login};

/// An empty field means that there is none.
struct Setting {
    flag: &'static str,
    /// A switch has none.
    value_name: &'static str,
    /// Without `NATS_`.
    variable: &'static str,
    context_key: &'static str,
    /// A flag without help is hidden.
    help: &'static str,
}

#[rustfmt::skip]
const SETTINGS: [Setting; 20] = [
    Setting::new("server", "URL", "URL", "url", "Comma-separated server URLs. They may contain USER:PASSWORD@ or TOKEN@"),
    Setting::new("context", "NAME", "CONTEXT", "", "Context of the nats CLI, or its JSON file"),
    Setting::new("no-context", "", "", "", "Use no context, not even the selected one"),
    Setting::new("creds", "FILE", "CREDS", "creds", "Credentials file"),
    Setting::new("user", "NAME", "USER", "user", "Username or, without a password, a token"),
    Setting::new("password", "PASSWORD", "PASSWORD", "password", "Password. Other local users can see flags; prefer the variable"),
    Setting::new("token", "TOKEN", "TOKEN", "token", "Token"),
    Setting::new("nkey", "FILE", "NKEY", "nkey", "File with an NKey seed"),
    Setting::new("jwt", "JWT", "JWT", "user_jwt", "User JWT"),
    Setting::new("seed", "SEED", "SEED", "user_seed", "Seed of the JWT's user"),
    Setting::new("tlsca", "FILE", "CA", "ca", "CA bundle (PEM) for verifying the servers' certificates"),
    Setting::new("tlscert", "FILE", "CERT", "cert", "Client certificate (PEM)"),
    Setting::new("tlskey", "FILE", "KEY", "key", "Key (PEM) of the client certificate"),
    Setting::new("tlsfirst", "", "", "tls_first", "Start TLS before the server's greeting"),
    Setting::new("js-domain", "DOMAIN", "", "jetstream_domain", "JetStream domain"),
    Setting::new("js-api-prefix", "SUBJECT", "", "jetstream_api_prefix", "Prefix under which the JetStream API is imported"),
    Setting::new("inbox-prefix", "SUBJECT", "", "inbox_prefix", "Prefix of reply subjects, for users that may not subscribe to _INBOX.>"),
    Setting::new("timeout", "DURATION", "TIMEOUT", "", "How long to wait for a response, such as 30s"),
    Setting::new("connection-name", "NAME", "", "", "Name of the connection in the servers' monitoring"),
    Setting::new("socks-proxy", "PROXY", "SOCKS_PROXY", "socks_proxy", ""),
];
const ALIASES: [(&str, &str); 5] = [
    ("js-domain", "domain"),
    ("tlsca", "tls-ca"),
    ("tlscert", "tls-cert"),
    ("tlskey", "tls-key"),
    ("tlsfirst", "tls-first"),
];
/// The settings that say who logs in.
const LOGINS: [&str; 5] = ["user", "creds", "nkey", "jwt", "token"];

/// Settings from one place, by flag.
type Layer = BTreeMap<&'static str, String>;
/// Looks up a variable of the environment.
type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

impl Setting {
    const fn new(
        flag: &'static str,
        value_name: &'static str,
        variable: &'static str,
        context_key: &'static str,
        help: &'static str,
    ) -> Setting {
        Setting {
            flag,
            value_name,
            variable,
            context_key,
            help,
        }
    }
}

/// One connection of a command that has several. The side `from` has `--from`, `--from-user` and `NATS_FROM_USER`. It has
/// no default server, and does not use the selected context.
pub trait Side {
    const NAME: &'static str;
    /// In the help.
    const HEADING: &'static str;
}

/// The only connection of a command.
impl Side for () {
    const NAME: &'static str = "";
    const HEADING: &'static str = "Connection";
}

/// For the only connection, the IDs of the arguments are the long flags, and the logins but `token` form the group `login`.
#[derive(Clone)]
pub struct Flags<S = ()> {
    given: BTreeMap<&'static str, Vec<String>>,
    side: PhantomData<S>,
}

impl<S: Side> Flags<S> {
    /// Takes each setting from the flags, else from the environment, else from the context.
    pub fn resolve(&self) -> Result<Login> {
        self.resolve_as(None)
    }

    /// The same, with `creds` in place of `--creds`.
    pub fn resolve_as(&self, creds: Option<Credentials>) -> Result<Login> {
        self.resolve_in(&|name| std::env::var(name).ok(), creds)
    }

    /// The same in another environment, which also locates the contexts.
    pub fn resolve_in(
        &self,
        variables: Variables<'_>,
        creds: Option<Credentials>,
    ) -> Result<Login> {
        let variables = |name: &str| variables(name).filter(|value| !value.is_empty());
        let flags = self
            .given
            .iter()
            .map(|(flag, values)| (*flag, values.join(",")));
        let environment = SETTINGS
            .iter()
            .filter_map(|setting| Some((setting.flag, variables(&Self::variable(setting)?)?)));
        resolve::resolve(
            S::NAME,
            flags.collect(),
            environment.collect(),
            creds,
            &variables,
        )
    }

    /// The values of a flag on the command line.
    pub fn values(&self, flag: &str) -> &[String] {
        self.given.get(flag).map_or(&[], Vec::as_slice)
    }

    /// Whether a flag names a login.
    pub fn has_credentials(&self) -> bool {
        LOGINS.iter().any(|flag| self.given.contains_key(flag))
    }

    /// The variables that could change the connection.
    pub fn variables() -> impl Iterator<Item = String> {
        SETTINGS.iter().filter_map(Self::variable)
    }

    fn variable(setting: &Setting) -> Option<String> {
        match (S::NAME, setting.variable) {
            (_, "") => None,
            ("", variable) => Some(format!("NATS_{variable}")),
            (side, variable) => Some(format!("NATS_{}_{variable}", side.to_uppercase())),
        }
    }

    /// clap needs static names, and builds a command only a few times in a process.
    fn id(flag: &'static str) -> &'static str {
        match (S::NAME, flag) {
            ("", flag) => flag,
            (side, "server") => side,
            (side, flag) => format!("{side}-{flag}").leak(),
        }
    }

    fn argument(setting: &Setting) -> Arg {
        let (flag, is_only) = (setting.flag, S::NAME.is_empty());
        let help = match Self::variable(setting) {
            Some(variable) => format!("{} [env: {variable}]", setting.help),
            None => setting.help.to_owned(),
        };
        let aliases = ALIASES.iter().filter(|(of, _)| is_only && *of == flag);
        let id = Self::id(flag);
        let argument = Arg::new(id)
            .long(id)
            .visible_aliases(aliases.map(|(_, alias)| *alias))
            .help(help)
            .help_heading(S::HEADING)
            .hide(setting.help.is_empty() || !is_only && flag == "no-context");
        let argument = match setting.value_name {
            "" => argument.num_args(0).default_missing_value("true"),
            name => argument.value_name(name),
        };
        match flag {
            "server" => argument
                .short(is_only.then_some('s'))
                .action(ArgAction::Append),
            "token" => argument.conflicts_with_all(["user", "nkey"].map(Self::id)),
            _ => argument.action(ArgAction::Set),
        }
    }
}

impl<S: Side> Args for Flags<S> {
    fn augment_args(command: Command) -> Command {
        let logins = LOGINS.into_iter().filter(|flag| *flag != "token");
        command
            .args(SETTINGS.iter().map(Self::argument))
            .group(ArgGroup::new(Self::id("login")).args(logins.map(Self::id)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<S: Side> FromArgMatches for Flags<S> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = SETTINGS.iter().filter_map(|Setting { flag, .. }| {
            let values = matches.get_many::<String>(Self::id(flag))?;
            Some((*flag, values.cloned().collect()))
        });
        Ok(Flags {
            given: given.collect(),
            side: PhantomData,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.given.extend(Self::from_arg_matches(matches)?.given);
        Ok(())
    }
}

/// Without the values, which can be secrets.
impl<S> fmt::Debug for Flags<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.given.keys()).finish()
    }
}

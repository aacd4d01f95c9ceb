//! The identity that a client claims, before it is verified.

use std::fmt;

use identity::Login;
use identity::token::is_jwt;
use wire::ConnectOptions;

/// Replaces an auth token, which is secret.
const HIDDEN: &str = "[REDACTED]";

/// The unverified name in a client's CONNECT.
#[derive(Default)]
pub enum Claimed {
    /// No name, or the one in its user JWT.
    #[default]
    Nothing,
    Nkey(Box<str>),
    User(Box<str>),
    Token,
}

impl Claimed {
    pub fn new(options: &ConnectOptions) -> Claimed {
        if !options.nkey.is_empty() {
            Claimed::Nkey(options.nkey.as_str().into())
        } else if is_jwt(&options.user) {
            // Leafnodes send the token of a URL as the user name too, and people mix the fields up.
            Claimed::Token
        } else if !options.user.is_empty() {
            Claimed::User(options.user.as_str().into())
        } else if !options.jwt.is_empty() || options.auth_token.is_empty() {
            Claimed::Nothing
        } else {
            Claimed::Token
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Claimed::Nothing => "",
            Claimed::Nkey(name) | Claimed::User(name) => name,
            Claimed::Token => HIDDEN,
        }
    }

    /// The authenticated name, prefixed with the kind of credential; empty for an anonymous client.
    pub fn label(&self, login: &Login) -> String {
        let name = match login.user.as_str() {
            "" => self.name(),
            user => user,
        };
        let kind = match self {
            Claimed::Token => return "token".to_owned(),
            _ if name.is_empty() => return String::new(),
            Claimed::Nkey(_) => "nkey",
            _ if login.issuer.is_some() => "jwt",
            _ => "user",
        };
        format!("{kind}:{name}")
    }
}

impl fmt::Display for Claimed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self {
            Claimed::Nothing => return Ok(()),
            Claimed::Nkey(_) => "Nkey",
            Claimed::User(_) => "User",
            Claimed::Token => "Token",
        };
        write!(f, "{kind} {:?}", self.name())
    }
}

/// The credentials in one client's cookies.
#[derive(Clone, Debug, Default)]
pub struct CookieLogin {
    pub jwt: String,
    pub user: String,
    pub pass: String,
    pub token: String,
}

impl CookieLogin {
    /// Fills in the credentials that the CONNECT left empty.
    pub fn complete(&self, options: &mut ConnectOptions) {
        for (option, cookie) in [
            (&mut options.jwt, &self.jwt),
            (&mut options.user, &self.user),
            (&mut options.pass, &self.pass),
            (&mut options.auth_token, &self.token),
        ] {
            if option.is_empty() {
                option.clone_from(cookie);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_comes_before_a_token() {
        let options = |nkey: &str, user: &str, jwt: &str, auth_token: &str| ConnectOptions {
            nkey: nkey.to_owned(),
            user: user.to_owned(),
            jwt: jwt.to_owned(),
            auth_token: auth_token.to_owned(),
            ..ConnectOptions::default()
        };
        let login = Login::unrestricted("A", "ann");
        for (options, said, label) in [
            (options("", "", "", ""), "", "user:ann"),
            (options("UA", "ann", "", ""), r#"Nkey "UA""#, "nkey:ann"),
            (options("", "ann", "", "t"), r#"User "ann""#, "user:ann"),
            (options("", "", "j", "t"), "", "user:ann"),
            (options("", "", "", "t"), r#"Token "[REDACTED]""#, "token"),
            (
                options("", "eyJa.b.c", "", ""),
                r#"Token "[REDACTED]""#,
                "token",
            ),
        ] {
            let claimed = Claimed::new(&options);
            assert_eq!(
                (claimed.to_string().as_str(), claimed.label(&login).as_str()),
                (said, label)
            );
        }
    }
}

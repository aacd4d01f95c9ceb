//! `weir export`: writes the state of any NATS servers as resources that adopt it.

use api::{AccountRef, Connection, SecretKeyRef};
use clap::Args;
use client::{Credentials, Flags};
use reconcile::{Caller, Environment, Export, Exported, Servers, Target, export};

/// The entry of credentials Secrets that the operator writes.
const CREDS_KEY: &str = "user.creds";

#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Account to set as `accountRef`. Default: resources get a `connection` to these servers.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Secret that `connection` takes the login from, with the keys user.creds, username and password, token, or user.nk.
    #[arg(long, value_name = "NAME", conflicts_with = "account")]
    creds_secret: Option<String>,
    /// Namespace to set in the manifests.
    #[arg(long, short)]
    namespace: Option<String>,
    #[command(flatten)]
    connection: Flags,
}

pub async fn run(options: &Options) -> anyhow::Result<()> {
    let environment = Environment::system();
    let login = options.connection.resolve()?;
    let wanted = Export {
        target: target(options, login.urls.clone(), &login.credentials),
        namespace: options.namespace.clone(),
        domain: login.domain.clone(),
    };
    let (servers, caller) = Servers::with_login(login, environment.clone());
    let found = export(&servers, &caller, &wanted, environment.now()).await?;
    for exported in &found {
        crate::output::print(document(exported)?)?;
    }
    if options.account.is_none()
        && options.creds_secret.is_none()
        && !matches!(caller, Caller::Anonymous)
    {
        eprintln!("note: the resources connect without a login; name a Secret with --creds-secret");
    }
    eprintln!(
        "exported {} resources; once applied, they adopt existing objects whose configuration matches",
        found.len()
    );
    Ok(())
}

fn target(options: &Options, servers: Vec<String>, login: &Credentials) -> Target {
    if let Some(name) = &options.account {
        return Target::Account(AccountRef {
            name: name.clone(),
            namespace: None,
        });
    }
    let entry = |key: &str| {
        let (name, key) = (options.creds_secret.clone()?, key.to_owned());
        Some(SecretKeyRef { name, key })
    };
    let mut connection = Connection {
        servers,
        ..Connection::default()
    };
    match login {
        Credentials { jwt: Some(_), .. } => connection.creds_secret_ref = entry(CREDS_KEY),
        Credentials { user: Some(_), .. } => {
            connection.username_secret_ref = entry("username");
            connection.password_secret_ref = entry("password");
        }
        Credentials { token: Some(_), .. } => connection.token_secret_ref = entry("token"),
        Credentials { seed: Some(_), .. } => connection.nkey_secret_ref = entry("user.nk"),
        _ => connection.creds_secret_ref = entry(CREDS_KEY),
    }
    Target::Connection(Box::new(connection))
}

/// One YAML document, with a comment about the settings that the resource cannot express.
fn document(exported: &Exported) -> anyhow::Result<String> {
    let mut text = String::from("---\n");
    if !exported.lost.is_empty() {
        text += &format!(
            "# {} cannot express these settings of {}: {}. With adoptionPolicy IfIdentical, nothing is changed on the server.\n",
            exported.kind,
            exported.found,
            exported.lost.join(", ")
        );
    }
    text += &serde_yaml::to_string(&exported.document)?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_say_what_is_lost() {
        let exported = Exported {
            kind: api::Kind::Stream,
            found: "ODD".to_owned(),
            document: serde_json::json!({"kind": "Stream"}),
            lost: vec!["placement".to_owned()],
        };
        let text = document(&exported).expect("plain data");
        assert!(
            text.starts_with("---\n# Stream cannot express these settings of ODD: placement."),
            "{text}"
        );
        assert!(text.ends_with("kind: Stream\n"), "{text}");
    }
}

//! Users that log in with an issuer's token, as the brokers' account JWTs list them. Every pass follows a restart.

use identity::AccountLookup as _;
use identity::token::Selector;

use super::*;
use crate::token_login::Issuers;

const WEB: &str = "authMethod: ServiceAccount, serviceAccountName: web";

/// Users are `(name, account, spec)`.
fn resources(users: &[(&str, &str, &str)]) -> ResourceSet {
    let mut text = document("Account", "a/shop", "") + &document("Account", "a/lab", "");
    for (name, account, spec) in users {
        let spec = format!("accountRef: {{name: {account}}}, {spec}");
        text += &document("User", &format!("a/{name}"), &spec);
    }
    let mut set = read(&text);
    set.issuers = Issuers {
        namespace: "infra".to_owned(),
        cluster: "main".to_owned(),
        spec: service_accounts_only(),
        is_on_kubernetes: true,
    };
    set
}

fn service_accounts_only() -> api::cluster::TokenLogin {
    api::cluster::TokenLogin {
        service_accounts: Some(Default::default()),
        oidc: Vec::new(),
    }
}

impl World {
    #[track_caller]
    fn apply_web(&mut self, spec: &str) -> Report {
        self.restart();
        let report = self.pass(&resources(&[("web", "shop", spec)]));
        assert!(report.is_synced(), "{report:?}");
        report
    }

    /// The keys and selectors of all token users on the brokers.
    fn listed(&self) -> Vec<(String, Selector)> {
        let accounts = self.broker.accounts();
        let users = accounts.iter().flat_map(|it| &it.body.password_users);
        users
            .filter_map(|(key, user)| Some((key.clone(), user.token.clone()?)))
            .collect()
    }

    #[track_caller]
    fn only_key(&self) -> String {
        let listed = self.listed();
        assert_eq!(listed.len(), 1, "{listed:?}");
        listed[0].0.clone()
    }
}

#[test]
fn a_token_user_is_listed_once_and_nothing_secret_is_stored() {
    let mut world = World::new();
    let narrow = format!("{WEB}, permissions: {{publish: {{allow: [a]}}}}");
    let report = world.apply_web(&narrow);
    let Status::User(status) = &only(&report, Kind::User).status else {
        panic!("{report:?}");
    };
    assert_eq!(status.audience.as_deref(), Some("weir.dev/infra/main"));
    let subject = ("sub".to_owned(), "system:serviceaccount:a:web".to_owned());
    assert_eq!(world.listed()[0].1.claims, [subject]);
    assert!(!world.token("a/web").body.limits.bearer_token);
    assert!(!world.folder.path().join("users/a/web.creds").exists());

    // None of these changes disconnects clients.
    let key = world.only_key();
    assert_eq!(actions(&world.apply_web(&narrow)), []);
    world.lose("ledgers");
    world.apply_web(&narrow);
    world.broker.lose_claims();
    world.apply_web(&narrow.replace("[a]", "[a, b]"));
    assert_eq!(world.only_key(), key);
}

#[test]
fn a_replaced_entry_goes_at_once_whatever_the_deletion_policy() {
    let web = format!("{WEB}, deletionPolicy: Retain");
    for (spec, loses_secret) in [
        (
            format!("{web}, permissions: {{publish: {{allow: [a]}}}}"),
            false,
        ),
        (web.replace(": web", ": other"), false),
        (web.clone(), true),
    ] {
        let mut world = World::new();
        world.apply_web(&web);
        let key = world.only_key();
        if loses_secret {
            world.lose("users");
        }
        world.apply_web(&spec);
        assert_ne!(world.only_key(), key, "{spec}");
    }
    let mut world = World::new();
    for other in ["", "authMethod: Password", "authMethod: Bearer"] {
        world.apply_web(&web);
        world.only_key();
        world.apply_web(other);
        assert_eq!(world.listed(), [], "{other}");
    }
    world.apply_web(&web);
    world.pass(&resources(&[]));
    assert_eq!(world.listed(), []);
}

#[test]
fn a_second_user_of_the_same_tokens_waits_for_the_first_to_go() {
    let mut world = World::new();
    world.apply_web(WEB);
    let key = world.only_key();
    world.restart();
    let rival = ("rival", "lab", WEB);
    let report = world.pass(&resources(&[rival, ("web", "shop", WEB)]));
    assert_eq!(reason(only(&report, Kind::User)), "TokenAmbiguous");
    assert_eq!(world.only_key(), key);

    world.pass(&resources(&[rival]));
    assert!(world.pass(&resources(&[rival])).is_synced());
    assert_ne!(world.only_key(), key);
}

#[test]
fn a_user_of_an_issuer_that_is_not_trusted_is_stalled() {
    let world = World::new();
    let oidc = "authMethod: OIDC, oidc: {issuer: corp, claims: {sub: ann}}";
    let mut disabled = resources(&[("web", "shop", WEB)]);
    disabled.issuers.spec.service_accounts = None;
    for set in [disabled, resources(&[("web", "shop", oidc)])] {
        let report = world.pass(&set);
        assert_eq!(reason(only(&report, Kind::User)), "IssuerNotTrusted");
        assert_eq!(world.listed(), []);
    }
}

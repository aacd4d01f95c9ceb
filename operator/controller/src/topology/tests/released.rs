//! Today's operator carries on from the Secrets of earlier releases.

use identity::jwt::{AccountClaims, SigningKey, UserClaims};

use super::brokers::Brokers;
use super::*;
use crate::released::{Release, entries};

/// Reconciles the Account and its Users, and withdraws what they do not justify. Returns the brokers' claims of the account.
async fn carry_on(
    release: &Release,
    brokers_know_the_account: bool,
) -> (Kubernetes, AccountClaims) {
    let (kubernetes, context) = release.restore();
    let account = AccountClaims::decode(&release.account_jwt).unwrap().subject;
    let brokers = Arc::new(Brokers::default());
    if brokers_know_the_account {
        let claims = &mut brokers.state.lock().claims;
        claims.insert(account.clone(), release.account_jwt.clone());
    }
    let mut clusters = Writer::new(ClusterView::resource());
    let cluster = serde_json::from_value(kubernetes.all("clusters").remove(0)).unwrap();
    clusters.apply_watcher_event(&Event::Apply(cluster));
    let users = kubernetes.all("users");
    let world = World {
        accounts: stored::<Account>(&kubernetes.all("accounts")),
        users: stored::<User>(&users),
        clusters: vec![clusters.as_reader()],
        ..World::default()
    };
    let mut topology = Topology::new(Arc::new(context), world);
    topology.sites.fake_broker = Some(brokers.clone());
    let topology = Arc::new(topology);

    let root = "/apis/weir.dev/v1/namespaces/shop";
    let path = format!("{root}/accounts/shop");
    reconcile::<Account>(&topology, &kubernetes, &path)
        .await
        .unwrap();
    for user in &users {
        let path = format!(
            "{root}/users/{}",
            user["metadata"]["name"].as_str().unwrap()
        );
        reconcile::<User>(&topology, &kubernetes, &path)
            .await
            .unwrap();
    }
    enforcement::enforce(&topology, topology.world.cluster("shop", "main").unwrap()).await;
    let claims = AccountClaims::decode(&brokers.state.lock().claims[&account]).unwrap();
    (kubernetes, claims)
}

/// Whether brokers accept a user JWT, or the one in a credentials file.
fn admits(account: &AccountClaims, credentials: &str) -> bool {
    let jwt = credentials.lines().find(|line| line.starts_with("eyJ"));
    let user = UserClaims::decode(jwt.unwrap()).unwrap();
    let signer = SigningKey::Plain(user.issuer.clone());
    account.body.signing_keys.contains(&signer)
        && !account.is_revoked(&user.subject, user.issued_at_s)
}

#[tokio::test]
async fn released_credentials_stay_as_they_are() {
    let credentials = |kubernetes: &Kubernetes| {
        let mut entries = entries(kubernetes);
        // These change with every push. The claims show what they hold.
        entries
            .retain(|name, _| !name.ends_with("/ledger.json") && !name.ends_with("/account.jwt"));
        entries
    };
    for release in Release::all() {
        let before = credentials(&release.restore().0);
        let recorded = AccountClaims::decode(&release.account_jwt).unwrap();
        // Brokers that have lost the account get it from the Secrets alone.
        for brokers_know_the_account in [true, false] {
            let (kubernetes, claims) = Box::pin(carry_on(&release, brokers_know_the_account)).await;
            assert_eq!(credentials(&kubernetes), before);
            for name in [
                "clerk/user.creds",
                "device/user.creds",
                "rotated/user.creds",
                "browser/user.jwt",
            ] {
                assert!(admits(&claims, &before[name]), "{name}");
            }
            assert!(admits(&claims, &release.replaced_creds));
            assert!(!admits(&claims, &release.revoked_creds));
            assert_eq!(claims.body.password_users, recorded.body.password_users);
        }
    }
}

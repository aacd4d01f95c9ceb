//! Keys and credentials whose Secrets have the same name.

use reconcile::{Entry, KeyStore, KeyStoreError, Secret};

use super::secret::{save, secrets, tidy, web};
use super::*;

const CONTESTED: &str = "/api/v1/namespaces/shop/secrets/billing-account";
const TEMPLATE: &str = "secretTemplate: {name: billing-account}";
const SEED: &str = "c2VlZA==";

fn seed() -> Entry {
    let (namespace, name) = ("shop".to_owned(), "billing".to_owned());
    Entry::AccountSeed { namespace, name }
}

fn is_harmless_conflict(error: &KeyStoreError) -> bool {
    matches!(error, KeyStoreError::Taken(advice) if !advice.contains("delete"))
}

#[tokio::test]
async fn a_seed_is_not_stored_in_a_users_secret() {
    let kubernetes = Kubernetes::default();
    save(&kubernetes, &web(TEMPLATE), "creds")
        .await
        .expect("saved");
    let (before, store) = (kubernetes.get(CONTESTED), secrets(&kubernetes));
    let refused = store.save(&seed(), &Secret::new("seed")).await;
    assert!(is_harmless_conflict(&refused.expect_err("it is taken")));
    store.remove(&seed()).await.expect("nothing to remove");
    assert_eq!(kubernetes.get(CONTESTED), before);
}

#[tokio::test]
async fn credentials_are_not_stored_beside_a_seed_even_in_a_race() {
    let kubernetes = Kubernetes::default();
    let store = secrets(&kubernetes);
    let user = serde_json::from_value(web(TEMPLATE)).expect("a user");
    let racing = store
        .of_user(&user, &Default::default())
        .await
        .expect("read");
    store
        .save(&seed(), &Secret::new("seed"))
        .await
        .expect("saved");
    let before = kubernetes.get(CONTESTED);
    let (namespace, name) = ("shop".to_owned(), "web".to_owned());
    let creds = Entry::UserCreds { namespace, name };
    racing
        .save(&creds, &Secret::new("creds"))
        .await
        .expect_err("it exists by now");
    let refused = tidy(&kubernetes, &web(TEMPLATE)).await;
    assert!(is_harmless_conflict(&refused.expect_err("it is taken")));
    assert_eq!(kubernetes.get(CONTESTED), before);
}

#[tokio::test]
async fn a_seed_restored_by_hand_is_only_read() {
    let kubernetes = Kubernetes::default();
    let data = json!({"account.nk": SEED, "account.jwt": SEED});
    let restored = json!({"metadata": {"name": "billing-account"}, "data": data});
    kubernetes.put(CONTESTED, restored.clone());
    let store = secrets(&kubernetes);
    let (namespace, name) = ("shop".to_owned(), "billing".to_owned());
    let token = Entry::AccountToken { namespace, name };
    store
        .save(&token, &Secret::new("new"))
        .await
        .expect("saved");
    for (entry, text) in [(token, "new"), (seed(), "seed")] {
        assert_eq!(
            store.load(&entry).await.expect("read"),
            Some(Secret::new(text))
        );
        store.remove(&entry).await.expect("removed");
    }
    assert_eq!(kubernetes.get(CONTESTED), Some(restored));
    assert_eq!(kubernetes.get(&format!("{CONTESTED}-state")), None);
}

#[tokio::test]
async fn a_secret_that_is_already_shared_keeps_its_seed() {
    for is_reconciled_first in [true, false] {
        let kubernetes = Kubernetes::default();
        save(&kubernetes, &web(TEMPLATE), "creds")
            .await
            .expect("saved");
        let secret = || kubernetes.get(CONTESTED).expect("it exists");
        let mut shared = secret();
        shared["data"]["account.nk"] = SEED.into();
        kubernetes.put(CONTESTED, shared);
        if is_reconciled_first {
            let kept = tidy(&kubernetes, &web(TEMPLATE)).await.expect("read");
            assert_eq!(kept, Some(Secret::new("creds")));
            assert!(secret()["metadata"]["ownerReferences"].is_null());
        }
        kubernetes.put(USER, deleted(web(TEMPLATE)));
        let topology = topology(&kubernetes, World::default());
        reconcile::<User>(&topology, &kubernetes, USER)
            .await
            .expect("it is gone");
        assert_eq!(secret()["data"], json!({"account.nk": SEED}));
        assert!(secret()["metadata"]["ownerReferences"].is_null());
    }
}

#[tokio::test]
async fn a_restored_secret_is_adopted_only_by_the_user_that_it_names() {
    use identity::jwt::UserClaims;
    use identity::nkey::{KeyPair, Kind};

    for name in ["web", "other"] {
        let mut claims = UserClaims::new(&KeyPair::from_entropy(Kind::User, [1; 32]).public_key());
        claims.name = name.to_owned();
        let account = KeyPair::from_entropy(Kind::Account, [2; 32]);
        let token = claims.encode(&account, 1).expect("a token");
        let kubernetes = Kubernetes::default();
        save(&kubernetes, &web(TEMPLATE), &token)
            .await
            .expect("saved");
        let secret = || kubernetes.get(CONTESTED).expect("it exists");
        let saved = secret();
        let mut restored = saved.clone();
        restored["metadata"]["ownerReferences"] = Value::Null;
        restored["data"]["url"] = "b2xk".into();
        kubernetes.put(CONTESTED, restored.clone());
        let kept = tidy(&kubernetes, &web(TEMPLATE)).await;
        if name == "web" {
            assert_eq!(kept.expect("it is adopted"), Some(Secret::new(token)));
            assert_eq!(secret()["data"], saved["data"]);
            assert_eq!(secret()["metadata"]["ownerReferences"][0]["name"], "web");
        } else {
            assert!(is_harmless_conflict(&kept.expect_err("it is taken")));
            assert_eq!(secret(), restored);
        }
    }
}

//! A deletion is an account's newest version, and no version needs a disk to take effect.

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use sha2::{Digest, Sha256};

use super::*;

#[tokio::test]
async fn operators_delete_accounts() {
    let dir = tempfile::tempdir().unwrap();
    let resolver = open(directory(&dir, DirectoryKind::Full)).await.unwrap();
    push(&resolver, &limited(2, 0, 1)).unwrap();
    let refusal = |signer: &KeyPair, name: String, change: fn(&mut GenericClaims)| {
        let mut claims = deletion_claims(signer, vec![name]);
        change(&mut claims);
        let request = claims.encode(signer, EPOCH_S).unwrap();
        resolver.delete(&request).unwrap_err().to_string()
    };
    let untrusted = KeyPair::from_entropy(Kind::Operator, [7; 32]);
    assert_eq!(refusal(&untrusted, account(2), |_| {}), "not trusted");
    let early = refusal(&operator(), account(2), |it| {
        it.not_before_s = Some(now_s() + 3600)
    });
    assert_eq!(early, "delete claim is not yet valid");
    let late = refusal(&operator(), account(2), |it| {
        it.expires_at_s = Some(now_s())
    });
    assert_eq!(late, "delete claim is expired");
    assert_eq!(
        refusal(&operator(), "A".to_owned(), |_| {}),
        "malformed request"
    );
    let system = refusal(&operator(), account(99), |_| {});
    assert_eq!(system, "not allowed to delete system account");
    let outdated = resolver.delete(&deletion(&[2], 1)).unwrap_err();
    assert!(
        outdated.to_string().contains("newer than the request"),
        "{outdated}"
    );
    assert!(resolver.delete(&deletion(&[], 0)).unwrap().is_empty());
    assert_eq!(limit_of(&resolver, 2), Some(1));

    assert_eq!(resolver.delete(&deletion(&[2], 0)).unwrap(), [account(2)]);
    assert_eq!(limit_of(&resolver, 2), None);
    let refused = push(&resolver, &limited(2, 0, 1)).unwrap_err().to_string();
    assert_eq!(identity::jwt::deletion::time_in(&refused), Some(EPOCH_S));
    push(&resolver, &limited(2, -1, 2)).unwrap();
    assert_eq!(limit_of(&resolver, 2), Some(2));
}

#[tokio::test]
async fn a_server_without_allow_delete_takes_no_deletion() {
    let dir = tempfile::tempdir().unwrap();
    let mut configured = directory(&dir, DirectoryKind::Full);
    if let options::Resolver::Directory { allow_delete, .. } = &mut configured {
        *allow_delete = false;
    }
    let resolver = open(configured).await.unwrap();
    push(&resolver, &limited(2, 10, 1)).unwrap();
    assert!(resolver.delete(&deletion(&[2], 0)).is_err());
    resolver.merge(&format!("deleted|{}", deletion(&[2], 0)));
    assert_eq!(limit_of(&resolver, 2), Some(1));
}

/// Each change reaches one server, in any order, and servers restart in between.
#[tokio::test]
async fn servers_agree_on_the_newest_versions_whatever_they_missed() {
    let mut changes = vec![
        format!("jwt|{}", limited(2, 30, 1)),
        format!("jwt|{}", limited(2, 20, 2)),
        format!("jwt|{}", limited(3, 30, 1)),
        format!("jwt|{}", limited(3, 10, 3)),
        format!("jwt|{}", limited(4, 30, 1)),
        format!("jwt|{}", limited(5, 30, 5)),
        format!("deleted|{}", deletion(&[2, 3, 4], 20)),
        format!("deleted|{}", deletion(&[4], 20)),
        format!("deleted|{}", deletion(&[5], 40)),
    ];
    for seed in 0..8 {
        changes.shuffle(&mut StdRng::seed_from_u64(seed));
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let configured = [
            directory(&dirs[0], DirectoryKind::Full),
            directory(&dirs[1], DirectoryKind::Cache),
        ];
        for (change, server) in changes.iter().zip(configured.iter().cycle()) {
            let resolver = open(server.clone()).await.unwrap();
            resolver.merge(change);
            resolver.save_pending().await;
        }
        let full = open(configured[0].clone()).await.unwrap();
        let cache = open(configured[1].clone()).await.unwrap();
        for (from, to) in [(&cache, &full), (&full, &cache)] {
            for pack in from.packs() {
                to.merge(&pack);
            }
            to.save_pending().await;
        }
        for server in configured {
            let restarted = open(server).await.unwrap();
            let limits = [2, 3, 4, 5].map(|number| limit_of(&restarted, number));
            assert_eq!(limits, [None, Some(3), None, Some(5)], "seed {seed}");
            assert_eq!(restarted.hash(), full.hash(), "seed {seed}");
        }
    }
}

#[tokio::test]
async fn a_deletion_of_two_accounts_changes_the_hash_and_is_sent_once() {
    let dir = tempfile::tempdir().unwrap();
    let resolver = open(directory(&dir, DirectoryKind::Full)).await.unwrap();
    let before = resolver.hash();
    let request = deletion(&[2, 3], 0);
    resolver.delete(&request).unwrap();
    assert_ne!(resolver.hash(), before);
    assert_eq!(resolver.packs(), [format!("deleted|{request}\n")]);
}

#[tokio::test]
async fn a_preloaded_jwt_does_not_bring_a_deleted_account_back() {
    let dir = tempfile::tempdir().unwrap();
    let configured = preloading(
        directory(&dir, DirectoryKind::Full),
        &[(2, limited(2, 10, 1))],
    );
    let resolver = start(&configured).await.unwrap();
    resolver.delete(&deletion(&[2], 0)).unwrap();
    reload(&resolver, &configured).await.unwrap();
    assert_eq!(limit_of(&resolver, 2), None);
    assert_eq!(limit_of(&start(&configured).await.unwrap(), 2), None);
}

#[tokio::test]
async fn changes_take_effect_without_a_disk_and_are_stored_later() {
    let dir = tempfile::tempdir().unwrap();
    let configured = settings(directory(&dir, DirectoryKind::Full));
    let resolver = start(&configured).await.unwrap();
    let limits = |resolver: &Resolver| [2, 3, 4].map(|number| limit_of(resolver, number));
    for number in 2..=4 {
        push(&resolver, &limited(number, 10, 1)).unwrap();
    }
    resolver.save_pending().await;
    let path = dir.path().join("jwt");
    let away = dir.path().join("away");
    std::fs::rename(&path, &away).unwrap();
    std::fs::write(&path, "").unwrap();
    // The JWT is of the same second as the stored one. Repeating its push must not report it as stored.
    for _ in 0..2 {
        push(&resolver, &limited(2, 10, 2)).unwrap();
        assert!(resolver.save(&account(2), Instant::now()).await.is_err());
    }
    resolver.delete(&deletion(&[3], 0)).unwrap();
    assert!(resolver.save(&account(3), Instant::now()).await.is_err());
    resolver.merge(&format!("{}|{}", account(4), limited(4, 0, 2)));
    reload(&resolver, &configured).await.unwrap();
    assert_eq!(limits(&resolver), [Some(2), None, Some(2)]);
    assert_eq!(resolver.unsaved_accounts().len(), 3);

    std::fs::remove_file(&path).unwrap();
    std::fs::rename(&away, &path).unwrap();
    reload(&resolver, &configured).await.unwrap();
    assert!(resolver.unsaved_accounts().is_empty());
    assert_eq!(
        limits(&start(&configured).await.unwrap()),
        [Some(2), None, Some(2)]
    );
}

#[tokio::test]
async fn only_a_full_resolver_refuses_accounts_beyond_its_limit() {
    for (kind, expected) in [(DirectoryKind::Full, None), (DirectoryKind::Cache, Some(1))] {
        let dir = tempfile::tempdir().unwrap();
        let mut configured = directory(&dir, kind);
        if let options::Resolver::Directory { limit, .. } = &mut configured {
            *limit = Some(1);
        }
        let resolver = open(configured).await.unwrap();
        push(&resolver, &limited(2, 10, 1)).unwrap();
        push(&resolver, &limited(2, 5, 2)).unwrap();
        assert_eq!(
            push(&resolver, &limited(3, 5, 1)).is_ok(),
            expected.is_some()
        );
        assert_eq!(limit_of(&resolver, 3), expected);
        resolver.delete(&deletion(&[2], 0)).unwrap();
        push(&resolver, &limited(3, 5, 1)).unwrap();
    }
}

/// Later releases read this file. Release 0.4.0 and nats-server skip it only because of its extension.
#[tokio::test]
async fn a_deletion_is_stored_as_its_request_under_its_hash() {
    let dir = tempfile::tempdir().unwrap();
    let resolver = open(directory(&dir, DirectoryKind::Full)).await.unwrap();
    let request = deletion(&[2, 3], 0);
    resolver.delete(&request).unwrap();
    resolver.save_pending().await;
    let hash: [u8; 32] = Sha256::digest(&request).into();
    let name = hash.map(|byte| format!("{byte:02x}")).concat();
    let path = dir.path().join("jwt");
    let stored = std::fs::read_to_string(path.join(format!("{name}.deletion")));
    assert_eq!(stored.unwrap(), request);
    assert_eq!(std::fs::read_dir(path).unwrap().count(), 1);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-models"]
async fn every_one_of_many_deletions_is_kept_and_synchronized() {
    const REQUESTS: u16 = 12_000;
    let one = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let path = one.path().join("jwt");
    std::fs::create_dir(&path).unwrap();
    std::fs::write(path.join("oldest.deletion"), deletion(&[2], 10)).unwrap();
    let signer = operator();
    for number in 1..REQUESTS {
        let mut entropy = [0; 32];
        entropy[..2].copy_from_slice(&number.to_le_bytes());
        let key = KeyPair::from_entropy(Kind::Account, entropy).public_key();
        let request = deletion_claims(&signer, vec![key]).encode(&signer, EPOCH_S);
        std::fs::write(path.join(format!("{number}.deletion")), request.unwrap()).unwrap();
    }
    let steady = open(directory(&one, DirectoryKind::Full)).await.unwrap();
    let absent = open(directory(&other, DirectoryKind::Full)).await.unwrap();
    push(&absent, &limited(2, 20, 1)).unwrap();
    for (from, to) in [(&absent, &steady), (&steady, &absent)] {
        for pack in from.packs() {
            to.merge(&pack);
        }
    }
    for resolver in [&steady, &absent] {
        let deletions = resolver.select(Version::is_deletion);
        assert_eq!(deletions.len(), usize::from(REQUESTS));
        assert_eq!(limit_of(resolver, 2), None);
    }
}

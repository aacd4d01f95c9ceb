//! A reload applies all of a configuration or none of it, and undoes no update.

use super::*;

fn in_memory(jwts: &[(u8, String)]) -> Options {
    preloading(options::Resolver::Memory, jwts)
}

#[tokio::test]
async fn an_entry_that_cannot_take_effect_refuses_the_whole_reload() {
    let current = limited(2, 10, 1);
    let mut truncated = limited(2, 0, 2);
    truncated.truncate(truncated.len() - 4);
    let expired = jwt(2, 0, |claims| claims.expires_at_s = Some(1));
    let older = limited(2, 20, 2);
    let before = in_memory(&[(2, current), (3, limited(3, 10, 1)), (4, limited(4, 10, 1))]);
    let resolver = start(&before).await.unwrap();
    let limits = || [2, 3, 4].map(|number| limit_of(&resolver, number));
    let with = |entry| in_memory(&[(2, entry), (3, limited(3, 0, 2))]);
    for entry in [truncated, expired, older] {
        let error = reload(&resolver, &with(entry)).await.unwrap_err();
        assert!(error.to_string().contains(&account(2)), "{error}");
        assert_eq!(limits(), [Some(1); 3]);
    }
    reload(&resolver, &with(limited(2, 10, 2))).await.unwrap();
    assert_eq!(limits(), [Some(2), Some(2), None]);
}

#[tokio::test]
async fn an_unchanged_entry_yields_to_a_pushed_jwt() {
    for age_s in [10, 0] {
        let dir = tempfile::tempdir().unwrap();
        for resolver in [
            options::Resolver::Memory,
            directory(&dir, DirectoryKind::Full),
        ] {
            let configured = preloading(resolver, &[(2, limited(2, 10, 1))]);
            let resolver = start(&configured).await.unwrap();
            push(&resolver, &limited(2, age_s, 2)).unwrap();
            reload(&resolver, &configured).await.unwrap();
            assert_eq!(limit_of(&resolver, 2), Some(2));
        }
    }
}

#[tokio::test]
async fn a_directory_refuses_a_reverted_entry_but_not_an_outdated_seed() {
    let dir = tempfile::tempdir().unwrap();
    let with = |entry| preloading(directory(&dir, DirectoryKind::Full), &[(2, entry)]);
    let resolver = start(&with(limited(2, 10, 1))).await.unwrap();
    assert!(reload(&resolver, &with(limited(2, 20, 2))).await.is_err());
    push(&resolver, &limited(2, 0, 3)).unwrap();
    reload(&resolver, &with(limited(2, 10, 4))).await.unwrap();
    assert_eq!(limit_of(&resolver, 2), Some(3));
}

#[tokio::test]
async fn changes_between_compiling_and_installing_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    let configured = settings(directory(&dir, DirectoryKind::Full));
    let resolver = start(&configured).await.unwrap();
    for number in 2..=4 {
        push(&resolver, &limited(number, 10, 1)).unwrap();
    }
    resolver.save_pending().await;
    let snapshot = prepare(&configured, Some(&*resolver)).await.unwrap();
    push(&resolver, &limited(2, 10, 2)).unwrap();
    push(&resolver, &limited(3, 0, 2)).unwrap();
    resolver.delete(&deletion(&[4], 0)).unwrap();
    resolver.install(snapshot);
    let limits = [2, 3, 4].map(|number| limit_of(&resolver, number));
    assert_eq!(limits, [Some(2), Some(2), None]);
}

#[tokio::test]
async fn each_file_affects_only_its_own_account() {
    let dir = tempfile::tempdir().unwrap();
    let configured = settings(directory(&dir, DirectoryKind::Full));
    let resolver = start(&configured).await.unwrap();
    for number in 2..=4 {
        push(&resolver, &limited(number, 10, 1)).unwrap();
    }
    resolver.save_pending().await;
    std::fs::write(file(&dir, 2), "corrupt").unwrap();
    std::fs::write(file(&dir, 3), limited(3, 20, 2)).unwrap();
    std::fs::write(file(&dir, 4), limited(4, 10, 2)).unwrap();
    std::fs::create_dir(file(&dir, 5)).unwrap();
    let limits = |resolver: &Resolver| [2, 3, 4].map(|number| limit_of(resolver, number));
    reload(&resolver, &configured).await.unwrap();
    assert_eq!(limits(&resolver), [Some(1), Some(1), Some(2)]);
    assert_eq!(
        limits(&start(&configured).await.unwrap()),
        [None, Some(1), Some(2)]
    );
}

#[tokio::test]
async fn a_reload_can_replace_the_backend() {
    let one = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let resolver = open(directory(&one, DirectoryKind::Full)).await.unwrap();
    push(&resolver, &limited(1, 0, 1)).unwrap();
    std::fs::create_dir(other.path().join("jwt")).unwrap();
    std::fs::write(file(&other, 2), limited(2, 0, 1)).unwrap();
    let known = || [1, 2, 3].map(|number| limit_of(&resolver, number).is_some());

    let cache = settings(directory(&other, DirectoryKind::Cache));
    assert!(reload(&resolver, &cache).await.unwrap());
    assert_eq!(known(), [true, true, false]);
    assert!(file(&other, 1).exists());

    let preloaded = in_memory(&[(3, limited(3, 0, 1))]);
    assert!(reload(&resolver, &preloaded).await.unwrap());
    assert_eq!(known(), [false, false, true]);
}

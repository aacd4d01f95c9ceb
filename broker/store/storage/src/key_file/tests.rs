use super::*;
use crate::fs::{OpenMode, SimFs};

const DIR: &str = "/store";

fn secrets(key: &str, previous: Option<&str>) -> Secrets {
    Secrets {
        key: key.into(),
        previous: previous.map(str::to_owned),
        cipher: Cipher::default(),
        rounds: NonZeroU32::MIN,
    }
}

/// A store that was encrypted with the key "old", and a piece of it.
fn store() -> (SimFs, Vec<u8>) {
    let fs = SimFs::new(1);
    fs.create_dir_all(Path::new(DIR)).expect("created");
    let keys = unlocked(&fs, &secrets("old", None), 1);
    let mut piece = Vec::new();
    keys.seal(b"", b"content", &mut piece);
    (fs, piece)
}

fn open_with(fs: &SimFs, secrets: Option<&Secrets>, entropy: u8) -> Result<Option<Keys>, Error> {
    open(fs, Path::new(DIR), secrets, [entropy; 32])
}

fn unlocked(fs: &SimFs, secrets: &Secrets, entropy: u8) -> Keys {
    let opened = open_with(fs, Some(secrets), entropy).expect("the key is right");
    opened.expect("there are keys")
}

fn is_readable(keys: &Keys, piece: &[u8]) -> bool {
    keys.open(b"", piece).as_deref() == Some(b"content")
}

fn both(fs: &SimFs) -> [Vec<u8>; 2] {
    let read = |name| read_plain(fs, &Path::new(DIR).join(name), 1 << 20);
    NAMES.map(|name| read(name).expect("there"))
}

#[test]
fn only_the_right_key_opens_a_store() {
    let (fs, piece) = store();
    let before = both(&fs);
    let refused = |secrets: Option<&Secrets>| match open_with(&fs, secrets, 2) {
        Err(error) => error.to_string(),
        Ok(_) => panic!("it was opened"),
    };
    assert!(refused(None).contains("set its encryption key"));
    for wrong in [secrets("new", None), secrets("new", Some("older"))] {
        assert!(refused(Some(&wrong)).contains("encrypted with a different key"));
    }
    assert_eq!(both(&fs), before, "nothing was touched");
    assert!(is_readable(
        &unlocked(&fs, &secrets("old", None), 3),
        &piece
    ));
    assert_eq!(both(&fs), before, "there was nothing to do");
}

#[test]
fn a_store_without_a_key_is_left_alone() {
    let fs = SimFs::new(1);
    fs.create_dir_all(Path::new(DIR)).expect("created");
    assert!(open_with(&fs, None, 1).expect("opened").is_none());
    assert!(fs.read_dir(Path::new(DIR)).expect("listed").is_empty());
}

#[test]
fn after_a_new_key_the_old_one_is_not_needed() {
    let (fs, piece) = store();
    let keys = unlocked(&fs, &secrets("new", Some("old")), 2);
    assert!(is_readable(&keys, &piece));
    assert_eq!(
        keys.current(),
        2,
        "what is new has a key that the old one never opened"
    );
    assert!(open_with(&fs, Some(&secrets("old", None)), 3).is_err());
    let keys = unlocked(&fs, &secrets("new", None), 3);
    assert!(is_readable(&keys, &piece));
    assert_eq!(keys.current(), 2);
}

#[test]
fn another_cipher_is_for_what_is_new() {
    let (fs, piece) = store();
    let secrets = Secrets {
        cipher: Cipher::Aes256Gcm,
        ..secrets("old", None)
    };
    for _ in 0..2 {
        let keys = unlocked(&fs, &secrets, 2);
        assert!(is_readable(&keys, &piece));
        assert_eq!(keys.current(), 2);
    }
}

/// Killed at any moment of a change, a store opens with the new key and the old one beside it, and
/// with the old key as long as nothing was encrypted since.
#[test]
fn a_change_of_keys_may_end_at_any_moment() {
    for seed in 0..20 {
        let (fs, piece) = store();
        let old = both(&fs);
        unlocked(&fs, &secrets("new", Some("old")), 2);
        let new = both(&fs);
        for (at, name) in NAMES.iter().enumerate() {
            let between = if seed % 3 > at { &new } else { &old };
            write_plain_atomic(&fs, &Path::new(DIR).join(name), &between[at]).expect("written");
        }
        fs.crash();
        let keys = unlocked(&fs, &secrets("new", Some("old")), 3);
        assert!(is_readable(&keys, &piece));
        assert!(is_readable(
            &unlocked(&fs, &secrets("new", None), 4),
            &piece
        ));
    }
}

#[test]
fn one_damaged_or_missing_file_is_made_whole() {
    for lost in NAMES {
        for is_removed in [true, false] {
            let (fs, piece) = store();
            let path = Path::new(DIR).join(lost);
            match is_removed {
                true => fs.remove_file(&path).expect("removed"),
                false => fs.flip_bit(&path, 40, 0).expect("flipped"),
            }
            assert!(is_readable(
                &unlocked(&fs, &secrets("old", None), 2),
                &piece
            ));
            let [one, other] = both(&fs);
            assert!(one == other);
        }
    }
}

#[test]
fn two_damaged_files_are_not_replaced() {
    let (fs, _) = store();
    for name in NAMES {
        let file = fs.open(&Path::new(DIR).join(name), OpenMode::Write);
        file.expect("there").set_len(50).expect("cut");
    }
    let refused = open_with(&fs, Some(&secrets("old", None)), 2);
    assert!(matches!(refused, Err(Error::Damaged(_))));
}

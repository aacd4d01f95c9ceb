//! The credential ledger of an old release's `weir up`: a revocation, a password, and a replaced key that only the ledger knows.

use std::fs;
use std::path::Path;

use super::files;
use super::fixture::{MANIFEST, Up, credentials};

/// The directory with the credentials that applications still hold.
const HELD: &str = "held";
const USERS: [&str; 4] = ["clerk", "device", "rotated", "removed"];

fn declare(dir: &Path, users: &[&str]) {
    let mut manifest = super::fixture::SHOP.to_owned();
    for user in users.iter().filter(|user| **user != "clerk") {
        let more = match *user {
            "device" => "authMethod: Password",
            _ => "rotationOverlap: 400000h",
        };
        manifest += &format!(
            "---\napiVersion: weir.dev/v1alpha1\nkind: User\nmetadata: {{name: {user}}}\nspec: {{accountRef: {{name: shop}}, {more}}}\n"
        );
    }
    fs::write(dir.join(MANIFEST), manifest).expect("written");
}

pub async fn write(weir: &Path, dir: &Path) {
    declare(dir, &USERS);
    drop(Up::start(weir, dir).await);
    fs::create_dir(dir.join(HELD)).expect("the directory can be made");
    for user in USERS {
        fs::write(dir.join(HELD).join(user), credentials(dir, user)).expect("written");
    }
    fs::remove_file(&files(dir, "rotated.creds")[0]).expect("removed");
    declare(dir, &USERS[..3]);
    let up = Up::start(weir, dir).await;
    assert_valid(&up, dir, &USERS[..3]).await;
}

/// The same credentials work, and removing a User also revokes the key that it had before the rotation.
pub async fn resume(weir: &Path, dir: &Path) {
    let current = credentials(dir, "rotated");
    assert_ne!(current, held(dir, "rotated"));
    let up = Up::start(weir, dir).await;
    assert!(!up.output.contains("created"), "{}", up.output);
    assert_valid(&up, dir, &USERS[..3]).await;
    up.client(&current).await;
    drop(up);

    // The User's return must not revive its revoked credentials.
    declare(dir, &["clerk", "device", "removed"]);
    let up = Up::start(weir, dir).await;
    assert_valid(&up, dir, &USERS[..2]).await;
    up.refuses(&current).await;
    up.client(&credentials(dir, "removed")).await;
}

fn held(dir: &Path, user: &str) -> String {
    fs::read_to_string(dir.join(HELD).join(user)).expect("it can be read")
}

/// The credentials that these users got first work, and those of the others do not.
async fn assert_valid(up: &Up, dir: &Path, valid: &[&str]) {
    for user in USERS {
        match valid.contains(&user) {
            true => drop(up.client(&held(dir, user)).await),
            false => up.refuses(&held(dir, user)).await,
        }
    }
    // A password is the seed in the credentials, and its username is the account's key, which names the ledger.
    let device = held(dir, "device");
    let password = device.lines().find(|line| line.starts_with("SU"));
    let ledger = files(&dir.join("data/keys/ledgers"), ".json").remove(0);
    let account = ledger.file_stem().expect("a name").to_string_lossy();
    let options = async_nats::ConnectOptions::with_user_and_password(
        account.into_owned(),
        password.expect("a seed").to_owned(),
    );
    let connected = options.connect(up.url()).await;
    connected.expect("the password is accepted");
}

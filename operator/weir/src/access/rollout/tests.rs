use identity::nkey::{KeyPair, Kind};

use super::*;

const NOW_S: i64 = 1_800_000_000;

fn key(kind: Kind) -> KeyPair {
    KeyPair::from_entropy(kind, [1; 32])
}

fn web() -> Target {
    let mut user = UserClaims::new(&key(Kind::User).public_key());
    user.issuer = key(Kind::Account).public_key();
    user.issued_at_s = 1;
    Target::of_user(user)
}

/// The report of a broker that has installed a JWT of this time.
fn holding(issued_at_s: i64, revokes_web: bool) -> Report {
    let mut claims = AccountClaims::new(&key(Kind::Account).public_key());
    if revokes_web {
        let revocations = &mut claims.body.revocations.0;
        revocations.insert(key(Kind::User).public_key(), issued_at_s);
    }
    Report {
        jwt: Some(claims.encode(&key(Kind::Operator), issued_at_s).unwrap()),
        installed: Some(Installed {
            issued_at_s,
            is_deleted: false,
        }),
        ..lacking()
    }
}

fn lacking() -> Report {
    Report {
        uses_jwts: true,
        configuration: Configuration::Current,
        ..Report::default()
    }
}

fn deleted_after(issued_at_s: i64) -> Report {
    Report {
        installed: Some(Installed {
            issued_at_s,
            is_deleted: true,
        }),
        ..lacking()
    }
}

fn check(reports: &[Report], is_revoked: bool) -> Rollout {
    let mut reports = reports.to_vec();
    for (index, report) in reports.iter_mut().enumerate() {
        report.server = format!("weir-{index}");
    }
    let expectation = Expectation {
        is_revoked,
        ..Expectation::default()
    };
    evaluate(&web(), expectation, &reports, NOW_S)
}

#[test]
fn each_broker_is_compared_with_the_newest_version() {
    use Version::*;
    let installing = Report {
        installed: holding(10, false).installed,
        ..holding(20, true)
    };
    let deleting = Report {
        installed: holding(10, false).installed,
        ..lacking()
    };
    let cases = [
        ([holding(20, true), holding(20, true)], [Current, Current]),
        ([holding(10, false), holding(20, true)], [Outdated, Current]),
        (
            [holding(20, false), holding(20, true)],
            [Conflicting, Conflicting],
        ),
        ([installing, holding(20, true)], [Installing, Current]),
        ([deleting, deleted_after(10)], [Installing, Absent]),
        (
            [deleted_after(10), holding(10, false)],
            [Absent, NotDeleted],
        ),
        ([deleted_after(10), holding(20, false)], [Missing, Current]),
        ([deleted_after(10), lacking()], [Absent, Absent]),
        ([lacking(), holding(10, false)], [Missing, Current]),
    ];
    for (reports, expected) in cases {
        let rollout = check(&reports, false);
        let states = rollout.brokers.iter().flat_map(|broker| &broker.state);
        assert_eq!(Vec::from_iter(states.map(|it| it.account)), expected);
        let is_settled = expected.iter().all(|it| matches!(it, Current | Absent));
        assert_eq!(rollout.is_applied, is_settled, "{expected:?}");
    }
}

#[test]
fn brokers_that_agree_on_an_old_jwt_have_not_revoked_the_user() {
    assert!(check(&[holding(10, false)], false).is_applied);
    assert!(!check(&[holding(10, false)], true).is_applied);
    assert!(check(&[holding(20, true)], true).is_applied);
    assert!(check(&[deleted_after(10)], true).is_applied);
    let fetching = Report {
        has_account_server: true,
        ..lacking()
    };
    assert!(!check(&[fetching], true).is_applied);
}

#[test]
fn any_sign_of_another_broker_or_configuration_fails_the_check() {
    let changes: [fn(&mut Report); 5] = [
        |report| report.peers = vec!["weir-1".to_owned()],
        |report| report.servers = 2,
        |report| report.gateways_down = vec!["west".to_owned()],
        |report| report.configuration = Configuration::Outdated,
        |report| report.configuration = Configuration::Unreadable,
    ];
    for change in changes {
        let mut reports = [holding(20, true)];
        change(&mut reports[0]);
        assert!(!check(&reports, true).is_applied, "{reports:?}");
    }
    assert!(!check(&[], false).is_applied);
}

#[test]
fn a_declared_broker_that_is_silent_is_named() {
    let expectation = Expectation {
        brokers: vec!["weir-0".to_owned(), "weir-1".to_owned()],
        ..Expectation::default()
    };
    let report = Report {
        server: "weir-1".to_owned(),
        ..holding(20, true)
    };
    let rollout = evaluate(&web(), expectation, &[report], NOW_S);
    let lines = rollout.brokers.iter();
    let lines = Vec::from_iter(lines.map(|it| (it.name.as_str(), it.is_applied)));
    assert_eq!(lines, [("weir-0", false), ("weir-1", true)]);
    assert!(!rollout.is_applied);
}

#[test]
fn a_login_is_valid_expired_or_revoked() {
    let standing = |expires_at_s, is_revoked| {
        let mut user = web().user.unwrap();
        user.expires_at_s = expires_at_s;
        let account = check(&[holding(20, is_revoked)], false).newest;
        Standing::of(&user, account.as_ref(), NOW_S).0
    };
    let expires_at = Some(NOW_S + 1);
    assert_eq!(standing(expires_at, false), Standing::Valid { expires_at });
    assert_eq!(standing(Some(NOW_S - 1), false), Standing::Expired);
    assert_eq!(standing(None, true), Standing::Revoked);
}

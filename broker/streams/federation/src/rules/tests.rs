use jetstream::StreamConfig;
use replicas::meta::MetaCommand;
use replicas::meta::directory::DirectoryChange;
use replicas::testing::{self, ACCOUNT};

use super::Verdict::{Contended, Granted, Taken};
use super::*;

fn cluster(streams: &[(&str, &str, i64)]) -> MetaState {
    let mut meta = MetaState::default();
    for (name, subject, created_ns) in streams {
        let mut stream = Box::new(testing::assignment(StreamConfig {
            name: (*name).into(),
            subjects: vec![(*subject).into()],
            ..StreamConfig::default()
        }));
        stream.created_ns = *created_ns;
        meta.apply(MetaCommand::AddStream {
            stream,
            reply: None,
        });
    }
    meta
}

fn claim(name: &str, subject: &str) -> Claim {
    Claim {
        account: ACCOUNT.into(),
        name: name.into(),
        subjects: vec![subject.into()],
        created_ns: None,
    }
}

fn known(meta: &MetaState, cluster: &str) -> Listing {
    let member = meta.directory().members().get(cluster);
    member.map(|it| it.streams.clone()).unwrap_or_default()
}

fn put(meta: &mut MetaState, cluster: &str, entries: Vec<(String, String, Option<Entry>)>) {
    let change = DirectoryChange::Put {
        cluster: cluster.into(),
        votes: true,
        entries,
    };
    let command = MetaCommand::ChangeDirectory {
        token: u64::MAX,
        change,
    };
    meta.apply(MetaCommand::decode(&command.encode()).unwrap());
}

/// Returns the number of exchanges.
fn sync(meta: &mut MetaState, cluster: &str, owner: &MetaState, granted: &[&str]) -> usize {
    let granted = granted.iter().map(|name| claim(name, "").key()).collect();
    let listing = listing(owner, "", [].iter());
    let mut exchanges = 0;
    loop {
        exchanges += 1;
        let difference = difference(&listing, &digests(&known(meta, cluster)));
        let entries = changes(&known(meta, cluster), &difference, &granted);
        put(meta, cluster, entries);
        if !difference.has_more {
            return exchanges;
        }
    }
}

#[test]
fn a_large_listing_is_synced_in_parts_and_then_only_where_it_differs() {
    let names: Vec<String> = (0..2000).map(|number| format!("S{number}")).collect();
    let streams: Vec<_> = names
        .iter()
        .map(|it| (it.as_str(), it.as_str(), 1))
        .collect();
    let (mut here, east) = (MetaState::default(), cluster(&streams));
    assert!(sync(&mut here, "east", &east, &[]) > 1);
    assert_eq!(known(&here, "east"), listing(&east, "", [].iter()));

    let east = cluster(&streams[1..]);
    let theirs = listing(&east, "", [].iter());
    let difference = difference(&theirs, &digests(&known(&here, "east")));
    assert_eq!(difference.buckets.len(), 1);
    sync(&mut here, "east", &east, &[]);
    assert_eq!(digest(&known(&here, "east")), digest(&theirs));
    assert_eq!(here.directory().holders(ACCOUNT, "S0").count(), 0);
}

#[test]
fn a_grant_holds_until_a_later_listing_lacks_it() {
    let (mut here, east) = (MetaState::default(), MetaState::default());
    let entry = claim("S", "s.>").granted(None);
    put(
        &mut here,
        "east",
        vec![(ACCOUNT.into(), "S".into(), Some(entry))],
    );
    let against = |here: &MetaState, claim: Claim| claim.objections(here.directory(), "west");
    sync(&mut here, "east", &east, &["S"]);
    assert_eq!(against(&here, claim("S", "t")), [Contended("east".into())]);
    assert_eq!(
        against(&here, claim("T", "*.a")),
        [Contended("east".into())]
    );
    assert_eq!(against(&here, claim("T", "t")), []);
    assert_eq!(claim("S", "s.>").objections(here.directory(), "east"), []);
    sync(&mut here, "east", &east, &[]);
    assert_eq!(against(&here, claim("S", "s.>")), []);
}

#[test]
fn a_moving_stream_is_not_its_own_rival() {
    let mut here = MetaState::default();
    sync(&mut here, "east", &cluster(&[("S", "s", 7)]), &[]);
    let against = |created_ns| {
        let claim = Claim {
            created_ns,
            ..claim("S", "s")
        };
        claim.objections(here.directory(), "west")
    };
    assert_eq!(against(Some(7)), []);
    assert_eq!(against(Some(8)), [Taken("east".into())]);
    assert_eq!(against(None), [Taken("east".into())]);
}

#[test]
fn a_claim_needs_a_majority_of_the_voters_and_no_owner() {
    let (yes, away) = ((true, Some(Granted)), (true, None));
    let (leaf, offline_leaf) = ((false, Some(Granted)), (false, None));
    let wins = |votes, verdicts: &[&(bool, Option<Verdict>)]| {
        let verdicts: Vec<_> = verdicts.iter().copied().cloned().collect();
        tally(votes, &verdicts).is_ok()
    };
    assert!(wins(true, &[&yes, &away]));
    assert!(!wins(true, &[&away, &away]));
    assert!(!wins(true, &[&away]));
    assert!(!wins(true, &[&away, &leaf, &leaf]));
    assert!(wins(true, &[&offline_leaf, &offline_leaf]));
    assert!(wins(false, &[&yes]) && !wins(false, &[&away, &leaf]));
    assert!(wins(false, &[&leaf]) && !wins(false, &[&offline_leaf]));
    assert!(wins(true, &[&yes, &(true, Some(Contended("c".into())))]));
    assert!(!wins(true, &[&yes, &(false, Some(Taken("c".into())))]));
}

#[test]
fn of_two_conflicting_streams_exactly_one_yields() {
    for (name, subject, created_ns) in [("S", "t", 2), ("T", "s.a", 2), ("S", "s.*", 1)] {
        let mut east = cluster(&[("S", "s.*", 1), ("E", "e", 5)]);
        let mut west = cluster(&[(name, subject, created_ns), ("W", "w", 5)]);
        sync(&mut east, "west", &west, &[]);
        sync(&mut west, "east", &east, &[]);
        assert_eq!(conflicts(&east, "east"), BTreeMap::new());
        let yielding: Vec<_> = conflicts(&west, "west").into_keys().collect();
        assert_eq!(yielding, [claim(name, "").key()]);
    }
}

#[test]
fn a_cluster_on_its_own_stores_nothing_new() {
    let stored = serde_json::to_string(&cluster(&[("S", "s", 1)])).unwrap();
    assert!(!stored.contains("directory") && !stored.contains("ownership"));
}

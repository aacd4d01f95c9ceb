//! The JSON with which a JetStream peer introduces itself.

use engine::level::ActiveLevel;
use engine::peer::Hello;

pub fn check(input: &[u8]) {
    let json = serde_json::from_slice(input).unwrap_or_default();
    let Some(hello) = Hello::decode(&json) else {
        return;
    };
    assert_eq!(Hello::decode(&hello.encode()).as_ref(), Some(&hello));
    let (ours, theirs) = (ActiveLevel::default().range(), hello.levels);
    let is_shared = |level| (theirs.min.0..=theirs.max.0).contains(&level);
    assert_eq!(
        ours.overlaps(theirs),
        (ours.min.0..=ours.max.0).any(is_shared)
    );
}

//! The verdict on this server's store.

use diagnostics::health::StoreAction;

use super::definitions::{STORE_ROLLBACK, STORE_VERDICT};
use super::sheet::Sheet;
use crate::Sources;

const ACTIONS: [(StoreAction, &str); 5] = [
    (StoreAction::Serve, "serve"),
    (StoreAction::Wait, "wait"),
    (StoreAction::Rebuild, "rebuild"),
    (StoreAction::SetAside, "set_aside"),
    (StoreAction::Refuse, "refuse"),
];

pub(super) fn fill(sources: &Sources, sheet: &mut Sheet) {
    let Some(verdict) = sources.verdict() else {
        return;
    };
    for (action, label) in ACTIONS {
        sheet.count(
            &STORE_VERDICT,
            &[label],
            u64::from(action == verdict.action()),
        );
    }
    if let Some(engine) = sources.engine() {
        let seconds = engine.rolled_back_ns() / 1_000_000_000;
        sheet.count(&STORE_ROLLBACK, &[], seconds.unsigned_abs());
    }
}

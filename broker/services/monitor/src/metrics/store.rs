//! The verdict on this server's store.

use diagnostics::health::StoreAction;
use engine::Engine;

use super::definitions::{STORE_ROLLBACK, STORE_VERDICT};
use super::sheet::Sheet;

const ACTIONS: [(StoreAction, &str); 5] = [
    (StoreAction::Serve, "serve"),
    (StoreAction::Wait, "wait"),
    (StoreAction::Rebuild, "rebuild"),
    (StoreAction::SetAside, "set_aside"),
    (StoreAction::Refuse, "refuse"),
];

pub(super) fn fill(engine: &Engine, sheet: &mut Sheet) {
    let present = engine.verdict().action();
    for (action, label) in ACTIONS {
        sheet.count(&STORE_VERDICT, &[label], u64::from(action == present));
    }
    let seconds = engine.rolled_back_ns() / 1_000_000_000;
    sheet.count(&STORE_ROLLBACK, &[], seconds.unsigned_abs());
}

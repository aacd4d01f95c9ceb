//! Collects the panics of a run. Tokio catches those of spawned tasks, which would otherwise go unnoticed.

use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

thread_local! {
    static PANICS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Returns the result of `run`, unless it panicked itself, and every distinct panic on this thread meanwhile.
pub fn collect<T>(run: impl FnOnce() -> T) -> (Option<T>, Vec<String>) {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            let text = format!("panic: {panic}").replace('\n', " ");
            PANICS.with_borrow_mut(|panics| {
                if !panics.contains(&text) {
                    panics.push(text);
                    print(panic);
                }
            });
        }));
    });
    PANICS.take();
    let result = panic::catch_unwind(AssertUnwindSafe(run));
    (result.ok(), PANICS.take())
}

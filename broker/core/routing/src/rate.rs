//! A per-second limit on events such as TLS handshakes, which are a server's highest cost per connection.

use std::time::Instant;

use parking_lot::Mutex;

/// The length of one window, in milliseconds.
const WINDOW_MS: u64 = 1000;

/// Counts the events of the current second.
pub struct Rate {
    started: Instant,
    window: Mutex<Window>,
}

#[derive(Default)]
struct Window {
    /// When the window ends; the first begins with the first event.
    end_ms: u64,
    allowed: u64,
    /// Refusals that have not been reported yet.
    refused: u64,
}

impl Default for Rate {
    fn default() -> Rate {
        Rate::new()
    }
}

impl Rate {
    pub fn new() -> Rate {
        Rate {
            started: Instant::now(),
            window: Mutex::default(),
        }
    }

    /// Counts an event. Returns whether it is within `limit`.
    pub fn allows(&self, limit: u64) -> bool {
        let now_ms = self.started.elapsed().as_millis() as u64;
        self.window.lock().allows(limit, now_ms)
    }

    /// How many were refused since the last call.
    pub fn take_refused(&self) -> u64 {
        std::mem::take(&mut self.window.lock().refused)
    }
}

impl Window {
    fn allows(&mut self, limit: u64, now_ms: u64) -> bool {
        if now_ms >= self.end_ms {
            self.allowed = 0;
            self.end_ms = now_ms + WINDOW_MS;
        }
        let allowed = self.allowed < limit;
        match allowed {
            true => self.allowed += 1,
            false => self.refused += 1,
        }
        allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_applies_per_second() {
        let mut window = Window::default();
        let allowed = |window: &mut Window, at_ms| window.allows(2, at_ms);
        assert!(allowed(&mut window, 5000) && allowed(&mut window, 5400));
        assert!(!allowed(&mut window, 5401) && !allowed(&mut window, 5999));
        assert!(allowed(&mut window, 6000) && allowed(&mut window, 6001));
        assert!(!allowed(&mut window, 6002));
        assert_eq!(window.refused, 3);
    }
}

//! The system account that the configuration names or implies.

use settings::Options;

/// The name of the system account unless one is configured.
const DEFAULT_NAME: &str = "$SYS";

pub fn name(options: &Options) -> String {
    options
        .system_account
        .clone()
        .unwrap_or_else(|| DEFAULT_NAME.to_owned())
}

/// Whether the server has a system account, in which it publishes its events. JetStream requires one.
pub fn is_enabled(options: &Options) -> bool {
    !options.no_system_account || options.system_account.is_some() || options.jetstream.enabled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jetstream_overrides_no_system_account() {
        let mut options = Options::default();
        assert!(is_enabled(&options));
        options.no_system_account = true;
        assert!(!is_enabled(&options));
        options.jetstream.enabled = true;
        assert!(is_enabled(&options));
    }
}

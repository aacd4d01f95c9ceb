//! Warnings about a configuration that is accepted.

use pki::tls;
use settings::options::{Limits, Tls};
use settings::{Options, unserved};

/// Larger payloads delay other messages on the same connection for too long.
const ADVISABLE_PAYLOAD_BYTES: usize = 8 * 1024 * 1024;

/// Logs the warnings about a configuration.
pub fn log(options: &Options) {
    of(options).for_each(|warning| tracing::warn!("{warning}"));
}

pub fn of(options: &Options) -> impl Iterator<Item = String> {
    let of_file = options.warnings.iter().map(ToString::to_string);
    of_file
        .chain(unserved::without_effect(options))
        .chain(tls::unsupported_algorithm_warnings(options))
        .chain(risks(options).map(str::to_owned))
}

/// Warnings about settings that work but are not advisable.
fn risks(options: &Options) -> impl Iterator<Item = &'static str> {
    let payload = options.limits.max_payload;
    let has_large_payloads =
        payload > ADVISABLE_PAYLOAD_BYTES && payload != Limits::NO_PAYLOAD_LIMIT;
    let payloads = "Maximum payloads over 8.00 MB are generally discouraged and could lead to poor performance";
    let between_servers = options.cluster.tls.as_ref();
    let lacks_certificate = between_servers.is_some_and(|tls| !tls::has_certificate(tls));
    let no_certificate = "cluster tls has no certificate, so other servers will reject routes from this one: set cert_file and key_file";
    let trusts_any_route = between_servers.is_some_and(|tls| tls.insecure);
    let routes = "TLS certificate chain and hostname of solicited routes will not be verified. DO NOT USE IN PRODUCTION!";
    let is_insecure = |tls: &Option<Tls>| tls.as_ref().is_some_and(|tls| tls.insecure);
    let trusts_any_hub = options
        .leafnodes
        .enabled_remotes()
        .any(|hub| is_insecure(&hub.tls));
    let hubs = "TLS certificate chain and hostname of solicited leafnodes will not be verified. DO NOT USE IN PRODUCTION!";
    let gateway = &options.gateway;
    let trusts_any_gateway = is_insecure(&gateway.tls)
        || gateway
            .remotes
            .iter()
            .any(|remote| is_insecure(&remote.tls));
    let gateways = "TLS certificate chain and hostname of solicited gateways will not be verified. DO NOT USE IN PRODUCTION!";
    let all = [
        (has_large_payloads, payloads),
        (lacks_certificate, no_certificate),
        (trusts_any_route, routes),
        (trusts_any_hub, hubs),
        (trusts_any_gateway, gateways),
    ];
    let real = all.into_iter().filter(|(is_real, _)| *is_real);
    real.map(|(_, text)| text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn risky_settings_are_reported() {
        let mut options = Options::default();
        assert_eq!(risks(&options).count(), 0);
        options.limits.max_payload = ADVISABLE_PAYLOAD_BYTES + 1;
        options.cluster.tls = Some(Tls {
            insecure: true,
            ..Tls::default()
        });
        assert_eq!(risks(&options).count(), 3);
        if let Some(tls) = &mut options.cluster.tls {
            tls.cert_file = Some("server.pem".into());
        }
        assert_eq!(risks(&options).count(), 2);
        options.limits.max_payload = Limits::NO_PAYLOAD_LIMIT;
        assert_eq!(risks(&options).count(), 1);
    }
}

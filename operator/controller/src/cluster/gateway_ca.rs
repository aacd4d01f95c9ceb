//! The managed certificate of the gateway listener. No I/O.
//!
//! The Clusters of a super-cluster share their keys, and nothing else. So the CA follows from those keys. It is not the client CA,
//! which each Cluster rotates at its own time.

use k8s_openapi::jiff::Timestamp;

use super::authority::{Authority, Purpose};
use super::build;
use super::certificates::Listener;
use super::dereference::Found;
use super::validate::ValidCluster;
use crate::names;

/// Gives a gateway with managed TLS its certificate. Deterministic except for a newly generated key.
///
/// # Errors
/// A key or certificate could not be generated.
pub fn issue(found: &Found, valid: &mut ValidCluster, now: Timestamp) -> Result<(), rcgen::Error> {
    if !Listener::Gateway.is_managed(&valid.spec) {
        return Ok(());
    }
    let purpose = Purpose {
        role: "gateway",
        cluster: &valid.name,
        secret: names::certificates_secret(&valid.name),
        hosts: build::hosts(valid, Listener::Gateway),
        roots: Some(&found.roots),
    };
    let kept = found.kept_tls.get(&Listener::Gateway);
    let ca = Authority::unstored(kept, &purpose, now)?;
    valid.certificates.set(Listener::Gateway, ca.leaf, kept);
    Ok(())
}

#[cfg(test)]
mod tests {
    use k8s_openapi::jiff::SignedDuration;
    use reconcile::{Directory, Environment, Roots};

    use super::*;
    use crate::cluster::build::tests::{found, valid};
    use crate::cluster::certificates::TlsSecret;
    use crate::cluster::x509;

    const NOW: Timestamp = Timestamp::constant(1_800_000_000, 0);

    fn issued(name: &str, found: &Found, now: Timestamp) -> TlsSecret {
        let mut valid = valid("minimal");
        valid.name = name.to_owned();
        Listener::Gateway.manage(&mut valid.spec);
        issue(found, &mut valid, now).unwrap();
        valid.certificates.of(Listener::Gateway).unwrap().clone()
    }

    #[test]
    fn only_clusters_with_the_same_keys_trust_each_other() {
        let mut found = found();
        let east = issued("east", &found, NOW - SignedDuration::from_hours(100));
        let west = issued("west", &found, NOW);
        assert_eq!(east.authority, west.authority);
        let hosts = ["west-gateway.default.svc".to_owned()];
        x509::verify(&west, &hosts, NOW).unwrap();
        west.check(true).unwrap();

        let keys = tempfile::tempdir().unwrap();
        let store = Directory::new(keys.path());
        found.roots =
            futures::executor::block_on(Roots::load(&store, &Environment::system())).unwrap();
        let stranger = TlsSecret {
            authority: east.authority,
            ..issued("west", &found, NOW)
        };
        x509::verify(&stranger, &hosts, NOW).unwrap_err();
    }

    #[test]
    fn the_certificate_stays_until_it_is_due() {
        let mut found = found();
        let first = issued("east", &found, NOW);
        found.kept_tls.insert(Listener::Gateway, first.clone());
        let after_days =
            |days: i64| issued("east", &found, NOW + SignedDuration::from_hours(24 * days));
        assert_eq!(after_days(200), first);
        let renewed = after_days(300);
        assert_ne!(renewed.certificate, first.certificate);
        assert_eq!(renewed.authority, first.authority);
    }
}

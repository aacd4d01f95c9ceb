//! Certificates of client listeners from the Cluster's own CA. No I/O.
//!
//! Clients get `ca.crt` through their Users' Secrets, and the operator cannot see when they read it. So a new CA is first
//! added to that bundle, brokers switch to its certificate after `clientCa.rotationOverlap`, and the old CA leaves the
//! bundle once every broker has switched. Each step follows from the Secret that brokers mount, so there is no other state.
//!
//! The CA's key follows from the Cluster's keys and the rotation request, so a User's Secret works on every Cluster that accepts it.

#[cfg(test)]
mod tests;

use api::Reason;
use api::cluster::{CONFIG_APPLIED, Cluster, ROTATE_CLIENT_CA_ANNOTATION};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::authority::{Authority, Purpose};
use super::certificates::{Listener, TlsSecret};
use super::dereference::Found;
use super::validate::ValidCluster;
use super::{build, x509};
use crate::names;

const PEM_END: &str = "-----END CERTIFICATE-----";
/// The names by which clients reach a listener through `kubectl port-forward`.
const FORWARDED_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Gives the client listeners with managed TLS their certificates. Deterministic except for newly generated keys.
///
/// # Errors
/// A key or certificate could not be generated.
pub fn issue(
    cluster: &Cluster,
    found: &Found,
    valid: &mut ValidCluster,
    now: Timestamp,
) -> Result<(), rcgen::Error> {
    let mut managed = Listener::ALL.to_vec();
    managed.retain(|listener| listener.is_managed(&valid.spec));
    // The CA's Secret also holds the record of `default_tls`, which must stay current while no listener uses the CA.
    if managed.is_empty() && found.client_ca.is_none() {
        return Ok(());
    }
    managed.retain(|listener| *listener != Listener::Gateway);
    let hosts = managed.iter().flat_map(|it| build::hosts(valid, *it));
    let hosts = hosts.chain(FORWARDED_HOSTS.map(str::to_owned));
    let purpose = Purpose {
        role: "client",
        cluster: &valid.name,
        secret: names::client_ca_secret(&valid.name),
        hosts: hosts.collect(),
        roots: Some(&found.roots),
    };
    let request = cluster.annotations().get(ROTATE_CLIENT_CA_ANNOTATION);
    let request = request.map(String::as_str);
    let mut ca = Authority::renew(found.client_ca.as_ref(), &purpose, request, now)?;
    // The overlap counts from the leaf's issue time, so issue a new leaf when a listener's bundle first gets this CA.
    let lacks_ca = |kept: &TlsSecret| !kept.authority.contains(ca.leaf.authority.trim());
    if managed
        .iter()
        .filter_map(|it| found.kept_tls.get(it))
        .any(lacks_ca)
    {
        ca.issue(&purpose, now)?;
    }
    let settings = valid.spec.client_ca.clone().unwrap_or_default();
    for listener in managed {
        let kept = found.kept_tls.get(&listener);
        let switch_time = kept.and_then(|it| switch_time(it, &ca, settings.rotation_overlap, now));
        let presented = kept.filter(|_| switch_time.is_some()).unwrap_or(&ca.leaf);
        let mut next = TlsSecret {
            name: ca.leaf.name.clone(),
            authority: ca.leaf.authority.clone(),
            ..presented.clone()
        };
        if let Some(kept) = kept {
            let mut in_use = vec![&kept.certificate];
            in_use.extend((!is_loaded(cluster, listener, kept)).then_some(&kept.former));
            next.authority = bundle(&kept.authority, &in_use, &ca.leaf.authority, now);
        }
        let certificates = &mut valid.certificates;
        certificates.set(listener, next, kept);
        let switch_time = switch_time.map(|time| (listener, time));
        certificates.ca_switch_times.extend(switch_time);
    }
    valid.certificates.client_ca = Some(ca);
    Ok(())
}

/// The time until which brokers keep presenting `kept`, if it is a valid certificate of another CA and the overlap has not ended.
/// The overlap is shortened if `kept` would otherwise come close to its expiry.
fn switch_time(
    kept: &TlsSecret,
    ca: &Authority,
    overlap: api::Duration,
    now: Timestamp,
) -> Option<Timestamp> {
    let is_valid = kept.check(false).is_ok() && signs(&kept.authority, &kept.certificate, now);
    if !is_valid || signs(&ca.leaf.authority, &kept.certificate, now) {
        return None;
    }
    let (_, expiry_s) = x509::validity(&kept.certificate)?;
    let end_s = ca.issued_s()?.saturating_add_unsigned(overlap.as_secs());
    let end = Timestamp::from_second(end_s.min(expiry_s - kept.notice().as_secs()));
    end.ok().filter(|end| now < *end)
}

/// The CA bundle: those `earlier` CAs that a certificate in use still needs, followed by the current CA.
fn bundle(earlier: &str, in_use: &[&String], current: &str, now: Timestamp) -> String {
    let earlier = earlier.split_inclusive(PEM_END).map(str::trim);
    let needed = earlier.filter(|ca| {
        let mut in_use = in_use.iter();
        in_use.any(|presented| signs(ca, presented, now) && !signs(current, presented, now))
    });
    let needed: String = needed.flat_map(|ca| [ca, "\n"]).collect();
    needed + current
}

fn signs(authority: &str, certificate: &str, now: Timestamp) -> bool {
    let public = TlsSecret {
        name: String::new(),
        certificate: certificate.to_owned(),
        key: reconcile::Secret::new(""),
        authority: authority.to_owned(),
        former: String::new(),
        fallback: None,
    };
    x509::verify(&public, &[], now).is_ok()
}

/// Whether the last reconciliation saw every broker run with `kept`.
pub fn is_loaded(cluster: &Cluster, listener: Listener, kept: &TlsSecret) -> bool {
    cluster.status.as_ref().is_some_and(|status| {
        let (mut conditions, mut used) = (status.conditions.iter(), status.certificates.iter());
        conditions.any(|it| {
            // With any other reason, the brokers have loaded their files and only the newest spec is not applied.
            let is_loading = it.reason == Reason::Reloading || it.reason == Reason::ReloadRefused;
            it.type_ == CONFIG_APPLIED && it.status != "Unknown" && !is_loading
        }) && used.any(|it| it.listener == listener.name() && it.revision == Some(kept.revision()))
    })
}

//! The admission rules that compare a Cluster with its previous version.

use kube::core::Rule;

/// The operator has seen the previous spec, and has refused or postponed it.
const IS_UNAPPLIED: &str = "has(self.status) && has(self.status.appliedGeneration) && has(self.status.observedGeneration) && \
     self.status.appliedGeneration != self.status.observedGeneration";

/// A rule that holds only against a spec that was applied, so that any other can be reverted. The operator then checks the
/// change against the last applied spec.
pub fn rule(expression: &str) -> Rule {
    Rule::new(format!("({IS_UNAPPLIED}) || ({expression})"))
}

pub const NO_SHRINKING: &str =
    "storage.size cannot be decreased; add a pool with smaller volumes and scale the old one down";

/// `storage.size` may only go back to the size that the volumes have.
pub const SAME_SIZE: &str = "quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size)) >= 0 || \
     (has(self.status) && has(self.status.volumeSize) && quantity(self.spec.storage.size).compareTo(quantity(self.status.volumeSize)) >= 0)";

/// Pools with `storage` of their own do not shrink.
pub const SAME_SIZE_OF_POOLS: &str = "oldSelf.spec.pools.all(old, self.spec.pools.all(new, \
     new.name != old.name || !has(new.storage) || !has(old.storage) || \
     quantity(new.storage.size).compareTo(quantity(old.storage.size)) >= 0))";

/// `storage.className` changes only while the default pool has no volume.
pub const SAME_CLASS: &str = "(has(self.spec.storage.className) ? self.spec.storage.className : '') == \
     (has(oldSelf.spec.storage.className) ? oldSelf.spec.storage.className : '') || \
     (has(self.status) && has(self.status.unboundPools) && 'default' in self.status.unboundPools)";

/// The same for pools with `storage` of their own.
pub const SAME_CLASS_OF_POOLS: &str = "oldSelf.spec.pools.all(old, self.spec.pools.all(new, \
     new.name != old.name || !has(new.storage) || !has(old.storage) || \
     (has(new.storage.className) ? new.storage.className : '') == (has(old.storage.className) ? old.storage.className : '') || \
     (has(self.status) && has(self.status.unboundPools) && new.name in self.status.unboundPools)))";

/// For pools that begin or end to have `storage` of their own.
pub const SAME_VOLUMES: &str = "oldSelf.spec.pools.all(old, self.spec.pools.all(new, \
     new.name != old.name || has(new.storage) == has(old.storage) || (\
     (has(new.storage) ? (has(new.storage.className) ? new.storage.className : '') : (has(self.spec.storage.className) ? self.spec.storage.className : '')) == \
     (has(old.storage) ? (has(old.storage.className) ? old.storage.className : '') : (has(oldSelf.spec.storage.className) ? oldSelf.spec.storage.className : '')) && \
     quantity(has(new.storage) ? new.storage.size : self.spec.storage.size).compareTo(quantity(has(old.storage) ? old.storage.size : oldSelf.spec.storage.size)) >= 0)))";

pub const POOLS_STAY: &str = "oldSelf.spec.pools.all(old, old.replicas == 0 || self.spec.pools.exists(new, new.name == old.name))";

#[cfg(test)]
mod tests {
    use crate::Cluster;

    #[test]
    fn a_commit_can_be_reverted_until_it_is_applied() {
        let pool = |storage: &str| format!("pools: [{{name: fast, replicas: 1{storage}}}]");
        let small = pool(", storage: {size: 10Gi}");
        let large = pool(", storage: {size: 20Gi}");
        let inherited = pool("");
        for (before, commit) in [
            ("", "jetstream: {encryption: {secretName: a}}"),
            ("", "storage: {size: 20Gi}"),
            ("", "storage: {className: other}"),
            ("", inherited.as_str()),
            (small.as_str(), large.as_str()),
            (inherited.as_str(), large.as_str()),
            ("keysFrom: {secretName: a}", ""),
            ("bootstrap: {restoreRef: {name: a}}", ""),
        ] {
            for (status, is_allowed) in [
                ("observedGeneration: 2, appliedGeneration: 1", true),
                ("observedGeneration: 2, appliedGeneration: 2", false),
                ("observedGeneration: 2", false),
            ] {
                let [before, committed] = [before, commit].map(|spec| {
                    let text = format!(
                        "{{apiVersion: weir.dev/v1, kind: Cluster, metadata: {{name: shop}}, spec: {{{spec}}}, status: {{{status}}}}}"
                    );
                    serde_yaml::from_str::<Cluster>(&text).expect("a Cluster")
                });
                let reverted = before.validate_cel_update(&committed);
                assert_eq!(reverted.is_ok(), is_allowed, "{commit} with {status}");
            }
        }
    }
}

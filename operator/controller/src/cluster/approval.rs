//! The approvals that a user has given a Cluster. Several can be needed at once, so its annotation is a list.

use api::APPROVE_ANNOTATION;
use api::cluster::Cluster;
use kube::ResourceExt;

pub fn given(cluster: &Cluster) -> impl Iterator<Item = &str> {
    let list = cluster.annotations().get(APPROVE_ANNOTATION);
    let names = list.into_iter().flat_map(|list| list.split([',', ' ']));
    names.map(str::trim).filter(|name| !name.is_empty())
}

pub fn is_approved(cluster: &Cluster, approval: &str) -> bool {
    given(cluster).any(|name| name == approval)
}

/// The command that adds an approval, and keeps the others. It drops what cannot be one, because a shell will read it.
pub fn command(cluster: &Cluster, approval: &str) -> String {
    let is_name = |name: &&str| {
        name.chars()
            .all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
    };
    let names: Vec<&str> = given(cluster).filter(is_name).chain([approval]).collect();
    format!(
        "kubectl annotate --overwrite --namespace {} clusters.weir.dev {} {APPROVE_ANNOTATION}={}",
        cluster.namespace().unwrap_or_default(),
        cluster.name_any(),
        names.join(",")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn following_one_command_after_another_gives_both_approvals() {
        let mut cluster = Cluster::new("main", Default::default());
        let mut list = "$(reboot), archive-1".to_owned();
        for approval in ["upgrade-0.5.0", "enable-tls"] {
            cluster
                .annotations_mut()
                .insert(APPROVE_ANNOTATION.to_owned(), list);
            assert!(!is_approved(&cluster, approval));
            list = command(&cluster, approval)
                .rsplit('=')
                .next()
                .unwrap()
                .to_owned();
        }
        assert_eq!(list, "archive-1,upgrade-0.5.0,enable-tls");
    }
}

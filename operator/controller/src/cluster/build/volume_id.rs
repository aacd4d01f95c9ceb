//! The files through which a broker learns the UID of its volume claim.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    DownwardAPIVolumeFile, DownwardAPIVolumeSource, EnvVar, ObjectFieldSelector, PodSpec, Volume,
    VolumeMount,
};
use settings::volume_id::{BINDING_FILE, POD_DIR_VARIABLE, POD_UID_FILE};

use super::super::dereference::Found;
use super::super::observe::Observed;
use crate::names;

const VOLUME: &str = "weir-pod";
const PATH: &str = "/etc/weir/pod";

/// Whether the pods get the files. Brokers before 0.5.0 ignore them, and are not restarted only to get them.
pub fn is_passed(image: &str, found: &Found, observed: &Observed) -> bool {
    let stays_without = |set: &StatefulSet| {
        let pod = set.spec.as_ref().and_then(|it| it.template.spec.as_ref());
        pod.is_some_and(|pod| {
            let broker = pod.containers.first();
            broker.is_some_and(|broker| broker.image.as_deref() == Some(image))
                && pod.volumes.iter().flatten().all(|it| it.name != VOLUME)
        })
    };
    found.stateful_sets.is_empty()
        || !found.stateful_sets.values().all(stays_without)
        || observed.quorum.values().any(|it| it.store.is_some())
}

/// Mounts the files in a pod whose first container is the broker. Unlike a variable, a file follows its annotation.
pub fn mount(pod: &mut PodSpec) {
    let file = |name: &str, field_path: String| DownwardAPIVolumeFile {
        path: name.to_owned(),
        field_ref: Some(ObjectFieldSelector {
            api_version: Some("v1".to_owned()),
            field_path,
        }),
        ..DownwardAPIVolumeFile::default()
    };
    let annotation = format!("metadata.annotations['{}']", names::VOLUME_ANNOTATION);
    pod.volumes.get_or_insert_default().push(Volume {
        name: VOLUME.to_owned(),
        downward_api: Some(DownwardAPIVolumeSource {
            items: Some(vec![
                file(POD_UID_FILE, "metadata.uid".to_owned()),
                file(BINDING_FILE, annotation),
            ]),
            ..DownwardAPIVolumeSource::default()
        }),
        ..Volume::default()
    });
    let Some(broker) = pod.containers.first_mut() else {
        return;
    };
    broker.env.get_or_insert_default().push(EnvVar {
        name: POD_DIR_VARIABLE.to_owned(),
        value: Some(PATH.to_owned()),
        ..EnvVar::default()
    });
    let mounts = broker.volume_mounts.get_or_insert_default();
    mounts.push(VolumeMount {
        name: VOLUME.to_owned(),
        mount_path: PATH.to_owned(),
        read_only: Some(true),
        ..VolumeMount::default()
    });
}

#[cfg(test)]
mod tests {
    use super::super::stateful_set::stateful_set;
    use super::super::tests::{found, valid};
    use super::*;

    #[test]
    fn only_running_brokers_of_an_earlier_release_stay_without_the_files() {
        let mut observed = Observed::default();
        let mut cluster = valid("minimal");
        let image = cluster.image.clone();
        assert!(is_passed(&image, &found(), &observed));

        let mut existing = |passes_volume_id| {
            cluster.passes_volume_id = passes_volume_id;
            let mut found = found();
            let set = stateful_set(&cluster, &cluster.pools[0], 3);
            found.stateful_sets = [("shop".to_owned(), set)].into();
            found
        };
        assert!(is_passed(&image, &existing(true), &observed));
        let earlier = existing(false);
        observed.quorum = [("shop-0".to_owned(), Default::default())].into();
        assert!(!is_passed(&image, &earlier, &observed));
        assert!(is_passed("weir:next", &earlier, &observed));

        // The image was upgraded before the operator.
        observed.quorum.get_mut("shop-0").unwrap().store = Some(Default::default());
        assert!(is_passed(&image, &earlier, &observed));
    }
}

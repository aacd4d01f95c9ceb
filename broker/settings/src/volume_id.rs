//! How a platform tells a broker the ID of its volume. The ID comes from outside the volume, so a restore changes it.
//!
//! It is no option of the configuration file, which may be restored together with the volume.

/// The environment variable with the ID.
pub const ID_VARIABLE: &str = "WEIR_VOLUME_ID";
/// The environment variable that names the directory with [`POD_UID_FILE`] and [`BINDING_FILE`].
pub const POD_DIR_VARIABLE: &str = "WEIR_POD_DIR";
pub const POD_UID_FILE: &str = "uid";
/// Empty until the operator has written a [`Binding`].
pub const BINDING_FILE: &str = "volume";

/// States that a pod runs on a volume claim. A pod keeps its claim for life, and a copy of the pod has another UID, so
/// a binding is never out of date for the pod that it names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Binding<'a> {
    pub pod_uid: &'a str,
    pub claim_uid: &'a str,
}

impl<'a> Binding<'a> {
    pub fn parse(text: &'a str) -> Option<Binding<'a>> {
        let (pod_uid, claim_uid) = text.trim().split_once('/')?;
        (!pod_uid.is_empty() && !claim_uid.is_empty()).then_some(Binding { pod_uid, claim_uid })
    }
}

impl std::fmt::Display for Binding<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.pod_uid, self.claim_uid)
    }
}

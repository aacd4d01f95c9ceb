//! The custom resource definitions that a Kubernetes cluster needs, generated from the types.

mod v1;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use kube::CustomResourceExt;
use serde_json::{Value, json};

use crate::{
    Account, Backup, Bridge, Cluster, Consumer, KVBucket, Kind, ObjectStore, Policy, Restore,
    ScheduledBackup, Stream, User,
};

/// The definitions of all kinds, in the order in which they depend on each other.
pub fn definitions() -> Vec<CustomResourceDefinition> {
    let cluster = adapted(Cluster::crd());
    std::iter::once(cluster)
        .chain(Kind::ALL.into_iter().map(definition))
        .chain(
            [
                Bridge::crd(),
                Backup::crd(),
                ScheduledBackup::crd(),
                Restore::crd(),
            ]
            .map(adapted),
        )
        .collect()
}

/// The definition of one kind.
pub fn definition(kind: Kind) -> CustomResourceDefinition {
    adapted(generated(kind))
}

/// The definition as the type of a kind generates it, with one version.
pub(crate) fn generated(kind: Kind) -> CustomResourceDefinition {
    match kind {
        Kind::Account => Account::crd(),
        Kind::User => User::crd(),
        Kind::Policy => Policy::crd(),
        Kind::Stream => Stream::crd(),
        Kind::KVBucket => KVBucket::crd(),
        Kind::ObjectStore => ObjectStore::crd(),
        Kind::Consumer => Consumer::crd(),
    }
}

/// The text of the file that holds a definition.
///
/// # Errors
/// Those of the YAML library, which plain data does not cause.
pub fn to_yaml(definition: &CustomResourceDefinition) -> Result<String, serde_yaml::Error> {
    let text = serde_yaml::to_string(definition)?;
    Ok(format!(
        "# Generated from operator/api. To regenerate, run UPDATE_CRDS=1 cargo test -p api.\n{text}"
    ))
}

/// The name of the file that holds a definition.
pub fn file_name(definition: &CustomResourceDefinition) -> String {
    format!("{}.yaml", definition.spec.names.plural)
}

/// The schema of a definition's last version, which is `v1`.
pub(crate) fn schema(mut definition: CustomResourceDefinition) -> Value {
    let version = definition.spec.versions.pop();
    let schema = version.and_then(|version| version.schema?.open_api_v3_schema);
    // Plain data with text keys always becomes JSON.
    serde_json::to_value(schema).unwrap_or_default()
}

/// Derives both served versions from the generated one. `v1` comes last.
fn adapted(mut definition: CustomResourceDefinition) -> CustomResourceDefinition {
    let kind = &definition.spec.names.kind;
    let alpha = &mut definition.spec.versions[0];
    let mut stable = alpha.clone();
    crate::ALPHA_VERSION.clone_into(&mut alpha.name);
    alpha.storage = false;
    alpha.deprecated = Some(true);
    alpha.deprecation_warning = Some(format!(
        "{} is deprecated; use {}, which has the same fields",
        crate::ALPHA_API_VERSION,
        crate::API_VERSION
    ));
    if let Some(schema) = alpha
        .schema
        .as_mut()
        .and_then(|it| it.open_api_v3_schema.as_mut())
    {
        visit(schema, adapt);
        default_status(schema);
        crate::spelling::add_limit_aliases(kind, schema);
        stable.schema.get_or_insert_default().open_api_v3_schema =
            Some(v1::schema(kind, schema.clone()));
        v1::refuse_new_overlaps(kind, schema);
        // With descriptions in both versions, the Cluster would be too large for a client-side `kubectl apply`.
        visit(schema, |it| it.description = None);
        schema.description = Some(format!(
            "The same fields as in {}, which describes them.",
            crate::API_VERSION
        ));
    }
    definition.spec.versions.push(stable);
    definition
}

/// kstatus, which Flux and Helm use, takes a resource without a status for current. With this default it waits for the operator.
fn default_status(schema: &mut JSONSchemaProps) {
    if let Some(status) = schema
        .properties
        .as_mut()
        .and_then(|it| it.get_mut("status"))
    {
        status.default = Some(JSON(json!({"observedGeneration": -1})));
    }
}

/// Brings a generated schema closer to what API servers do best with.
fn adapt(schema: &mut JSONSchemaProps) {
    // A field that is there and null would pass for one that is set. Leave it out instead.
    schema.nullable = None;
    // API servers warn about formats they do not know.
    if let Some(format) = schema.format.take_if(|format| format.starts_with("uint"))
        && format == "uint32"
    {
        schema.maximum.get_or_insert(f64::from(u32::MAX));
    }
    // A set would refuse the duplicates that existing manifests may have.
    if schema.items.is_some() {
        schema
            .x_kubernetes_list_type
            .get_or_insert_with(|| "atomic".to_owned());
    }
}

/// Changes a schema and all schemas below it.
fn visit(schema: &mut JSONSchemaProps, change: fn(&mut JSONSchemaProps)) {
    change(schema);
    for property in schema
        .properties
        .iter_mut()
        .flat_map(|fields| fields.values_mut())
    {
        visit(property, change);
    }
    if let Some(JSONSchemaPropsOrArray::Schema(items)) = &mut schema.items {
        visit(items, change);
    }
    if let Some(JSONSchemaPropsOrBool::Schema(values)) = &mut schema.additional_properties {
        visit(values, change);
    }
}

//! What `v1` adds to the schema of `v1alpha1`: one documented spelling, and rules that could refuse an existing `v1alpha1` manifest.
//!
//! There is no conversion, so both versions must have the same fields and accept the same enum values.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSON, JSONSchemaProps, JSONSchemaPropsOrArray, ValidationRule,
};

use crate::consumer::rules::{TOKENS_MAX, indexes, overlap};
use crate::spelling::pascal_case;

/// The cost limit of a rule allows comparing this many subjects with each other. Brokers check the rest.
const SUBJECTS_COMPARED: usize = 32;
const SUBJECTS_OVERLAP: &str = "subjects must not overlap; remove the narrower one";
/// The lists in `podTemplate` whose items are Kubernetes' own types and need a name.
const NAMED_ITEMS: [&str; 5] = [
    "env",
    "volumes",
    "volumeMounts",
    "sidecars",
    "initContainers",
];
/// Sentences that Kubernetes' own types repeat in every selector. The Cluster has no space for them.
const REDUNDANT_SENTENCES: [&str; 2] = [
    " This array is replaced during a strategic merge patch.",
    r#" A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value"."#,
];

pub(super) fn schema(kind: &str, mut root: JSONSchemaProps) -> JSONSchemaProps {
    super::visit(&mut root, prefer_pascal_case);
    super::visit(&mut root, shorten_description);
    for (path, rule, message) in rules(kind) {
        let rule = ValidationRule {
            rule,
            message: Some(message.to_owned()),
            ..ValidationRule::default()
        };
        if let Some(field) = field(&mut root, path) {
            field
                .x_kubernetes_validations
                .get_or_insert_default()
                .push(rule);
        }
    }
    for list in NAMED_ITEMS {
        if let Some(list) = field(&mut root, &format!("spec.podTemplate.{list}"))
            && let Some(JSONSchemaPropsOrArray::Schema(item)) = &mut list.items
            && item.properties.is_none()
        {
            let name = JSONSchemaProps {
                type_: Some("string".to_owned()),
                description: Some("As in a Pod, like the other fields.".to_owned()),
                ..JSONSchemaProps::default()
            };
            item.properties = Some([("name".to_owned(), name)].into());
            item.required = Some(vec!["name".to_owned()]);
        }
    }
    root
}

/// Makes `v1alpha1` refuse overlapping subjects too, unless the stored object has them. Brokers never accept such a stream.
pub(super) fn refuse_new_overlaps(kind: &str, alpha: &mut JSONSchemaProps) {
    if kind == "Stream"
        && let Some(subjects) = field(alpha, "spec.subjects")
    {
        let rules = subjects.x_kubernetes_validations.get_or_insert_default();
        rules.push(ValidationRule {
            rule: format!(
                "(oldSelf.hasValue() && oldSelf.value() == self) || {}",
                subjects_are_disjoint()
            ),
            message: Some(SUBJECTS_OVERLAP.to_owned()),
            optional_old_self: Some(true),
            ..ValidationRule::default()
        });
    }
}

fn field<'a>(root: &'a mut JSONSchemaProps, path: &str) -> Option<&'a mut JSONSchemaProps> {
    path.split_terminator('.').try_fold(root, |parent, name| {
        parent.properties.as_mut()?.get_mut(name)
    })
}

/// The path, expression and message of each rule.
fn rules(kind: &str) -> Vec<(&'static str, String, &'static str)> {
    match kind {
        "Cluster" | "Account" => vec![(
            "spec.allowedNamespaces",
            "self.all(n, n.matches('^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$'))".to_owned(),
            "each entry must be the name of a namespace, or * for all; patterns are not supported",
        )],
        "Stream" => vec![
            ("spec.subjects", subjects_are_disjoint(), SUBJECTS_OVERLAP),
            ("spec", window_fits(), "duplicateWindow must not exceed limits.maxAge; shorten it or raise maxAge"),
        ],
        "Restore" => vec![(
            "",
            "!has(oldSelf.status) || !has(oldSelf.status.phase) || !(oldSelf.status.phase in ['Completed', 'Failed']) || self.spec == oldSelf.spec".to_owned(),
            "the spec is immutable once the Restore has ended; create a new Restore",
        )],
        _ => Vec::new(),
    }
}

fn subjects_are_disjoint() -> String {
    let (all, overlap) = (indexes(SUBJECTS_COMPARED), overlap());
    format!(
        "{all}.all(m, m >= size(self) || [self[m].split('.')].all(a, size(a) > {TOKENS_MAX} \
         || {all}.all(n, n >= m || ![self[n].split('.')].exists(b, {overlap}))))"
    )
}

/// CEL has no days, so a duration that mixes them with other units is left to the operator.
fn window_fits() -> String {
    let fields = ["self.duplicateWindow", "self.limits.maxAge"];
    let are_simple = fields
        .map(|it| {
            format!("has({it}) && {it}.matches('^([0-9]{{1,5}}d|([0-9]{{1,5}}[smh]){{1,3}})$')")
        })
        .join(" && ");
    let [window, age] = fields.map(|it| {
        format!("duration({it}.replace('d', 'h')).getSeconds() * ({it}.endsWith('d') ? 24 : 1)")
    });
    format!("!(has(self.limits) && {are_simple}) || {age} == 0 || {window} <= {age}")
}

/// The values of an enum that also have a PascalCase form, each with that form.
fn respellings(schema: &JSONSchemaProps) -> Vec<(String, String)> {
    let values = Vec::from_iter(schema.enum_.iter().flatten().filter_map(|it| it.0.as_str()));
    let pairs = values.iter().map(|it| ((*it).to_owned(), pascal_case(it)));
    pairs
        .filter(|(old, new)| old != new && values.contains(&new.as_str()))
        .collect()
}

fn shorten_description(schema: &mut JSONSchemaProps) {
    if let Some(text) = &mut schema.description {
        for sentence in REDUNDANT_SENTENCES {
            *text = text.replace(sentence, "");
        }
    }
}

fn prefer_pascal_case(schema: &mut JSONSchemaProps) {
    for (old, new) in respellings(schema) {
        if let Some(text) = &mut schema.description {
            *text = text.replace(&format!("`{old}`"), &format!("`{new}`"));
        }
        if let Some(JSON(default)) = &mut schema.default
            && *default == old
        {
            *default = new.into();
        }
    }
    // The default of an object repeats those of its fields.
    for (name, field) in schema.properties.iter().flatten() {
        if let Some(default) = schema.default.as_mut().and_then(|it| it.0.get_mut(name))
            && let Some((_, new)) = respellings(field)
                .into_iter()
                .find(|(old, _)| *default == *old)
        {
            *default = new.into();
        }
    }
}

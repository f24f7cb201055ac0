//! Validation of a CustomResourceDefinition.

use std::collections::HashSet;

use isopod_kube_kinds::{Resource, validate_conversion_webhook};
use isopod_kube_schema::{FieldError, FieldPath, names};
use serde_json::Value;

use crate::pattern::Patterns;
use crate::status::{APPROVAL_ANNOTATION, has_condition, is_protected};
use crate::structural::validate_schema;
use crate::{items, member_schema, text};

const COLUMN_TYPES: [&str; 5] = ["boolean", "date", "integer", "number", "string"];
const COLUMN_FORMATS: [&str; 8] =
    ["byte", "date", "date-time", "double", "float", "int32", "int64", "password"];
/// The most dot-separated parts that a path of the `scale` subresource may have.
const SCALE_PATH_PARTS_MAX: usize = 64;
const ONE_STORAGE_VERSION: &str = "must have exactly one version marked as storage version";

/// Validates a normalized and defaulted definition, except for the general rules of metadata.
pub fn validate_definition(new: &Value, old: Option<&Value>) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if old.is_none_or(|old| old["spec"] != new["spec"]) {
        identity(new, &mut errors);
        versions(&new["spec"], &mut errors);
        resource_names(&new["spec"]["names"], &mut errors);
        let path = FieldPath::new("spec.conversion.strategy");
        one_of(&new["spec"]["conversion"]["strategy"], &["None", "Webhook"], &path, &mut errors);
        errors.extend(validate_conversion_webhook(new));
    }

    if let Some(old) = old.filter(|old| has_condition(old, "Established")) {
        for field in ["spec.scope", "spec.names.kind", "spec.group", "spec.names.plural"] {
            let value = crate::field(new, field);
            if value != crate::field(old, field) {
                errors.push(FieldPath::new(field).invalid(value.clone(), "field is immutable"));
            }
        }
    }
    stored_versions(new, &mut errors);
    errors.extend(approval(new, old));
    errors
}

/// Checks the definition's name, group and scope, and `preserveUnknownFields`.
fn identity(definition: &Value, errors: &mut Vec<FieldError>) {
    let spec = &definition["spec"];
    let name = text(&definition["metadata"]["name"]);
    let group = text(&spec["group"]);
    let plural = text(&spec["names"]["plural"]);
    let at = FieldPath::new("spec.group");
    if !name.is_empty() && name != format!("{plural}.{group}") {
        errors.push(
            FieldPath::new("metadata.name")
                .invalid(name, r#"must be spec.names.plural+"."+spec.group"#),
        );
    }

    // The two resources would share their stored objects.
    if Resource::all().iter().any(|builtin| builtin.group == group && builtin.plural == plural) {
        errors.push(
            FieldPath::new("metadata.name")
                .invalid(name, "must not be the name of a built-in resource"),
        );
    }

    match names::dns_subdomain(group) {
        _ if group.is_empty() => errors.push(at.required("")),
        problems if !problems.is_empty() => errors.push(at.invalid(group, problems.join(","))),
        _ if !group.contains('.') => {
            errors.push(at.invalid(group, "should be a domain with at least one dot"))
        }
        _ => {}
    }

    one_of(&spec["scope"], &["Cluster", "Namespaced"], &FieldPath::new("spec.scope"), errors);
    if spec["preserveUnknownFields"] == true {
        let detail = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead";
        errors.push(FieldPath::new("spec.preserveUnknownFields").invalid(true, detail));
    }
}

/// Checks the annotation that a definition in a protected group needs. As in Kubernetes, an update
/// that leaves the annotation alone passes.
fn approval(new: &Value, old: Option<&Value>) -> Option<FieldError> {
    fn annotation_of(definition: &Value) -> &str {
        text(&definition["metadata"]["annotations"][APPROVAL_ANNOTATION])
    }
    let annotation = annotation_of(new);
    let is_unchanged = old.map(annotation_of) == Some(annotation);
    if is_unchanged || !is_protected(text(&new["spec"]["group"])) {
        return None;
    }

    let path = FieldPath::new("metadata.annotations").at(APPROVAL_ANNOTATION);
    let rule = format!("protected groups must have approval annotation {APPROVAL_ANNOTATION:?}");
    let source = "see https://github.com/kubernetes/enhancements/pull/1111";
    let forms = r#"with either a URL or a reason starting with "unapproved""#;
    match annotation {
        "" => Some(path.required(format!("{rule}, {source}"))),
        _ if annotation.starts_with("unapproved") || annotation.contains("://") => None,
        _ => Some(path.invalid(annotation, format!("{rule} {forms}, {source}"))),
    }
}

fn one_of(value: &Value, supported: &[&str], path: &FieldPath, errors: &mut Vec<FieldError>) {
    match text(value) {
        "" => errors.push(path.required("")),
        other if !supported.contains(&other) => errors.push(path.not_supported(other, supported)),
        _ => {}
    }
}

/// Checks a required DNS-1035 label.
fn label(value: &Value, allows_capitals: bool, path: &FieldPath, errors: &mut Vec<FieldError>) {
    let (checked, prefix) = match allows_capitals {
        true => (text(value).to_lowercase(), "may have mixed case, but should otherwise match: "),
        false => (text(value).to_owned(), ""),
    };
    let problems = names::dns_1035_label(&checked);
    if checked.is_empty() {
        errors.push(path.required(""));
    } else if !problems.is_empty() {
        errors.push(path.invalid(value.clone(), format!("{prefix}{}", problems.join(","))));
    }
}

fn resource_names(names: &Value, errors: &mut Vec<FieldError>) {
    let path = FieldPath::new("spec.names");
    for (field, is_kind) in
        [("plural", false), ("singular", false), ("kind", true), ("listKind", true)]
    {
        label(&names[field], is_kind, &path.child(field), errors);
    }

    for field in ["shortNames", "categories"] {
        for (index, name) in items(&names[field]).iter().enumerate() {
            label(name, false, &path.child(field).at(index), errors);
        }
    }

    if !text(&names["kind"]).is_empty() && names["kind"] == names["listKind"] {
        errors.push(
            path.child("listKind")
                .invalid(names["kind"].clone(), "kind and listKind may not be the same"),
        );
    }
}

/// Checks each version, and that the names are unique and exactly one version is stored.
fn versions(spec: &Value, errors: &mut Vec<FieldError>) {
    let versions = items(&spec["versions"]);
    let list_path = FieldPath::new("spec.versions");
    let patterns = Patterns::default();

    // Kubernetes reports a field that all versions share once, under its v1beta1 path.
    let all_share = |field: &str| versions.iter().all(|it| it[field] == versions[0][field]);
    let shares_schema = all_share("schema");
    let shares_subresources = all_share("subresources");
    let shares_columns = all_share("additionalPrinterColumns");

    for (index, version) in versions.iter().enumerate() {
        let path = list_path.at(index);
        version_name(version, index, &path, errors);
        errors.extend(version_schema(&patterns, version, index, shares_schema));
        if let Some(scale) = version["subresources"].get("scale")
            && let Some(parent) = reported_parent(index, shares_subresources)
        {
            scale_paths(scale, &parent.child("subresources.scale"), errors);
        }
        deprecation_warning(version, &path.child("deprecationWarning"), errors);
        if let Some(parent) = reported_parent(index, shares_columns) {
            columns(version, &parent, errors);
        }
        selectable_fields(version, &path, errors);
    }

    let names: Vec<_> = versions.iter().map(|version| text(&version["name"])).collect();
    if names.iter().collect::<HashSet<_>>().len() < names.len() {
        errors.push(list_path.invalid(names.clone(), "must contain unique version names"));
    }
    if versions.iter().filter(|version| version["storage"] == true).count() != 1 {
        let shown = if versions.is_empty() { Value::Null } else { names.into() };
        errors.push(list_path.invalid(shown, ONE_STORAGE_VERSION));
    }
}

/// Returns the path below which a field of the version at `index` is reported, or `None` if all
/// versions share the field and the first has already reported it.
fn reported_parent(index: usize, is_shared: bool) -> Option<FieldPath> {
    match (is_shared, index) {
        (false, _) => Some(FieldPath::new("spec.versions").at(index)),
        (true, 0) => Some(FieldPath::new("spec")),
        (true, _) => None,
    }
}

/// Validates a version's schema. A schema that all versions share is validated only for the first.
fn version_schema(
    patterns: &Patterns,
    version: &Value,
    index: usize,
    is_shared: bool,
) -> Vec<FieldError> {
    let own_path = FieldPath::new("spec.versions").at(index).child("schema.openAPIV3Schema");
    let Some(schema) = version["schema"].get("openAPIV3Schema") else {
        return vec![own_path.required("")];
    };
    let path = match (is_shared, index) {
        (false, _) => own_path,
        (true, 0) => FieldPath::new("spec.validation.openAPIV3Schema"),
        (true, _) => return Vec::new(),
    };
    validate_schema(patterns, schema, &path)
}

fn version_name(version: &Value, index: usize, path: &FieldPath, errors: &mut Vec<FieldError>) {
    let name = text(&version["name"]);
    let problems = names::dns_1035_label(name).join(",");
    if problems.is_empty() {
        return;
    }

    errors.push(path.child("name").invalid(name, &problems));
    // v1beta1 repeats the first name in a field of its own.
    if index == 0 && !name.is_empty() {
        errors.push(FieldPath::new("spec.version").invalid(name, problems));
    }
}

fn deprecation_warning(version: &Value, path: &FieldPath, errors: &mut Vec<FieldError>) {
    let Some(warning) = version["deprecationWarning"].as_str() else { return };
    let mut refuse = |detail: &str| errors.push(path.invalid(warning, detail));
    if version["deprecated"] != true {
        return refuse("can only be set for deprecated versions");
    }

    if warning.len() > 256 {
        refuse("must be <= 256 characters long");
    }
    if warning.is_empty() {
        refuse("must not be an empty string");
    }
    // The text goes into a header of each response.
    if let Some(index) = warning.find(char::is_control) {
        refuse(&format!(
            "must only contain printable UTF-8 characters; non-printable character found at index {index}"
        ));
    }
}

fn scale_paths(scale: &Value, path: &FieldPath, errors: &mut Vec<FieldError>) {
    for (field, roots, place) in [
        ("specReplicasPath", &[".spec."][..], ".spec"),
        ("statusReplicasPath", &[".status."], ".status"),
        ("labelSelectorPath", &[".spec.", ".status."], "either .spec or .status"),
    ] {
        let is_below_root = |value: &str| {
            roots.iter().any(|root| value.starts_with(root))
                && value.split('.').count() <= SCALE_PATH_PARTS_MAX
        };
        match text(&scale[field]) {
            "" if field == "labelSelectorPath" => {}
            "" => errors.push(path.child(field).required("")),
            value if is_below_root(value) => {}
            value => errors.push(
                path.child(field).invalid(value, format!("should be a json path under {place}")),
            ),
        }
    }
}

fn columns(version: &Value, path: &FieldPath, errors: &mut Vec<FieldError>) {
    for (index, column) in items(&version["additionalPrinterColumns"]).iter().enumerate() {
        let path = path.child("additionalPrinterColumns").at(index);
        if text(&column["name"]).is_empty() {
            errors.push(path.child("name").required(""));
        }
        let expected = |words: &[&str]| format!("must be one of {}", words.join(","));
        match text(&column["type"]) {
            "" => errors.push(path.child("type").required(expected(&COLUMN_TYPES))),
            known if COLUMN_TYPES.contains(&known) => {}
            other => errors.push(path.child("type").invalid(other, expected(&COLUMN_TYPES))),
        }
        let format = text(&column["format"]);
        if !format.is_empty() && !COLUMN_FORMATS.contains(&format) {
            errors.push(path.child("format").invalid(format, expected(&COLUMN_FORMATS)));
        }
        match text(&column["jsonPath"]) {
            "" => errors.push(path.child("JSONPath").required("")),
            value if value.starts_with('.') => {}
            value => errors.push(
                path.child("JSONPath").invalid(value, "must be a simple json path starting with ."),
            ),
        }
    }
}

fn selectable_fields(version: &Value, path: &FieldPath, errors: &mut Vec<FieldError>) {
    for (index, field) in items(&version["selectableFields"]).iter().enumerate() {
        let value = text(&field["jsonPath"]);
        let root = &version["schema"]["openAPIV3Schema"];
        let schema = value
            .strip_prefix('.')
            .and_then(|steps| steps.split('.').try_fold(root, member_schema));
        let is_in_metadata = value == ".metadata" || value.starts_with(".metadata.");
        let detail = match schema.map(|schema| text(&schema["type"])) {
            _ if is_in_metadata => "must not point to fields in metadata",
            None => "is an invalid path: does not refer to a valid field",
            Some("string" | "boolean" | "integer") => continue,
            Some(_) => {
                "must point to a field of type string, boolean or integer. \
                 Enum string fields and strings with formats are allowed."
            }
        };
        errors.push(
            path.child("selectableFields").at(index).child("jsonPath").invalid(value, detail),
        );
    }
}

/// Checks that `status.storedVersions` has the storage version, and only versions of the spec.
fn stored_versions(definition: &Value, errors: &mut Vec<FieldError>) {
    let versions = items(&definition["spec"]["versions"]);
    let stored = items(&definition["status"]["storedVersions"]);
    let path = FieldPath::new("status.storedVersions");
    if stored.is_empty() {
        return errors.push(path.invalid(Value::Null, "must have at least one stored version"));
    }

    // As in Kubernetes, a stored version is matched only with the first version of its name.
    let mut unclaimed: HashSet<&str> = stored.iter().map(text).collect();
    for version in versions {
        let name = text(&version["name"]);
        let is_stored = unclaimed.remove(name);
        if version["storage"] == true && !is_stored {
            errors.push(path.invalid(stored, format!("must have the storage version {name}")));
        }
    }

    for (index, name) in stored.iter().enumerate() {
        if !versions.iter().any(|version| version["name"] == *name) {
            let name = text(name);
            errors.push(path.at(index).invalid(name, format!(
                "missing from spec.versions; {name} was previously a storage version, and must remain in spec.versions \
                 until a storage migration ensures no data remains persisted in {name} and removes {name} from \
                 status.storedVersions"
            )));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_update_of_metadata_cannot_remove_the_approval() {
        let definition = |approval: &str| {
            json!({
                "metadata": {"annotations": {APPROVAL_ANNOTATION: approval}},
                "spec": {"group": "a.k8s.io", "versions": [{"name": "v1", "storage": true}]},
                "status": {"storedVersions": ["v1"]},
            })
        };
        for (old, new, faults) in [("unapproved", "", 1), ("", "", 0), ("", "unapproved", 0)] {
            let errors = validate_definition(&definition(new), Some(&definition(old)));
            assert_eq!(errors.len(), faults, "from {old:?} to {new:?}");
        }
    }

    #[test]
    fn only_metadata_itself_cannot_be_selected() {
        for (field, faults) in [("metadata", 1), ("metadataVersion", 0)] {
            let version = json!({
                "schema": {"openAPIV3Schema": {"properties": {field: {"type": "string"}}}},
                "selectableFields": [{"jsonPath": format!(".{field}")}],
            });
            let mut errors = Vec::new();
            selectable_fields(&version, &FieldPath::new("spec"), &mut errors);
            assert_eq!(errors.len(), faults, "{field}");
        }
    }

    #[test]
    fn a_stored_version_answers_for_one_version_of_its_name() {
        for (count, faults) in [(1, 0), (2, 1)] {
            let versions = vec![json!({"name": "v1", "storage": true}); count];
            let definition =
                json!({"spec": {"versions": versions}, "status": {"storedVersions": ["v1"]}});
            let mut errors = Vec::new();
            stored_versions(&definition, &mut errors);
            assert_eq!(errors.len(), faults);
        }
    }
}

//! Validation of an `openAPIV3Schema`: it must be structural, and its defaults must be valid.

use isopod_kube_schema::{FieldError, FieldPath};
use serde_json::{Value, json};

use crate::pattern::Patterns;
use crate::prune::prune;
use crate::validate::validate;
use crate::{
    EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE, RULES, items, members, text,
};

const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];
const UNSUPPORTED: [&str; 7] = [
    "id",
    "$schema",
    "$ref",
    "additionalItems",
    "patternProperties",
    "definitions",
    "dependencies",
];
/// The keywords that may not occur in `allOf`, `anyOf`, `oneOf` and `not`, with their empty state.
const NOT_IN_BRANCHES: [(&str, &str); 13] = [
    ("type", "empty"),
    ("additionalProperties", "undefined"),
    ("default", "undefined"),
    ("title", "empty"),
    ("description", "empty"),
    ("nullable", "false"),
    (PRESERVE, "false"),
    (EMBEDDED, "false"),
    (INT_OR_STRING, "false"),
    (LIST_KEYS, "empty"),
    (LIST_TYPE, "undefined"),
    (MAP_TYPE, "undefined"),
    (RULES, "empty"),
];

/// Validates a normalized schema.
pub(crate) fn validate_schema(
    patterns: &Patterns,
    schema: &Value,
    path: &FieldPath,
) -> Vec<FieldError> {
    let mut checker = Checker { patterns, errors: Vec::new() };
    checker.root(schema, path);
    checker.node(schema, path, "at the root");
    if checker.errors.is_empty() {
        crate::rules::check_rules(schema, path, None, &mut checker.errors);
    }
    checker.errors
}

struct Checker<'a> {
    patterns: &'a Patterns,
    errors: Vec<FieldError>,
}

impl Checker<'_> {
    fn root(&mut self, schema: &Value, path: &FieldPath) {
        if !matches!(text(&schema["type"]), "" | "object") {
            self.errors.push(
                path.child("type").invalid(schema["type"].clone(), "must be object at the root"),
            );
        }

        if schema["nullable"] == true {
            self.errors
                .push(path.child("nullable").forbidden("nullable cannot be true at the root"));
        }
        if schema.get("additionalProperties").is_some() {
            self.errors
                .push(path.child("additionalProperties").forbidden("must not be used at the root"));
        }

        self.common_fields(schema, path);
        self.root_metadata(&schema["properties"]["metadata"], path);
        self.root_defaults(schema, path);
    }

    /// The server owns the schema of `metadata`, so a definition may restrict only the names.
    fn root_metadata(&mut self, metadata: &Value, path: &FieldPath) {
        // `root_defaults` reports a default.
        let has_other_keyword = members(metadata)
            .any(|(name, _)| !["type", "default", "properties"].contains(&name.as_str()));
        let has_other_field = members(&metadata["properties"])
            .any(|(name, _)| name != "name" && name != "generateName");
        if has_other_keyword || has_other_field {
            let detail = "must not specify anything other than name and generateName, but metadata is implicitly specified";
            self.errors.push(path.child("properties").at("metadata").forbidden(detail));
        }
    }

    /// Refuses defaults in the fields that identify an object.
    fn root_defaults(&mut self, schema: &Value, path: &FieldPath) {
        for name in ["apiVersion", "kind", "metadata"] {
            let property = &schema["properties"][name];
            let has_default = property.get("default").is_some();
            let has_nested_default =
                members(&property["properties"]).any(|(_, field)| field.get("default").is_some());
            if has_default || has_nested_default {
                let detail = format!("must not be set in top-level {name}");
                self.errors
                    .push(path.child("properties").at(name).child("default").forbidden(detail));
            }
        }
    }

    /// Checks the types of the fields that every object has, at the root or embedded.
    fn common_fields(&mut self, schema: &Value, path: &FieldPath) {
        for (name, needed) in [("kind", "string"), ("apiVersion", "string"), ("metadata", "object")]
        {
            let Some(property) = schema["properties"].get(name) else { continue };
            if property["type"] != needed {
                let at = path.child("properties").at(name).child("type");
                self.errors.push(at.invalid(text(&property["type"]), format!("must be {needed}")));
            }
        }
    }

    /// Checks a schema outside of any branch. `place` completes the message for a missing type.
    fn node(&mut self, schema: &Value, path: &FieldPath, place: &str) {
        let errors_before = self.errors.len();
        self.keywords(schema, path);
        self.node_type(schema, path, place);
        self.merge_rules(schema, path);
        if schema[EMBEDDED] == true {
            self.common_fields(schema, path);
        }
        let has_properties = schema.get("properties").is_some();
        let additional = &schema["additionalProperties"];
        let restricts_additional = !additional.is_null() && *additional != true;
        if has_properties && restricts_additional {
            let detail = "additionalProperties and properties are mutual exclusive";
            self.errors.push(path.child("additionalProperties").forbidden(detail));
        }

        for (name, property) in members(&schema["properties"]) {
            self.node(property, &path.child("properties").at(name), "for specified object fields");
        }
        for (keyword, place) in [
            ("additionalProperties", "for specified object fields"),
            ("items", "for specified array items"),
        ] {
            if schema[keyword].is_object() {
                self.node(&schema[keyword], &path.child(keyword), place);
            }
        }

        self.branches(schema, path);

        // A broken schema cannot judge its default: an invalid pattern, say, matches nothing.
        let is_valid_schema = self.errors.len() == errors_before;
        if is_valid_schema && let Some(default) = schema.get("default") {
            self.default(schema, default, &path.child("default"));
        }
    }

    /// Checks the keywords whose rules are the same in branches.
    fn keywords(&mut self, schema: &Value, path: &FieldPath) {
        for keyword in UNSUPPORTED.into_iter().filter(|keyword| schema.get(keyword).is_some()) {
            self.errors.push(path.child(keyword).forbidden(format!("{keyword} is not supported")));
        }
        if schema["uniqueItems"] == true {
            let detail =
                "uniqueItems cannot be set to true since the runtime complexity becomes quadratic";
            self.errors.push(path.child("uniqueItems").forbidden(detail));
        }

        if schema["items"].is_array() {
            self.errors.push(
                path.child("items").forbidden("items must be a schema object and not an array"),
            );
        }

        if schema[PRESERVE] == false {
            self.errors.push(path.child(PRESERVE).invalid(false, "must be true or undefined"));
        }
        if let Some(Err(reason)) =
            schema["pattern"].as_str().map(|pattern| self.patterns.get(pattern))
        {
            let detail = format!("must be a valid regular expression, but isn't: {reason}");
            self.errors.push(path.child("pattern").invalid(schema["pattern"].clone(), detail));
        }
    }

    fn node_type(&mut self, schema: &Value, path: &FieldPath, place: &str) {
        let at = path.child("type");
        let is_embedded = schema[EMBEDDED] == true;
        let embedded = format!("must be object if {EMBEDDED} is true");
        self.errors.extend(match text(&schema["type"]) {
            "" if is_embedded => Some(at.required(embedded)),
            "" if schema[INT_OR_STRING] == true || schema[PRESERVE] == true => None,
            "" => Some(at.required(format!("must not be empty {place}"))),
            name if !TYPES.contains(&name) => Some(at.not_supported(name, &TYPES)),
            name if is_embedded && name != "object" => Some(at.invalid(name, embedded)),
            "array" if schema["items"].is_null() => {
                Some(path.child("items").required("must be specified"))
            }
            _ => None,
        });
        if is_embedded && schema[PRESERVE] != true && schema["properties"].is_null() {
            let detail = format!("must not be empty if {EMBEDDED} is true without {PRESERVE}");
            self.errors.push(path.child("properties").required(detail));
        }
    }

    /// Checks the extensions that server-side apply reads.
    fn merge_rules(&mut self, schema: &Value, path: &FieldPath) {
        for (keyword, needed, values) in [
            (LIST_TYPE, "array", &["atomic", "set", "map"][..]),
            (MAP_TYPE, "object", &["atomic", "granular"]),
        ] {
            let Some(value) = schema[keyword].as_str() else { continue };
            if schema["type"] != needed {
                let detail = format!("must be {needed} if {keyword} is specified");
                self.errors.push(match text(&schema["type"]) {
                    "" => path.child("type").required(detail),
                    other => path.child("type").invalid(other, detail),
                });
            }
            if !values.contains(&value) {
                self.errors.push(path.child(keyword).not_supported(value, values));
            }
        }

        let keys = items(&schema[LIST_KEYS]);
        let element = &schema["items"];
        match (schema[LIST_TYPE] == "map", keys.is_empty()) {
            (true, true) => self.errors.push(
                path.child(LIST_KEYS).required(format!("must not be empty if {LIST_TYPE} is map")),
            ),
            (false, false) => {
                let detail = format!("must be map if {LIST_KEYS} is non-empty");
                self.errors.push(match schema[LIST_TYPE].as_str() {
                    Some(other) => path.child(LIST_TYPE).invalid(other, detail),
                    None => path.child(LIST_TYPE).required(detail),
                });
            }
            _ => {}
        }

        // An element of a set is its own key, so it cannot be merged field by field.
        let has_granular_elements = element["type"] == "object" && element[MAP_TYPE] != "atomic";
        if schema[LIST_TYPE] == "set" && has_granular_elements {
            let detail = format!("must be atomic as item of a list with {LIST_TYPE}=set");
            self.errors.push(
                path.child("items").child(MAP_TYPE).invalid(element[MAP_TYPE].clone(), detail),
            );
        }

        for key in keys {
            let property = &element["properties"][text(key)];
            let at = path.child("items.properties").at(text(key));
            let is_always_present =
                property.get("default").is_some() || items(&element["required"]).contains(key);
            if property.is_null() {
                self.errors.push(
                    path.child(LIST_KEYS)
                        .invalid(keys, "entries must all be names of item properties"),
                );
            } else if matches!(text(&property["type"]), "array" | "object") {
                let detail = format!("must be a scalar type if parent array's {LIST_TYPE} is map");
                self.errors.push(at.child("type").invalid(property["type"].clone(), detail));
            } else if !is_always_present {
                let detail = format!(
                    "this property is in {LIST_KEYS}, so it must have a default or be a required property"
                );
                self.errors.push(at.child("default").required(detail));
            }
        }
    }

    fn branches(&mut self, schema: &Value, path: &FieldPath) {
        for keyword in ["allOf", "anyOf", "oneOf"] {
            // This spelling of int-or-string is the one place where a branch may name a type.
            if keyword == "anyOf"
                && schema[keyword] == json!([{"type": "integer"}, {"type": "string"}])
            {
                continue;
            }
            for (index, branch) in items(&schema[keyword]).iter().enumerate() {
                self.branch(branch, &path.child(keyword).at(index));
            }
        }
        if let Some(branch) = schema.get("not") {
            self.branch(branch, &path.child("not"));
        }
    }

    fn branch(&mut self, schema: &Value, path: &FieldPath) {
        self.keywords(schema, path);
        for (keyword, state) in
            NOT_IN_BRANCHES.into_iter().filter(|(keyword, _)| schema.get(keyword).is_some())
        {
            self.errors
                .push(path.child(keyword).forbidden(format!("must be {state} to be structural")));
        }
        for (name, property) in members(&schema["properties"]) {
            self.branch(property, &path.child("properties").at(name));
        }
        if let Some(element) = schema.get("items") {
            self.branch(element, &path.child("items"));
        }
        self.branches(schema, path);
    }

    /// Checks that a default survives pruning and satisfies its schema.
    fn default(&mut self, schema: &Value, default: &Value, path: &FieldPath) {
        let mut value = default.clone();
        match prune(schema, &mut value, false) {
            Ok(unknown) if unknown.is_empty() => {}
            Ok(_) => {
                self.errors.push(path.invalid(default.clone(), "must not have unknown fields"));
            }
            // Pruning decodes only the metadata of embedded resources.
            Err(cause) => {
                let detail = format!("must have valid metadata: {cause}");
                self.errors.push(path.invalid(default.clone(), detail));
            }
        }
        self.errors.extend(validate(self.patterns, schema, &value, None, path));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_with_bad_metadata_is_refused_with_the_cause() {
        for (metadata, cause) in
            [(json!({"name": 1}), "cannot unmarshal"), (json!({"typo": 1}), "unknown fields")]
        {
            let default = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata});
            let pod = json!({"type": "object", EMBEDDED: true, PRESERVE: true, "default": default});
            let schema = json!({"type": "object", "properties": {"pod": pod}});

            let errors = validate_schema(&Patterns::default(), &schema, &FieldPath::default());
            assert_eq!(errors.len(), 1, "{errors:?}");
            assert!(errors[0].detail.contains(cause), "{errors:?}");
        }
    }
}

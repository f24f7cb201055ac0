//! Compares outcomes, apart from what is random or depends on the clock.

use std::collections::BTreeSet;

use isopod_yaml::lenient::text;
use serde_json::Value;

/// The members whose values each server chooses for itself.
const CHOSEN: [&str; 4] = ["resourceVersion", "nodePort", "healthCheckNodePort", "token"];
/// The patterns of a UID and of a time. `#` stands for a hexadecimal digit.
const PATTERNS: [(&str, &str); 2] =
    [("########-####-####-####-############", "UID"), ("####-##-##T##:##:##Z", "TIME")];

/// Replaces UIDs, times and allocated values with placeholders. Their presence is still compared.
pub(super) fn canonicalize(value: &mut Value) {
    match value {
        Value::String(string) if string.starts_with("10.43.") => *string = "IP".into(),
        Value::String(string) if string.starts_with("X509SHA256=") => *string = "DIGEST".into(),
        Value::String(string) => *string = mask(string),
        Value::Array(elements) => elements.iter_mut().for_each(canonicalize),
        Value::Object(members) => {
            for (name, member) in members {
                match name.as_str() {
                    "fieldsV1" => {}
                    name if CHOSEN.contains(&name) && *member != "" => *member = "CHOSEN".into(),
                    _ => canonicalize(member),
                }
                // The order of managers follows their times, and that of causes is random.
                if let ("managedFields" | "causes", Value::Array(entries)) = (name.as_str(), member)
                {
                    entries.sort_by_cached_key(|entry| {
                        let keys = [
                            "manager",
                            "operation",
                            "subresource",
                            "apiVersion",
                            "field",
                            "reason",
                            "message",
                        ];
                        keys.map(|key| text(&entry[key]).to_owned())
                    });
                }
            }
        }
        _ => {}
    }
}

fn mask(string: &str) -> String {
    let mut string = string.to_owned();
    for (pattern, placeholder) in PATTERNS {
        let fits = |window: &[u8]| {
            window.iter().zip(pattern.bytes()).all(|(byte, wanted)| match wanted {
                b'#' => byte.is_ascii_hexdigit(),
                _ => *byte == wanted,
            })
        };
        while let Some(start) = string.as_bytes().windows(pattern.len()).position(fits) {
            string.replace_range(start..start + pattern.len(), placeholder);
        }
    }
    string
}

/// Describes each place at which two outcomes differ.
pub(super) fn differences(ours: &Value, theirs: &Value) -> Vec<String> {
    let mut found = Vec::new();
    walk("", Some(ours), Some(theirs), &mut found);
    found
}

fn walk(path: &str, ours: Option<&Value>, theirs: Option<&Value>, found: &mut Vec<String>) {
    match (ours, theirs) {
        _ if ours == theirs => {}
        (Some(Value::Object(ours)), Some(Value::Object(theirs))) => {
            for name in BTreeSet::from_iter(ours.keys().chain(theirs.keys())) {
                walk(&format!("{path}/{name}"), ours.get(name), theirs.get(name), found);
            }
        }
        (Some(Value::Array(ours)), Some(Value::Array(theirs))) => {
            for index in 0..ours.len().max(theirs.len()) {
                walk(&format!("{path}/{index}"), ours.get(index), theirs.get(index), found);
            }
        }
        _ => {
            let show = |value: Option<&Value>| value.map_or("absent".into(), Value::to_string);
            found.push(format!("{path}: ours {:.400}, theirs {:.400}", show(ours), show(theirs)));
        }
    }
}

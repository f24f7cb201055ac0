//! The formats of single fields, for [`super::declared()`].

use isopod_kube_schema::Reason;

use super::identifier;
use crate::names;
use crate::validation::cursor::Cursor;

/// Checks a subdomain, in the words of the declared format `k8s-long-name`.
pub(in crate::validation) fn long_name(text: &str) -> Vec<String> {
    in_bytes(&names::dns_subdomain(text), 253)
}

fn in_bytes(messages: &[String], most: usize) -> Vec<String> {
    let characters = format!("{most} characters");
    messages.iter().map(|own| own.replace(&characters, &format!("{most} bytes"))).collect()
}

pub(super) fn class_name(name: &Cursor<'_>) {
    name.check(long_name);
}

pub(super) fn short_name(name: &Cursor<'_>) {
    name.check(|text| in_bytes(&names::dns_label(text), 63));
}

pub(super) fn counter_names(counters: &Cursor<'_>) {
    for (name, _) in counters.entries() {
        short_name(&counters.with_value(&name.into()));
    }
}

pub(in crate::validation) fn driver(name: &Cursor<'_>) {
    for message in long_name(&name.text().to_lowercase()) {
        let caseless = message.replace("a lowercase", "an").replace("lower case ", "");
        name.invalid(&caseless.replace("example.com", "Example.com"));
    }
    if name.text().chars().count() > 63 {
        name.report([name.path.error(Reason::TooLong, "may not be more than 63 characters")]);
    }
}

pub(super) fn pool(name: &Cursor<'_>) {
    name.no_longer_than(253);
    for (index, segment) in name.text().split('/').enumerate() {
        match segment {
            "" => name.invalid(&format!("segment {index}: must not be empty")),
            _ => subdomain_part(name, segment, &format!("segment {index}")),
        }
    }
}

fn subdomain_part(name: &Cursor<'_>, part: &str, noun: &str) {
    for message in long_name(part) {
        name.invalid_as(part, &format!("{noun}: {message}"));
    }
}

pub(super) fn uuid(id: &Cursor<'_>) {
    let has_groups = id.text().split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    let is_hex = id.text().chars().all(|c| matches!(c, '0'..='9' | 'a'..='f' | '-'));
    if !has_groups || !is_hex {
        id.invalid("must be a lowercase UUID in 8-4-4-4-12 format");
    }
}

pub(super) fn extended_resource(name: &Cursor<'_>) {
    if !name.text().contains('/') {
        name.invalid("a name must be a domain-prefixed path, such as 'example.com/my-prop'");
    } else if name.text().contains("kubernetes.io/") {
        name.invalid(r#"must not have "kubernetes.io/" domain"#);
    }
    if name.text().starts_with("requests.") {
        name.invalid(r#"must not have "requests." prefix"#);
    }
    // A quota names the resource with this prefix.
    name.check(|text| names::qualified_name(&format!("requests.{text}")));
}

/// Checks `DOMAIN/IDENTIFIER`.
pub(super) fn qualified_attribute(name: &Cursor<'_>) {
    let Some((domain, id)) = name.text().split_once('/') else {
        identifier(name, name.text());
        return name
            .invalid("a fully qualified name must be a domain and a name separated by a slash");
    };
    // Kubernetes accepts any name with more slashes.
    if id.contains('/') {
        return;
    }

    name.with_value(&domain.into()).no_longer_than(63);
    match domain {
        "" => name.invalid_as("", "prefix must not be empty"),
        _ => subdomain_part(name, domain, "prefix"),
    }
    match id {
        "" => name.invalid_as("", "name must not be empty"),
        _ => identifier(name, id),
    }
}

/// Checks that each attribute has a value of exactly one type.
pub(super) fn attribute_values(attributes: &Cursor<'_>) {
    const TYPES: &str =
        "`int`, `bool`, `string`, `version`, `ints`, `bools`, `strings`, `versions`";
    for (_, attribute) in attributes.entries() {
        let mut present = vec!["int", "bool", "string", "version"];
        present.retain(|name| !attribute.value[name].is_null());
        match present.len() {
            0 => attribute.invalid_as("", &format!("must specify one of: {TYPES}")),
            1 => {}
            _ => attribute.invalid_as(
                format!("{{{}}}", present.join(", ")),
                &format!("must specify exactly one of: {TYPES}"),
            ),
        }
    }
}

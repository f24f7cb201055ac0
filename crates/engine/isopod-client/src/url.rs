//! The paths and queries of requests.

use isopod_base::percent;

/// `?a=1&b=x%20y` of the pairs whose value is not empty.
pub fn query(pairs: &[(&str, &str)]) -> String {
    let mut out = String::new();
    for (key, value) in pairs.iter().filter(|(_, value)| !value.is_empty()) {
        out.push(if out.is_empty() { '?' } else { '&' });
        out.push_str(key);
        out.push('=');
        out.push_str(&segment(value));
    }
    out
}

/// A path segment: everything but letters, digits and `-_.~` is escaped.
pub fn segment(text: &str) -> String {
    percent::encode(text, b"")
}

/// An image name within a path: like [`segment`], but slashes, colons and `@` stay.
pub fn image_path(name: &str) -> String {
    percent::encode(name, b"/:@")
}

/// `--filter` arguments as the API takes them: `{"name":{"web":true}}`. An argument without `=` is
/// ignored, so the caller must have refused it.
pub fn filters(arguments: &[String]) -> String {
    let mut filters = isopod_docker_types::Filters::default();
    for (key, value) in arguments.iter().filter_map(|argument| argument.split_once('=')) {
        filters.add(key.trim().to_lowercase(), value.trim());
    }
    if filters.is_empty() { String::new() } else { filters.to_json() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_and_paths() {
        assert_eq!(query(&[("a", "x y"), ("b", ""), ("c", "é&")]), "?a=x%20y&c=%C3%A9%26");
        assert_eq!(segment("a/b"), "a%2Fb");
        assert_eq!(image_path("host:5000/a/b@sha256:x?"), "host:5000/a/b@sha256:x%3F");
        assert_eq!(
            filters(&["Name=a".into(), "label=k=v".into(), "name=b".into()]),
            r#"{"label":{"k=v":true},"name":{"a":true,"b":true}}"#
        );
    }
}

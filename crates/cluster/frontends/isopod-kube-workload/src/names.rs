//! Kubernetes names and labels for Docker's names, which allow more characters.

use isopod_base::Digest;

/// The label that holds [`crate::Workload::object_name`], on its objects and pods.
pub const WORKLOAD_LABEL: &str = "isopod.io/workload";

/// Leaves room in 63 characters for the suffixes of Services, Jobs and pods.
const OBJECT_NAME_MAX: usize = 44;
const LABEL_MAX: usize = 63;
const SUFFIX_DIGITS: usize = 6;

/// Returns the first hexadecimal digits of a SHA-256 digest.
#[must_use]
pub fn digest(bytes: &[u8], digits: usize) -> String {
    Digest::sha256(bytes).hex().chars().take(digits).collect()
}

/// Returns the name itself if it is a short DNS label, or else a similar label with a digest.
#[must_use]
pub fn object_name(name: &str) -> String {
    dns_label(name, OBJECT_NAME_MAX)
}

/// A double dash is reserved for the suffixes of Services.
pub(crate) fn dns_label(name: &str, limit: usize) -> String {
    if is_dns_label(name)
        && name.len() <= limit
        && name.starts_with(char::is_alphabetic)
        && !name.contains("--")
    {
        return name.to_owned();
    }
    let lower = name.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let stem = lower.trim_start_matches(|c: char| !c.is_ascii_alphabetic());
    with_digest(if stem.is_empty() { "x" } else { stem }, name, limit)
}

pub(crate) fn is_dns_label(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    (1..=LABEL_MAX).contains(&name.len())
        && name.chars().all(is_allowed)
        && name.trim_matches('-') == name
}

/// Returns whether a name can be asked of a DNS server.
#[must_use]
pub fn is_resolvable(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    name.split('.')
        .all(|part| (1..=LABEL_MAX).contains(&part.len()) && part.chars().all(is_allowed))
}

/// Shortens an ASCII stem so that it fits the limit with the digest of the original.
fn with_digest(stem: &str, original: &str, limit: usize) -> String {
    let stem = &stem[..stem.len().min(limit - SUFFIX_DIGITS - 1)];
    format!("{}-{}", stem.trim_end_matches('-'), digest(original.as_bytes(), SUFFIX_DIGITS))
}

/// Returns the text itself if it is a valid label value, or else a similar one with a digest.
#[must_use]
pub fn label_value(text: &str) -> String {
    let is_edge = |c: char| !c.is_ascii_alphanumeric();
    let replaced = text.replace(|c: char| is_edge(c) && !"-_.".contains(c), "-");
    match replaced.trim_matches(is_edge) {
        stem if stem == text && text.len() <= LABEL_MAX => text.to_owned(),
        "" => with_digest("x", text, LABEL_MAX),
        stem => with_digest(stem, text, LABEL_MAX),
    }
}

/// Returns the key of the Node label for `node.labels.KEY`: the key itself where that is valid.
#[must_use]
pub fn node_label(key: &str) -> String {
    match key.split_once('/') {
        Some((prefix, name))
            if prefix.len() <= 253 && prefix.split('.').all(is_dns_label) && !name.is_empty() =>
        {
            format!("{prefix}/{}", label_value(name))
        }
        _ => label_value(key),
    }
}

/// Returns the key of the label that the pods of a network have.
#[must_use]
pub fn network_label(network: &str) -> String {
    format!("network.isopod.io/{}", label_value(network))
}

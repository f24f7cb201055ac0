//! The default `imagePullPolicy`.
//!
//! It depends on whether Docker's grammar of references accepts the name. Templates often hold
//! placeholders such as `gcr.io/PROJECT/app:latest`, which it does not, and which so have no tag.

/// Returns `Always` for a valid reference to the tag `latest`, stated or implied.
pub(super) fn pull_policy(image: &str) -> &'static str {
    let (tagged, digest) = image.split_once('@').map_or((image, None), |(a, b)| (a, Some(b)));
    let (name, is_latest) = match tagged.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')) {
        Some((name, tag)) => (name, tag == "latest"),
        None => (tagged, digest.is_none()),
    };
    let is_id = is_hex(image, 64);
    let is_valid = !is_id && is_name(name) && digest.is_none_or(is_digest);
    if is_latest && is_valid { "Always" } else { "IfNotPresent" }
}

fn is_name(name: &str) -> bool {
    let path = name.split_once('/').filter(|(host, _)| is_host(host)).map_or(name, |parts| parts.1);
    path.len() <= 255 && path.split('/').all(is_path_component)
}

fn is_host(text: &str) -> bool {
    let is_port = |port: &str| !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    let host =
        text.rsplit_once(':').filter(|(_, port)| is_port(port)).map_or(text, |parts| parts.0);
    let is_label = |label: &str| {
        !label.is_empty()
            && label.trim_matches('-') == label
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => host.split('.').all(is_label),
    }
}

/// Lower-case letters and digits, joined by a dot, one or two underscores, or dashes.
fn is_path_component(text: &str) -> bool {
    let is_plain = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit();
    let is_separator =
        |run: &str| matches!(run, "." | "_" | "__") || run.bytes().all(|byte| byte == b'-');
    text.starts_with(is_plain) && text.ends_with(is_plain) && text.split(is_plain).all(is_separator)
}

fn is_digest(text: &str) -> bool {
    let algorithms = [("sha256:", 64), ("sha384:", 96), ("sha512:", 128)];
    let has = |(prefix, length)| text.strip_prefix(prefix).is_some_and(|hex| is_hex(hex, length));
    algorithms.into_iter().any(has)
}

fn is_hex(text: &str, length: usize) -> bool {
    text.len() == length && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

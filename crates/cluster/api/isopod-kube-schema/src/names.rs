//! Checks of names, label keys and label values. Each returns Kubernetes' messages for a bad one.

const DNS_LABEL: &str = "[a-z0-9]([-a-z0-9]*[a-z0-9])?";
const NAME_PART: &str = "([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]";

fn explain(rule: &str, pattern: &str, examples: &[&str]) -> String {
    let examples: Vec<String> = examples.iter().map(|example| format!("'{example}', ")).collect();
    format!("{rule} (e.g. {}regex used for validation is '{pattern}')", examples.join(" or "))
}

fn too_long(text: &str, max: usize, unit: &str) -> Option<String> {
    (text.len() > max).then(|| format!("must be no more than {max} {unit}"))
}

fn is_label(text: &str) -> bool {
    let is_edge = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    text.starts_with(is_edge)
        && text.ends_with(is_edge)
        && text.chars().all(|c| is_edge(c) || c == '-')
}

fn is_name_part(text: &str) -> bool {
    let is_edge = |c: char| c.is_ascii_alphanumeric();
    text.starts_with(is_edge)
        && text.ends_with(is_edge)
        && text.chars().all(|c| is_edge(c) || "-_.".contains(c))
}

/// Checks an RFC 1123 label, such as a namespace or a container name.
pub fn dns_label(text: &str) -> Vec<String> {
    let rule = "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or \
                '-', and must start and end with an alphanumeric character";
    let form = match is_label(text) {
        true => None,
        false if text.split('.').all(is_label) => Some("must not contain dots".to_owned()),
        false => Some(explain(rule, DNS_LABEL, &["my-name", "123-abc"])),
    };
    too_long(text, 63, "characters").into_iter().chain(form).collect()
}

/// Checks an RFC 1035 label, which begins with a letter, such as a Service's name.
pub fn dns_1035_label(text: &str) -> Vec<String> {
    let rule = "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start \
                with an alphabetic character, and end with an alphanumeric character";
    let is_valid = is_label(text) && text.starts_with(|c: char| c.is_ascii_lowercase());
    let form =
        (!is_valid).then(|| explain(rule, "[a-z]([-a-z0-9]*[a-z0-9])?", &["my-name", "abc-123"]));
    too_long(text, 63, "characters").into_iter().chain(form).collect()
}

/// Checks an RFC 1123 subdomain, the form of most object names.
pub fn dns_subdomain(text: &str) -> Vec<String> {
    subdomain(text, "characters")
}

/// Checks a subdomain. Kubernetes words the limit in characters for names, in bytes for label keys.
fn subdomain(text: &str, unit: &str) -> Vec<String> {
    let rule = "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, \
                '-' or '.', and must start and end with an alphanumeric character";
    let form = (!text.split('.').all(is_label))
        .then(|| explain(rule, &format!("{DNS_LABEL}(\\.{DNS_LABEL})*"), &["example.com"]));
    too_long(text, 253, unit).into_iter().chain(form).collect()
}

/// Checks a name that only has to fit into a URL's path, such as a role's.
pub fn path_segment(text: &str) -> Vec<String> {
    if text == "." || text == ".." {
        return vec![format!("may not be '{text}'")];
    }
    let found = ['/', '%'].into_iter().filter(|c| text.contains(*c));
    found.map(|c| format!("may not contain '{c}'")).collect()
}

/// Checks a label key or another name with an optional DNS prefix: `example.com/name`.
pub fn qualified_name(text: &str) -> Vec<String> {
    let rule = "must consist of alphanumeric characters, '-', '_' or '.', and must start and end \
                with an alphanumeric character";
    let form = || explain(rule, NAME_PART, &["MyName", "my.name", "123-abc"]);
    let (prefix, name) = text.split_once('/').map_or((None, text), |(p, name)| (Some(p), name));
    if name.contains('/') {
        let suffix = "with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')";
        return vec![format!("a valid label key {} {suffix}", form())];
    }
    let prefix = match prefix {
        Some("") => vec!["must be non-empty".to_owned()],
        prefix => prefix.map(|prefix| subdomain(prefix, "bytes")).unwrap_or_default(),
    };
    let name = [
        name.is_empty().then(|| "must be non-empty".to_owned()),
        too_long(name, 63, "bytes"),
        (!is_name_part(name)).then(form),
    ];
    let prefix = prefix.into_iter().map(|message| format!("prefix part {message}"));
    prefix.chain(name.into_iter().flatten().map(|message| format!("name part {message}"))).collect()
}

/// Checks a label value.
pub fn label_value(text: &str) -> Vec<String> {
    let rule = "a valid label must be an empty string or consist of alphanumeric characters, '-', \
                '_' or '.', and must start and end with an alphanumeric character";
    let form = (!text.is_empty() && !is_name_part(text))
        .then(|| explain(rule, &format!("({NAME_PART})?"), &["MyValue", "my_value", "12345"]));
    too_long(text, 63, "bytes").into_iter().chain(form).collect()
}

/// Checks a key of a ConfigMap or Secret, which becomes a file name.
pub fn data_key(text: &str) -> Vec<String> {
    let rule = "a valid config key must consist of alphanumeric characters, '-', '_' or '.'";
    let is_valid =
        !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let form = (!is_valid)
        .then(|| explain(rule, "[-._a-zA-Z0-9]+", &["key.name", "KEY_NAME", "key-name"]));
    let dots = match text {
        "." | ".." => Some(format!("must not be '{text}'")),
        _ => text.starts_with("..").then(|| "must not start with '..'".to_owned()),
    };
    too_long(text, 253, "characters").into_iter().chain(form).chain(dots).collect()
}

/// Checks the name of a port, an IANA service name.
pub fn port_name(text: &str) -> Vec<String> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let rules = [
        (text.len() > 15, "must be no more than 15 characters"),
        (
            text.is_empty() || !text.chars().all(is_allowed),
            "must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)",
        ),
        (
            !text.contains(|c: char| c.is_ascii_lowercase()),
            "must contain at least one letter (a-z)",
        ),
        (text.contains("--"), "must not contain consecutive hyphens"),
        (text.starts_with('-') || text.ends_with('-'), "must not begin or end with a hyphen"),
    ];
    rules.into_iter().filter(|(broken, _)| *broken).map(|(_, message)| message.to_owned()).collect()
}

/// Checks the name of an environment variable.
pub fn environment_variable(text: &str) -> Vec<String> {
    let rule = "a valid environment variable name must consist only of printable ASCII characters other than '='";
    let is_valid = text.chars().all(|c| (' '..='~').contains(&c) && c != '=');
    (!is_valid).then(|| rule.to_owned()).into_iter().collect()
}

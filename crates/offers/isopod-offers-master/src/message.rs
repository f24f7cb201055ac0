//! Reads and builds the small parts that many Mesos messages share.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::Refusal;

const NAME_BYTES_MAX: usize = 255;
const YEAR_SECONDS: f64 = 365.0 * 86_400.0;

/// Accessors for a message.
pub(crate) trait Fields {
    /// Returns the text of an ID, or nothing if it is absent.
    fn id(&self) -> &str;
    /// Returns a `double`.
    fn number(&self) -> Option<f64>;
    /// Returns a DurationInfo in milliseconds.
    fn duration_ms(&self) -> Option<i64>;
}

impl Fields for Value {
    fn id(&self) -> &str {
        self["value"].text()
    }

    fn number(&self) -> Option<f64> {
        self.as_f64().or_else(|| self.as_str()?.parse().ok())
    }

    fn duration_ms(&self) -> Option<i64> {
        self["nanoseconds"].as_i64().map(|nanos| nanos.max(0) / 1_000_000)
    }
}

pub(crate) fn id(text: &str) -> Value {
    json!({"value": text})
}

/// Returns a TimeInfo or DurationInfo.
pub(crate) fn nanos(time_ms: i64) -> Value {
    json!({"nanoseconds": time_ms.saturating_mul(1_000_000)})
}

/// Returns an event or response: its type, and its body in the field of the same name.
pub(crate) fn envelope(kind: &str, body: Value) -> Value {
    let mut message = json!({"type": kind});
    message[kind.to_lowercase()] = body;
    message
}

/// Returns the body that a call or operation must have for its type.
pub(crate) fn body(message: &Value) -> Result<&Value, Refusal> {
    let kind = message["type"].text();
    let field = kind.to_lowercase();
    let missing =
        || Refusal::Invalid(format!("{field}: this field is required for the type {kind}"));
    message.get(&field).ok_or_else(missing)
}

/// Returns the time for which Filters refuse an offer.
pub(crate) fn refusal_ms(filters: &Value) -> i64 {
    let seconds = filters["refuse_seconds"].number().filter(|seconds| *seconds >= 0.0);
    (seconds.unwrap_or(5.0).min(YEAR_SECONDS) * 1e3) as i64
}

pub(crate) fn check_id(field: &str, id: &str) -> Result<(), String> {
    let is_forbidden = |letter: char| letter.is_control() || letter == '/' || letter == '\\';
    if matches!(id, "" | "." | "..") || id.len() > NAME_BYTES_MAX || id.contains(is_forbidden) {
        return Err(format!(
            "{field}: an ID has 1 to 255 bytes, and no slash or control character"
        ));
    }
    Ok(())
}

pub(crate) fn check_role(field: &str, role: &str) -> Result<(), String> {
    let is_valid = |part: &str| {
        !matches!(part, "" | "." | ".." | "*")
            && !part.starts_with('-')
            && !part.contains(|it: char| it.is_whitespace() || it.is_control() || it == '\\')
    };
    if role == "*" || (role.len() <= NAME_BYTES_MAX && role.split('/').all(is_valid)) {
        return Ok(());
    }
    Err(format!("{field}: {role:?} is not a role name such as batch or eng/web"))
}

/// Returns text as a part of a Kubernetes name: at most `length` letters, digits and dashes.
pub(crate) fn slug(text: &str, length: usize) -> String {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric());
    let mut slug = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-");
    slug.truncate(length);
    if slug.is_empty() { "task".into() } else { slug.trim_end_matches('-').to_lowercase() }
}

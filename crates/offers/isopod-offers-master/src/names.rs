//! The rules for IDs and roles, and their form in Kubernetes' names.

use crate::error::{Checked, FieldError, require};

const NAME_BYTES_MAX: usize = 255;

pub(crate) fn check_id(field: &str, id: &str) -> Checked<()> {
    let is_forbidden = |letter: char| letter.is_control() || letter == '/' || letter == '\\';
    let is_invalid =
        matches!(id, "" | "." | "..") || id.len() > NAME_BYTES_MAX || id.contains(is_forbidden);
    require(!is_invalid, field, "an ID has 1 to 255 bytes, and no slash or control character")
}

pub(crate) fn check_role(field: &str, role: &str) -> Checked<()> {
    let is_valid = |part: &str| {
        !matches!(part, "" | "." | ".." | "*")
            && !part.starts_with('-')
            && !part.contains(|it: char| it.is_whitespace() || it.is_control() || it == '\\')
    };
    if role == "*" || (role.len() <= NAME_BYTES_MAX && role.split('/').all(is_valid)) {
        return Ok(());
    }
    Err(FieldError::new(field, format!("{role:?} is not a role name such as batch or eng/web")))
}

/// Returns text as a part of a Kubernetes name: at most `length` letters, digits and dashes.
pub(crate) fn slug(text: &str, length: usize) -> String {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric());
    let mut slug = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-");
    slug.truncate(length);
    if slug.is_empty() { "task".into() } else { slug.trim_end_matches('-').to_lowercase() }
}

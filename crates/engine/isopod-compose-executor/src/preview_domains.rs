//! Replaces production's domains by those of a preview.

use std::collections::BTreeMap;

/// The field of a preview's service that maps the former to the latter. The stored variables that the
/// service takes as a whole are in no file, so they get their domains when the project is loaded.
pub const FIELD: &str = "x-isopod-preview-domains";

/// Returns a text with the preview's domains. A subdomain or a mail address stays as it is.
#[must_use]
pub fn replace(text: &str, domains: &BTreeMap<String, String>) -> String {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || "-.@_".contains(c);
    let mut new = String::new();
    for piece in text.split_inclusive(|c| !is_in_name(c)) {
        let word = piece.trim_end_matches(|c| !is_in_name(c));
        new += domains.get(word).map_or(word, String::as_str);
        new += &piece[word.len()..];
    }
    new
}

//! Words and numbers in tables.

use isopod_base::times::Timestamp;
use isopod_base::units::human_duration;

/// `3 minutes ago`.
pub fn ago(then: Timestamp) -> String {
    format!("{} ago", human_duration(then.elapsed_at(Timestamp::now())))
}

/// Cuts a text to `width` columns, the last of them an ellipsis.
pub fn ellipsis(text: &str, width: usize) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    let mut cut: String = text.chars().take(width.saturating_sub(1)).collect();
    cut.push('…');
    cut
}

/// The first twelve digits of an id, without `sha256:`.
pub fn short_id(id: &str) -> String {
    let id = id.split_once(':').map_or(id, |(_, id)| id);
    id.chars().take(12).collect()
}

/// A text in quotes, as Go's `strconv.Quote` writes it.
pub fn go_quote(text: &str) -> String {
    isopod_base::go_quote(text)
}

/// Text from an image or container without what could steer the terminal.
pub fn sanitize(text: &str) -> String {
    text.chars().map(|c| if c.is_control() && c != '\n' && c != '\t' { '?' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts() {
        assert_eq!(ellipsis("sh -c 'while :; do echo'", 20), "sh -c 'while :; do …");
        assert_eq!(ellipsis("sleep", 20), "sleep");
        assert_eq!(short_id("sha256:0691ccd3b91d431d"), "0691ccd3b91d");
        assert_eq!(go_quote("a \"b\"\n\x1b"), r#""a \"b\"\n\x1b""#);
        assert_eq!(sanitize("a\x1b[2J"), "a?[2J");
    }
}

//! The text in which stored logs travel, and in which isopod 0.3 stored them. Several may follow each other.
//!
//! ```text
//! isopod-log 1 SERVICE CONTAINER
//! TIME STREAM TEXT
//! ```

use std::fmt;

use isopod_base::times::Timestamp;

const MAGIC: &str = "isopod-log";
const VERSION: &str = "1";

/// Returns the line that precedes a container's lines. The names have no white space in either target.
#[must_use]
pub fn header(service: &str, container: &str) -> String {
    let word = |name: &str| name.replace(char::is_whitespace, "_");
    format!("{MAGIC} {VERSION} {} {}\n", word(service), word(container))
}

/// A stored line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Line<'a> {
    /// The service, or on a cluster the name of its objects.
    pub service: &'a str,
    /// The name of the container or pod.
    pub container: &'a str,
    /// The time at which it was printed.
    pub time: Timestamp,
    /// Whether it went to standard error.
    pub is_stderr: bool,
    /// The text without its line feed.
    pub text: &'a [u8],
}

/// Text that is no stored log of this version.
#[derive(Debug)]
pub struct UnknownFormat;

impl fmt::Display for UnknownFormat {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .write_str("a stored log has an unknown format; use the server's version of isopod")
    }
}

impl std::error::Error for UnknownFormat {}

/// Returns the lines of stored logs, oldest first.
///
/// # Errors
/// Fails if a header is missing or of another version.
pub fn parse(stored: &[u8]) -> Result<Vec<Line<'_>>, UnknownFormat> {
    let mut lines = Vec::new();
    let mut source = None;
    for text in stored.split(|byte| *byte == b'\n').filter(|text| !text.is_empty()) {
        if text.starts_with(MAGIC.as_bytes()) {
            source = Some(parse_header(text).ok_or(UnknownFormat)?);
            continue;
        }
        // A cut at a size limit may leave the rest of a very long line, which has no time.
        lines.extend(parse_line(source.ok_or(UnknownFormat)?, text));
    }
    lines.sort_by_key(|line| line.time);
    Ok(lines)
}

fn parse_header(text: &[u8]) -> Option<(&str, &str)> {
    match Vec::from_iter(str::from_utf8(text).ok()?.split(' '))[..] {
        [MAGIC, VERSION, service, container] => Some((service, container)),
        _ => None,
    }
}

pub(crate) fn parse_line<'a>(
    (service, container): (&'a str, &'a str),
    text: &'a [u8],
) -> Option<Line<'a>> {
    let mut fields = text.splitn(3, |byte| *byte == b' ');
    let time = Timestamp::parse(str::from_utf8(fields.next()?).ok()?).ok()?;
    let is_stderr = fields.next()? == b"stderr";
    Some(Line { service, container, time, is_stderr, text: fields.next()? })
}

/// The lines that the flags of `compose logs` ask for.
#[derive(Debug, Default)]
pub struct Selection {
    /// The services, or none for all.
    pub services: Vec<String>,
    /// The earliest time.
    pub since: Option<Timestamp>,
    /// The latest time.
    pub until: Option<Timestamp>,
    /// The number of last lines of each service.
    pub tail: Option<usize>,
}

impl Selection {
    /// Removes the other lines.
    pub fn apply(&self, lines: &mut Vec<Line<'_>>) {
        lines.retain(|line| {
            (self.services.is_empty() || self.services.iter().any(|name| name == line.service))
                && self.since.is_none_or(|since| line.time >= since)
                && self.until.is_none_or(|until| line.time <= until)
        });

        let Some(tail) = self.tail else { return };
        let mut counts = std::collections::BTreeMap::new();
        lines.reverse();
        lines.retain(|line| {
            let count = counts.entry(line.service).or_insert(0);
            *count += 1;
            *count <= tail
        });
        lines.reverse();
    }
}

impl Line<'_> {
    /// Formats the line as `compose logs` does. The prefix is the name, padded to `width`.
    #[must_use]
    pub fn render(&self, width: Option<usize>, has_time: bool) -> Vec<u8> {
        let prefix = width.map(|width| format!("{:width$}  | ", self.container));
        let time = has_time.then(|| format!("{} ", self.time.rfc3339_nanos()));
        let start = String::from_iter(prefix.into_iter().chain(time));
        [start.as_bytes(), self.text, b"\n"].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = b"isopod-log 1 web web-1\n\
        2030-01-01T00:00:01Z stdout isopod-log 9 is only text\n\
        2030-01-01T00:00:03Z stderr \n\
        isopod-log 1 db db-1\n\
        rest of a line\n\
        2030-01-01T00:00:02Z stdout ready\n";

    fn shown(selection: &Selection) -> String {
        let mut lines = parse(STORED).unwrap();
        selection.apply(&mut lines);
        String::from_utf8(lines.iter().flat_map(|it| it.render(Some(5), false)).collect()).unwrap()
    }

    #[test]
    fn logs_are_merged_by_time_and_selected() {
        let (first, second) = ("web-1  | isopod-log 9 is only text\n", "db-1   | ready\n");
        let third = "web-1  | \n";
        let (all, time) = (Selection::default, Timestamp::parse("2030-01-01T00:00:02Z").ok());
        assert_eq!(shown(&all()), [first, second, third].concat());
        assert_eq!(shown(&Selection { tail: Some(1), ..all() }), [second, third].concat());
        assert_eq!(shown(&Selection { since: time, until: time, ..all() }), second);
        assert_eq!(shown(&Selection { services: vec!["db".into()], ..all() }), second);
    }

    #[test]
    fn another_format_is_refused() {
        assert!(parse(b"isopod-log 2 web web-1\n").is_err());
        assert!(parse(b"<html>\n").is_err());
    }
}

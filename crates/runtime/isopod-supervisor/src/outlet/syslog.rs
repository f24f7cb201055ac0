//! Message formats of syslog and journald.

use crate::config::SyslogFormat;
use isopod_base::times::Timestamp;

/// Encodes a line in journald's native protocol.
pub(super) fn journal_message(line: &[u8], severity: u8, fields: &[(String, String)]) -> Vec<u8> {
    let whole = line.strip_suffix(b"\n");
    let mut message = Vec::with_capacity(line.len() + 256);
    let mut field = |key: &str, value: &[u8]| {
        message.extend_from_slice(key.as_bytes());
        // A value with a line feed needs the binary form, which has a length instead of `=`.
        if value.contains(&b'\n') {
            message.push(b'\n');
            message.extend_from_slice(&(value.len() as u64).to_le_bytes());
        } else {
            message.push(b'=');
        }
        message.extend_from_slice(value);
        message.push(b'\n');
    };

    field("MESSAGE", whole.unwrap_or(line));
    field("PRIORITY", severity.to_string().as_bytes());
    if whole.is_none() {
        field("CONTAINER_PARTIAL_MESSAGE", b"true");
    }
    for (key, value) in fields {
        field(key, value.as_bytes());
    }
    message
}

/// Encodes a line as a syslog message. `priority` is the facility times 8, plus the severity.
pub(super) fn syslog_message(
    line: &[u8],
    priority: u8,
    format: SyslogFormat,
    tag: &str,
    hostname: &str,
    now: &Timestamp,
) -> Vec<u8> {
    let process = std::process::id();
    let head = match format {
        SyslogFormat::Unix => format!("<{priority}>{} {tag}[{process}]: ", stamp(now)),
        SyslogFormat::Rfc3164 => {
            format!("<{priority}>{} {hostname} {tag}[{process}]: ", stamp(now))
        }
        SyslogFormat::Rfc5424 { micro } => {
            let time = now.rfc3339_nanos();
            // Split `2026-11-24T16:31:12` from its fraction.
            let (seconds, nanos) =
                time.trim_end_matches('Z').split_once('.').unwrap_or((&time, ""));
            let fraction = if micro { format!(".{:0<6.6}", nanos) } else { String::new() };
            format!("<{priority}>1 {seconds}{fraction}Z {hostname} {tag} {process} {tag} - ")
        }
    };

    let mut message = head.into_bytes();
    message.extend_from_slice(line.strip_suffix(b"\n").unwrap_or(line));
    message.push(b'\n');
    message
}

/// Formats an RFC 3164 timestamp in UTC, such as `Nov  4 16:31:12`.
fn stamp(now: &Timestamp) -> String {
    const MONTHS: [&str; 12] =
        ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let text = now.rfc3339_nanos();
    let number =
        |range: std::ops::Range<usize>| text.get(range).and_then(|digits| digits.parse().ok());
    let month: usize = number(5..7).unwrap_or(1);
    let day: usize = number(8..10).unwrap_or(1);
    format!("{} {day:2} {}", MONTHS[(month - 1).min(11)], text.get(11..19).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_syslog() {
        let now = Timestamp::parse("2026-11-04T16:31:12.123456789Z").expect("a time");
        let message = |format| {
            let bytes = syslog_message(b"hello\n", 158, format, "tag", "box", &now);
            let text = String::from_utf8(bytes).expect("text");
            text.replace(&std::process::id().to_string(), "PID")
        };
        assert_eq!(message(SyslogFormat::Unix), "<158>Nov  4 16:31:12 tag[PID]: hello\n");
        assert_eq!(message(SyslogFormat::Rfc3164), "<158>Nov  4 16:31:12 box tag[PID]: hello\n");
        assert_eq!(
            message(SyslogFormat::Rfc5424 { micro: false }),
            "<158>1 2026-11-04T16:31:12Z box tag PID tag - hello\n"
        );
        assert_eq!(
            message(SyslogFormat::Rfc5424 { micro: true }),
            "<158>1 2026-11-04T16:31:12.123456Z box tag PID tag - hello\n"
        );
    }

    #[test]
    fn messages_of_the_journal() {
        let fields = [("CONTAINER_ID".to_owned(), "abc".to_owned()), ("X".into(), "a\nb".into())];
        let message = journal_message(b"hello\n", 6, &fields);
        assert_eq!(
            message,
            b"MESSAGE=hello\nPRIORITY=6\nCONTAINER_ID=abc\nX\n\x03\0\0\0\0\0\0\0a\nb\n"
        );
    }
}

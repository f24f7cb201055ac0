//! The end of a log, as the message of a failed release quotes it.

/// The number of last lines to read for an excerpt. A framework's stack trace can have hundreds.
pub const EXCERPT_SOURCE_LINES: usize = 500;
/// The greatest number of lines in an excerpt.
const LINES_MAX: usize = 20;
/// Bounds the message, and still holds most records of a log in JSON.
const LINE_CHARACTERS_MAX: usize = 3000;
/// The first frames of a trace say where the error was raised.
const KEPT_FRAMES: usize = 3;

/// The last lines of a log, with each stack trace cut to its first frames. Most languages print the
/// cause above the trace, so that the plain end of the log would lack it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Excerpt {
    /// The lines, without a final line break.
    pub text: String,
    /// Whether a part of the log is missing.
    pub is_cut: bool,
}

impl Excerpt {
    /// Takes the excerpt from the last [`EXCERPT_SOURCE_LINES`] of a log.
    #[must_use]
    pub fn of(log: &str) -> Self {
        let lines = Vec::from_iter(log.trim_end().lines());
        let shorten = |line: &&str| String::from_iter(line.chars().take(LINE_CHARACTERS_MAX));
        let mut shown: Vec<String> = Vec::new();
        for run in lines.chunk_by(|line, next| is_frame(line) && is_frame(next)) {
            // The note takes a line too, so it does not replace a single frame.
            let kept = if run.len() > KEPT_FRAMES + 1 { KEPT_FRAMES } else { run.len() };
            shown.extend(run[..kept].iter().map(shorten));
            if kept < run.len() {
                shown.push(format!("[{} more stack frames]", run.len() - kept));
            }
        }

        let last = &shown[shown.len().saturating_sub(LINES_MAX)..];
        Self { text: last.join("\n"), is_cut: last != lines }
    }
}

/// Reports whether a line is a frame of a trace that follows its cause. Python prints the cause last.
fn is_frame(line: &str) -> bool {
    // Java, .NET and Node.js: `    at main (/app/index.js:3:9)`
    let is_indented = line.starts_with([' ', '\t']);
    if is_indented && line.trim_start().starts_with("at ") {
        return true;
    }

    // PHP: `#12 /app/index.php(7): main()`
    let numbered = line.strip_prefix('#').and_then(|rest| rest.split_once(' '));
    if numbered.is_some_and(|(number, _)| is_number(number)) {
        return true;
    }

    // Ruby: `/app/config.ru:4:in 'block in <main>'`
    let Some((place, method)) = line.split_once(":in ") else { return false };
    // The line with the cause begins like a frame, and has the message after the method.
    let has_message = method.contains("': ");
    !has_message && place.rsplit_once(':').is_some_and(|(_, number)| is_number(number))
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_above_a_long_trace_is_quoted() {
        for (cause, frame) in [
            ("PG::ConnectionBad: no such host", "/gems/pg/connection.rb:709:in 'connect'"),
            ("a.rb:1:in `f': no key (KeyError)", "\tfrom /app/config.ru:4:in `block in <main>'"),
            ("java.net.ConnectException: refused", "\tat org.shop.Main.main(Main.java:12)"),
            ("Error: connect ECONNREFUSED", "    at main (/app/index.js:3:9)"),
            ("PHP Fatal error: Uncaught PDOException", "#12 /app/index.php(7): main()"),
        ] {
            let log = format!("Booting\n{cause}\n{}Exiting\n", format!("{frame}\n").repeat(90));
            let Excerpt { text, is_cut } = Excerpt::of(&log);
            assert!(text.starts_with(&format!("Booting\n{cause}\n{frame}\n")), "{text}");
            assert!(text.ends_with(" more stack frames]\nExiting"), "{text}");
            assert!(is_cut);
        }
    }

    #[test]
    fn a_ruby_cause_below_frames_is_quoted() {
        let cause = "a.rb:1:in 'connect': refused (Errno::ECONNREFUSED)";
        let log = format!("{}{cause}\n", "\tfrom a.rb:4:in 'Shop::Db#open'\n".repeat(9));
        let Excerpt { text, .. } = Excerpt::of(&log);
        assert!(text.ends_with(&format!("[6 more stack frames]\n{cause}")), "{text}");
    }

    #[test]
    fn a_long_line_is_cut() {
        let Excerpt { text, is_cut } = Excerpt::of(&"é".repeat(100_000));
        assert_eq!((text.chars().count(), is_cut), (3000, true));
    }

    #[test]
    fn other_lines_are_only_cut_at_the_top() {
        for log in ["", "a\n\nb", "at 1\nat 2\nat 3\nat 4\nat 5", " at a\n at b\n at c\n at d"] {
            assert_eq!(Excerpt::of(log), Excerpt { text: log.to_owned(), is_cut: false });
        }

        let log = String::from_iter((1..=25).map(|number| format!("GET /{number}\n")));
        let Excerpt { text, is_cut } = Excerpt::of(&log);
        assert!(text.starts_with("GET /6\n") && text.ends_with("GET /25") && is_cut, "{text}");
    }
}

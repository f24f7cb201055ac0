//! `journalctl`: the units' log files, merged by time.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use isopod_base::times::Timestamp;
use isopod_command::{Parsed, boolean, list, text};
use isopod_init_config::pattern::matches;

use crate::host::{Host, ROOT_FLAGS, drop_ins};
use crate::systemctl::unit_name;
use crate::{Action, say, warn};

const LOGS: &str = "/var/log";
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The most that is read of one file at once. Init's own files are smaller.
const MAX_READ_BYTES: u64 = 4 << 20;
const FOLLOW_LINES: usize = 10;
const DAY_SECONDS: i64 = 86_400;

pub(crate) static JOURNALCTL: Action = Action {
    names: &["journalctl"],
    summary: "Show the units' logs (the host's journalctl runs this)",
    details: "Times are in UTC: 2025-01-31, \"2025-01-31 08:00\", today, yesterday, or \"2 hours ago\".",
    examples: &[("journalctl -u backup --since yesterday", "Show last night's backup")],
    flags: &[
        ROOT_FLAGS,
        &[
            list("unit", 'u', "Only this unit; * matches anything").named("UNIT"),
            text("lines", 'n', "Only the last lines").named("COUNT"),
            text("since", 'S', "Only lines from this time on").named("TIME"),
            text("until", 'U', "Only lines up to this time").named("TIME"),
            boolean("boot", 'b', "Only lines since the boot"),
            boolean("follow", 'f', "Wait for more lines"),
            boolean("reverse", 'r', "Show the newest line first"),
            text("output", 'o', "Output format: short, cat or json").named("FORMAT"),
            boolean("pager-end", 'e', "Accepted: there is no pager"),
            boolean("no-pager", ' ', "Accepted: there is no pager"),
            boolean("catalog", 'x', "Accepted: there is no catalog"),
        ],
    ],
    run: |(), flags| run(&Host::new(&flags), &flags),
    ..Action::DEFAULT
};

#[derive(Clone, Copy)]
enum Format {
    Short,
    Cat,
    Json,
}

struct Line {
    /// Lines that older releases have written have no time, and sort before all others.
    time: Option<Timestamp>,
    unit: String,
    message: String,
}

/// Reads what has been added to the logs of some units.
struct Reader<'a> {
    host: &'a Host,
    patterns: Vec<String>,
    /// The length that has been read of each file, by inode, which a rotation keeps.
    offsets: BTreeMap<u64, u64>,
}

fn run(host: &Host, flags: &Parsed) -> Result<()> {
    let format = match flags.get("output") {
        None | Some("short" | "short-iso") => Format::Short,
        Some("cat") => Format::Cat,
        Some("json") => Format::Json,
        Some(_) => bail!("the output formats are short, cat and json"),
    };
    let now = Timestamp::now();
    let time = |name| flags.get(name).map(|text| parse_time(text, now)).transpose();
    // The later of the two limits applies. `None` is less than any time.
    let since = time("since")?.max(flags.on("boot").then(|| boot_time(now)));
    let until = time("until")?;
    let mut count = match flags.get("lines") {
        None if flags.on("follow") => FOLLOW_LINES,
        None | Some("all") => usize::MAX,
        Some(count) => count.parse().context("--lines takes a number")?,
    };

    let patterns = flags.list("unit").iter().map(|name| unit_name(host, name)).collect();
    let mut reader = Reader { host, patterns, offsets: BTreeMap::new() };
    loop {
        let mut lines = reader.read()?;
        lines.retain(|line| line.is_between(since, until));
        lines.drain(..lines.len().saturating_sub(count));
        if flags.on("reverse") {
            lines.reverse();
        }
        lines.iter().try_for_each(|line| say(line.render(format)))?;

        if !flags.on("follow") {
            return Ok(());
        }
        count = usize::MAX;
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Prints the last lines of a unit's log.
pub(crate) fn print_tail(host: &Host, unit: &str, count: usize) -> Result<()> {
    let lines = Reader { host, patterns: vec![unit.into()], offsets: BTreeMap::new() }.read()?;
    lines[lines.len().saturating_sub(count)..]
        .iter()
        .try_for_each(|line| say(line.render(Format::Short)))
}

impl Reader<'_> {
    fn read(&mut self) -> Result<Vec<Line>> {
        let mut lines = Vec::new();
        let mut offsets = BTreeMap::new();
        for suffix in [".log.1", ".log"] {
            for path in drop_ins(&self.host.root, &[LOGS], suffix)? {
                let unit = &path[LOGS.len() + 1..path.len() - suffix.len()];
                if !self.selects(unit) {
                    continue;
                }
                let file = match File::open(self.host.path(&path)?) {
                    Err(error) if error.kind() == ErrorKind::NotFound => continue,
                    opened => opened.with_context(|| format!("cannot read {path}"))?,
                };
                let text = self
                    .read_new(file, &mut offsets)
                    .with_context(|| format!("cannot read {path}"))?;
                lines.extend(text.lines().map(|line| Line::parse(unit, line)));
            }
        }

        self.offsets = offsets;
        lines.sort_by_key(|line| line.time);
        Ok(lines)
    }

    /// Tests whether a unit's log is asked for. Without a pattern, all are.
    fn selects(&self, unit: &str) -> bool {
        self.patterns.is_empty()
            || self.patterns.iter().any(|pattern| pattern == unit || matches(pattern, unit))
    }

    /// Returns a file's new whole lines, and notes their end in `offsets`.
    fn read_new(
        &self,
        mut file: File,
        offsets: &mut BTreeMap<u64, u64>,
    ) -> std::io::Result<String> {
        let metadata = file.metadata()?;
        // A file that is shorter than its offset has been truncated, and is read from the start.
        let known = self.offsets.get(&metadata.ino()).filter(|offset| **offset <= metadata.len());
        let start = known.copied().unwrap_or(0).max(metadata.len().saturating_sub(MAX_READ_BYTES));
        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(start))?;
        file.take(MAX_READ_BYTES).read_to_end(&mut bytes)?;

        bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1));
        offsets.insert(metadata.ino(), start + bytes.len() as u64);
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

impl Line {
    fn parse(unit: &str, line: &str) -> Self {
        let stamped = line
            .split_once(' ')
            .and_then(|(time, rest)| Some((Timestamp::parse(time).ok()?, rest)));
        let message = stamped.map_or(line, |(_, message)| message);
        Self {
            time: stamped.map(|(time, _)| time),
            unit: unit.into(),
            // A unit must not control the reader's terminal.
            message: message.replace(|letter: char| letter.is_control() && letter != '\t', " "),
        }
    }

    /// Tests whether the line is within the limits. A line without a time counts as the oldest.
    fn is_between(&self, since: Option<Timestamp>, until: Option<Timestamp>) -> bool {
        self.time >= since && (until.is_none() || self.time <= until)
    }

    fn render(&self, format: Format) -> String {
        let Self { time, unit, message } = self;
        match (format, time) {
            (Format::Cat, _) => message.clone(),
            (Format::Json, _) => {
                let microseconds = time.map(|time| (time.nanos() / 1000).to_string());
                let fields = serde_json::json!({
                    "__REALTIME_TIMESTAMP": microseconds,
                    "_SYSTEMD_UNIT": unit,
                    "MESSAGE": message,
                });
                fields.to_string()
            }
            (Format::Short, Some(time)) => {
                format!("{} {unit}: {message}", at_seconds(time.seconds()).rfc3339())
            }
            (Format::Short, None) => format!("{unit}: {message}"),
        }
    }
}

fn at_seconds(seconds: i64) -> Timestamp {
    Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000)
}

/// Returns the time of the boot, rounded down. If that is unknown, it warns and returns the epoch.
fn boot_time(now: Timestamp) -> Timestamp {
    let uptime = fs::read_to_string("/proc/uptime").unwrap_or_default();
    let Some(seconds) = uptime.split('.').next().and_then(|text| text.parse::<i64>().ok()) else {
        warn("cannot read /proc/uptime, so lines of earlier boots are shown too");
        return at_seconds(0);
    };
    at_seconds(now.seconds() - seconds - 1)
}

/// Reads the common forms of systemd.time(7).
fn parse_time(text: &str, now: Timestamp) -> Result<Timestamp> {
    let midnight = now.seconds() - now.seconds() % DAY_SECONDS;
    if let Some(span) = text.strip_suffix(" ago").or(text.strip_prefix('-')) {
        // systemd lacks these two plurals, but earlier releases took them.
        let span = span.trim().replace("secs", "sec").replace("mins", "min");
        let span_ms = isopod_systemd::time_span_ms(&span).with_context(|| {
            format!("{text:?} is no time span, such as -90s or \"2 hours ago\"")
        })?;
        return Ok(Timestamp::from_nanos(now.nanos() - i128::from(span_ms) * 1_000_000));
    }

    let (date, clock) = text.split_once(' ').unwrap_or((text, "00:00"));
    let seconds = if clock.matches(':').count() == 1 { ":00" } else { "" };
    match text {
        "now" => Ok(now),
        "today" => Ok(at_seconds(midnight)),
        "yesterday" => Ok(at_seconds(midnight - DAY_SECONDS)),
        _ => Timestamp::parse(text)
            .or_else(|_| Timestamp::parse(&format!("{date}T{clock}{seconds}Z")))
            .map_err(|_| anyhow::anyhow!("{text:?} is no time: see journalctl --help")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_dates_words_or_spans() {
        let now = Timestamp::parse("2025-03-10T12:30:00Z").unwrap();
        for (text, expected) in [
            ("2025-01-31", Some("2025-01-31T00:00:00Z")),
            ("2025-01-31 08:15", Some("2025-01-31T08:15:00Z")),
            ("yesterday", Some("2025-03-09T00:00:00Z")),
            ("2 hours ago", Some("2025-03-10T10:30:00Z")),
            ("-90s", Some("2025-03-10T12:28:30Z")),
            ("-500ms", Some("2025-03-10T12:29:59.5Z")),
            ("-1h 30min", Some("2025-03-10T11:00:00Z")),
            ("5 mins ago", Some("2025-03-10T12:25:00Z")),
            ("2 moons ago", None),
            ("-", None),
            ("soon", None),
        ] {
            let time = parse_time(text, now).ok().map(Timestamp::rfc3339);
            assert_eq!(time.as_deref(), expected, "{text}");
        }
    }
}

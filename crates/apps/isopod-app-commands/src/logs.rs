//! `search-logs`, which `logs --grep` and `logs --regex` run.

use std::io::Write;

use anyhow::{Context, Result};
use isopod_app_api::timeline::{LogLine, LogQuery};
use isopod_command::output::{print_json, sanitize, stdout, wants_json};
use isopod_command::{Flag, Operands, boolean, text, typed};

use crate::console::warn;
use crate::flags::{CLUSTER, OUTPUT, PROJECT_WITH_SHORT_NAME, count};
use crate::times::of_flag;
use crate::{Backend, Description, Site};

static FLAGS: &[Flag] = &[
    text("grep", ' ', "Show only lines with this text"),
    boolean("ignore-case", 'i', "Ignore the case of letters"),
    text("regex", ' ', "Show only lines that match this regular expression"),
    typed("release", ' ', "int", "Show only the lines of this release"),
    text("since", ' ', "Start: an age such as 2h or 7d, or a time in UTC"),
    typed("tail", 'n', "int", "Number of newest lines, up to 10000 (default: 1000)"),
    text("until", ' ', "End, in the same forms as --since"),
];

/// `search-logs`
pub const SEARCH: Description = Description {
    names: &["search-logs"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Search an application's logs of the last 30 days",
    details: "`logs` runs this if it gets --grep or --regex. The lines of all containers, also of \
              removed ones, are merged by time. Each has its release, and no stored value.",
    examples: &[
        ("search-logs --grep Traceback --since 12h web", "Find last night's errors"),
        ("search-logs --since 03:10 --until 03:12", "Show all that was printed in two minutes"),
    ],
    flags: &[FLAGS, OUTPUT, PROJECT_WITH_SHORT_NAME, CLUSTER],
    operands: Operands::AtLeast(0),
    ..Description::DEFAULT
};

/// Runs `search-logs`.
pub async fn search(site: &Site<'_, impl Backend>) -> Result<i32> {
    let flags = site.flags;
    let is_json = wants_json(flags)?;
    let query = LogQuery {
        text: flags.get("grep").map(str::to_owned),
        regex: flags.get("regex").map(str::to_owned),
        ignore_case: flags.on("ignore-case").then_some(true),
        services: (!flags.operands.is_empty()).then(|| flags.operands.join(",")),
        release: count(flags, "release")?,
        since: of_flag(flags, "since")?,
        until: of_flag(flags, "until")?,
        limit: count(flags, "tail")?,
    };

    let found = site.backend.ask(&site.name, &query).await?;
    if is_json {
        print_json(&found)?;
    } else {
        let width = found.lines.iter().map(|line| line.container.len()).max().unwrap_or(0);
        let text = String::from_iter(found.lines.iter().map(|line| render(line, width)));
        write!(stdout(), "{text}").context("write to standard output")?;
    }

    found.gaps.iter().for_each(|gap| warn(sanitize(gap)));
    if let Some(until) = found.next_until.filter(|_| !flags.given("tail")) {
        warn(sanitize(&format!("there are older lines: add --until {until}")));
    }
    Ok(i32::from(!found.gaps.is_empty()))
}

/// Turns `logs` or `compose logs` with a flag of a search into `search-logs`.
pub(crate) fn rewrite(mut words: Vec<String>) -> Vec<String> {
    let name_length = match &words[..] {
        [first, ..] if first == "logs" => 1,
        [first, second, ..] if first == "compose" && second == "logs" => 2,
        _ => return words,
    };
    if words.iter().any(|word| matches!(word.split('=').next(), Some("--grep" | "--regex"))) {
        words.splice(..name_length, [SEARCH.names[0].to_owned()]);
    }
    words
}

fn render(line: &LogLine, width: usize) -> String {
    let LogLine { time, container, release, text, .. } = line;
    let release = release.map_or("?".to_owned(), |number| number.to_string());
    // The time is cut to milliseconds.
    sanitize(&format!("{time:.23}Z {container:width$} #{release} | {text}")) + "\n"
}

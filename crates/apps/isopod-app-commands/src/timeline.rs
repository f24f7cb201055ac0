//! `timeline`: an application's metrics and events, and the comparison that `explain` prints.

use std::io::Write;

use anyhow::{Context, Result};
use isopod_app_api::timeline::{
    Comparison, ComparisonQuery, FailedRequests, Timeline, TimelineEvent, TimelineQuery,
};
use isopod_base::units::human_size;
use isopod_command::output::{ellipsis, print_json, sanitize, stdout, wants_json};
use isopod_command::{Flag, Operands, Parsed, text, typed};

use crate::console::{print_table, warn};
use crate::flags::{CLUSTER_WITH_SHORT_FORMS, OUTPUT, PROJECT_WITH_SHORT_FORMS, count};
use crate::times::{of_flag, to_minute, to_second};
use crate::{Backend, Description, Site};

/// The rows of the table. They show a day by the hour, or a month by the day.
const ROWS: usize = 32;
const LINE_CHARACTERS_MAX: usize = 300;

static FLAGS: &[Flag] = &[
    typed("points", ' ', "int", "Most steps to show (default: 32, and 360 in JSON)"),
    text(
        "since",
        ' ',
        "Start: an age such as 2h or 7d, or a time in UTC (default: 24h before the end)",
    ),
    text("until", ' ', "End, in the same forms (default: now)"),
];

/// `timeline`
pub const TIMELINE: Description = Description {
    names: &["timeline"],
    usage: "[OPTIONS] [APP]",
    summary: "Show an application's requests, resources and events of the last 30 days",
    details: "The first table adds up all domains and services. JSON has each of them apart. \
              `explain --at TIME` looks for the cause of a bad period.",
    examples: &[
        ("timeline --host ssh://me@server shop", "See what happened last night"),
        ("timeline --since 03:00 --until 03:30", "Look at each minute"),
    ],
    flags: &[FLAGS, OUTPUT, PROJECT_WITH_SHORT_FORMS, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::AtMost(1),
    ..Description::DEFAULT
};

/// Runs `timeline`.
pub async fn run(site: &Site<'_, impl Backend>) -> Result<i32> {
    let flags = site.flags;
    let is_json = wants_json(flags)?;
    let query = TimelineQuery {
        since: of_flag(flags, "since")?,
        until: of_flag(flags, "until")?,
        points: count(flags, "points")?.or((!is_json).then_some(ROWS)),
    };

    let timeline = site.backend.ask(&site.name, &query).await?;
    timeline.gaps.iter().for_each(|gap| warn(sanitize(gap)));
    if is_json {
        print_json(&timeline)?;
        return Ok(0);
    }

    let rows = (0..timeline.times_s.len()).filter_map(|index| step_row(&timeline, index));
    print_table("TIME (UTC)\tREQUESTS\tERRORS\t4XX\tP95\tCPU\tMEMORY\tRESTARTS\tDATA", rows)?;
    writeln!(stdout()).context("write to standard output")?;
    let failed = timeline.failed_requests_in(..);
    if !failed.is_empty() {
        print_table("FIRST (UTC)\tFAILED REQUESTS", failed.iter().map(failure_row))?;
        writeln!(stdout()).context("write to standard output")?;
    }
    print_table("TIME (UTC)\tEVENT", timeline.events.iter().map(event_row)).map(|()| 0)
}

/// Returns the question of `explain`, with its flag `--at`.
pub fn comparison_query(flags: &Parsed) -> Result<ComparisonQuery> {
    Ok(ComparisonQuery { at: of_flag(flags, "at")? })
}

/// Returns the lines in which `explain` shows a comparison. They may have control characters.
#[must_use]
pub fn comparison_lines(name: &str, comparison: &Comparison) -> Vec<String> {
    let Comparison { since_s, until_s, symptoms, events, failed_requests, shifts, new_lines, gaps } =
        comparison;
    let period = format!("from {} to {} UTC", to_minute(*since_s), to_minute(*until_s));
    let mut lines = vec![match symptoms.is_empty() {
        true => {
            format!("{name}: no failures are recorded near that time. This is the time {period}.")
        }
        false => format!("{name} had trouble {period}: {}.", symptoms.join("; ")),
    }];

    let new_lines = new_lines.iter().map(|line| {
        let text = ellipsis(&line.first.text, LINE_CHARACTERS_MAX);
        let clock = line.first.time.get(11..19).unwrap_or_default();
        format!("{clock}  {}  {} × {text}", line.first.container, line.count)
    });
    for (title, items) in [
        (
            "Events before and during it:",
            events.iter().map(|it| event_row(it).join("  ")).collect(),
        ),
        ("Failed requests:", failed_requests.iter().map(|it| failure_row(it).join("  ")).collect()),
        ("Compared with the hour before:", shifts.clone()),
        ("Log lines that were new:", new_lines.collect()),
        ("Not compared:", gaps.clone()),
    ] {
        lines.extend((!items.is_empty()).then(|| title.to_owned()));
        lines.extend(items.iter().map(|item| format!("  {item}")));
    }
    lines
}

/// Returns the sums of a step, unless nothing was measured in it.
fn step_row(timeline: &Timeline, index: usize) -> Option<[String; 9]> {
    fn sum<T: std::ops::Add<Output = T>>(values: impl Iterator<Item = Option<T>>) -> Option<T> {
        values.flatten().reduce(|sum, value| sum + value)
    }
    let (domains, services) = (timeline.domains.iter(), timeline.services.iter());
    let number = |value: Option<u64>| value.map(|value| value.to_string());

    let slowest_ms = domains.clone().filter_map(|it| *it.p95_ms.get(index)?).reduce(f64::max);
    let cores = sum(services.clone().map(|it| *it.cpu_cores.get(index)?));
    let cells = [
        number(sum(domains.clone().map(|it| *it.requests.get(index)?))),
        number(sum(domains.clone().map(|it| *it.errors.get(index)?))),
        number(sum(domains.map(|it| *it.client_errors.get(index)?))),
        slowest_ms.map(|ms| format!("{ms:.0} ms")),
        cores.map(|cores| format!("{:.0}%", cores * 100.0)),
        sum(services.clone().map(|it| *it.memory_bytes.get(index)?)).map(human_size),
        number(sum(services.map(|it| *it.restarts.get(index)?))),
        sum(timeline.volumes.iter().map(|it| *it.size_bytes.get(index)?)).map(human_size),
    ];

    cells.iter().any(Option::is_some).then(|| {
        std::array::from_fn(|column| match column {
            0 => to_minute(timeline.times_s[index]),
            _ => cells[column - 1].clone().unwrap_or_else(|| "-".to_owned()),
        })
    })
}

fn failure_row(failed: &FailedRequests) -> [String; 2] {
    [to_second(failed.time_s), format!("{} × {}", failed.count, failed.text)]
}

fn event_row(event: &TimelineEvent) -> [String; 2] {
    [to_second(event.time_s), event.text.clone()]
}

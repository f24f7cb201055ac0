//! `isopod proxy logs`.

use std::io::Write;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use isopod_client::api::proxy::ProxyAction;
use isopod_command::output::{sanitize, wants_json};
use isopod_proxy::parent::LogLine;

use super::perform;
use crate::args::{Flag, Parsed, boolean, text, typed};
use crate::commands::{Command, Operands};
use crate::output::{stderr, stdout};
use crate::session::Session;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const DEFAULT_TAIL: usize = 100;

static FLAGS: &[Flag] = &[
    boolean("errors", ' ', "Show only requests with a status from 500 on"),
    boolean("follow", 'f', "Go on showing new requests"),
    text("format", ' ', "Output format: text or json"),
    text("output", 'o', "Same as --format"),
    typed("tail", 'n', "uint", "Number of earlier requests to show (default 100)"),
];

pub(super) static LOGS: Command = Command {
    names: &["proxy logs"],
    usage: "[OPTIONS] [DOMAIN|PROJECT|PROJECT/SERVICE...]",
    summary: "Show the proxy's requests",
    details: "Failures are always logged. `proxy set --access-log` logs every request. Queries are \
              left out, since they may hold secrets.",
    examples: &[
        ("proxy logs --errors", "Show why requests have failed"),
        ("proxy logs -f -o json shop.example.com", "Follow one domain"),
    ],
    flags: &[FLAGS],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(logs(session, flags)),
    ..Command::DEFAULT
};

async fn logs(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let is_json = wants_json(&flags)?;
    let mut tail =
        flags.int("tail").and_then(|it| usize::try_from(it).ok()).unwrap_or(DEFAULT_TAIL);
    let has_filter = flags.on("errors") || !flags.operands.is_empty();

    let mut after = None;
    loop {
        let action = ProxyAction::Logs { after, tail: if has_filter { usize::MAX } else { tail } };
        let page = perform(&session, action).await?.log;
        let shown = LogLine::select(&page.lines, flags.on("errors"), &flags.operands);

        for (entry, line) in &shown[shown.len().saturating_sub(tail)..] {
            let text =
                if is_json { (*line).clone() } else { sanitize(&entry.to_string()).to_string() };
            writeln!(stdout(), "{text}")?;
        }
        if !flags.on("follow") {
            if page.lines.is_empty() && !is_json && tail > 0 {
                let hint = "Others are logged only with `isopod proxy set --access-log`";
                writeln!(stderr(), "No failed request is logged. {hint}.")?;
            }
            return Ok(0);
        }

        after = Some(page.end);
        tail = usize::MAX;
        if page.lines.is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

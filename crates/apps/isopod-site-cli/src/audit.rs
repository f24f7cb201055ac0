//! `isopod site audit`

use anyhow::Result;
use isopod_app_api::{AuditEntry, AuditQuery};
use isopod_app_commands::console::{print_table, warn};
use isopod_command::output::{print_json, wants_json};
use isopod_command::{Flag, Operands, Parsed, text, typed};

use crate::Action;
use crate::access::{OUTPUT_FLAGS, call};
use crate::server::{self, Site};

const FLAGS: &[Flag] = &[
    typed("tail", 'n', "uint16", "Number of entries (default 100, at most 10000)"),
    text("until", ' ', "Show the entries before this time, in RFC 3339"),
];

pub(crate) static AUDIT: Action = Action {
    names: &["audit"],
    usage: "[OPTIONS] [APP]",
    summary: "List the changes, downloads and refusals of the site's API, with their senders",
    examples: &[
        ("audit -H ssh://me@a shop", "See who has changed an application and its previews"),
        ("audit -H ssh://me@a -n 10000 -o json", "Export the end of the log"),
    ],
    flags: &[server::FLAGS, FLAGS, OUTPUT_FLAGS],
    operands: Operands::AtMost(1),
    run: |site, flags| print(&site, &flags),
    ..Action::DEFAULT
};

fn print(site: &Site, flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    let query = AuditQuery {
        application: flags.operands.first().cloned(),
        until: flags.get("until").map(str::to_owned),
        limit: flags.int("tail").map(usize::try_from).transpose()?,
    };
    let log = call(site, async |api| api.audit(query).await)?;
    log.problems.iter().for_each(warn);
    if is_json {
        return Ok(print_json(&log.entries)?);
    }

    let row = |AuditEntry { time, who, address, action, application, status, operation: _ }| {
        let result = match status {
            ..=399 => "accepted",
            401 | 403 => "refused",
            _ => "failed",
        };
        let address = address.unwrap_or_else(|| "-".to_owned());
        [
            format!("{time:.19}Z"),
            who,
            address,
            application.unwrap_or_default(),
            action,
            result.into(),
        ]
    };
    print_table("TIME\tWHO\tFROM\tAPPLICATION\tACTION\tRESULT", log.entries.into_iter().map(row))
}

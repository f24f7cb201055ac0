//! `validate` and `translate`, which fetch nothing and change nothing.

use anyhow::{Context, Result, ensure};
use isopod_command::output::wants_json;
use isopod_command::{Operands, Parsed, boolean, text};

use crate::input::{FILE_FLAGS, inspect, load};
use crate::{Action, lint, say, timesync, warn};

pub(crate) static VALIDATE: Action = Action {
    names: &["validate"],
    usage: "[OPTIONS] FILE",
    summary: "Check an Ignition or Butane configuration",
    examples: &[("validate -d . host.bu", "Check a file that embeds local files")],
    flags: &[
        FILE_FLAGS,
        &[
            boolean("strict", 's', "Fail on warnings too"),
            boolean("spec-only", ' ', "Check only the specification, not what this host supports"),
            text("output", 'o', "Output format: json").named("FORMAT"),
        ],
    ],
    operands: Operands::Exactly(1),
    run: |(), flags| validate(&flags),
    ..Action::DEFAULT
};

pub(crate) static TRANSLATE: Action = Action {
    names: &["translate"],
    usage: "[OPTIONS] FILE",
    summary: "Print a Butane configuration as Ignition JSON",
    flags: &[FILE_FLAGS],
    operands: Operands::Exactly(1),
    run: |(), flags| say(format_args!("{:#}", load(&flags.operands[0], &flags, false)?.json())),
    ..Action::DEFAULT
};

fn validate(flags: &Parsed) -> Result<()> {
    let file = &flags.operands[0];
    let (document, report) = inspect(file, flags, !flags.on("spec-only"))?;
    if wants_json(flags)? {
        say(serde_json::to_string_pretty(&report.entries)?)?;
    } else {
        report.entries.iter().try_for_each(|entry| say(format_args!("{file}:{entry}")))?;
    }
    let document = document.with_context(|| format!("{file} is not valid"))?;

    // This warning does not fail `--strict`, because DHCP or the image may name a time server.
    if !flags.on("spec-only") && !lint::settles_the_clock(&document.config())? {
        warn(format_args!(
            "{file} names no time server, so the clock drifts unless DHCP names one: set NTP= in {}",
            timesync::SETTINGS
        ));
    }
    ensure!(!flags.on("strict") || report.entries.is_empty(), "{file} has warnings");
    Ok(())
}

//! `fork`: a copy of an application with its data.

use anyhow::{Result, ensure};
use isopod_app_api::{Change, CreateFork};
use isopod_base::units::parse_duration;
use isopod_command::{Flag, Operands, Parsed, text};

use crate::flags::{ACCEPT, PROJECT_WITH_SHORT_FORMS};
use crate::{Backend, Description, Site};

static FLAGS: &[Flag] = &[
    text(
        "at",
        ' ',
        "Use the last checkpoint before this time, and any kept write-ahead log up to it: RFC 3339, or an age such as 3h",
    ),
    text("checkpoint", ' ', "Use this checkpoint, from `isopod checkpoints`"),
    text("into", ' ', "Scrub the data, and give it to this application or preview"),
    text("label", ' ', "Name it APP--fork--LABEL (default: a random label)"),
    text("lifetime", ' ', "Delete it after this time (default: 24h, at most 168h)"),
];

/// `fork`
pub const FORK: Description = Description {
    names: &["fork"],
    usage: "[OPTIONS] [APP]",
    summary: "Start a copy of an application with its data, cut off from the outside",
    details: "The copy has the data and the release of a checkpoint, by default a new one. Its name \
              is printed. `compose -p NAME` reaches it with `exec`, `logs` and `cp`, \
              and `down --volumes` deletes it before it expires.",
    examples: &[
        ("fork --host ssh://me@server shop", "Try something on the present data"),
        ("fork shop --at 12h", "Look at last night's rows"),
        ("fork shop --into shop-staging", "Give staging a scrubbed copy of the data"),
    ],
    flags: &[FLAGS, ACCEPT, PROJECT_WITH_SHORT_FORMS],
    operands: Operands::AtMost(1),
    ..Description::DEFAULT
};

/// Returns the application that the operand names. Without one, the project's flags decide.
pub fn named_application(flags: &Parsed) -> Result<Option<&str>> {
    let name = flags.operands.first().map(String::as_str);
    ensure!(name.is_none() || !flags.given("project-name"), "give APP or -p, and not both");
    Ok(name)
}

/// Runs `fork`.
pub async fn run(site: &Site<'_, impl Backend>) -> Result<i32> {
    let text = |name: &str| site.flags.get(name).map(str::to_owned);
    let lifetime = site.flags.get("lifetime").map(parse_duration).transpose()?;
    let terms = CreateFork {
        label: text("label"),
        at: text("at"),
        checkpoint: text("checkpoint"),
        into: text("into"),
        lifetime_s: lifetime.map(|it| it.as_secs()),
    };
    site.change(site.request(Change::Fork(terms))).await.map(|_| 0)
}

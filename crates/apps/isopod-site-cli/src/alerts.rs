//! `isopod site alerts`.

use std::io::Read;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Flag, Operands, Parsed, list, text};
use isopod_site::calls::Call;
use isopod_site::channel::{Channel, Kind};

use crate::server::{self, Site};
use crate::{Action, say};

const URL_BYTES_MAX: u64 = 16 << 10;

const ADD_FLAGS: &[Flag] = &[
    text(
        "format",
        ' ',
        "Form of a webhook's messages: json, slack, discord or ntfy (default: by its URL)",
    ),
    text("from", ' ', "Sender of e-mails (default: the first recipient)"),
    text("hold", ' ', "Time that a change must last before it is sent (default 1m)"),
    text(
        "ping",
        ' ',
        "Request the URL while all is well (health), or after each good backup (backup)",
    ),
    list("to", ' ', "Recipient of e-mails"),
];

pub(crate) static ADD: Action = Action {
    names: &["alerts add"],
    usage: "[OPTIONS] NAME URL|-",
    summary: "Send a test message to a channel, and add it or replace the one of that name",
    details: "URL is a webhook, or a mail server as smtp://USER:PASSWORD@HOST[:PORT] or smtps://. With -, it is read from standard input, which keeps it out of your shell's history.",
    examples: &[
        ("alerts add -H ssh://me@a phone https://ntfy.sh/TOPIC", "Add a webhook"),
        ("alerts add -H ssh://me@a --to me@example.com mail - <smtp-url", "Send e-mails"),
        (
            "alerts add -H ssh://me@a --ping health pulse https://example.com/ping",
            "Let silence raise an alarm",
        ),
    ],
    flags: &[server::FLAGS, ADD_FLAGS],
    operands: Operands::Between(2, 2),
    run: |site, flags| add(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static REMOVE: Action = Action {
    names: &["alerts rm", "alerts remove"],
    usage: "[OPTIONS] NAME",
    summary: "Remove a channel",
    examples: &[("alerts rm -H ssh://me@a phone", "Remove one that `isopod site show` lists")],
    flags: &[server::FLAGS],
    operands: Operands::Between(1, 1),
    run: |site, flags| {
        site.call::<()>(Call::RemoveChannel(flags.operands[0].clone()))?;
        say(format!("Removed {}", flags.operands[0]))
    },
    ..Action::DEFAULT
};

pub(crate) static TEST: Action = Action {
    names: &["alerts test"],
    usage: "[OPTIONS] NAME",
    summary: "Send a test message to a channel",
    examples: &[("alerts test -H ssh://me@b phone", "See that the server b reaches it")],
    flags: &[server::FLAGS],
    operands: Operands::Between(1, 1),
    run: |site, flags| {
        site.call::<()>(Call::TestChannel(flags.operands[0].clone()))?;
        say(format!("{} has accepted a test message", flags.operands[0]))
    },
    ..Action::DEFAULT
};

fn add(site: &Site, flags: &Parsed) -> Result<()> {
    let name = &flags.operands[0];
    let is_word = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    // The message does not quote the name, which may be the secret URL in the wrong place.
    ensure!(
        is_word && !name.is_empty(),
        "a channel's name may have only letters, digits, -, _ and ."
    );

    let url = match flags.operands[1].as_str() {
        "-" => {
            let mut bytes = Vec::new();
            std::io::stdin().take(URL_BYTES_MAX).read_to_end(&mut bytes)?;
            isopod_base::text::decode(&bytes).context("standard input")?.trim().to_owned()
        }
        url => url.to_owned(),
    };
    let hold = isopod_base::units::parse_duration(flags.get("hold").unwrap_or("1m"))
        .context("invalid --hold")?;
    let hold_s = hold.as_secs().try_into().context("invalid --hold")?;
    let channel = Channel { kind: kind(&url, flags)?, url, hold_s };

    let description = channel.describe()?;
    site.call::<()>(Call::AddChannel(name.clone(), channel))?;
    say(format!("Added {name} ({description}), which has accepted a test message"))
}

fn kind(url: &str, flags: &Parsed) -> Result<Kind> {
    let (kind, its_flags): (_, &[&str]) = match flags.get("ping") {
        Some("health") => (Kind::HealthPing, &["ping"]),
        Some("backup") => (Kind::BackupPing, &["ping"]),
        Some(other) => bail!("invalid --ping {other:?}: expected health or backup"),
        None if url.starts_with("smtp") => {
            let to = flags.list("to").to_vec();
            let first = to.first().context("e-mails need a recipient: pass --to")?;
            let from = flags.get("from").unwrap_or(first).to_owned();
            (Kind::Email { from, to }, &["from", "hold", "to"])
        }
        None => {
            (Kind::Webhook { format: flags.get("format").map(str::to_owned) }, &["format", "hold"])
        }
    };

    for Flag { long, .. } in ADD_FLAGS.iter().filter(|flag| flags.given(flag.long)) {
        ensure!(its_flags.contains(long), "--{long} does not apply to this kind of channel");
    }
    Ok(kind)
}

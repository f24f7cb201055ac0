//! `isopod site show`: the record without its secrets.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use isopod_command::output::{align, print_json};
use isopod_command::{Operands, text};
use isopod_site::calls::{Call, Survey};
use isopod_site::record::Backups;
use serde::Serialize;
use serde_json::Value;

use crate::server::{self, Site};
use crate::{Action, say};

pub(crate) static SHOW: Action = Action {
    names: &["show"],
    usage: "[OPTIONS]",
    summary: "Show the settings of backups and the alert channels, without their secrets",
    examples: &[("show -H ssh://me@a -o json", "Print them as JSON")],
    flags: &[server::FLAGS, &[text("output", 'o', "Output format: text or json")]],
    operands: Operands::None,
    run: |site, flags| match flags.get("output") {
        None | Some("text") => print(&site),
        Some("json") => Ok(print_json(&settings(&site)?)?),
        Some(other) => bail!("invalid --output {other:?}: expected text or json"),
    },
    ..Action::DEFAULT
};

#[derive(Serialize)]
struct Settings {
    /// By the names of their flags.
    backups: BTreeMap<String, Value>,
    alerts: BTreeMap<String, Value>,
}

pub(crate) fn print(site: &Site) -> Result<()> {
    let Settings { backups, alerts } = settings(site)?;
    for (title, entries) in [("Backups", backups), ("Alerts", alerts)] {
        say(format!("{title}:{}", if entries.is_empty() { " not set up" } else { "" }))?;
        let row = |(name, value)| match value {
            Value::String(text) => format!("  {name}\t{text}\n"),
            other => format!("  {name}\t{other}\n"),
        };
        align(&String::from_iter(entries.into_iter().map(row))).lines().try_for_each(say)?;
    }
    Ok(())
}

fn settings(site: &Site) -> Result<Settings> {
    let Survey { record, manual_backups, remotes, .. } = site.call(Call::Survey)?;
    if manual_backups.is_some() {
        isopod_site::note(
            "The server has a backup.yaml, which `isopod site backups set` takes over.",
        );
    }

    let mut alerts = BTreeMap::new();
    for (name, channel) in record.channels {
        alerts.insert(name, channel.describe()?.into());
    }

    let mut backups = record.backups.map(describe).transpose()?.unwrap_or_default();
    if !backups.is_empty() && !remotes.is_empty() {
        backups.insert("remote".to_owned(), remotes.into());
    }
    Ok(Settings { backups, alerts })
}

fn describe(backups: Backups) -> Result<BTreeMap<String, Value>> {
    // The options hold the ages that apply, chosen or not.
    let Backups { revision: _, chosen_ages: _, access, schedule, time_zone, verifies, mut options } =
        backups;
    let own = [
        ("repository", Value::from(access.location()?.to_string())),
        ("env", access.variables.into_keys().collect()),
        ("schedule", schedule.as_deref().unwrap_or("off").into()),
        ("time-zone", time_zone.into()),
        ("verify", verifies.into()),
    ];
    options.extend(own.map(|(name, value)| (name.to_owned(), value)));
    Ok(options)
}

//! The site's side of a move between machines, whose target gets the source's backups and alerts.

use anyhow::Result;
use isopod_app_cluster::{Safeguards, SiteAccess};
use serde_json::{Value, from_value, to_value};

use crate::calls::Survey;
use crate::channel::Channel;
use crate::operations;
use crate::record::Backups;
use crate::repository::{self, Need};

/// Lets the moves of this process read and change the site's record.
pub fn serve_moves() {
    isopod_app_cluster::set_site_access(SiteAccess { read, add, remove });
}

fn read() -> Result<Safeguards> {
    let Survey { record, manual_backups, manual_ages, .. } = operations::survey()?;
    let manual = manual_backups.map(|it| Backups { chosen_ages: manual_ages, ..it });
    let backups = record.backups.or(manual).map(to_value).transpose()?;

    let mut all = Safeguards { backups, ..Safeguards::default() };
    for (name, channel) in record.channels {
        let kind = if channel.takes_alerts() { &mut all.alerts } else { &mut all.heartbeats };
        kind.insert(name, to_value(channel)?);
    }
    Ok(all)
}

fn add(Safeguards { backups, alerts, heartbeats }: Safeguards) -> Vec<String> {
    let mut failures = Vec::new();
    if let Some(Err(error)) = backups.map(add_backups) {
        failures.push(format!("The new machine makes no backups: {error:#}"));
    }
    for (name, channel) in alerts.into_iter().chain(heartbeats) {
        if let Err(error) = add_channel(&name, channel) {
            failures.push(format!("The new machine sends nothing to {name}: {error:#}"));
        }
    }
    failures
}

fn add_backups(backups: Value) -> Result<()> {
    let backups: Backups = from_value(backups)?;
    // A folder of the old machine must not become a new repository, on the data's own disk.
    repository::test(&backups.access, Need::Write)?;
    let failures = operations::set_backups(None, backups)?;
    anyhow::ensure!(failures.is_empty(), "{}", failures.join("; "));
    Ok(())
}

fn add_channel(name: &str, channel: Value) -> Result<()> {
    let channel: Channel = from_value(channel)?;
    let is_taken = operations::read()?.channels.get(name).is_some_and(|own| *own != channel);
    let name = if is_taken { format!("{name}-moved") } else { name.to_owned() };
    operations::add_channel(name, channel)
}

fn remove(name: &str) -> Result<()> {
    let exists = operations::read()?.channels.contains_key(name);
    if exists { operations::remove_channel(name) } else { Ok(()) }
}

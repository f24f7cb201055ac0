//! `isopod site backups` and `isopod site recover`: the commands that have a recovery file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_base::units::parse_duration;
use isopod_command::{Flag, Operands, Parsed, boolean, list, text, typed};
use isopod_site::calls::{Call, Survey};
use isopod_site::record::{Access, Backups};
use isopod_site::{document, note};
use serde_json::Value;

use crate::server::{self, Site};
use crate::{Action, say};

const DEFAULT_RETENTION: [(&str, u16); 3] =
    [("keep-last", 5), ("keep-daily", 7), ("keep-weekly", 8)];

const SET_FLAGS: &[Flag] = &[
    list(
        "env",
        'e',
        "Credential of the storage, as NAME=VALUE, or NAME to take it from your environment",
    ),
    text("password-file", 'p', "File on this machine with the password (default: a generated one)"),
    text("recovery-file", ' ', "File to write on this machine, which opens the repository"),
    list(
        "remote",
        ' ',
        "SSH destination, such as an agent, that this server backs up too; replaces its list",
    ),
    text("schedule", ' ', "Cron expression, or off (at first: 0 3 * * *)"),
    text("time-zone", ' ', "Time zone of the schedule, such as Europe/Berlin (at first: UTC)"),
    boolean("verify", ' ', "Restore the running projects as a trial after each scheduled backup"),
];

const RETENTION_FLAGS: &[Flag] = &[
    typed("keep-last", ' ', "uint16", "Keep this many of the newest backups (at first: 5)"),
    typed("keep-hourly", ' ', "uint16", "Keep the newest backup of this many hours"),
    typed("keep-daily", ' ', "uint16", "Keep the newest backup of this many days (at first: 7)"),
    typed("keep-weekly", ' ', "uint16", "Keep the newest backup of this many weeks (at first: 8)"),
    typed("keep-monthly", ' ', "uint16", "Keep the newest backup of this many months"),
    typed("keep-yearly", ' ', "uint16", "Keep the newest backup of this many years"),
];

const AGE_FLAGS: &[Flag] = &[
    text(
        "max-age",
        ' ',
        "Age at which the last backup is late; 0 for never, or auto to follow the schedule (at first: auto)",
    )
    .named("duration"),
    text(
        "max-node-age",
        ' ',
        "Greatest age of the backup that covers another node's claims, or auto (at first: auto)",
    )
    .named("duration"),
];

const EXCLUSION_FLAGS: &[Flag] = &[
    list("exclude", ' ', "Data to leave out, as for `isopod backup`; replaces the list"),
    list("exclude-files", ' ', "Files to leave out, as for `isopod backup`; replaces the list"),
];

const RESTORE_FLAGS: &[Flag] = &[
    boolean("cluster-reset", ' ', "Of several servers, begin the cluster again with this one"),
    text("from-host", ' ', "Host name or series of the lost server, if the repository has several"),
    boolean("rejoin", ' ', "Of several servers, restore this one without the cluster's state"),
    boolean("yes", 'y', "Replace data that the server has already"),
];

pub(crate) static SET: Action = Action {
    names: &["backups set"],
    usage: "[OPTIONS] [REPOSITORY]",
    summary: "Set up the site's backups, or change them",
    details: "REPOSITORY is a folder of the server, sftp:[USER@]HOST:PATH, s3:HOST/BUCKET[/PREFIX] or rest:URL. It is created if it is new, and tested from every server. Settings that are not given stay as they are. A first set-up takes them from that server's hand-written backup.yaml, and with --password-file gets no default retention.",
    examples: &[
        (
            "backups set -H ssh://me@a --recovery-file ~/a.recovery sftp:nas:/backups",
            "Back up every night",
        ),
        ("backups set -H ssh://me@a --schedule @hourly --keep-hourly 24", "Back up more often"),
    ],
    flags: &[server::FLAGS, SET_FLAGS, RETENTION_FLAGS, AGE_FLAGS, EXCLUSION_FLAGS],
    operands: Operands::AtMost(1),
    run: |site, flags| set(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static EXPORT: Action = Action {
    names: &["backups export"],
    usage: "[OPTIONS] RECOVERY-FILE",
    summary: "Write another copy of the recovery file",
    examples: &[("backups export -H ssh://me@a ~/a.recovery", "Replace a file that was lost")],
    flags: &[server::FLAGS],
    operands: Operands::Between(1, 1),
    run: |site, flags| export(&site, Path::new(&flags.operands[0])),
    ..Action::DEFAULT
};

pub(crate) static RECOVER: Action = Action {
    names: &["recover"],
    usage: "[OPTIONS] RECOVERY-FILE [BACKUP]",
    summary: "Bring a lost server back on a new one, with its applications and settings",
    details: "It restores the newest backup unless one is named. Without --take-over the server is a rehearsal: its containers have no route out, and it makes no backups and sends no alerts.",
    examples: &[
        (
            "recover -H ssh://me@new --install --take-over ~/a.recovery",
            "Replace a server that is off",
        ),
        ("recover -H ssh://me@spare --install ~/a.recovery", "Rehearse that while it runs"),
    ],
    flags: &[
        server::FLAGS,
        RESTORE_FLAGS,
        &[boolean("take-over", ' ', "Act as production at once; turn the old server off first")],
    ],
    operands: Operands::Between(1, 2),
    run: |site, flags| recover(&site, &flags),
    ..Action::DEFAULT
};

pub(crate) static TAKE_OVER: Action = Action {
    names: &["take-over"],
    usage: "[OPTIONS]",
    summary: "Make a recovered server production",
    details: "Its containers get their route out, and backups and alerts begin. Turn the old server off first.",
    examples: &[("take-over -H ssh://me@new", "End the rehearsal that `recover` has begun")],
    flags: &[server::FLAGS],
    operands: Operands::None,
    run: |site, _| {
        let was_rehearsal = site.call(Call::TakeOver)?;
        say(if was_rehearsal {
            "This server is production now"
        } else {
            "This server is no rehearsal"
        })
    },
    ..Action::DEFAULT
};

fn set(site: &Site, flags: &Parsed) -> Result<()> {
    let Survey { record, manual_backups, retention, manual_ages, .. } = site.call(Call::Survey)?;
    let stored = record.backups;
    let first = || {
        let blank = Backups { options: retention, ..Backups::new(Access::default()) };
        with_default_retention(blank, flags)
    };
    let mut backups = stored.clone().or(manual_backups).unwrap_or_else(first);
    if stored.is_none() {
        backups.chosen_ages = manual_ages;
    } else {
        for (key, age) in manual_ages.iter().filter(|(key, _)| !flags.given(key)) {
            if backups.options.get(key).is_some_and(|shared| shared != age) {
                note(format!("warning: the site's {key} replaces the {age} in this server's file"));
            }
        }
    }
    edit_access(&mut backups.access, flags)?;
    edit_policy(&mut backups, flags)?;
    edit_ages(&mut backups, flags)?;

    let file = flags.get("recovery-file").map(RecoveryFile::new);
    match &file {
        Some(file) => file.prepare(&mut backups.access)?,
        None => ensure!(
            stored.as_ref().is_some_and(|it| it.access == backups.access),
            "a new repository, password or credential needs --recovery-file FILE, outside your project"
        ),
    }

    let summary = format!("Backups go to {} {}", backups.access.location()?, backups.times());
    let base = stored.map(|it| it.revision);
    let chosen_ages = backups.chosen_ages.clone();
    let mut failures: Vec<String> = site.call(Call::SetBackups { base, backups })?;
    if let Some(file) = file {
        file.commit()?;
    }

    if !chosen_ages.is_empty()
        && let Err(error) = check_ages(site, &chosen_ages)
    {
        failures.push(format!("{error:#}"));
    }

    if flags.given("remote") {
        let list = flags.list("remote").iter().filter(|it| !it.is_empty()).cloned().collect();
        if let Err(error) = site.call::<()>(Call::SetRemotes(list)) {
            failures.push(format!("--remote is not changed: {error:#}"));
        }
    }

    ensure!(failures.is_empty(), "the settings are stored, but:\n  {}", failures.join("\n  "));
    say(summary)
}

/// Fails unless the server has stored these age limits. An earlier one drops them without an error.
fn check_ages(site: &Site, chosen: &BTreeMap<String, Value>) -> Result<()> {
    let Survey { record, .. } = site.call(Call::Survey).context("cannot check the age limits")?;
    ensure!(
        record.backups.is_some_and(|it| it.chosen_ages == *chosen),
        "the server cannot keep age limits: run `isopod site upgrade`"
    );
    Ok(())
}

/// Gives a first set-up the default retention, unless it has a hand-written one. With `--password-file`
/// the repository may hold backups already, so it gets no default either, which would delete some.
fn with_default_retention(mut backups: Backups, flags: &Parsed) -> Backups {
    if backups.options.is_empty() && !flags.given("password-file") {
        backups.options =
            DEFAULT_RETENTION.map(|(key, count)| (key.to_owned(), count.into())).into();
    }
    backups
}

fn edit_access(access: &mut Access, flags: &Parsed) -> Result<()> {
    if let Some(repository) = flags.operands.first() {
        access.repository.clone_from(repository);
    }
    ensure!(!access.repository.is_empty(), "the site has no repository yet: name one");

    if let Some(path) = flags.get("password-file") {
        let text = isopod_base::text::read(path).with_context(|| format!("cannot read {path}"))?;
        text.trim().clone_into(&mut access.password);
        ensure!(!access.password.is_empty(), "the password file {path} is empty");
    }

    for entry in flags.list("env") {
        let (name, value) = match entry.split_once('=') {
            Some((name, value)) => (name, value.to_owned()),
            None => (
                entry.as_str(),
                std::env::var(entry).with_context(|| format!("cannot read ${entry}"))?,
            ),
        };
        access.variables.insert(name.to_owned(), value);
    }
    access.variables.retain(|_, value| !value.is_empty());
    Ok(())
}

fn edit_policy(backups: &mut Backups, flags: &Parsed) -> Result<()> {
    if let Some(schedule) = flags.get("schedule") {
        backups.schedule = (schedule != "off").then(|| schedule.to_owned());
    }
    if let Some(zone) = flags.get("time-zone") {
        zone.clone_into(&mut backups.time_zone);
    }
    if flags.given("verify") {
        backups.verifies = flags.on("verify");
    }

    for flag in RETENTION_FLAGS.iter().filter(|flag| flags.given(flag.long)) {
        backups.options.insert(flag.long.to_owned(), flags.int(flag.long).into());
    }
    for flag in EXCLUSION_FLAGS.iter().filter(|flag| flags.given(flag.long)) {
        let patterns = flags.list(flag.long).iter().filter(|pattern| !pattern.is_empty());
        backups.options.insert(flag.long.to_owned(), patterns.cloned().collect());
    }
    backups.timetable().map(drop).context("invalid --schedule or --time-zone")
}

fn edit_ages(backups: &mut Backups, flags: &Parsed) -> Result<()> {
    for key in AGE_FLAGS.iter().map(|flag| flag.long) {
        match flags.get(key) {
            None => {}
            Some("auto") => {
                backups.chosen_ages.remove(key);
            }
            Some(age) => {
                parse_duration(age).with_context(|| format!("invalid --{key}"))?;
                backups.chosen_ages.insert(key.to_owned(), age.into());
            }
        }
    }
    Ok(())
}

fn export(site: &Site, path: &Path) -> Result<()> {
    let Survey { record, .. } = site.call(Call::Survey)?;
    let mut backups =
        record.backups.context("the site has no backups; see `isopod site backups set`")?;

    let file = RecoveryFile::new(path);
    file.prepare(&mut backups.access)?;
    file.commit()
}

fn recover(site: &Site, flags: &Parsed) -> Result<()> {
    let path = &flags.operands[0];
    let access =
        document::read(Path::new(path))?.with_context(|| format!("there is no file {path}"))?;

    let spell = |flag: &Flag| Some(format!("--{}={}", flag.long, flags.get(flag.long)?));
    let mut arguments = Vec::from_iter(RESTORE_FLAGS.iter().filter_map(spell));
    arguments.push("--".to_owned());
    arguments.extend_from_slice(&flags.operands[1..]);

    if flags.on("take-over") {
        site.call::<()>(Call::Recover(access, arguments))?;
        return crate::show::print(site);
    }
    site.call::<()>(Call::Rehearse(access, arguments))?;
    crate::show::print(site)?;
    say("This server is a rehearsal, and is cut off. `isopod site take-over` makes it production.")
}

/// A recovery file that is written in two steps, so that no password is lost.
///
/// A draft is on the disk before a repository gets the password. The draft replaces the file only
/// once the server has accepted the settings.
struct RecoveryFile {
    path: PathBuf,
    draft: PathBuf,
}

impl RecoveryFile {
    fn new(path: impl AsRef<Path>) -> Self {
        Self { path: path.as_ref().to_owned(), draft: path.as_ref().with_added_extension("new") }
    }

    /// Writes the draft. If `access` has no password, it gets the password in the draft of an
    /// interrupted run, or else a new one.
    fn prepare(&self, access: &mut Access) -> Result<()> {
        if access.password.is_empty() {
            let interrupted = document::read::<Access>(&self.draft)?;
            access.password = interrupted.map_or_else(isopod_base::id::full, |it| it.password);
        }
        access.location()?;

        if document::read::<Access>(&self.path)?.is_some_and(|old| old.password != access.password)
        {
            bail!(
                "{} holds another password, which would be lost: name a new file",
                self.path.display()
            );
        }
        document::write(&self.draft, access)
    }

    fn commit(self) -> Result<()> {
        let path = self.path.display();
        std::fs::rename(&self.draft, &self.path).with_context(|| format!("cannot write {path}"))?;
        say(format!(
            "Wrote {path}. Keep it safe, away from the servers: it opens all your backups."
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_password_is_lost() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let file = || RecoveryFile::new(directory.path().join("recovery"));
        let prepare = || {
            let mut access = Access { repository: "/backups".into(), ..Access::default() };
            file().prepare(&mut access).map(|()| access.password)
        };

        assert_eq!(prepare()?, prepare()?, "an interrupted run may have created the repository");
        file().commit()?;
        assert!(prepare().is_err(), "the file is another site's now");
        Ok(())
    }
}

//! Chooses the backup that a command means. Names repeat, so a machine's series is known by its
//! engine's ID, and an application's by the IDs of its site and of itself.

mod application;

use anyhow::{Result, bail, ensure};
use isopod_command::output::sanitize;

pub(crate) use self::application::Identity;
use crate::catalog::{self, Backup, Machine};
use crate::engine::Engine;
use crate::output::warn;
use crate::settings::Settings;
use crate::state;

/// The machine on which a command runs.
#[derive(Debug, Default)]
pub(crate) struct Site {
    pub(crate) host: String,
    /// Its engine's ID, unless it has never had an engine.
    pub(crate) engine_id: Option<String>,
    /// The engine ID of the lost machine that it was restored from.
    pub(crate) predecessor: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Choice<'a, S> {
    pub(crate) backup: &'a Backup<S>,
    /// Whether the backup is another machine's, and the user has not asked for that machine.
    pub(crate) is_guess: bool,
}

impl Site {
    pub(crate) fn of(engine: &Engine) -> Result<Self> {
        Ok(Self::with_engine(Some(engine.info()?.id)))
    }

    /// Starts no engine: reading a backup must work on a machine that has none. If neither a running
    /// engine nor the data root gives an ID, no series is this engine's, and a choice may be a guess.
    pub(crate) fn without_starting(settings: &Settings) -> Self {
        let running = Engine::attach(settings).and_then(|engine| engine.info()).map(|info| info.id);
        let stored = || std::fs::read_to_string(state::data_root().join("engine-id")).ok();
        Self::with_engine(running.ok().or_else(stored).map(|id| id.trim().to_owned()))
    }

    fn with_engine(engine_id: Option<String>) -> Self {
        Self { host: catalog::host_name(), engine_id, predecessor: state::predecessor() }
    }

    /// Returns the backup with an ID, or else the newest of a series. A backup of one project must
    /// be named.
    pub(crate) fn choose<'a, S>(
        &self,
        backups: &'a [Backup<S>],
        id: Option<&str>,
        from_host: Option<&str>,
    ) -> Result<Choice<'a, S>> {
        if let Some(id) = id {
            let backup = catalog::find(backups, id)?;
            let is_meant = from_host.is_none_or(|name| backup.machine.is_called(name));
            ensure!(is_meant, "backup {id} is from {}", backup.machine.host);
            return Ok(Choice { backup, is_guess: false });
        }

        let all = newest_of_each(backups);
        ensure!(!backups.is_empty(), "the repository holds no backups");
        ensure!(!all.is_empty(), "the repository holds only backups of single projects; name one");

        let choice = match from_host {
            Some(name) => Choice { backup: named(&all, name)?, is_guess: false },
            None => self.own_or_only(&all)?,
        };
        refuse_incomplete(backups, choice.backup)?;
        Ok(choice)
    }

    /// Chooses among the newest backups of all series: this machine's, or else its predecessor's.
    /// Failing both, it guesses the only series, or the only series with this host name.
    fn own_or_only<'a, S>(&self, all: &[&'a Backup<S>]) -> Result<Choice<'a, S>> {
        for engine_id in [&self.engine_id, &self.predecessor].into_iter().flatten() {
            // A renamed machine has a series under each name, and so do the clones of one disk.
            let own = || all.iter().filter(|it| it.machine.engine_id == *engine_id);
            let same_name = own().find(|it| it.machine.host == self.host);
            if let Some(backup) = same_name.or(own().next_back()) {
                return Ok(Choice { backup, is_guess: false });
            }
        }

        let namesakes =
            Vec::from_iter(all.iter().copied().filter(|it| it.machine.host == self.host));
        match (all, &namesakes[..]) {
            (&[only], _) | (_, &[only]) => Ok(Choice { backup: only, is_guess: true }),
            _ => bail!("this machine has no backup of its own; {}", choices(all)),
        }
    }
}

/// Returns the newest whole backup of each series, the oldest first.
fn newest_of_each<'a, S>(backups: impl IntoIterator<Item = &'a Backup<S>>) -> Vec<&'a Backup<S>> {
    let mut newest: Vec<&Backup<S>> = Vec::new();
    for backup in backups.into_iter().filter(|backup| backup.project.is_none()) {
        newest.retain(|other| other.machine != backup.machine);
        newest.push(backup);
    }
    newest
}

fn named<'a, S>(all: &[&'a Backup<S>], name: &str) -> Result<&'a Backup<S>> {
    let matching = Vec::from_iter(all.iter().copied().filter(|it| it.machine.is_called(name)));
    let Some(newest) = matching.last() else {
        bail!("there is no backup of {name}; {}", choices(all));
    };

    let is_one_engine = matching.iter().all(|it| it.machine.engine_id == newest.machine.engine_id);
    ensure!(is_one_engine, "several machines are called {name}; {}", choices(&matching));

    // A node keeps its name when its host is renamed, but its backups go on under the new host
    // name. Those are only suggested, since a clone of the disk would have the same engine ID.
    let latest = all.iter().rfind(|it| it.machine.engine_id == newest.machine.engine_id);
    if let Some(latest) = latest.filter(|it| it.machine != newest.machine) {
        let host = sanitize(&latest.machine.host);
        warn(format!(
            "{name} may have been renamed: its engine has the newer backup {}, as {host}; to use \
             that, pass --from-host {host}",
            latest.short_id()
        ));
    }
    Ok(newest)
}

fn choices<S>(newest: &[&Backup<S>]) -> String {
    let line = |backup: &&Backup<S>| {
        let machine = &backup.machine;
        let (series, host) = (sanitize(machine.series()), sanitize(&machine.host));
        format!("\n  --from-host {series}  (host {host}, newest backup {})", backup.short_id())
    };
    let lines = String::from_iter(newest.iter().map(line));
    format!("choose a series of `isopod backup list`:{lines}")
}

fn refuse_incomplete<S>(backups: &[Backup<S>], newest: &Backup<S>) -> Result<()> {
    if newest.is_complete {
        return Ok(());
    }
    let complete = backups.iter().rfind(|it| it.is_of(&newest.machine) && it.is_complete);
    let other = complete.map(|it| format!(", or {}, the newest complete one", it.short_id()));
    let id = newest.short_id();
    bail!("the newest backup is incomplete; name it, {id}{}", other.unwrap_or_default());
}

/// Fails if the choice is a guess. Call it if the machine has data that a wrong guess would replace.
pub(crate) fn refuse_guess<S>(backups: &[Backup<S>], choice: &Choice<'_, S>) -> Result<()> {
    ensure!(
        !choice.is_guess,
        "this machine is in use, and has no backup of its own; {}",
        choices(&newest_of_each(backups))
    );
    Ok(())
}

/// Fails if a reinstalled host is about to restore its own backup, which may be of its empty disk.
pub(crate) fn refuse_own_if_reinstalled<S>(
    backups: &[Backup<S>],
    chosen: &Backup<S>,
    site: &Site,
) -> Result<()> {
    let Machine { host, engine_id } = &chosen.machine;
    let mut namesakes = newest_of_each(backups);
    namesakes.retain(|it| it.machine.host == *host);

    ensure!(
        site.engine_id.as_ref() != Some(engine_id) || namesakes.len() < 2,
        "{} is the series of this installation, but another was called {host} too; {}",
        chosen.machine.series(),
        choices(&namesakes)
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads words of the form `ID:HOST:ENGINE`, with `!` after an incomplete backup.
    pub(super) fn backups(text: &str) -> Vec<Backup<()>> {
        let backup = |word: &str| {
            let fields = Vec::from_iter(word.trim_end_matches('!').split(':'));
            Backup {
                id: fields[0].repeat(4),
                machine: Machine { host: fields[1].into(), engine_id: fields[2].into() },
                is_complete: !word.ends_with('!'),
                is_relayed: false,
                project: fields.get(3).map(|name| (*name).to_owned()),
                cluster_id: None,
                applications: Default::default(),
                snapshot: (),
            }
        };
        text.split_whitespace().map(backup).collect()
    }

    /// Reads `HOST:ENGINE[:PREDECESSOR]`.
    pub(super) fn site(text: &str) -> Site {
        let mut fields = text.split(':').map(str::to_owned);
        let host = fields.next().expect("a host");
        Site { host, engine_id: fields.next(), predecessor: fields.next() }
    }

    #[test]
    fn the_choice_of_a_backup() {
        let namesakes = "p1:debian:P s1:debian:S";
        for (all, own, id, from_host, expected) in [
            ("a1:a:A a2:a:A b1:b:B", "a:A", None, None, "a2"),
            ("a1:a:A a2:a:A:shop", "a:A", None, None, "a1"),
            ("a1:a:A a2:a:A:shop", "a:A", Some("a2"), None, "a2"),
            ("a1:a:A b1:b:B", "a:A", None, Some("b"), "b1"),
            // A new machine, before and after its restore.
            ("a1:a:A", "new:N", None, None, "a1 is a guess"),
            ("a1:a:A b1:b:B", "a:N", None, None, "a1 is a guess"),
            (
                "a1:a:A b1:b:B",
                "new:N",
                None,
                None,
                "--from-host B  (host b, newest backup b1b1b1b1)",
            ),
            ("a1:a:A b1:b:B", "new:N:A", None, None, "a1"),
            ("n1:new:N a1:a:A", "new:N:A", None, None, "n1"),
            // One name for two machines, two names for one, and two clones.
            (namesakes, "debian:P", None, None, "p1"),
            (namesakes, "debian:N", None, None, "--from-host P"),
            (namesakes, "new:N", None, Some("debian"), "several machines are called debian"),
            (namesakes, "debian:S", None, Some("P"), "p1"),
            ("a1:old:A b1:b:B", "b:A", None, None, "a1"),
            ("a1:old:A a2:new:A", "x:N", None, Some("A"), "a2"),
            ("a1:a:A b1:b:A", "a:A", None, None, "a1"),
            ("", "a:A", None, None, "no backups"),
            ("b1:b:B b2:b:B!", "b:B", None, None, "name it, b2b2b2b2, or b1b1b1b1"),
            ("b1:b:B b2:b:B!", "b:B", Some("b2"), None, "b2"),
            ("a1:a:A", "a:A", None, Some("c"), "no backup of c"),
            ("a1:a:A a2:a:A", "a:A", Some("a"), None, "too short"),
            ("a1:a:A", "a:A", Some(""), None, "too short"),
            ("a1:a:A", "a:A", Some("a1"), Some("b"), "is from a"),
        ] {
            match site(own).choose(&backups(all), id, from_host) {
                Ok(Choice { backup, is_guess }) => {
                    let remark = if is_guess { " is a guess" } else { "" };
                    assert_eq!(format!("{:.2}{remark}", backup.id), expected, "{all} on {own}");
                }
                Err(error) => {
                    let is_expected = expected.len() > 2 && error.to_string().contains(expected);
                    assert!(is_expected, "{all} on {own}: {error}");
                }
            }
        }
    }

    #[test]
    fn a_reinstalled_host_must_choose() {
        let all = backups("o1:a:OLD n1:a:NEW");
        assert!(refuse_own_if_reinstalled(&all, &all[1], &site("a:NEW")).is_err());
        assert!(refuse_own_if_reinstalled(&all, &all[1], &site("a:NEWER")).is_ok());
        assert!(refuse_own_if_reinstalled(&all[1..], &all[1], &site("a:NEW")).is_ok());
    }
}

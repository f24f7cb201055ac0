//! Chooses the backup of one application, which may have moved here, or have had namesakes.

use anyhow::{Result, bail};
use isopod_client::api::apps::{Lookup, Place};
use isopod_command::output::sanitize;

use super::{Choice, Site, newest_of_each, refuse_incomplete};
use crate::catalog::Backup;
use crate::cluster::{self, Cluster};
use crate::engine::Engine;
use crate::output::warn;
use crate::places;
use crate::settings::Settings;

/// An application as this site has it now.
pub(crate) struct Identity<'a> {
    name: &'a str,
    id: Option<String>,
    cluster_id: Option<String>,
}

impl<'a> Identity<'a> {
    /// Looks up an application's ID. An unreadable record only gets a warning, since the restore may
    /// be meant to repair it. There is no ID then, and only this site's own backups are chosen.
    pub(crate) fn of(settings: &Settings, engine: &Engine, name: &'a str) -> Result<Self> {
        let on_cluster = || {
            let Some(cluster) = Cluster::of_server(settings, engine)? else { return Ok(None) };
            Ok(cluster.applications("")?.into_iter().rfind(|it| it.name == name).map(|it| it.id))
        };
        let on_engine = || match engine.run(engine.client.apps().find(name))? {
            Lookup::Known(record) if record.place == Place::Engine => Ok(Some(record.id)),
            Lookup::Known(_) | Lookup::Unknown | Lookup::Unsupported => Ok(None),
        };
        let or_warn = |place: &str, found: Result<Option<String>>| {
            found.unwrap_or_else(|error| {
                warn(format!(
                    "cannot look for {name} on the {place}, so a backup of it from another site or \
                     of a namesake is not recognized: {error:#}"
                ));
                None
            })
        };

        let id = or_warn("cluster", on_cluster()).or_else(|| or_warn("engine", on_engine()));
        let id = id.filter(|id| !id.is_empty());
        Ok(Self {
            name,
            id,
            cluster_id: cluster::identity(&places::cluster_directory(settings, engine)?),
        })
    }

    fn id_in<'b, S>(&self, backup: &'b Backup<S>) -> Option<&'b String> {
        backup.applications.get(self.name).filter(|id| !id.is_empty())
    }

    fn is_in<S>(&self, backup: &Backup<S>) -> bool {
        self.id.is_some() && self.id_in(backup) == self.id.as_ref()
    }

    fn has_namesake_in<S>(&self, backup: &Backup<S>) -> bool {
        self.id.is_some() && self.id_in(backup).is_some() && !self.is_in(backup)
    }
}

impl Site {
    /// Returns the newest backup of an application's series. It lists the choices if several may be meant.
    pub(crate) fn choose_for<'a, S>(
        &self,
        backups: &'a [Backup<S>],
        application: &Identity<'_>,
    ) -> Result<Choice<'a, S>> {
        let Some(backup) = self.only_candidate(backups, application)? else {
            return self.choose(backups, None, None);
        };
        if application.has_namesake_in(backup) {
            warn(format!(
                "{} was created again since backup {}, which has the earlier one",
                application.name,
                backup.short_id()
            ));
        }
        refuse_incomplete(backups, backup).map(|()| Choice { backup, is_guess: false })
    }

    /// Returns the newest backup of the series that has the application. Fails if several have it.
    fn only_candidate<'a, S>(
        &self,
        backups: &'a [Backup<S>],
        application: &Identity<'_>,
    ) -> Result<Option<&'a Backup<S>>> {
        let has_name = |it: &&Backup<S>| it.applications.contains_key(application.name);
        let newest = newest_of_each(backups);
        // An error only says that this machine has no series of its own.
        let own = self.own_or_only(&newest).ok().filter(|it| !it.is_guess).map(|it| it.backup);

        // A copy that was restored elsewhere has the same IDs, so this machine's series comes first.
        let is_of_cluster =
            |it: &&Backup<S>| it.cluster_id.is_some() && it.cluster_id == application.cluster_id;
        let mut candidates = match own.filter(has_name) {
            Some(own) => vec![own],
            None => newest.iter().copied().filter(is_of_cluster).filter(has_name).collect(),
        };

        // If there are no candidates, or only namesakes, the application may have moved here. Its
        // backups are then those of its earlier site.
        let is_absent_here = candidates.iter().all(|it| application.has_namesake_in(it));
        if is_absent_here {
            candidates.extend(newest_of_each(backups.iter().filter(|it| application.is_in(it))));
        }

        match candidates[..] {
            [] => Ok(None),
            [only] => Ok(Some(only)),
            _ => {
                let lines =
                    String::from_iter(candidates.iter().map(|it| describe(it, application)));
                bail!(
                    "several series have an application {}; name one of these backups:{lines}",
                    application.name
                )
            }
        }
    }
}

fn describe<S>(backup: &Backup<S>, application: &Identity<'_>) -> String {
    let site = backup.site_id().trim_start_matches("sha256:");
    let id = application.id_in(backup).map_or("unknown", String::as_str);
    let remark = if application.is_in(backup) { ", the present one" } else { "" };
    let text = format!("host {}, site {site:.8}, application {id:.8}{remark}", backup.machine.host);
    format!("\n  {}  ({})", backup.short_id(), sanitize(&text))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{backups, site};
    use super::*;

    /// Reads words of the form `ID:HOST:ENGINE/APPLICATION[/CLUSTER]`, with `-` for a backup without the shop.
    fn backup(word: &str) -> Backup<()> {
        let mut fields = word.split('/');
        let mut backup = backups(fields.next().expect("a backup")).remove(0);
        backup
            .applications
            .extend(fields.next().filter(|id| *id != "-").map(|id| ("shop".into(), id.into())));
        Backup { cluster_id: fields.next().map(Into::into), ..backup }
    }

    #[test]
    fn the_choice_of_an_applications_backup() {
        for (case, all, expected) in [
            ("a namesake elsewhere", "a1:a:A/X b1:b:B/Y", "a1"),
            ("a restored copy elsewhere", "a1:a:A/X b1:b:B/X", "a1"),
            ("it has moved here", "b1:b:B/X a1:a:A/- b2:b:B/-", "b1"),
            ("it has taken a namesake's place", "b1:b:B/X a1:a:A/Y", "several series"),
            ("two other sites had it", "b1:b:B/X c1:c:D/X", "several series"),
            ("it was created again", "a1:a:A/Y b1:b:B/Z", "a1"),
            ("another server leads the backups", "a1:a:A/-/C b1:b:B/X/C d1:d:D/Y/E", "b1"),
            ("an earlier isopod", "a1:a:A/- b1:b:B/Y", "a1"),
            ("a release's backup", "a1:a:A/X a2:a:A:shop/X", "a1"),
        ] {
            let all = Vec::from_iter(all.split(' ').map(backup));
            let shop =
                Identity { name: "shop", id: Some("X".into()), cluster_id: Some("C".into()) };
            let chosen = site("a:A").choose_for(&all, &shop);
            let chosen = chosen.map_or_else(|error| error.to_string(), |it| it.backup.id.clone());
            assert!(chosen.starts_with(expected), "{case}: {chosen}");
        }
    }
}

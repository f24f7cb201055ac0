//! The plan for one directory or file: a volume's, a claim's or the host's.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use isopod_app_api::Role;
use isopod_client::api::apps::{ACCOUNTS_FILE, AUDIT_DIRECTORY, GIT_LINKS_FILE};
use isopod_restic::{Difference, Error};
use serde::Deserialize;

use super::{Outline, Session};
use crate::engine::resolved;
use crate::manifest::{Data, Manifest, Outcome};
use crate::mounts;
use crate::output::warn;
use crate::settings::config_directory;

/// The directory of the data root with the proxy's keys and certificates.
const PROXY: &str = "proxy";
/// The paths of the data root whose files are never replaced, so that a restore erases no entry of the
/// audit log, and revives no person or link that was removed.
const ACCESS_PATHS: [&str; 3] = [ACCOUNTS_FILE, AUDIT_DIRECTORY, GIT_LINKS_FILE];
const ACCOUNTS_VERSION: u32 = 1;

impl Session<'_> {
    /// Describes the restore of data, and returns whether anything must be written.
    /// Without a target, the place does not exist yet.
    pub(super) fn plan_files(
        &self,
        data: &Data,
        target: Option<&Path>,
        outline: &mut Outline,
    ) -> Result<bool> {
        let name = data.name();
        match data.outcome {
            Outcome::Saved => {}
            Outcome::Excluded => outline.step("skip", format!("{name}: its data was excluded")),
            Outcome::Failed => outline.step("skip", format!("{name}: its data could not be saved")),
        }
        if data.outcome != Outcome::Saved {
            return Ok(false);
        }
        let Some(target) = target else {
            outline.step("restore", name);
            self.plan_space(data, &self.engine_root, outline)?;
            return Ok(true);
        };

        let is_access =
            ACCESS_PATHS.iter().any(|path| target.starts_with(self.engine_root.join(path)));
        if is_access && target.try_exists()? {
            outline.step("keep", format!("{name}: this machine has its own"));
            return Ok(false);
        }
        if target == self.engine_root.join(ACCOUNTS_FILE) {
            self.plan_people(data, outline)?;
        }
        if self.moves_data_root(data, target)? {
            let reason = "the saved one has another data-root, which would hide the restored data";
            outline.step("keep", format!("{name}: {reason}"));
            return Ok(false);
        }

        // A restore that was killed may have left a tree beside the target, which takes room.
        if !self.options.is_dry_run {
            isopod_restic::remove_stage(target)?;
        }
        let difference = match self.reader.compare(&data.saved_path(), target) {
            Err(Error::Damaged(_)) => {
                outline.step("skip", format!("{name}: its copy is damaged"));
                // Staging meets the same damage, and records the data as flawed.
                return Ok(true);
            }
            difference => difference?,
        };

        // The record of an application describes its containers, and follows them.
        let is_record = self.manifest.is_application_record(data);
        match difference {
            // Only staging records that data lacks files, which keeps its containers stopped.
            Difference::Identical if !data.is_partial || self.options.accepts_damage => {
                outline.step("keep", format!("{name}: it equals the backup"));
                outline.kept.insert(name, target.to_owned());
                return Ok(false);
            }
            Difference::Vacant => outline.step("restore", &name),
            _ if is_record && self.options.keeps_containers => return Ok(false),
            _ if is_record => {
                outline.step("restore", format!("{name}: the saved releases"));
                self.plan_variables(target, outline)?;
            }
            _ => {
                outline.replace(&name);
                outline.occupied.insert(target.to_owned());
            }
        }
        self.plan_space(data, target, outline)?;
        outline.obstacles.extend(self.collateral(target).map(|other| {
            format!("{name}: replacing it would also delete {}; move that away", other.display())
        }));
        Ok(true)
    }

    /// Names the people who can sign in again. One may have been removed since the backup.
    fn plan_people(&self, data: &Data, outline: &mut Outline) -> Result<()> {
        #[derive(Deserialize)]
        struct Accounts {
            people: Vec<Person>,
        }
        #[derive(Deserialize)]
        struct Person {
            name: String,
            role: Role,
        }

        let saved = match self.reader.read(&data.saved_path()) {
            // Staging reports the damage, and restores nobody.
            Err(Error::Damaged(_)) => return Ok(()),
            saved => saved?,
        };
        let accounts: Accounts = isopod_base::stored::decode(&saved, ACCOUNTS_VERSION)
            .context("cannot read the saved people")?;
        for Person { name, role } in accounts.people {
            let advice = format!("`isopod site people rm {name}` if they have left since");
            outline.step("admit", format!("{name} ({role}): {advice}"));
        }
        Ok(())
    }

    /// Names the stored variables that the saved record of an application lacks, or has with another value.
    fn plan_variables(&self, record: &Path, outline: &mut Outline) -> Result<()> {
        let name = record.file_name().unwrap_or_default().to_string_lossy();
        let present = match self.engine.run(self.engine.client.apps().variables(&name)) {
            // Damaged variables are no loss, and the restore may be meant to repair them.
            Err(error) if error.status() == Some(500) => None,
            present => present?,
        };
        let Some(present) = present else { return Ok(()) };
        let saved = self.engine_record(&name)?.variables;

        let mut lost = BTreeSet::new();
        for (now, then) in [(&present.own, &saved.own), (&present.previews, &saved.previews)] {
            let is_lost =
                |key: &&String| then.get(*key).is_none_or(|it| it.value != now[*key].value);
            lost.extend(now.keys().filter(is_lost).map(String::as_str));
        }
        if !lost.is_empty() {
            outline
                .replace(format!("the variables of {name}: {}", Vec::from_iter(lost).join(", ")));
            outline.losing_variables.insert(name.into_owned());
        }
        Ok(())
    }

    fn plan_space(&self, data: &Data, place: &Path, outline: &mut Outline) -> Result<()> {
        match self.reader.disk_bytes(&data.saved_path()) {
            // Staging reports the damage.
            Err(Error::Damaged(_)) => {}
            bytes => outline.needs.add(place, bytes?),
        }
        Ok(())
    }

    /// Returns the place for a saved path of the host. The proxy's keys and the records of
    /// applications follow the engine's data root.
    pub(super) fn host_target(&self, data: &Data) -> PathBuf {
        let inside =
            self.manifest.data_roots.first().and_then(|old| data.path.strip_prefix(old).ok());
        let is_own = |rest: &Path| {
            rest == Path::new(PROXY) || ACCESS_PATHS.iter().any(|it| rest.starts_with(it))
        };
        match inside {
            Some(rest) if is_own(rest) || self.manifest.is_application_record(data) => {
                self.engine_root.join(rest)
            }
            _ => resolved(&data.path),
        }
    }

    /// Returns whether the data is a `daemon.json` with which the engine, at its next start, would
    /// leave the data root that is being restored to.
    fn moves_data_root(&self, data: &Data, target: &Path) -> Result<bool> {
        if target != resolved(config_directory().join("daemon.json")) {
            return Ok(false);
        }
        let saved = data_root_in(&self.reader.read(&data.saved_path())?);
        let configured = match isopod_base::text::read(target) {
            Ok(daemon_json) => data_root_in(daemon_json.as_bytes()),
            Err(error) if error.kind() == ErrorKind::NotFound => data_root_in(b""),
            Err(error) => {
                warn(format!("cannot read {}: {error}", target.display()));
                self.engine_root.clone()
            }
        };
        Ok(saved != configured && saved != self.engine_root)
    }

    /// Returns a path that replacing the target would wrongly delete: the repository, the engine's
    /// data root, or a mount point below the target.
    pub(super) fn collateral(&self, target: &Path) -> Option<PathBuf> {
        let mut own =
            self.settings.repository_folder().into_iter().chain([self.engine_root.clone()]);
        own.find(|it| it.starts_with(target)).or_else(|| mounts::mount_below(target))
    }

    /// Creates the missing directories above a target with their saved owners and modes.
    pub(super) fn create_parents(&self, target: &Path) -> Result<()> {
        // The map has each directory before those inside it.
        for (parent, saved) in &self.manifest.parents {
            let is_above_target = target.starts_with(parent) && target != parent;
            // If a parent cannot be inspected, the attempt to create it reports why.
            if is_above_target && !parent.exists() {
                let create = || {
                    fs::create_dir_all(parent)?;
                    chown(parent, Some(saved.uid), Some(saved.gid))?;
                    fs::set_permissions(parent, Permissions::from_mode(saved.mode))
                };
                create().with_context(|| format!("cannot create {}", parent.display()))?;
            }
        }
        Ok(())
    }
}

/// Reports the saved files of isopod that return to a data root in which nothing looks for them.
/// They cannot move: the cluster's volumes and the applications' bind mounts name their old paths.
pub(super) fn check_data_roots(
    manifest: &Manifest,
    engine_root: &Path,
    default_root: &Path,
    outline: &mut Outline,
) {
    let is_saved = |directory: &Path| manifest.data.iter().any(|it| it.path.starts_with(directory));

    if let Some(old) = manifest.data_roots.first()
        && is_saved(&old.join("swarm"))
        && resolved(old) != engine_root
    {
        outline.obstacles.push(format!(
            "swarm: it cannot move to the data root {}; set data-root to {} in daemon.json, and \
             restart the engine",
            engine_root.display(),
            old.display()
        ));
    }

    for old in manifest.data_roots.iter().filter(|old| resolved(old.as_path()) != default_root) {
        let directory = old.join("applications");
        if is_saved(&directory) {
            let command = format!("isopod dashboard --applications {}", directory.display());
            outline.step("note", format!("applications: use `{command}`"));
        }
    }
}

/// Returns the data root of an engine with this `daemon.json`. An empty or invalid file configures
/// no data root, and so gives the default.
fn data_root_in(daemon_json: &[u8]) -> PathBuf {
    let settings: serde_json::Value = serde_json::from_slice(daemon_json).unwrap_or_default();
    let configured = settings.get("data-root").and_then(serde_json::Value::as_str);
    resolved(configured.map_or_else(crate::state::data_root, PathBuf::from))
}

/// Fails if a target is mounted. The container would go on with the deleted files, and its later
/// writes would be lost.
pub(super) fn refuse_if_in_use(data: &Data, target: &Path) -> Result<()> {
    if let Some(user) = mounts::describe_user(target) {
        bail!("{}: {user} has it mounted; stop its pod or container first", data.name());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_data_root_of_the_settings_counts() {
        assert_eq!(data_root_in(br#"{"debug": true}"#), data_root_in(b""));
        assert_eq!(data_root_in(br#"{"data-root": "/no/disk/"}"#), Path::new("/no/disk"));
    }

    #[test]
    fn another_data_root_is_not_passed_over() -> Result<()> {
        let host = |path: &str| {
            let owner = serde_json::json!({"kind": "host", "projects": []});
            serde_json::json!({"owner": owner, "path": path, "outcome": "saved"})
        };
        let manifest: Manifest = serde_json::from_value(serde_json::json!({
            "dataRoots": ["/no/old"],
            "data": [host("/no/old/swarm"), host("/no/old/applications/shop")],
        }))?;
        let check = |root: &str| {
            let mut outline = Outline::default();
            check_data_roots(&manifest, Path::new(root), Path::new(root), &mut outline);
            (outline.obstacles.len(), outline.steps.len())
        };

        assert_eq!(check("/no/old"), (0, 0));
        assert_eq!(check("/no/new"), (1, 1));
        Ok(())
    }
}

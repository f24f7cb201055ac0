//! Kubeconfig files as documents: which they are, how they merge, and how a change is saved.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_command::Parsed;
use isopod_kube_client::kubeconfig::{named_paths, read_document};
use isopod_kube_client::{Object, default_data_directory};
use serde_json::{Value, json};

use crate::get;

/// The kinds of named entries. Each has a list with the plural as its name.
pub(crate) const KINDS: [&str; 3] = ["cluster", "context", "user"];
/// The members that name a file. Each has a twin, ending in `-data`, that holds the contents.
pub(crate) const FILE_MEMBERS: [&str; 3] =
    ["certificate-authority", "client-certificate", "client-key"];
/// The most symbolic links that Linux follows in one path.
const LINKS_MAX: usize = 40;

/// One file, which need not exist yet.
pub(crate) struct File {
    path: PathBuf,
    pub(crate) document: Value,
}

/// The files in the order of their precedence. There is at least one.
pub(crate) struct Kubeconfig(Vec<File>);

impl Kubeconfig {
    pub(crate) fn read(flags: &Parsed) -> Result<Self> {
        Ok(Self(paths(flags)?.into_iter().map(File::read).collect::<Result<_>>()?))
    }

    pub(crate) fn current_context(&self) -> Option<&str> {
        let mut names = self.0.iter().map(|file| file.document["current-context"].text());
        names.find(|name| !name.is_empty())
    }

    /// Returns the merged document. With `resolves_paths`, it can be used from any directory.
    pub(crate) fn merged(&self, resolves_paths: bool) -> Value {
        let mut merged = empty_document();
        merged["current-context"] = self.current_context().unwrap_or_default().into();
        let mut preferences = self.0.iter().map(|file| &file.document["preferences"]);
        if let Some(first) = preferences.find(|it| it.as_object().is_some_and(|it| !it.is_empty()))
        {
            merged["preferences"] = first.clone();
        }

        for kind in KINDS.into_iter().chain(["extension"]) {
            let mut entries: Vec<Value> = Vec::new();
            for file in &self.0 {
                for entry in file.entries(kind) {
                    if entries.iter().all(|known| known["name"] != entry["name"]) {
                        let mut entry = entry.clone();
                        if resolves_paths && KINDS.contains(&kind) {
                            file.resolve_paths(&mut entry[kind]);
                        }
                        entries.push(entry);
                    }
                }
            }
            entries.sort_by(|a, b| a["name"].text().cmp(b["name"].text()));
            if !entries.is_empty() {
                merged[format!("{kind}s")] = entries.into();
            }
        }
        merged
    }

    /// Returns the file that defines an entry.
    pub(crate) fn file_with(&mut self, kind: &str, name: &str) -> Option<&mut File> {
        self.0.iter_mut().find(|file| find(&file.document, kind, name).is_some())
    }

    /// Returns the file that defines an entry, or else the one that gets new settings.
    pub(crate) fn file_for(&mut self, kind: &str, name: &str) -> &mut File {
        match self.0.iter().position(|file| find(&file.document, kind, name).is_some()) {
            Some(index) => &mut self.0[index],
            None => self.default_file(),
        }
    }

    /// Returns the first file that exists, or else the last.
    pub(crate) fn default_file(&mut self) -> &mut File {
        let existing = self.0.iter().position(|file| file.path.exists());
        let index = existing.unwrap_or(self.0.len() - 1);
        &mut self.0[index]
    }
}

/// Returns the settings of a named entry.
pub(crate) fn find<'a>(document: &'a Value, kind: &str, name: &str) -> Option<&'a Value> {
    let entries = document[format!("{kind}s")].items();
    entries.iter().find(|entry| entry["name"] == name).map(|entry| &entry[kind])
}

fn empty_document() -> Value {
    json!({"apiVersion": "v1", "kind": "Config", "clusters": null, "contexts": null,
        "current-context": "", "users": null})
}

/// Returns the files that `Config::load` reads, or the one that a first setting creates.
fn paths(flags: &Parsed) -> Result<Vec<PathBuf>> {
    let listed = named_paths(flags.get("kubeconfig").map(Path::new));
    if !listed.is_empty() {
        return Ok(listed);
    }

    let own = isopod_kube_client::home_kubeconfig();
    let local_server = default_data_directory().join("kubeconfig");
    if !own.as_deref().is_some_and(Path::exists) && local_server.exists() {
        return Ok(vec![local_server]);
    }
    Ok(vec![own.context("HOME is not set; set it or KUBECONFIG")?])
}

impl File {
    fn read(path: PathBuf) -> Result<Self> {
        let document = match read_document(&path)? {
            Value::Null => empty_document(),
            document => document,
        };
        Ok(Self { path, document })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    fn entries(&self, kind: &str) -> &[Value] {
        self.document[format!("{kind}s")].items()
    }

    /// Changes the list of a kind's entries.
    pub(crate) fn edit_entries<T>(
        &mut self,
        kind: &str,
        edit: impl FnOnce(&mut Vec<Value>) -> T,
    ) -> T {
        let mut entries = self.entries(kind).to_vec();
        let result = edit(&mut entries);
        self.document[format!("{kind}s")] = entries.into();
        result
    }

    fn resolve_paths(&self, settings: &mut Value) {
        let path = std::path::absolute(&self.path).unwrap_or_else(|_| self.path.clone());
        let directory = path.parent().unwrap_or(&path);
        for pointer in FILE_MEMBERS.into_iter().chain(["tokenFile", "exec/command"]) {
            let Some(Value::String(name)) = settings.pointer_mut(&format!("/{pointer}")) else {
                continue;
            };
            // A plugin's bare name is looked up on the PATH.
            if !name.is_empty() && (pointer != "exec/command" || name.contains('/')) {
                *name = directory.join(&name).to_string_lossy().into_owned();
            }
        }
    }

    /// Replaces the file atomically, through a symbolic link and with its mode and owner.
    pub(crate) fn save(&self) -> Result<()> {
        use std::os::unix::fs::MetadataExt;

        // `KUBECONFIG=/dev/null` is common, and root could rename a file over that device.
        let before = self.path.metadata().ok();
        ensure!(
            before.as_ref().is_none_or(std::fs::Metadata::is_file),
            "cannot save the kubeconfig {}: it is not a regular file",
            self.path.display()
        );

        // A link's target need not exist yet.
        let mut path = std::path::absolute(&self.path)?;
        for _ in 0..LINKS_MAX {
            let Ok(target) = path.read_link() else { break };
            path.pop();
            path.push(target);
        }
        if let Some(directory) = path.parent() {
            std::fs::create_dir_all(directory)
                .with_context(|| format!("cannot create {}", directory.display()))?;
        }
        let mode = before.as_ref().map_or(0o600, |it| it.permissions().mode() & 0o777);
        let text = get::encode(&self.document, "yaml")? + "\n";
        isopod_base::files::replace(&path, text.as_bytes(), mode)?;

        if let Some(before) = before.filter(|_| rustix::process::geteuid().is_root()) {
            std::os::unix::fs::chown(&path, Some(before.uid()), Some(before.gid()))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saving_replaces_neither_a_link_nor_a_special_file() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let link = directory.path().join("link");
        std::os::unix::fs::symlink("new", &link)?;
        File::read(link.clone())?.save()?;
        assert!(link.is_symlink() && directory.path().join("new").is_file());

        let path = directory.path().join("socket");
        let _listener = std::os::unix::net::UnixListener::bind(&path)?;
        assert!(File { path, document: empty_document() }.save().is_err());
        Ok(())
    }

    #[test]
    fn merging_keeps_preferences_and_extensions() {
        let document = json!({"preferences": {"colors": true},
            "extensions": [{"name": "a", "extension": {"client-key": "b"}}]});
        let file = File { path: "config".into(), document: document.clone() };
        let merged = Kubeconfig(vec![file]).merged(true);
        assert_eq!(merged["preferences"], document["preferences"]);
        assert_eq!(merged["extensions"], document["extensions"]);
    }
}

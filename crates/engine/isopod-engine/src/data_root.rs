//! Ownership and format versions of the data root and the exec root.
//!
//! Recovery removes whatever has no record, so it must only ever run on directories that this
//! engine created.

use crate::error::{Error, Result};
use isopod_journal::Journal;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Format versions that this engine writes. `layout` covers the directories themselves; raise it
/// for any change that an older engine must not ignore.
const FORMATS: &[(&str, u32)] =
    &[("layout", 1), ("container", 1), ("volume", 1), ("network", 1), ("socket", 1), ("plugin", 1)];

/// Paths that identify the data root of another container engine.
const FOREIGN_MARKERS: &[(&str, &str)] = &[
    ("Docker", "volumes/metadata.db"),
    ("Docker", "network/files/local-kv.db"),
    ("Docker", "image/overlay2"),
    ("Docker", "buildkit/cache.db"),
    ("Podman", "overlay-containers"),
    ("Podman", "libpod"),
    ("containerd", "io.containerd.metadata.v1.bolt"),
];

/// File in the exec root that names the data root it belongs to.
const EXEC_ROOT_OWNER: &str = "data-root";

/// Refuses a data root that holds another program's data. Reads only.
///
/// [`Engine::open`](crate::Engine::open) calls this. Call it earlier to leave no lock file behind.
pub fn check_data_root(root: &Path) -> Result<()> {
    if has_entries(&root.join("journal")) && is_journal(&root.join("journal")) {
        return Ok(());
    }
    if let Some(engine) = foreign_engine(root) {
        return Err(Error::conflict(format_args!(
            "{root} is the data root of {engine}, which isopod cannot read; nothing was changed. \
             Give isopod an empty directory with --data-root or \"data-root\" in daemon.json. \
             To move images: docker save IMAGE | isopod load. \
             To move a volume: isopod volume create NAME, then copy {root}/volumes/NAME/_data/. \
             to its Mountpoint with cp -a",
            root = root.display()
        )));
    }
    for name in ["containers", "volumes", "images", "build", "journal"] {
        let path = root.join(name);
        // The image store can be used without an engine, and has a journal of its own.
        if has_entries(&path) && !is_journal(&path.join("journal")) {
            return Err(Error::conflict(format_args!(
                "{} is not empty, but isopod has no record of it; nothing was changed. Use an \
                 empty directory as --data-root, or restore {} from a backup",
                path.display(),
                root.join("journal").display()
            )));
        }
    }
    Ok(())
}

/// Returns the other engine that has used `root`. Early versions of isopod accepted such a root,
/// so one with a journal can still hold that engine's containers and volumes.
#[must_use]
pub fn foreign_engine(root: &Path) -> Option<&'static str> {
    FOREIGN_MARKERS.iter().find(|(_, path)| root.join(path).exists()).map(|(engine, _)| *engine)
}

/// Returns whether a directory in `containers/` belongs to dockerd.
pub(crate) fn is_foreign_container(directory: &Path) -> bool {
    ["config.v2.json", "hostconfig.json"].iter().any(|name| directory.join(name).exists())
}

/// Refuses records from a newer isopod, and stores the versions of this one.
pub(crate) fn declare_formats(journal: &Journal) -> Result<()> {
    journal
        .declare_formats(FORMATS)
        .map_err(|source| Error::internal("open the data root").because(source))
}

/// Records that the exec root belongs to `data_root`. Refuses while it holds containers of another
/// data root, which recovery would kill as orphans.
pub(crate) fn claim_exec_root(
    exec_root: &Path,
    data_root: &Path,
    is_known: impl Fn(&str) -> bool,
) -> Result<()> {
    let data_root = data_root
        .canonicalize()
        .map_err(Error::io(format_args!("resolve {}", data_root.display())))?;
    let path = exec_root.join(EXEC_ROOT_OWNER);
    if let Ok(owner) = std::fs::read(&path) {
        let owner = Path::new(std::ffi::OsStr::from_bytes(&owner));
        if owner == data_root {
            return Ok(());
        }
        let mut running = std::fs::read_dir(exec_root.join("containers")).into_iter().flatten();
        let is_other = |entry: std::fs::DirEntry| !is_known(&entry.file_name().to_string_lossy());
        if owner.exists() && running.any(|entry| entry.is_ok_and(is_other)) {
            return Err(Error::conflict(format_args!(
                "{} holds running containers of the data root {}: stop them, or choose another \
                 --exec-root",
                exec_root.display(),
                owner.display()
            )));
        }
    }
    isopod_base::files::replace_volatile(&path, data_root.as_os_str().as_bytes(), 0o600)
        .map_err(|source| Error::internal("claim the exec root").because(source))
}

fn has_entries(directory: &Path) -> bool {
    std::fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some())
}

/// A journal creates its lock file first; a backup may have left the empty file out.
fn is_journal(directory: &Path) -> bool {
    let mut entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.any(|entry| {
        let name = entry.file_name();
        name == "lock" || name.as_bytes().starts_with(b"checkpoint-")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree(files: &[&str]) -> tempfile::TempDir {
        let root = tempfile::tempdir().expect("directory");
        for file in files {
            let path = root.path().join(file);
            std::fs::create_dir_all(path.parent().expect("a parent")).expect("creates");
            std::fs::write(path, "").expect("writes");
        }
        root
    }

    #[test]
    fn only_empty_and_own_data_roots_are_accepted() {
        let cases: &[(&[&str], Option<&str>)] = &[
            (&[], None),
            (&["lost+found/1", "engine.lock"], None),
            (&["journal/lock", "containers/a/hosts"], None),
            (&["images/journal/lock", "images/content/x"], None),
            (&["journal/checkpoint-0000000000000001", "volumes/metadata.db"], None),
            (&["volumes/metadata.db"], Some("data root of Docker")),
            (&["libpod/bolt_state.db"], Some("data root of Podman")),
            (&["containers/a/config.v2.json"], Some("containers is not empty")),
            (&["images/holiday.jpg"], Some("images is not empty")),
            (&["journal/system.journal"], Some("journal is not empty")),
        ];
        for (files, expected) in cases {
            let message = check_data_root(tree(files).path()).err().map(|error| error.to_string());
            assert_eq!(message.is_some(), expected.is_some(), "{files:?}: {message:?}");
            assert!(
                message.unwrap_or_default().contains(expected.unwrap_or_default()),
                "{files:?}"
            );
        }
    }

    #[test]
    fn an_exec_root_with_containers_of_another_data_root_is_refused() {
        let (exec, first, second) = (tree(&["containers/abc/running.json"]), tree(&[]), tree(&[]));
        let claim = |data: &tempfile::TempDir, known| {
            claim_exec_root(exec.path(), data.path(), |_| known).is_ok()
        };
        assert!(claim(&first, false), "nobody has claimed it");
        assert!(claim(&first, false), "orphans of its own data root");
        assert!(!claim(&second, false));
        assert!(claim(&second, true), "the data root was copied");
    }
}

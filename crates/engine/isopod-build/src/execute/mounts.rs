//! The mounts of `RUN --mount`.

use super::agent::Relay;
use super::key::Key;
use super::source::find;
use super::stage::Work;
use super::sum::Summing;
use super::views::View;
use crate::border::{MountSource, Mounted};
use crate::cache::HeldMount;
use crate::error::BuildError;
use crate::plan::{Input, RunStep};
use isopod_dockerfile::{IgnoreList, Mount, MountKind, Sharing};
use isopod_images::snapshot::OverlayMount;
use isopod_images::{MountOptions, Mounts as StoreMounts};
use rustix::fs::{CWD, Gid, Mode, OFlags, RenameFlags, Uid, chown, open, renameat_with};
use rustix::io::Errno;
use rustix::mount::{OpenTreeFlags, open_tree};
use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The uid, gid and mode of a cache mount that sets none.
const DEFAULT_CACHE_PERMISSIONS: [u32; 3] = [0, 0, 0o755];

/// The mounts of a step, and the resources behind them, which are released on drop.
#[derive(Default)]
pub(super) struct Mounts<'a> {
    pub(super) mounts: Vec<Mounted>,
    /// The `NAME=value` pairs for secrets and for `SSH_AUTH_SOCK`.
    pub(super) env: Vec<String>,
    views: Vec<View>,
    relays: Vec<Relay>,
    caches: Vec<HeldMount<'a>>,
    /// The directories of the caches with `sharing=locked`, by their names.
    locked: BTreeMap<String, PathBuf>,
    scratch: Vec<PathBuf>,
}

impl Drop for Mounts<'_> {
    fn drop(&mut self) {
        // The mounts are closed before the files behind them are removed.
        self.mounts.clear();
        self.views.clear();
        for path in &self.scratch {
            // If the path cannot be examined, its removal fails too, and is logged.
            let removed = if path.is_dir() {
                std::fs::remove_dir_all(path)
            } else {
                std::fs::remove_file(path)
            };
            if let Err(error) = removed {
                tracing::warn!(path = %path.display(), %error, "cannot remove the directory until the engine restarts");
            }
        }
        self.caches.clear();
    }
}

/// Adds a step's mounts to `key`, with the content of its bind mounts.
pub(super) fn add_to_key(run: &RunStep, work: &Work<'_>, key: &mut Key) -> Result<(), BuildError> {
    key.number(run.mounts.len() as u64);
    for (mount, input) in &run.mounts {
        key.text(&format!("{:?}", mount.kind)).text(&mount.target).text(&mount.source);
        key.optional(mount.id.as_deref()).optional(mount.env.as_deref());
        // The key has nothing of such a mount's content, which the step's result may reveal.
        if let Some(tenant) = &work.request().tenant
            && matches!(mount.kind, MountKind::Cache | MountKind::Secret | MountKind::Ssh)
        {
            key.local(tenant);
        }
        let (MountKind::Bind, Some(input)) = (mount.kind, input) else { continue };
        match work.identity(input)? {
            Some(identity) => key.local(&identity),
            None => {
                let Some(root) = work.open_input(input)? else { continue };
                let source = if mount.source.is_empty() { "/" } else { &mount.source };
                let none = IgnoreList::default();
                let failed = |reason: String| failed(mount, reason);
                let found = find(root.as_fd(), source).map_err(failed)?;
                Summing { owners: false, exclude: &none }
                    .add(key, root.as_fd(), &found)
                    .map_err(|error| failed(error.to_string()))?;
            }
        }
    }
    Ok(())
}

fn failed(mount: &Mount, reason: impl Into<String>) -> BuildError {
    BuildError::Mount { target: mount.target.clone(), reason: reason.into() }
}

/// Returns the uid, gid and mode with which a cache mount's directory is created.
fn cache_permissions(mount: &Mount) -> [u32; 3] {
    let [uid, gid, mode] = DEFAULT_CACHE_PERMISSIONS;
    [mount.uid.unwrap_or(uid), mount.gid.unwrap_or(gid), mount.mode.unwrap_or(mode)]
}

/// The name of a cache mount's directory.
pub(super) fn cache_name(mount: &Mount, input: Option<&Input>, tenant: Option<&str>) -> String {
    let mut key = match tenant {
        Some(tenant) => Key::new(&format!("cache mount of {tenant}")),
        None => Key::new("cache mount"),
    };
    key.text(mount.id.as_ref().unwrap_or(&mount.target));
    if let Some(input) = input {
        key.text(&input.to_string()).text(&mount.source);
    }

    // Permissions are set only at creation, so others need another directory, as in BuildKit. The
    // defaults add nothing, which keeps the names of existing and exported caches.
    let permissions = cache_permissions(mount);
    if permissions != DEFAULT_CACHE_PERMISSIONS {
        for number in permissions {
            key.number(u64::from(number));
        }
    }
    key.finish()
}

/// Renames the new directory of a cache mount to `path`. If another step has created `path`
/// meanwhile, that directory stays and `temporary` is deleted.
pub(super) fn settle(temporary: &Path, path: &Path) -> std::io::Result<()> {
    // A plain rename replaces an empty directory, which the other step may have mounted already.
    let renamed = match renameat_with(CWD, temporary, CWD, path, RenameFlags::NOREPLACE) {
        // The file system or the kernel does not support the flag.
        Err(Errno::INVAL | Errno::NOSYS) => std::fs::rename(temporary, path),
        renamed => renamed.map_err(std::io::Error::from),
    };
    match renamed {
        Err(_) if path.exists() => std::fs::remove_dir_all(temporary),
        other => other,
    }
}

/// Prepares the mounts of a step.
pub(super) fn prepare<'a>(run: &RunStep, work: &Work<'a>) -> Result<Mounts<'a>, BuildError> {
    let mut mounts = Mounts::default();
    mounts.lock_caches(run, work)?;
    if let Some((name, content)) = &run.script {
        let path = mounts.scratch_file(work, content.as_bytes(), 0o755, (0, 0))?;
        mounts.add(format!("/dev/pipes/{name}"), clone_tree(&path)?, String::new(), true);
    }
    for (mount, input) in &run.mounts {
        match mount.kind {
            MountKind::Bind => mounts.bind(mount, input.as_ref(), work)?,
            MountKind::Cache => mounts.cache(mount, input.as_ref(), work)?,
            MountKind::Tmpfs => mounts.mounts.push(Mounted {
                target: mount.target.clone(),
                source: MountSource::Tmpfs(mount.size_bytes),
                read_only: mount.read_only,
            }),
            MountKind::Secret => mounts.secret(mount, work)?,
            MountKind::Ssh => mounts.agent(mount, work)?,
        }
    }
    Ok(mounts)
}

impl<'a> Mounts<'a> {
    fn add(&mut self, target: String, mount: OwnedFd, path: String, read_only: bool) {
        self.mounts.push(Mounted { target, source: MountSource::Tree(mount, path), read_only });
    }

    fn bind(
        &mut self,
        mount: &Mount,
        input: Option<&Input>,
        work: &Work<'a>,
    ) -> Result<(), BuildError> {
        let input = input.unwrap_or(&Input::Scratch);
        let source = isopod_images::absolute("/", &mount.source);
        let path = source.trim_start_matches('/').to_owned();
        let fd = match (input, work.input_path(input)?) {
            (_, Some(directory)) if mount.read_only => clone_tree(&directory)?,
            // Writes go to an overlay that is discarded after the step, so the context stays as it
            // is.
            (_, Some(directory)) => self.overlay(&directory, work)?,
            (Input::Stage(_) | Input::Image(_) | Input::Scratch, None) => {
                let chain = work.input_chain(input)?;
                let view = if mount.read_only {
                    View::readable(work.images(), chain.as_ref())?
                } else {
                    View::writable(work.images(), chain.as_ref())?
                };
                let fd = view.share()?;
                self.views.push(view);
                fd
            }
            _ => return Err(failed(mount, format!("{input} has no files"))),
        };

        let stat = super::tree::stat(fd.as_fd(), &path)
            .map_err(|error| failed(mount, format!("source {source}: {error}")))?;
        if stat.is_none() {
            return Err(failed(mount, format!("source {source} does not exist in {input}")));
        }
        self.add(mount.target.clone(), fd, path, mount.read_only);
        Ok(())
    }

    fn overlay(&mut self, lower: &Path, work: &Work<'a>) -> Result<OwnedFd, BuildError> {
        let writable = self.scratch_dir(work)?;
        for name in ["fs", "work"] {
            let path = writable.join(name);
            std::fs::create_dir(&path).map_err(BuildError::io("create", &path))?;
        }
        let overlay = StoreMounts::Overlay(OverlayMount {
            key: "a writable bind mount".to_owned(),
            lower: vec![lower.to_path_buf()],
            writable: Some(writable),
            userxattr: false,
        });
        Ok(overlay.open(&MountOptions { volatile: true, ..MountOptions::default() })?)
    }

    /// Waits for the step's locked caches. Each is taken once, and all steps take them in the same
    /// order, so that none waits for itself or for a step that waits for it.
    fn lock_caches(&mut self, run: &RunStep, work: &Work<'a>) -> Result<(), BuildError> {
        let locked = run.mounts.iter().filter(|(mount, _)| {
            mount.kind == MountKind::Cache && mount.sharing == Sharing::Locked
        });
        let tenant = work.request().tenant.as_deref();
        let names = locked.map(|(mount, input)| cache_name(mount, input.as_ref(), tenant));
        for name in BTreeSet::from_iter(names) {
            let held = work.cache().take_mount(&name, true, &|| !work.cancel().is_cancelled());
            let held = held.ok_or(BuildError::Cancelled)?;
            self.locked.insert(name, held.path.clone());
            self.caches.push(held);
        }
        Ok(())
    }

    /// Takes a cache without waiting. If it is in use, that is the first numbered directory that is free.
    fn take_free_cache(
        &mut self,
        name: &str,
        mount: &Mount,
        work: &Work<'a>,
    ) -> Result<PathBuf, BuildError> {
        let exclusive = mount.sharing != Sharing::Shared;
        let mut held = work.cache().take_mount(name, exclusive, &|| false);
        let mut number = 1;
        while held.is_none() && !work.cancel().is_cancelled() {
            held = work.cache().take_mount(&format!("{name}-{number}"), true, &|| false);
            number += 1;
        }

        let held = held.ok_or(BuildError::Cancelled)?;
        let path = held.path.clone();
        self.caches.push(held);
        Ok(path)
    }

    fn cache(
        &mut self,
        mount: &Mount,
        input: Option<&Input>,
        work: &Work<'a>,
    ) -> Result<(), BuildError> {
        let name = cache_name(mount, input, work.request().tenant.as_deref());
        let path = match self.locked.get(&name) {
            Some(path) => path.clone(),
            None => self.take_free_cache(&name, mount, work)?,
        };

        // A directory that merely cannot be examined is safe: `settle` does not replace it.
        if !path.exists() {
            self.new_cache(mount, input, work, &path)?;
        }
        let fd = clone_tree(&path)?;
        self.add(mount.target.clone(), fd, String::new(), mount.read_only);
        Ok(())
    }

    /// Creates a cache mount's directory under a temporary name, so that no step sees it half
    /// filled.
    fn new_cache(
        &mut self,
        mount: &Mount,
        input: Option<&Input>,
        work: &Work<'a>,
        path: &Path,
    ) -> Result<(), BuildError> {
        let temporary = path.with_extension(isopod_base::id::full());
        std::fs::create_dir(&temporary).map_err(BuildError::io("create", &temporary))?;
        let io = |action| BuildError::io(action, &temporary);

        // With `from`, the cache starts as a copy of that input's `source`.
        if let Some(input) = input
            && let Some(root) = work.open_input(input)?
        {
            let from =
                super::tree::open(root.as_fd(), &mount.source, OFlags::RDONLY | OFlags::DIRECTORY)
                    .map_err(|error| failed(mount, format!("source {}: {error}", mount.source)))?;
            let to = open(
                &temporary,
                OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC,
                Mode::empty(),
            )
            .map_err(|error| io("open")(error.into()))?;
            let none = IgnoreList::default();
            super::copying::Copier { owner: None, mode: None, exclude: &none }
                .contents(from.as_fd(), to.as_fd())
                .map_err(io("fill"))?;
        }

        let [uid, gid, mode] = cache_permissions(mount);
        let mode = std::fs::Permissions::from_mode(mode);
        std::fs::set_permissions(&temporary, mode).map_err(io("set the mode of"))?;
        chown(&temporary, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))
            .map_err(|error| io("set the owner of")(error.into()))?;

        settle(&temporary, path).map_err(BuildError::io("rename to", path))
    }

    fn secret(&mut self, mount: &Mount, work: &Work<'a>) -> Result<(), BuildError> {
        let id = mount.given_as();
        let Some(secret) = work.request().secrets.get(id) else {
            if mount.required {
                return Err(failed(
                    mount,
                    format!("secret {id}: not found: pass it with --secret id={id}"),
                ));
            }
            return Ok(());
        };
        if let Some(variable) = &mount.env {
            let value = String::from_utf8(secret.clone()).map_err(|_| {
                failed(
                    mount,
                    format!(
                        "secret {id} cannot be an environment variable: it is not valid UTF-8 text"
                    ),
                )
            })?;
            self.env.push(format!("{variable}={value}"));
        }
        if !mount.target.is_empty() {
            let owner = (mount.uid.unwrap_or(0), mount.gid.unwrap_or(0));
            let path = self.scratch_file(work, secret, mount.mode.unwrap_or(0o400), owner)?;
            self.add(mount.target.clone(), clone_tree(&path)?, String::new(), true);
        }
        Ok(())
    }

    fn agent(&mut self, mount: &Mount, work: &Work<'a>) -> Result<(), BuildError> {
        let id = mount.given_as();
        let Some(socket) = work.request().agents.get(id) else {
            if mount.required {
                return Err(failed(
                    mount,
                    format!("ssh agent {id}: not found: pass it with --ssh {id}"),
                ));
            }
            return Ok(());
        };

        let number = self.relays.len();
        let target = if mount.target.is_empty() {
            format!("/run/buildkit/ssh_agent.{number}")
        } else {
            mount.target.clone()
        };
        if number == 0 {
            self.env.push(format!("SSH_AUTH_SOCK={target}"));
        }

        let path = work.scratch("agent")?;
        self.relays.push(Relay::start(&path, socket).map_err(BuildError::io("listen at", &path))?);
        self.scratch.push(path.clone());
        chown(&path, mount.uid.map(Uid::from_raw), mount.gid.map(Gid::from_raw))
            .and_then(|()| {
                rustix::fs::chmod(&path, Mode::from_raw_mode(mount.mode.unwrap_or(0o600)))
            })
            .map_err(|error| BuildError::io("prepare", &path)(error.into()))?;
        let fd = clone_tree(&path)?;
        self.add(target, fd, String::new(), false);
        Ok(())
    }

    fn scratch_dir(&mut self, work: &Work<'a>) -> Result<PathBuf, BuildError> {
        let path = work.scratch("directory")?;
        std::fs::create_dir(&path).map_err(BuildError::io("create", &path))?;
        self.scratch.push(path.clone());
        Ok(path)
    }

    fn scratch_file(
        &mut self,
        work: &Work<'a>,
        content: &[u8],
        mode: u32,
        (uid, gid): (u32, u32),
    ) -> Result<PathBuf, BuildError> {
        use std::io::Write;
        use std::os::unix::fs::OpenOptionsExt;
        let path = work.scratch("file")?;
        let mut file = std::fs::File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)
            .map_err(BuildError::io("create", &path))?;
        self.scratch.push(path.clone());
        file.write_all(content).map_err(BuildError::io("write", &path))?;
        rustix::fs::fchown(&file, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))
            .and_then(|()| rustix::fs::fchmod(&file, Mode::from_raw_mode(mode)))
            .map_err(|error| BuildError::io("prepare", &path)(error.into()))?;
        Ok(path)
    }
}

/// Returns a detached bind mount of a path of the host.
pub(super) fn clone_tree(path: &Path) -> Result<OwnedFd, BuildError> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    open_tree(CWD, path, flags).map_err(|error| BuildError::io("mount", path)(error.into()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn an_empty_cache_mount_is_not_replaced() -> std::io::Result<()> {
        let root = tempfile::tempdir()?;
        let [first, second, path] = ["first", "second", "mount"].map(|name| root.path().join(name));
        std::fs::create_dir(&first)?;
        std::fs::create_dir(&second)?;
        let inode = first.metadata()?.ino();

        settle(&first, &path)?;
        settle(&second, &path)?;
        assert_eq!(path.metadata()?.ino(), inode);
        assert!(!second.try_exists()?);
        Ok(())
    }

    #[test]
    fn other_permissions_select_another_cache_mount() {
        let name = |options: &str| {
            let text = format!("type=cache,target=/c{options}");
            cache_name(&isopod_dockerfile::parse_mount(&text).expect("a valid mount"), None, None)
        };
        let options = ["", ",uid=5", ",uid=6", ",gid=5", ",mode=0700"];
        assert_eq!(BTreeSet::from(options.map(name)).len(), options.len());
        assert_eq!(name(",uid=0,gid=0,mode=0755"), name(""));
    }
}

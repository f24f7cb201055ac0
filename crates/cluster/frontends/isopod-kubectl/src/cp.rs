//! `cp`: files to and from a container, through the container's `tar`.
//!
//! An archive from a container is not trusted: only its files and directories are written, and only
//! below the destination.

use std::ffi::{CString, OsStr};
use std::fs::File;
use std::io::{BufWriter, Read, Seek};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_archive::{Extractor, Kind, PackOptions, PackXattrs, Packer, Policy, Resolve, Root};
use isopod_archive::{TypeConflict, tar_visitor};
use isopod_command::output::{sanitize, stdout};
use isopod_command::{Operands, boolean};
use isopod_kube_client::{Key, Resource};
use serde_json::Value;

use crate::exec::{CONTAINER, Process};
use crate::inspect::default_container;
use crate::session::{CONNECTION, Session};
use crate::{Action, Exit, notice};

pub(crate) static CP: Action = Action {
    names: &["cp"],
    usage: "[NAMESPACE/]POD:PATH LOCAL\nLOCAL [NAMESPACE/]POD:PATH",
    summary: "Copy files to or from a container that has tar",
    flags: &[
        CONNECTION,
        CONTAINER,
        &[boolean("no-preserve", ' ', "Do not keep owners and permissions in the container")],
    ],
    operands: Operands::Exactly(2),
    run: |(), flags| crate::run(flags, cp),
    ..Action::DEFAULT
};

/// A path in a container.
struct Remote<'a> {
    session: &'a Session,
    pod: Value,
    path: &'a str,
}

async fn cp(session: Session) -> Result<()> {
    let (source, destination) = (&session.flags.operands[0], &session.flags.operands[1]);
    ensure!(!source.is_empty() && !destination.is_empty(), "filepath can not be empty");
    match (source.split_once(':'), destination.split_once(':')) {
        (Some(remote), None) => Remote::find(&session, remote).await?.download(destination).await,
        (None, Some(remote)) => Remote::find(&session, remote).await?.upload(source).await,
        (Some(_), Some(_)) => bail!("one of src or dest must be a local file specification"),
        (None, None) => bail!("one of src or dest must be a remote file specification"),
    }
}

/// Splits a path into its directory and its last name, which may be `.`.
fn split(path: &str) -> (&str, &str) {
    match path.trim_end_matches('/').rsplit_once('/') {
        _ if path.trim_end_matches('/').is_empty() && !path.is_empty() => ("/", "."),
        _ if path.is_empty() => (".", "."),
        _ if Path::new(path).ends_with("..") => (path, "."),
        Some(("", name)) => ("/", name),
        Some(parts) => parts,
        None => (".", path.trim_end_matches('/')),
    }
}

impl<'a> Remote<'a> {
    async fn find(session: &'a Session, (pod, path): (&str, &'a str)) -> Result<Self> {
        let (namespace, name) = pod.split_once('/').unwrap_or((&session.namespace, pod));
        ensure!(
            !name.is_empty(),
            "filespec must match the canonical format: [[namespace/]pod:]file/path"
        );
        let pod = session.client.get(&Resource::PODS, &Key::new(namespace, name)).await?;
        Ok(Self { session, pod, path })
    }

    async fn run(
        &self,
        words: &[&str],
        input: Option<File>,
        out: &mut dyn std::io::Write,
    ) -> Result<()> {
        let process = Process {
            pod: &self.pod,
            container: self.session.flags.get("container").unwrap_or(default_container(&self.pod)),
            command: &Vec::from_iter(words.iter().map(|word| (*word).to_owned())),
            input: input.map(|file| Box::new(file) as _),
            has_terminal: false,
        };
        process.run(&self.session.client, out).await
    }

    async fn upload(&self, source: &str) -> Result<()> {
        let (source_directory, source_name) = split(source);
        let probed = if self.path.is_empty() { "." } else { self.path };
        let (directory, name) = match self.run(&["test", "-d", probed], None, &mut stdout()).await {
            Ok(()) => (probed, source_name),
            Err(error) if error.is::<Exit>() => split(self.path),
            Err(error) => return Err(error),
        };

        let archive = pack(source_directory, source_name, name)
            .with_context(|| format!("cannot read {source}"))?;
        let mut command = vec!["tar", "-xmf", "-", "-C", directory];
        if self.session.flags.on("no-preserve") {
            command.extend(["--no-same-permissions", "--no-same-owner"]);
        }
        self.run(&command, Some(archive), &mut stdout()).await
    }

    async fn download(&self, destination: &str) -> Result<()> {
        ensure!(!self.path.is_empty(), "remote path cannot be empty");
        let (directory, name) = split(self.path);
        let member = format!("./{name}");

        // Nothing is written unless the whole archive has arrived.
        let mut archive = tempfile::tempfile()?;
        self.run(&["tar", "-cf", "-", "-C", directory, &member], None, &mut archive).await?;
        archive.rewind()?;
        unpack(archive, name, Path::new(destination))
            .with_context(|| format!("cannot copy to {destination}"))
    }
}

/// Returns an archive that holds a file or tree under a new name.
fn pack(directory: &str, name: &str, new_name: &str) -> Result<File> {
    let mut writer = isopod_tar::Writer::new(BufWriter::new(tempfile::tempfile()?));
    {
        let options = PackOptions { xattrs: PackXattrs::None, ..PackOptions::default() };
        let new_name = if new_name == "." { "" } else { new_name };
        let mut visit = tar_visitor(&mut writer);
        let parent = File::open(directory)?;
        let mut packer = Packer::new(options, &mut visit);
        packer.tree(parent.as_fd(), &CString::new(name)?, new_name.as_bytes())?;
    }
    let mut archive = writer.finish()?.into_inner()?;
    archive.rewind()?;
    Ok(archive)
}

/// Writes the member `name` of an archive, and what is below it, as `destination`.
fn unpack(archive: impl Read, name: &str, destination: &Path) -> Result<()> {
    let mut reader = isopod_tar::Reader::new(archive, &isopod_tar::Limits::default());
    let mut tree = None;
    while let Some(mut entry) = reader.next_entry()? {
        let shown = sanitize(&String::from_utf8_lossy(&entry.path)).to_string();
        let below = relative_path(&entry.path, name)
            .with_context(|| format!("the container sent {shown:?}, which was not asked for"))?;
        if entry.kind == Kind::HardLink {
            let target = relative_path(&entry.link, name);
            entry.link = target.with_context(|| format!("{shown:?} links outside the copy"))?;
        } else if !matches!(entry.kind, Kind::File | Kind::Directory) {
            notice(format!("warning: skipping {shown:?}, which is neither a file nor a directory"));
            continue;
        }

        if below.is_empty() && entry.kind == Kind::File {
            let path: PathBuf =
                if destination.is_dir() { destination.join(name) } else { destination.into() };
            std::fs::create_dir_all(path.parent().unwrap_or(&path))?;
            let mut file = File::create(&path)?;
            while let data @ [_, ..] = reader.data()? {
                std::io::Write::write_all(&mut file, data)?;
            }
            continue;
        }

        let extractor = match &mut tree {
            Some(extractor) => extractor,
            None => tree.insert(extractor(destination)?),
        };
        entry.path = below;
        extractor.entry(&entry, &mut reader)?;
    }
    match tree.and_then(|extractor: Extractor| extractor.finish().into_iter().next()) {
        Some(error) => Err(error.into()),
        None => Ok(()),
    }
}

fn extractor(destination: &Path) -> Result<Extractor> {
    std::fs::create_dir_all(destination)?;
    let root = Root::new(File::open(destination)?.into(), Resolve::InRoot);
    let policy = Policy {
        type_conflict: TypeConflict::Refuse,
        keep_directories: true,
        umask: 0o022,
        ..Policy::default()
    };
    Ok(Extractor::new(root, policy))
}

/// Returns the part of a member's path that is below `name`.
fn relative_path(path: &[u8], name: &str) -> Option<Vec<u8>> {
    let cleaned = isopod_archive::path::clean(path)?;
    let path = Path::new(OsStr::from_bytes(if cleaned == b"." { b"" } else { &cleaned }));
    let below = path.strip_prefix(if name == "." { "" } else { name }).ok()?;
    Some(below.as_os_str().as_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_split_at_their_last_name() {
        for (path, expected) in [
            ("/tmp/a/", ("/tmp", "a")),
            ("/a", ("/", "a")),
            ("/", ("/", ".")),
            ("a", (".", "a")),
            ("a/.", ("a", ".")),
            ("a/..", ("a/..", ".")),
        ] {
            assert_eq!(split(path), expected, "{path}");
        }
    }

    #[test]
    fn a_tree_arrives_without_its_symbolic_links() -> Result<()> {
        let top = tempfile::tempdir()?;
        std::fs::create_dir_all(top.path().join("from/deep"))?;
        std::fs::write(top.path().join("from/deep/file"), "text")?;
        std::os::unix::fs::symlink("/", top.path().join("from/link"))?;

        let archive = pack(&top.path().to_string_lossy(), "from", "sent")?;
        unpack(archive, "sent", &top.path().join("to"))?;
        assert_eq!(std::fs::read(top.path().join("to/deep/file"))?, b"text");
        assert!(!top.path().join("to/link").is_symlink());
        Ok(())
    }

    #[test]
    fn members_outside_the_request_are_refused() {
        assert_eq!(relative_path(b"./a/b", "a").as_deref(), Some(&b"b"[..]));
        for path in ["ab", "b", "a/../../b", "../a"] {
            assert_eq!(relative_path(path.as_bytes(), "a"), None, "{path}");
        }
    }
}

//! The body of a build: one archive with the Dockerfile and the secrets. For an engine that cannot
//! ask for files, it has the whole contexts too.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_base::files;
use isopod_dockerfile::IgnoreList;
use isopod_tar::{Entry, Kind, Writer};
use rustix::fs::FileType;
use tokio::sync::mpsc;

use super::inputs::{Inputs, Source};
use crate::container::Pieces;
use isopod_client::Payload;

/// The content type of such a body.
pub(super) const CONTENT_TYPE: &str = "application/x-isopod-build";

/// Begins to pack what is to be sent, on a thread.
pub(super) fn pack(inputs: &Inputs) -> Result<Payload> {
    let context = match &inputs.source {
        Source::Url(_) => return Ok(Payload::Empty),
        Source::Archive(head) => {
            let whole = io::Cursor::new(head.clone()).chain(io::stdin());
            return Ok(Payload::read_from(whole));
        }
        Source::Directory(directory) => Some(directory.clone()),
        Source::Nothing => None,
    };
    if let Some(name) = inputs.contexts.keys().find(|name| name.contains('/')) {
        anyhow::bail!("the context name {name:?} has a slash, which needs a newer engine");
    }
    let ignore = match &context {
        Some(directory) => ignore_list(directory, inputs.dockerfile.as_deref())?,
        None => IgnoreList::default(),
    };
    let (text, secrets) = (inputs.text.clone(), inputs.secrets.clone());
    let (contexts, dockerfile) = (inputs.contexts.clone(), inputs.dockerfile.clone());
    let (sender, receiver) = mpsc::channel(4);
    std::thread::spawn(move || {
        let mut packer = Packer { writer: Writer::new(Pieces::new(sender.clone())) };
        let packed = (|| {
            packer.file("dockerfile", text.as_deref(), 0o644)?;
            for (id, value) in &secrets {
                packer.file(&format!("secrets/{id}"), Some(value), 0o600)?;
            }
            if let Some(directory) = &context {
                let keep = dockerfile.as_deref();
                packer.tree(directory, "context", "", &ignore, keep)?;
            }
            for (name, directory) in &contexts {
                let ignore = ignore_list(directory, None).map_err(io::Error::other)?;
                packer.tree(directory, &format!("contexts/{name}"), "", &ignore, None)?;
            }
            packer.writer.finish().map(drop)
        })();
        if let Err(error) = packed {
            // The receiver is gone if the engine already refused.
            let _ = sender.blocking_send(Err(error));
        }
    });
    Ok(Payload::Stream(receiver))
}

/// Begins to pack the contents of a directory as they are, on a thread.
pub(crate) fn pack_directory(directory: PathBuf) -> Payload {
    let (sender, receiver) = mpsc::channel(4);
    std::thread::spawn(move || {
        let mut packer = Packer { writer: Writer::new(Pieces::new(sender.clone())) };
        let packed = packer.tree(&directory, "", "", &IgnoreList::default(), None);
        if let Err(error) = packed.and_then(|()| packer.writer.finish()) {
            // The receiver is gone if the engine already refused.
            let _ = sender.blocking_send(Err(error));
        }
    });
    Payload::Stream(receiver)
}

/// Packs what the engine needs to plan a build: the Dockerfile, its ignore files and the secrets.
pub(super) fn pack_definition(inputs: &Inputs) -> Result<Vec<u8>> {
    let mut packer = Packer { writer: Writer::new(Vec::new()) };
    packer.file("dockerfile", inputs.text.as_deref(), 0o644)?;
    for (id, value) in &inputs.secrets {
        packer.file(&format!("secrets/{id}"), Some(value), 0o600)?;
    }

    if let Source::Directory(directory) = &inputs.source {
        let own = inputs
            .dockerfile
            .iter()
            .flat_map(|name| [name.clone(), format!("{name}.dockerignore")]);
        for name in own.chain([".dockerignore".to_owned()]) {
            let path = directory.join(&name);
            if path.is_file() {
                let text =
                    std::fs::read(&path).with_context(|| format!("read {}", path.display()))?;
                packer.file(&format!("context/{name}"), Some(&text), 0o644)?;
            }
        }
    }
    Ok(packer.writer.finish()?)
}

/// The rules of `.dockerignore`; one of the Dockerfile's own goes before the context's.
pub(super) fn ignore_list(directory: &Path, dockerfile: Option<&str>) -> Result<IgnoreList> {
    let own = dockerfile.map(|file| directory.join(format!("{file}.dockerignore")));
    let path = own.filter(|path| path.is_file()).unwrap_or_else(|| directory.join(".dockerignore"));
    let text = files::read_text(&path)?.unwrap_or_default();
    IgnoreList::parse(&text).with_context(|| format!("read {}", path.display()))
}

struct Packer<W: Write> {
    writer: Writer<W>,
}

impl<W: Write> Packer<W> {
    fn file(&mut self, name: &str, content: Option<&[u8]>, mode: u32) -> io::Result<()> {
        let Some(content) = content else { return Ok(()) };
        let size = content.len() as u64;
        let entry = Entry { size, ..Entry::plain(name.as_bytes(), Kind::File, mode) };
        self.writer.copy(&entry, &mut &*content)
    }

    /// Packs what is in a directory; `keep` is a file that goes along in any case.
    fn tree(
        &mut self,
        directory: &Path,
        called: &str,
        prefix: &str,
        ignore: &IgnoreList,
        keep: Option<&str>,
    ) -> io::Result<()> {
        let at = |path: &Path| {
            let path = path.to_path_buf();
            move |error: io::Error| {
                io::Error::new(error.kind(), format!("{}: {error}", path.display()))
            }
        };
        let mut entries: Vec<_> =
            std::fs::read_dir(directory).and_then(Iterator::collect).map_err(at(directory))?;
        entries.sort_by_key(std::fs::DirEntry::file_name);
        for entry in entries {
            let name = entry.file_name();
            let path = format!("{prefix}{}", name.to_string_lossy());
            let kept = keep.is_some_and(|keep| keep == path)
                || path == ".dockerignore"
                || keep.is_some_and(|keep| path == format!("{keep}.dockerignore"));
            let above = keep.is_some_and(|keep| keep.starts_with(&format!("{path}/")));
            let excluded = ignore.excludes(&path) && !kept;
            let full = entry.path();
            let data = full.symlink_metadata().map_err(at(&full))?;
            let target = PathBuf::from(called).join(&name);
            if data.is_dir() {
                if excluded && !above && ignore.skips_all_below(&path) {
                    continue;
                }
                if !excluded {
                    self.entry(&full, &data, &target.join("")).map_err(at(&full))?;
                }
                let target = target.to_string_lossy().into_owned();
                self.tree(&full, &target, &format!("{path}/"), ignore, keep)?;
            } else if !excluded {
                self.entry(&full, &data, &target).map_err(at(&full))?;
            }
        }
        Ok(())
    }

    /// Appends one file of any type. It belongs to root, as everything in a context does.
    fn entry(&mut self, path: &Path, data: &std::fs::Metadata, target: &Path) -> io::Result<()> {
        let kind = match FileType::from_raw_mode(data.mode()) {
            FileType::RegularFile => Kind::File,
            FileType::Directory => Kind::Directory,
            FileType::Symlink => Kind::Symlink,
            FileType::Fifo => Kind::Fifo,
            FileType::CharacterDevice => Kind::Char,
            FileType::BlockDevice => Kind::Block,
            // An archive cannot hold a socket.
            FileType::Socket | FileType::Unknown => return Ok(()),
        };
        let mut entry = Entry::plain(target.as_os_str().as_bytes(), kind, data.mode() & 0o7777);
        entry.mtime = (data.mtime(), 0);

        if data.is_symlink() {
            entry.link = std::fs::read_link(path)?.into_os_string().into_vec();
        }
        if !data.is_file() {
            return self.writer.header(&entry);
        }

        // A file that grows meanwhile is cut; one that shrinks is an error.
        entry.size = data.len();
        let mut content = File::open(path)?.take(entry.size);
        self.writer.copy(&entry, &mut content)?;
        match content.limit() {
            0 => Ok(()),
            _ => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it shrank while it was read")),
        }
    }
}

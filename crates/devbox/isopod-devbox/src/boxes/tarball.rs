//! Reading and writing the tar archives of boxes. Disk images keep their holes in both directions.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::{Context, Result};
use isopod_archive::{Extractor, PackOptions, PackXattrs, Packer, Policy, Resolve, Root, path};
use isopod_tar::{Entry, Format, Kind, Limits, Piece, Reader, Writer};
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use crate::ui;

const COPY_BYTES: usize = 256 << 10;

/// Extracts the entries that `select` accepts, as the current user. No name or link leads out of
/// `directory`.
///
/// `select` sees each entry with a clean, relative path, and may change its mode.
pub(super) fn extract(
    input: impl Read,
    directory: &Path,
    mut select: impl FnMut(&mut Entry) -> Result<bool>,
) -> Result<()> {
    let root = Root::new(File::open(directory)?.into(), Resolve::InRoot);
    let mut extractor = Extractor::new(root, Policy { times: true, ..Policy::default() });
    let mut reader = Reader::new(input, &Limits::default());

    while let Some(mut entry) = reader.next_entry()? {
        if clean_names(&mut entry).is_none() {
            let name = String::from_utf8_lossy(&entry.path);
            ui::warn(&format!("==> box: Skipping {name:?}, whose path or target contains `..`."));
        } else if select(&mut entry)? {
            extractor.entry(&entry, &mut reader)?;
        }
    }

    extractor.finish().into_iter().next().map_or(Ok(()), |error| Err(error.into()))
}

/// Makes the path and a hard link's target relative. Returns `None` if either contains `..`.
fn clean_names(entry: &mut Entry) -> Option<()> {
    entry.path = path::clean(&entry.path)?;
    if entry.kind == Kind::HardLink {
        entry.link = path::clean(&entry.link)?;
    }
    Some(())
}

/// Writes a directory's files as a `.box` archive.
pub(crate) fn pack(directory: &Path, output: &Path) -> Result<()> {
    let file =
        File::create_new(output).with_context(|| format!("cannot create {}", output.display()))?;
    // Earlier versions of isopod read sparse files only in GNU's format.
    let mut writer = Writer::with_format(file, Format::Gnu);

    let mut append = |entry: Entry, file: Option<File>| match file {
        Some(file) => append_file(&mut writer, entry, &file),
        None => writer.header(&entry),
    };
    let options = PackOptions { xattrs: PackXattrs::None, ..PackOptions::default() };
    Packer::new(options, &mut append).contents(File::open(directory)?.into(), b"")?;

    Ok(writer.finish()?.sync_all()?)
}

/// Appends a regular file, without the zeros of its holes.
fn append_file(writer: &mut Writer<impl Write>, mut entry: Entry, file: &File) -> io::Result<()> {
    let pieces = data_pieces(file, entry.size)?;
    entry.stored = pieces.iter().map(|piece| piece.length).sum();
    entry.sparse = (entry.stored < entry.size).then(|| pieces.clone());
    writer.header(&entry)?;

    let mut buffer = vec![0; COPY_BYTES];
    for piece in pieces {
        let end = piece.offset + piece.length;
        for offset in (piece.offset..end).step_by(COPY_BYTES) {
            let chunk = &mut buffer[..(end - offset).min(COPY_BYTES as u64) as usize];
            file.read_exact_at(chunk, offset)?;
            writer.data(chunk)?;
        }
    }
    writer.end_data()
}

/// Returns the parts of a file that are not holes (`lseek(2)`).
fn data_pieces(file: &File, size: u64) -> io::Result<Vec<Piece>> {
    let mut pieces = Vec::new();
    let mut end = 0;
    while end < size {
        let offset = match seek(file, SeekFrom::Data(end)) {
            // The rest of the file is a hole.
            Err(Errno::NXIO) => break,
            found => found?,
        };
        end = seek(file, SeekFrom::Hole(offset))?;
        pieces.push(Piece { offset, length: end - offset });
    }
    Ok(pieces)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt;
    use std::process::Command;

    use super::*;

    #[test]
    fn holes_survive_packing_and_extraction_by_us_and_by_gnu_tar() {
        const SIZE: u64 = 16 << 20;
        let work = tempfile::tempdir().unwrap();
        let [source, ours, theirs] =
            ["source", "ours", "theirs"].map(|name| work.path().join(name));
        for directory in [&source, &ours, &theirs] {
            fs::create_dir(directory).unwrap();
        }
        // The image begins and ends with a hole.
        let image = File::create(source.join("box.img")).unwrap();
        image.set_len(SIZE).unwrap();
        image.write_all_at(&vec![1; COPY_BYTES + 1], 1 << 20).unwrap();
        image.write_all_at(b"data", 8 << 20).unwrap();
        fs::write(source.join("empty"), "").unwrap();
        fs::write(source.join("metadata.json"), "{}").unwrap();

        let archive = work.path().join("x.box");
        pack(&source, &archive).unwrap();
        extract(File::open(&archive).unwrap(), &ours, |_| Ok(true)).unwrap();
        let status = Command::new("tar").arg("-xf").arg(&archive).current_dir(&theirs).status();
        assert!(status.unwrap().success());

        assert!(fs::metadata(&archive).unwrap().len() < SIZE / 4);
        assert!(fs::metadata(ours.join("box.img")).unwrap().blocks() * 512 < SIZE / 4);
        for name in ["box.img", "empty", "metadata.json"] {
            let read = |directory: &Path| fs::read(directory.join(name)).unwrap();
            assert!(read(&ours) == read(&source) && read(&theirs) == read(&source), "{name}");
        }
    }

    #[test]
    fn no_name_or_link_leads_out_of_the_directory() {
        let work = tempfile::tempdir().unwrap();
        let inside = work.path().join("inside");
        fs::create_dir(&inside).unwrap();
        fs::write(work.path().join("secret"), "").unwrap();

        let file = |path: &str| Entry::plain(path.as_bytes(), Kind::File, 0o644);
        let link = |path, kind, target: &str| Entry { kind, link: target.into(), ..file(path) };
        let mut writer = Writer::new(Vec::new());
        for entry in [
            file("../climbed"),
            file("/absolute"),
            link("hard", Kind::HardLink, "../secret"),
            link("up", Kind::Symlink, ".."),
            file("up/linked"),
        ] {
            writer.header(&entry).unwrap();
        }

        extract(&writer.finish().unwrap()[..], &inside, |_| Ok(true)).unwrap();

        let children = crate::host::children;
        assert_eq!(children(work.path()), [inside.clone(), work.path().join("secret")]);
        assert_eq!(children(&inside), ["absolute", "linked", "up"].map(|name| inside.join(name)));
    }
}

//! Building a box from a root file system and a kernel, without root.

use std::fmt::Write;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use isopod_tar::Kind;
use rustix::fs::FileType;
use serde_json::json;
use tempfile::TempDir;

use crate::host;

/// Stages a box. `source` is a tar archive, a directory with a Dockerfile, or an image's name.
pub(crate) fn build(
    source: &str,
    kernel: &Path,
    initrd: Option<&Path>,
    size_bytes: u64,
) -> Result<TempDir> {
    let work = super::staging()?;
    let staged = super::staging()?;
    for (name, file) in [("kernel", Some(kernel)), ("initrd", initrd)] {
        if let Some(file) = file {
            fs::copy(file, staged.path().join(name))
                .with_context(|| format!("cannot read {}", file.display()))?;
        }
    }

    let [exported, tree, script, disk] =
        ["root.tar", "tree", "script", "disk"].map(|name| work.path().join(name));
    let archive = if Path::new(source).is_file() {
        Path::new(source)
    } else {
        export(source, &exported).map(|()| exported.as_path())?
    };

    // mke2fs copies the tree with this user as its owner, so debugfs then corrects the image.
    fs::write(&script, extract(archive, &tree)?)?;
    File::create(&disk)?.set_len(size_bytes)?;
    host::output(
        e2fsprogs("mke2fs")
            .args(["-q", "-t", "ext4", "-E", "root_owner=0:0", "-d"])
            .args([&tree, &disk]),
    )?;
    host::output(e2fsprogs("debugfs").args(["-w", "-f"]).args([&script, &disk]))?;

    host::output(
        Command::new("qemu-img")
            .args(["convert", "-f", "raw", "-O", "qcow2"])
            .arg(&disk)
            .arg(staged.path().join("box.img")),
    )?;

    let size_gib = size_bytes.div_ceil(1 << 30);
    let metadata = json!({ "provider": "libvirt", "format": "qcow2", "virtual_size": size_gib });
    fs::write(staged.path().join("metadata.json"), metadata.to_string())?;
    Ok(staged)
}

/// Exports an image's root file system through a temporary container. A directory is built first.
fn export(source: &str, archive: &Path) -> Result<()> {
    let image = if Path::new(source).is_dir() {
        host::output(host::isopod()?.args(["build", "--quiet", source]))?
    } else {
        source.to_owned()
    };

    let container = host::output(host::isopod()?.args(["create", &image, "true"]))?;
    let exported =
        host::output(host::isopod()?.args(["export", "--output"]).arg(archive).arg(&container));
    host::output(host::isopod()?.args(["rm", &container])).and(exported).map(drop)
}

/// Unpacks files as the current user, and returns a debugfs script that restores owners and modes.
fn extract(archive: &Path, tree: &Path) -> Result<String> {
    fs::create_dir(tree)?;
    let mut script = String::new();

    super::tarball::extract(super::archive::decompress(archive)?, tree, |entry| {
        // The kernel supplies device nodes, and an engine's marker makes init systems misbehave.
        let is_node = matches!(entry.kind, Kind::Char | Kind::Block | Kind::Fifo);
        if is_node || entry.path == b".dockerenv" {
            return Ok(false);
        }

        // The script has one command on each line.
        let path = String::from_utf8_lossy(&entry.path);
        ensure!(!path.contains('\n'), "the file name {path:?} holds a line break");
        let quoted = format!("\"/{}\"", path.replace('"', "\"\""));
        writeln!(script, "sif {quoted} uid {}\nsif {quoted} gid {}", entry.uid, entry.gid)?;

        let file_type = match entry.kind {
            Kind::Directory => FileType::Directory,
            Kind::File => FileType::RegularFile,
            _ => return Ok(true),
        };
        writeln!(script, "sif {quoted} mode 0{:o}", file_type.as_raw_mode() | entry.mode)?;

        // mke2fs runs as this user, and must be able to read every file.
        entry.mode = 0o700;
        Ok(true)
    })?;
    Ok(script)
}

/// Finds a program in sbin, which is not on an ordinary user's `PATH`.
fn e2fsprogs(name: &str) -> Command {
    let in_sbin = Path::new("/sbin").join(name);
    Command::new(if in_sbin.exists() { in_sbin } else { name.into() })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use isopod_tar::{Entry, Writer};

    use super::*;

    #[test]
    fn owners_and_modes_go_into_the_script_and_not_onto_the_host() {
        let mut writer = Writer::new(Vec::new());
        for entry in [
            Entry::plain(b"./", Kind::Directory, 0o755),
            Entry { uid: 7, gid: 8, ..Entry::plain(b"./su", Kind::File, 0o4111) },
            Entry::plain(b"./.dockerenv", Kind::File, 0o644),
            Entry::plain(b"./null", Kind::Char, 0o666),
        ] {
            writer.header(&entry).unwrap();
        }
        let work = tempfile::tempdir().unwrap();
        let [archive, tree] = ["root.tar", "tree"].map(|name| work.path().join(name));
        fs::write(&archive, writer.finish().unwrap()).unwrap();

        let script = extract(&archive, &tree).unwrap();

        let expected = [
            r#"sif "/" uid 0"#,
            r#"sif "/" gid 0"#,
            r#"sif "/" mode 040755"#,
            r#"sif "/su" uid 7"#,
            r#"sif "/su" gid 8"#,
            r#"sif "/su" mode 0104111"#,
        ];
        assert_eq!(Vec::from_iter(script.lines()), expected);
        assert_eq!(host::children(&tree), [tree.join("su")]);
        assert_eq!(fs::metadata(tree.join("su")).unwrap().mode() & 0o7777, 0o700);
    }
}

//! Container images in a release, and the unit that loads them into the engine.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use isopod_assemble::Cache;
use isopod_base::Digest;
use isopod_boot_image::{Node, Tree};

const ARCHIVES: &str = "usr/share/isopod/images";
/// Holds one empty file, named by the digest of the archives that were loaded last.
const LOADED: &str = "/var/lib/isopod-host/images";
const COMPOSE_FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];

/// Adds an archive for each source. A host loads them once, and again after an update or a
/// rollback that changes them.
pub(crate) fn add_images(root: &mut Tree, sources: &[String], cache: &Cache) -> Result<()> {
    if sources.is_empty() {
        return Ok(());
    }
    let mut commands = String::new();
    for source in sources {
        let archive = archive(source, cache).with_context(|| format!("--image {source}"))?;
        let path = format!("{ARCHIVES}/{}.tar", Digest::sha256(&archive).hex());
        commands += &format!("ExecStart=/usr/bin/isopod load --input /{path}\n");
        root.insert(path, Node::file(archive, 0o644))?;
    }
    let stamp = format!("{LOADED}/{}", Digest::sha256(commands.as_bytes()).hex());
    let unit = format!(
        "[Unit]\nDescription=Container images of the release\nWants=docker.service\n\
         After=docker.service\nConditionPathExists=!{stamp}\n[Service]\nType=oneshot\n\
         ExecStartPre=/bin/sh -c 'rm -rf {LOADED} && mkdir {LOADED}'\n{commands}\
         ExecStart=/bin/touch {stamp}\n[Install]\nWantedBy=multi-user.target\n"
    );
    let preset = Node::file("enable isopod-images.service\n", 0o644);
    root.insert("usr/lib/systemd/system-preset/90-isopod-images.preset", preset)?;
    Ok(root.insert("usr/lib/systemd/system/isopod-images.service", Node::file(unit, 0o644))?)
}

/// Returns a source's images in the format of `isopod save`.
fn archive(source: &str, cache: &Cache) -> Result<Vec<u8>> {
    let path = Path::new(source);
    if path.is_file() {
        let archive = std::fs::read(path)?;
        // A wrong file must fail here, and not on every host.
        let scratch = tempfile::tempdir()?;
        Cache::new(scratch.path()).import(archive.as_slice())?;
        return Ok(archive);
    }
    if !path.is_dir() {
        let is_path = source.starts_with(['.', '/']) || source.ends_with(".tar");
        ensure!(!is_path, "no such file or directory");
        return Ok(cache.export(source)?);
    }
    let names = build(&path.canonicalize()?)?;
    isopod(path, &["save"].into_iter().chain(names.split_whitespace()).collect::<Vec<_>>())
}

/// Builds a directory's images on the engine, and returns their names.
fn build(directory: &Path) -> Result<String> {
    if COMPOSE_FILES.iter().any(|name| directory.join(name).exists()) {
        isopod(directory, &["compose", "build"])?;
        isopod(directory, &["compose", "pull", "--ignore-buildable", "--policy=missing"])?;
        return Ok(String::from_utf8(isopod(directory, &["compose", "config", "--images"])?)?);
    }
    ensure!(directory.join("Dockerfile").exists(), "it has no compose file or Dockerfile");
    let name = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
    isopod(directory, &["build", "--tag", &name, "."])?;
    Ok(format!("{name}:latest"))
}

/// Runs this program in a directory, and returns its standard output.
fn isopod(directory: &Path, arguments: &[&str]) -> Result<Vec<u8>> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg0("isopod").args(arguments).current_dir(directory);
    let output = command.stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "isopod {} failed", arguments.join(" "));
    Ok(output.stdout)
}

//! Converts Debian packages, with the libraries that they need, into a repository.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{Command, Stdio};

use isopod_apk_db::Error;
use isopod_apk_format::{Control, PackageInfo, SigningKey};

use crate::deb::{Deb, apk_version};
use crate::tree::Tree;
use crate::{package, repository, say};

const DOCUMENTATION: [&[u8]; 4] =
    [b"usr/share/doc/", b"usr/share/info/", b"usr/share/lintian/", b"usr/share/man/"];

/// Options of a conversion.
pub(crate) struct Conversion<'a> {
    pub(crate) repository: &'a Path,
    pub(crate) keys: &'a [SigningKey],
    /// Download dependencies with apt.
    pub(crate) download: bool,
    /// Follow every dependency, not only libraries and parts of the same program.
    pub(crate) all_depends: bool,
    pub(crate) keep_documentation: bool,
}

impl Conversion<'_> {
    /// Converts `.deb` files and named packages, and indexes the repository.
    pub(crate) fn run(&self, operands: &[String]) -> Result<(), Error> {
        let mut debs = BTreeMap::new();
        for operand in operands {
            let deb = if operand.ends_with(".deb") {
                read(Path::new(operand))?
            } else {
                download(operand)?
            };
            debs.insert(deb.field("Package").to_owned(), deb);
        }
        if self.download {
            self.add_dependencies(&mut debs)?;
        }
        let arches = debs.values().map(|deb| deb.field("Architecture")).find(|arch| *arch != "all");
        let arch = arches.map_or(isopod_apk_format::host_arch(), crate::apk_arch).to_owned();
        let directory = self.repository.join(&arch);
        std::fs::create_dir_all(&directory).map_err(Error::io(directory.display()))?;
        let mut known: BTreeSet<_> =
            repository::packages(&directory)?.iter().map(|info| info.name.to_string()).collect();
        known.extend(debs.keys().cloned());
        for deb in debs.into_values() {
            self.convert(deb, &arch, &known, &directory)?;
        }
        say(format!(
            "{}: {} packages",
            directory.display(),
            repository::write_index(&directory, self.keys)?
        ));
        Ok(())
    }

    fn add_dependencies(&self, debs: &mut BTreeMap<String, Deb>) -> Result<(), Error> {
        let mut pending: Vec<String> = debs.keys().cloned().collect();
        while let Some(name) = pending.pop() {
            let source = debs[&name].source().to_owned();
            for mut alternatives in dependencies(&debs[&name]) {
                let is_part = |other: &str| {
                    [&source, &name].iter().any(|stem| other.starts_with(stem.as_str()))
                };
                let is_present = alternatives.iter().any(|other| debs.contains_key(other));
                alternatives.retain(|other| {
                    self.all_depends
                        || other.starts_with("lib")
                        || other.starts_with("zlib")
                        || is_part(other)
                });
                if is_present || alternatives.is_empty() {
                    continue;
                }
                // A virtual package cannot be downloaded, but a network failure must not go unnoticed.
                match alternatives.iter().find(|other| is_real(other)) {
                    Some(other) => {
                        debs.insert(other.clone(), download(other)?);
                        pending.push(other.clone());
                    }
                    None => say(format!(
                        "{name}: leaving out the virtual dependency {}",
                        alternatives.join(" | ")
                    )),
                }
            }
        }
        Ok(())
    }

    fn convert(
        &self,
        mut deb: Deb,
        arch: &str,
        known: &BTreeSet<String>,
        directory: &Path,
    ) -> Result<(), Error> {
        let build_time =
            deb.tree.0.values().map(|node| node.entry.mtime.0.max(0) as u64).max().unwrap_or(0);
        if !self.keep_documentation {
            remove_documentation(&mut deb.tree).map_err(Error::Refused)?;
        }
        let version = apk_version(deb.field("Version"));
        let depends = dependencies(&deb)
            .into_iter()
            .filter_map(|alternatives| alternatives.into_iter().find(|name| known.contains(name)));

        // A library built for glibc must not satisfy one of Alpine's programs. Only glibc's own have
        // names that no such program needs.
        let package::Derived { commands: mut provides, libraries, .. } =
            package::derive(&deb.tree, &version);
        if deb.field("Package") == "libc6" {
            provides.extend(libraries);
        }

        let info = PackageInfo {
            name: deb.field("Package").into(),
            description: deb.field("Description").into(),
            arch: arch.into(),
            origin: deb.source().into(),
            maintainer: deb.field("Maintainer").into(),
            url: deb.field("Homepage").into(),
            build_time,
            depends: package::list(depends),
            provides: package::list(provides),
            replaces: package::list(deb.relations("Replaces").into_iter().flatten()),
            version: version.into(),
            ..PackageInfo::default()
        };
        say(format!("Converting {} {} to {info}.apk", info.name, deb.field("Version")));
        package::write(directory, Control { info, ..Control::default() }, &deb.tree, self.keys)
    }
}

/// Removes documentation, except for the copyright notices.
fn remove_documentation(tree: &mut Tree) -> Result<(), String> {
    let is_documentation =
        |path: &[u8]| DOCUMENTATION.iter().any(|prefix| path.starts_with(prefix));
    let removed: Vec<_> = tree.0.extract_if(.., |path, _| is_documentation(path)).collect();
    // Inserting them again restores their directories, which apk-tools insists on.
    let mut notices = removed.into_iter().filter(|(path, _)| path.ends_with(b"/copyright"));
    notices.try_for_each(|(_, node)| tree.insert(node.entry, node.data.to_vec()))
}

fn dependencies(deb: &Deb) -> Vec<Vec<String>> {
    [deb.relations("Pre-Depends"), deb.relations("Depends")].concat()
}

fn read(path: &Path) -> Result<Deb, Error> {
    let bytes = std::fs::read(path).map_err(Error::io(path.display()))?;
    Deb::parse(&bytes).map_err(|reason| Error::Refused(format!("{}: {reason}", path.display())))
}

fn is_real(name: &str) -> bool {
    Command::new("apt-cache")
        .args(["show", "--", name])
        .output()
        .is_ok_and(|output| output.stdout.starts_with(b"Package:"))
}

/// Downloads a package with the host's apt, which verifies it.
fn download(name: &str) -> Result<Deb, Error> {
    let directory = tempfile::tempdir().map_err(Error::io("create a temporary directory"))?;
    let mut command = Command::new("apt-get");
    command
        .args(["-qq", "download", "--", name])
        .current_dir(directory.path())
        .stdin(Stdio::null());
    let output = command.output().map_err(Error::io(format!("run apt-get to download {name}")))?;
    match std::fs::read_dir(directory.path()).ok().and_then(|mut files| files.next()?.ok()) {
        Some(file) if output.status.success() => read(&file.path()),
        _ => Err(Error::Refused(format!(
            "apt-get download {name}: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        ))),
    }
}

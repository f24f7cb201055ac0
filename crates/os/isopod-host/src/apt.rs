//! Downloads Debian's packages with the build machine's apt, which checks their signatures.
//!
//! It uses that machine's sources and keys, but lists of its own, so it needs no root and changes
//! nothing there.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use isopod_assemble::DebianPackage;

/// The contents of a `.deb`.
pub(crate) struct Deb {
    pub(crate) package: DebianPackage,
    pub(crate) bytes: Vec<u8>,
}

impl Deb {
    fn read(path: &Path) -> Result<Self> {
        let bytes = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let package =
            DebianPackage::describe(&bytes).with_context(|| path.display().to_string())?;
        Ok(Self { package, bytes })
    }
}

/// Tests whether a flag's value is a file, and not the name of a package. A bare name that cannot
/// be examined counts as a package, and apt reports it if there is none.
pub(crate) fn is_file(source: &str) -> bool {
    source.ends_with(".deb") || source.contains('/') || Path::new(source).is_file()
}

pub(crate) struct Apt {
    /// The directory of the package lists.
    state: PathBuf,
    is_updated: bool,
}

impl Apt {
    pub(crate) fn new(state: PathBuf) -> Self {
        Self { state, is_updated: false }
    }

    /// Reads `source` if it is a file, and otherwise downloads the newest package of that name.
    pub(crate) fn get(&mut self, source: &str) -> Result<Deb> {
        if is_file(source) {
            return Deb::read(Path::new(source));
        }
        let mut debs = self.download(&["download"], &[source])?;
        debs.pop().with_context(|| format!("apt has downloaded nothing for {source}"))
    }

    /// Returns a file that `package` installs at one of `paths`. It prefers this machine's copy. If
    /// that is missing or cannot be examined, it downloads the package, which serves as well.
    pub(crate) fn get_file(
        &mut self,
        package: &str,
        paths: &[impl AsRef<Path>],
    ) -> Result<Vec<u8>> {
        let mut paths = paths.iter().map(AsRef::<Path>::as_ref);
        if let Some(path) = paths.clone().find(|path| path.exists()) {
            return fs::read(path).with_context(|| format!("cannot read {}", path.display()));
        }

        let deb = self
            .get(package)
            .with_context(|| format!("install {package}, since apt cannot download it"))?;
        let files = DebianPackage::files(&deb.bytes)?;
        let file = paths.find_map(|path| files.read(path.as_os_str().as_encoded_bytes()));
        file.map(<[u8]>::to_vec)
            .with_context(|| format!("{package} has no file for this processor"))
    }

    /// Like [`Self::get`], and follows a metapackage such as `linux-image-cloud-amd64`.
    pub(crate) fn get_kernel(&mut self, source: &str) -> Result<Deb> {
        if is_file(source) {
            return self.get(source);
        }
        self.update()?;
        let relations = run(self.command("apt-cache").args(["depends", "--", source]))?;
        let mut needs = relations.lines().filter_map(|line| line.trim().strip_prefix("Depends: "));
        self.get(needs.find(|name| name.starts_with("linux-image-")).unwrap_or(source))
    }

    /// Returns the newest packages of these names, and all that they depend on except by way of
    /// the `needless` ones.
    pub(crate) fn get_with_dependencies(
        &mut self,
        names: &[&str],
        needless: &[&str],
    ) -> Result<Vec<Deb>> {
        if names.is_empty() {
            return Ok(Vec::new());
        }

        // This status file makes apt believe that the needless packages are installed, in a version
        // that satisfies every dependency.
        let mut status = tempfile::NamedTempFile::new()?;
        for name in needless.iter().filter(|name| !names.contains(name)) {
            writeln!(status, "Package: {name}\nStatus: install ok installed\nVersion: 999:0")?;
            writeln!(status, "Architecture: all\nMulti-Arch: allowed\n")?;
        }
        let option = format!("-oDir::State::Status={}", status.path().display());
        let install = ["install", "--download-only", "--yes", "--no-install-recommends", &option];
        self.download(&install, names)
    }

    fn download(&mut self, arguments: &[&str], names: &[&str]) -> Result<Vec<Deb>> {
        self.update()?;
        let directory = tempfile::tempdir()?;
        let mut command = self.command("apt-get");
        command.arg("-o").arg(format!("Dir::Cache::Archives={}", directory.path().display()));
        run(command.args(arguments).arg("--").args(names).current_dir(&directory))?;

        let files = fs::read_dir(&directory)?.map(|file| Ok(file?.path()));
        let mut files = files.collect::<Result<Vec<_>>>()?;
        files.retain(|path| path.extension().is_some_and(|extension| extension == "deb"));
        files.sort();
        files.iter().map(|path| Deb::read(path)).collect()
    }

    /// Fetches the lists once. With stale lists, an unpatched package would pass for the newest.
    fn update(&mut self) -> Result<()> {
        if !self.is_updated {
            fs::create_dir_all(self.state.join("partial"))?;
            self.state = self.state.canonicalize()?;
            run(self.command("apt-get").args(["update", "--error-on=any"]))?;
            self.is_updated = true;
        }
        Ok(())
    }

    fn command(&self, program: &str) -> Command {
        let lists = format!("Dir::State::Lists={}", self.state.display());
        let mut command = Command::new(program);
        // With no package counted as installed, apt downloads every dependency.
        for option in [
            &lists,
            "Dir::State::Status=/dev/null",
            "Dir::Cache::pkgcache=",
            "Dir::Cache::srcpkgcache=",
            "Debug::NoLocking=true",
        ] {
            command.args(["-o", option]);
        }
        command.env("LC_ALL", "C");
        command
    }
}

fn run(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.stdin(Stdio::null()).output();
    let output =
        output.with_context(|| format!("cannot run {program}: name .deb files instead"))?;
    ensure!(
        output.status.success(),
        "{program}: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

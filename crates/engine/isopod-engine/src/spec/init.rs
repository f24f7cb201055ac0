//! The init of `--init`: a copy of isopod's own program, mounted into the container.
//!
//! A dynamically linked isopod, as from a machine without `libc.a`, cannot count on the image's C
//! library. The host's loader and libraries are then mounted beside it, and the loader runs it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::SpecService;
use crate::directory::remove_tree;
use crate::error::{Error, Result};

/// The path of the init in a container.
pub(crate) const INIT_PATH: &str = "/sbin/docker-init";

/// The directory in a container for the loader and libraries of a dynamically linked init.
pub(crate) const INIT_LIBRARIES: &str = "/sbin/docker-init.d";

/// File name of the loader's copy, and so the name of process 1.
const LOADER: &str = "docker-init";

/// The files of the init on the host.
#[derive(Debug)]
pub(super) struct Init {
    program: PathBuf,
    libraries: Option<PathBuf>,
}

impl Init {
    /// Copies the files into the data root, unless they are there.
    pub(super) fn prepare(specs: &SpecService) -> Result<Self> {
        let program = specs.launcher.init_program(&specs.config.data_root)?;
        let libraries = libraries_of(&program)
            .map_err(Error::io(format_args!("collect the libraries of {}", program.display())))?;
        Ok(Self { program, libraries })
    }

    /// Returns the sources and destinations of its bind mounts.
    pub(super) fn binds(&self) -> impl Iterator<Item = (&Path, &'static str)> {
        let libraries = self.libraries.as_deref().map(|path| (path, INIT_LIBRARIES));
        std::iter::once((self.program.as_path(), INIT_PATH)).chain(libraries)
    }

    /// Makes the command line `args` run under the init.
    pub(super) fn wrap(&self, args: &mut Vec<String>, env: &mut Vec<String>) {
        let mut prefix = vec![INIT_PATH.to_owned(), "container-init".to_owned()];
        if self.libraries.is_some() {
            let loader = format!("{INIT_LIBRARIES}/{LOADER}");
            prefix.splice(..0, [loader, "--library-path".into(), INIT_LIBRARIES.into()]);
            // `LD_PRELOAD` and its kin are meant for the image's loader, not for ours.
            for variable in env.extract_if(.., |variable| variable.starts_with("LD_")) {
                prefix.extend(["--env".to_owned(), variable]);
            }
        }
        prefix.push("--".to_owned());
        args.splice(..0, prefix);
    }
}

/// Returns the directory with the loader and libraries of `program`; `None` if it is static.
fn libraries_of(program: &Path) -> io::Result<Option<PathBuf>> {
    let directory = program.with_added_extension("d");
    if directory.try_exists()? {
        return Ok(Some(directory));
    }
    let Some(loader) = interpreter(&File::open(program)?)? else { return Ok(None) };
    let listed =
        Command::new(&loader).arg("--list").arg(program).env_remove("LD_PRELOAD").output()?;
    if !listed.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&listed.stderr).trim().to_owned()));
    }

    // The directory gets its name only when it is complete.
    let temporary = program.with_file_name(format!(".{}", isopod_base::id::full()));
    fs::create_dir(&temporary)?;
    let listed = String::from_utf8_lossy(&listed.stdout);
    let files = libraries_in(&listed).chain([(LOADER, loader.as_str())]);
    let installed = copy_files(files, &temporary).and_then(|()| fs::rename(&temporary, &directory));
    if let Err(error) = installed {
        remove_tree(&temporary);
        // Another start may have been faster. If that cannot be confirmed, the failure stands.
        if !directory.exists() {
            return Err(error);
        }
    }
    Ok(Some(directory))
}

/// Copies files, given by name and source path, into `directory`, and lets every user run them.
fn copy_files<'a>(
    files: impl Iterator<Item = (&'a str, &'a str)>,
    directory: &Path,
) -> io::Result<()> {
    for (name, source) in files {
        let copy = directory.join(name);
        fs::copy(source, &copy)?;
        fs::set_permissions(&copy, fs::Permissions::from_mode(0o555))?;
        File::open(&copy)?.sync_all()?;
    }
    fs::set_permissions(directory, fs::Permissions::from_mode(0o755))
}

/// Parses the loader's lines of the form `NAME => PATH (ADDRESS)`.
fn libraries_in(listed: &str) -> impl Iterator<Item = (&str, &str)> {
    listed.lines().filter_map(|line| {
        let (name, rest) = line.trim().split_once(" => ")?;
        (!name.contains('/')).then_some((name, rest.rsplit_once(" (")?.0))
    })
}

/// Reads `PT_INTERP` of a 64-bit program of this machine (`elf(5)`).
fn interpreter(file: &File) -> io::Result<Option<String>> {
    const PT_INTERP: u32 = 3;
    const PATH_MAX: u64 = 4096;
    // The offsets of the fields of `Elf64_Ehdr` and `Elf64_Phdr`.
    const E_PHOFF: u64 = 0x20;
    const E_PHENTSIZE: u64 = 0x36;
    const E_PHNUM: u64 = 0x38;
    const P_OFFSET: u64 = 0x08;
    const P_FILESZ: u64 = 0x20;

    fn field<const N: usize>(file: &File, offset: u64) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        file.read_exact_at(&mut bytes, offset).map(|()| bytes)
    }

    let table = u64::from_ne_bytes(field(file, E_PHOFF)?);
    let entry_size = u64::from(u16::from_ne_bytes(field(file, E_PHENTSIZE)?));
    let entries = u64::from(u16::from_ne_bytes(field(file, E_PHNUM)?));
    for entry in (0..entries).map(|index| table + index * entry_size) {
        if u32::from_ne_bytes(field(file, entry)?) == PT_INTERP {
            let offset = u64::from_ne_bytes(field(file, entry + P_OFFSET)?);
            let size = u64::from_ne_bytes(field(file, entry + P_FILESZ)?).min(PATH_MAX);
            let mut path = vec![0; size as usize];
            file.read_exact_at(&mut path, offset)?;
            return Ok(Some(String::from_utf8_lossy(&path).trim_end_matches('\0').to_owned()));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dynamic_program_runs_with_the_collected_libraries_alone() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let program = directory.path().join("0.1.0-echo");
        fs::copy("/bin/echo", &program).expect("copies");
        let libraries = libraries_of(&program).expect("collects").expect("echo is dynamic");
        let mut loader = Command::new(libraries.join(LOADER));
        loader.arg("--library-path").arg(&libraries).arg("--list").arg(&program);
        let listed = String::from_utf8(loader.output().expect("runs").stdout).expect("text");
        let found: Vec<_> = libraries_in(&listed).collect();
        assert!(found.iter().any(|(name, _)| name.starts_with("libc.so")), "{listed}");
        assert!(found.iter().all(|(_, path)| Path::new(path).starts_with(&libraries)), "{listed}");
    }

    #[test]
    fn loader_variables_bypass_a_dynamic_init() {
        let wrapped = |libraries: Option<&str>| {
            let init = Init { program: "/p".into(), libraries: libraries.map(PathBuf::from) };
            let mut args = vec!["app".to_owned()];
            let mut env = vec!["A=1".to_owned(), "LD_PRELOAD=/x.so".to_owned()];
            init.wrap(&mut args, &mut env);
            format!("{} {}", env.join(" "), args.join(" "))
        };
        assert_eq!(wrapped(None), "A=1 LD_PRELOAD=/x.so /sbin/docker-init container-init -- app");
        assert_eq!(
            wrapped(Some("/p.d")),
            "A=1 /sbin/docker-init.d/docker-init --library-path /sbin/docker-init.d \
             /sbin/docker-init container-init --env LD_PRELOAD=/x.so -- app"
        );
    }
}

//! Builds Alpine packages from melange recipes and from Debian packages, and OCI images from
//! packages: `isopod package` and `isopod image build`. All outputs are reproducible.
//!
//! ```
//! assert_eq!(isopod_package_build::package_main(vec!["package".into(), "--help".into()]), 0);
//! ```

mod alpine;
mod base;
mod baselayout;
mod commands;
pub mod deb;
pub mod elf;
mod from_deb;
mod image;
mod package;
mod recipe;
mod repository;
mod tree;

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

use isopod_apk_db::{Error, Level, Reporter};
use isopod_command::{Program, Request};

/// Architectures by their names in apk, in OCI and in Debian.
const ARCHES: [(&str, &str, &str); 9] = [
    ("x86_64", "amd64", "amd64"),
    ("aarch64", "arm64", "arm64"),
    ("x86", "386", "i386"),
    ("armv7", "arm/v7", "armhf"),
    ("armhf", "arm/v6", "armel"),
    ("ppc64le", "ppc64le", "ppc64el"),
    ("riscv64", "riscv64", "riscv64"),
    ("s390x", "s390x", "s390x"),
    ("loongarch64", "loong64", "loong64"),
];

/// Runs `isopod package`; the first argument is the word `package`.
#[must_use]
pub fn package_main(arguments: Vec<OsString>) -> i32 {
    run(
        Program::new("isopod package", "Build Alpine packages, repositories and the base image"),
        &commands::PACKAGE,
        &arguments[1..],
    )
}

/// Runs `isopod image build`; the first argument is the word `build`.
#[must_use]
pub fn image_main(arguments: Vec<OsString>) -> i32 {
    run(Program::new("isopod image", "Build images from packages"), &commands::IMAGE, &arguments)
}

/// Returns whether the arguments of `image build` name a YAML file rather than a build context.
#[must_use]
pub fn names_image_file(arguments: &[OsString]) -> bool {
    let is_yaml = |word: &OsString| {
        Path::new(word)
            .extension()
            .is_some_and(|extension| extension == "yaml" || extension == "yml")
    };
    // With `--file`, a YAML file is a Dockerfile for another front end.
    let is_docker_flag = |word: &OsString| {
        ["-f", "--file", "--secret", "--build-arg"]
            .iter()
            .any(|flag| word.as_encoded_bytes().starts_with(flag.as_bytes()))
    };
    arguments.iter().any(|word| is_yaml(word) && !Path::new(word).is_dir())
        && !arguments.iter().any(is_docker_flag)
}

fn run(program: Program, commands: &[commands::Command], arguments: &[OsString]) -> i32 {
    let program =
        Program { commands: commands.iter().map(commands::Command::spec).collect(), ..program };
    let words: Vec<_> = arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    match program.select(&words) {
        Ok(Request::Command { index, flags }) => (commands[index].run)((), flags).map_or_else(
            |error| {
                say(format!("{}: {error}", program.name));
                1
            },
            |()| 0,
        ),
        Ok(Request::Part { part, arguments }) => (part.main)(arguments),
        Err(reply) => reply.print(),
    }
}

/// Prints the messages of the package database.
struct Terminal;

impl Reporter for Terminal {
    fn report(&self, level: Level, text: &str) {
        if level != Level::Debug {
            say(text);
        }
    }
}

/// Prints a line of progress.
fn say(text: impl std::fmt::Display) {
    // A closed stderr must not fail the build.
    let _ = writeln!(std::io::stderr(), "{text}");
}

/// Returns apk's name for an architecture that apk, OCI or Debian names so.
fn apk_arch(name: &str) -> &str {
    let by_own_name = ARCHES.iter().find(|(apk, ..)| *apk == name);
    by_own_name
        .or(ARCHES.iter().find(|(_, oci, debian)| [*oci, *debian].contains(&name)))
        .map_or(name, |(apk, ..)| apk)
}

fn read_yaml<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T, Error> {
    let text = isopod_base::text::read(path).map_err(Error::io(path.display()))?;
    isopod_yaml::from_str(&text)
        .map_err(|error| Error::Refused(format!("{}: {error}", path.display())))
}

/// Replaces a file atomically, and creates its directory if that is missing.
fn write_file(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    let write = || {
        let path = std::path::absolute(path)?;
        if path.exists() && !path.is_file() {
            return std::fs::write(&path, bytes);
        }
        let directory = path.parent().unwrap_or(&path);
        std::fs::create_dir_all(directory)?;
        isopod_apk_db::Directory::open(directory)?.replace(
            &path.file_name().unwrap_or_default().to_string_lossy(),
            bytes,
            true,
        )
    };
    write().map_err(Error::io(path.display()))
}

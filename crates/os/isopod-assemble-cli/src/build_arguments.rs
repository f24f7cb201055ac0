//! The `buildArgs` of a package whose values LinuxKit computes, as its `docs/packages.md` describes.

use std::path::{Path, PathBuf};

use isopod_assemble::Error;
use isopod_base::files::FileError;
use isopod_base::wildcard::{Flags, fnmatch};

use crate::package::{ImageName, name_of};

/// Returns the `NAME=VALUE` pairs that one stands for. Paths in it start at `directory`.
pub(crate) fn expand(argument: &str, directory: &Path) -> Result<Vec<String>, Error> {
    let invalid = |why: &str| Error::Input(format!("the build argument {argument} {why}"));
    let computed =
        argument.split_once('=').and_then(|(key, value)| Some((key, value.strip_prefix("@lkt:")?)));
    let Some((key, request)) = computed else { return Ok(vec![argument.into()]) };

    match request.split_once(':') {
        Some(("pkg", path)) => Ok(vec![format!("{key}={}", name_of(&directory.join(path))?)]),
        Some(("pkgs", _)) if !key.contains('%') => {
            Err(invalid("needs a % in its name, which stands for each package's"))
        }
        Some(("pkgs", pattern)) => {
            let mut arguments = Vec::new();
            for package in directories(directory, pattern.as_ref())? {
                let name = name_of(&package)?;
                arguments.push(format!("{}={name}", key.replace('%', &variable_stem(&name))));
            }
            if arguments.is_empty() { Err(invalid("matches no package")) } else { Ok(arguments) }
        }
        _ => Err(invalid("is not supported: use @lkt:pkg:DIR or @lkt:pkgs:PATTERN")),
    }
}

/// Returns the pairs of a file with one in each line. Paths in them start at the file's directory.
pub(crate) fn read(file: &Path) -> Result<Vec<String>, Error> {
    let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    let text = crate::build::read_text(file)?;

    let mut arguments = Vec::new();
    for (line, number) in text.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.is_empty())
    {
        // The line may hold a secret, so it is not repeated.
        if line.split_once('=').is_none_or(|(name, _)| name.is_empty()) {
            return Err(Error::Input(format!("{}:{number}: expected NAME=VALUE", file.display())));
        }
        arguments.extend(expand(line, directory.unwrap_or(Path::new(".")))?);
    }
    Ok(arguments)
}

/// Returns `LINUXKIT_CA_CERTS` for `linuxkit/ca-certs:TAG`.
fn variable_stem(name: &ImageName) -> String {
    name.repository.replace(['/', '-'], "_").to_uppercase()
}

/// Lists the directories that a pattern matches, without the hidden ones.
fn directories(start: &Path, pattern: &Path) -> Result<Vec<PathBuf>, Error> {
    let mut found = vec![start.to_owned()];
    for part in pattern {
        let wanted = part.as_encoded_bytes();
        if !wanted.iter().any(|byte| b"*?[".contains(byte)) {
            found =
                found.iter().map(|parent| parent.join(part)).filter(|path| path.is_dir()).collect();
            continue;
        }

        for parent in std::mem::take(&mut found) {
            for entry in parent.read_dir().map_err(FileError::at("read", &parent))? {
                let entry = entry?;
                let name = entry.file_name();
                let name = name.as_encoded_bytes();
                if !name.starts_with(b".")
                    && fnmatch(wanted, name, Flags::default())
                    && entry.path().is_dir()
                {
                    found.push(entry.path());
                }
            }
        }
    }
    found.sort();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_computed_argument_names_the_images_of_packages() {
        let root = isopod_testkit::temp_dir("packages").unwrap();
        for (directory, text) in [
            ("app", "image: app"),
            ("pkg/a", "image: ca-certs\ntag: v1"),
            ("pkg/b", "image: init\norg: acme\ntag: v2"),
            ("pkg/.old", "image: old"),
        ] {
            std::fs::create_dir_all(root.path().join(directory)).unwrap();
            std::fs::write(root.path().join(directory).join("build.yml"), text).unwrap();
        }
        std::fs::write(root.path().join("pkg/README"), "").unwrap();

        for (argument, expected) in [
            ("A=b=@lkt:pkg:c", "A=b=@lkt:pkg:c"),
            ("BASE=@lkt:pkg:../pkg/b", "BASE=acme/init:v2"),
            (
                "%_TAG=@lkt:pkgs:../pkg/*",
                "LINUXKIT_CA_CERTS_TAG=linuxkit/ca-certs:v1 ACME_INIT_TAG=acme/init:v2",
            ),
            ("BASE=@lkt:pkg:../none", "none/build.yml"),
            ("TAG=@lkt:pkgs:../pkg/*", "needs a %"),
            ("%=@lkt:pkgs:../pkg/z*", "matches no package"),
            ("A=@lkt:other:x", "is not supported"),
        ] {
            match expand(argument, &root.path().join("app")) {
                Ok(arguments) => assert_eq!(arguments.join(" "), expected),
                Err(error) => assert!(error.to_string().contains(expected), "{argument}: {error}"),
            }
        }
    }

    #[test]
    fn a_file_has_an_argument_in_each_line() {
        let root = isopod_testkit::temp_dir("packages").unwrap();
        let file = root.path().join("arguments");
        std::fs::create_dir(root.path().join("init")).unwrap();
        std::fs::write(root.path().join("init/build.yml"), "image: init").unwrap();

        std::fs::write(&file, "A=b=c\r\n\n INIT=@lkt:pkg:init\n").unwrap();
        assert_eq!(read(&file).unwrap(), ["A=b=c", "INIT=linuxkit/init:latest"]);
        std::fs::write(&file, "A=b\nsecret\n").unwrap();
        assert!(read(&file).unwrap_err().to_string().ends_with(":2: expected NAME=VALUE"));
    }
}

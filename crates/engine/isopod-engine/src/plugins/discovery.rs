//! Where plugins are: a socket `NAME.sock`, or a file with an address, `NAME.spec` or `NAME.json`.
//! Each may also be in a directory of the plugin's name.

use super::request::{Address, Tls};
use crate::error::{Error, Result};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The largest file that is read.
const LIMIT_BYTES: u64 = 64 << 10;

/// The directories that are looked into.
#[derive(Debug)]
pub(super) struct Places {
    sockets: PathBuf,
    files: Vec<PathBuf>,
}

impl Default for Places {
    fn default() -> Self {
        Self {
            sockets: "/run/docker/plugins".into(),
            files: vec!["/etc/docker/plugins".into(), "/usr/lib/docker/plugins".into()],
        }
    }
}

/// A file `NAME.json`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Description {
    addr: String,
    #[serde(rename = "TLSConfig")]
    tls: Option<Tls>,
}

impl Places {
    /// The address of a plugin; `None` if there is no such plugin.
    pub(super) fn find(&self, name: &str) -> Result<Option<Address>> {
        // Names come from clients: they must not lead anywhere else.
        if name.is_empty() || name.contains('/') || name.starts_with('.') {
            return Ok(None);
        }
        for path in places(&self.sockets, name, "sock") {
            if path.exists() {
                return Ok(Some(Address::Unix(path)));
            }
        }
        for directory in &self.files {
            for path in places(directory, name, "spec") {
                if let Some(text) = read(&path)? {
                    return Address::parse(text.trim(), None).map(Some);
                }
            }
            for path in places(directory, name, "json") {
                if let Some(text) = read(&path)? {
                    let description: Description =
                        serde_json::from_slice(&super::KEYS.respell(text.as_bytes()))
                            .map_err(|error| Error::invalid(path.display()).because(error))?;
                    return Address::parse(&description.addr, description.tls).map(Some);
                }
            }
        }
        Ok(None)
    }

    /// Names of all plugins.
    pub(super) fn names(&self) -> Vec<String> {
        let mut names = BTreeSet::new();
        for (directory, endings) in [(&self.sockets, &["sock"][..])]
            .into_iter()
            .chain(self.files.iter().map(|directory| (directory, &["spec", "json"][..])))
        {
            for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
                let path = entry.path();
                let Some(name) = path.file_stem().map(|name| name.to_string_lossy().into_owned())
                else {
                    continue;
                };
                let is_one = |path: &Path| {
                    path.extension().is_some_and(|ending| endings.iter().any(|one| ending == *one))
                };
                let inside =
                    endings.iter().any(|ending| path.join(format!("{name}.{ending}")).exists());
                if is_one(&path) || inside {
                    names.insert(name);
                }
            }
        }
        names.into_iter().collect()
    }
}

fn places(directory: &Path, name: &str, ending: &str) -> [PathBuf; 2] {
    let file = format!("{name}.{ending}");
    [directory.join(&file), directory.join(name).join(file)]
}

fn read(path: &Path) -> Result<Option<String>> {
    match std::fs::metadata(path) {
        Ok(metadata) if metadata.is_file() && metadata.len() <= LIMIT_BYTES => {
            let text = isopod_base::text::read(path);
            text.map(Some).map_err(Error::io(format_args!("read {}", path.display())))
        }
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plugins_are_found_in_docker_s_order() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = |name: &str| directory.path().join(name);
        let places = Places { sockets: path("s"), files: vec![path("e")] };
        for name in ["s", "s/deep", "e"] {
            std::fs::create_dir(path(name)).expect("makes");
        }
        for (name, text) in [
            ("s/a.sock", ""),
            ("e/a.spec", "tcp://127.0.0.1:9"),
            ("s/deep/deep.sock", ""),
            ("e/b.spec", "unix:///run/b.sock\n"),
            ("e/c.json", r#"{"Name":"c","Addr":"http://127.0.0.1:9"}"#),
            ("e/d.json", "{"),
        ] {
            std::fs::write(path(name), text).expect("writes");
        }
        let find = |name: &str| places.find(name).map(|found| found.map(|one| one.to_string()));
        assert_eq!(find("a").expect("fine"), Some(path("s/a.sock").display().to_string()));
        assert!(find("deep").expect("fine").is_some());
        assert_eq!(find("b").expect("fine").as_deref(), Some("/run/b.sock"));
        assert_eq!(find("c").expect("fine").as_deref(), Some("127.0.0.1:9"));
        assert!(find("d").is_err(), "it is no JSON");
        for name in ["none", "", "../s/a", ".."] {
            assert_eq!(find(name).expect("fine"), None, "{name:?}");
        }
        assert_eq!(places.names(), ["a", "b", "c", "d", "deep"]);
    }
}

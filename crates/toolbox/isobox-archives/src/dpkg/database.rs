//! The records of installed packages, as `dpkg` keeps them in `/var/lib/dpkg`: the paragraphs of
//! `status`, and of each package `info/NAME.list` and its control files.

use std::cmp::Ordering;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Error, Result, version};

use crate::dpkg_deb::field;

const STATUS: &str = "/var/lib/dpkg/status";
/// The states in which a package's files are there.
pub(super) const THERE: &[&str] = &["installed", "unpacked"];
const NEW_STATUS: &str = "/var/lib/dpkg/status-new";
pub(super) const INFORMATION: &str = "/var/lib/dpkg/info";

/// The path of a package's file of this kind.
pub(super) fn information_path(package: &[u8], kind: &str) -> OsString {
    let mut path = OsString::from(INFORMATION);
    path.push("/");
    path.push(OsStr::from_bytes(package));
    path.push(".");
    path.push(kind);
    path
}

/// Its content; empty if there is none.
pub(super) fn information(package: &[u8], kind: &str) -> Vec<u8> {
    std::fs::read(information_path(package, kind)).unwrap_or_default()
}

/// All packages that were ever heard of.
pub(super) struct Database {
    /// Their paragraphs, without the empty line behind.
    pub(super) packages: Vec<Vec<u8>>,
}

impl Database {
    pub(super) fn read() -> Result<Self> {
        let text = match std::fs::read(STATUS) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(Error::path(STATUS, error));
            }
            text => text.unwrap_or_default(),
        };
        let mut packages = vec![Vec::new()];
        for line in text.split(|&byte| byte == b'\n') {
            match packages.last_mut() {
                Some(last) if !line.is_empty() => {
                    if !last.is_empty() {
                        last.push(b'\n');
                    }
                    last.extend_from_slice(line);
                }
                _ => packages.push(Vec::new()),
            }
        }
        packages.retain(|package| !package.is_empty());
        Ok(Self { packages })
    }

    /// Replaces the file at once.
    pub(super) fn write(&self) -> Result<()> {
        let mut text = self.packages.join(&b"\n\n"[..]);
        text.extend_from_slice(b"\n\n");
        std::fs::write(NEW_STATUS, text)
            .and_then(|()| std::fs::File::open(NEW_STATUS)?.sync_all())
            .and_then(|()| std::fs::rename(NEW_STATUS, STATUS))
            .map_err(|error| Error::path(STATUS, error))
    }

    /// The place of a package by its name.
    pub(super) fn find(&self, name: &[u8]) -> Result<usize> {
        let is = |package: &Vec<u8>| field(package, "Package").is_some_and(|own| own == name);
        let unknown = || Error::bytes([b"package '", name, b"' is not installed"].concat());
        self.packages.iter().position(is).ok_or_else(unknown)
    }

    /// Records a package's control paragraph with its status, or none of it.
    pub(super) fn record(&mut self, name: &[u8], control: &[u8], status: &str) -> Result<()> {
        let at = self.find(name).unwrap_or(self.packages.len());
        self.packages.splice(at..self.packages.len().min(at + 1), []);
        if !status.is_empty() {
            let mut lines: Vec<&[u8]> = control.trim_ascii_end().split(|&b| b == b'\n').collect();
            lines.retain(|line| !line.starts_with(b"Status:"));
            let status = ["Status: ", status].concat();
            lines.insert(1.min(lines.len()), status.as_bytes());
            self.packages.insert(at, lines.join(&b'\n'));
        }
        self.write()
    }

    /// The first dependency of a package that no other of these states meets.
    pub(super) fn unmet(&self, package: &[u8], states: &[&str]) -> Option<String> {
        let fields = ["Pre-Depends", "Depends"].map(|name| field(package, name));
        let lists: Vec<String> = fields
            .iter()
            .flatten()
            .map(|list| String::from_utf8_lossy(list).into_owned())
            .collect();
        let met = |need: &&str| need.split('|').any(|one| self.meets(one.trim(), states));
        lists
            .iter()
            .flat_map(|list| list.split(','))
            .map(str::trim)
            .find(|n| !met(n))
            .map(str::to_owned)
    }

    /// Whether a package that is there is `NAME` or `NAME (RELATION VERSION)`, or provides it.
    fn meets(&self, need: &str, states: &[&str]) -> bool {
        let (name, wanted) = need.split_once('(').unwrap_or((need, ""));
        let name = name.trim().split(':').next().unwrap_or_default();
        let relation = wanted.trim_end_matches(')').trim();
        let at = relation.find(|c: char| !"<=>".contains(c)).unwrap_or(0);
        let (relation, wanted) = (&relation[..at], relation[at..].trim());
        self.packages.iter().filter(|package| is_one_of(package, states)).any(|package| {
            let [own, version, provided] = ["Package", "Version", "Provides"]
                .map(|name| field(package, name).unwrap_or_default());
            if own != name.as_bytes() {
                let provided = String::from_utf8_lossy(&provided).into_owned();
                return provided
                    .split(',')
                    .any(|one| one.split('(').next().map(str::trim) == Some(name));
            }
            let order = compare(&version, wanted.as_bytes());
            match relation {
                "<<" => order == Ordering::Less,
                "<=" | "<" => order != Ordering::Greater,
                "=" => order == Ordering::Equal,
                ">=" | ">" => order != Ordering::Less,
                ">>" => order == Ordering::Greater,
                _ => true,
            }
        })
    }
}

/// Whether a package is in one of these states, the last word of its status.
fn is_one_of(package: &[u8], states: &[&str]) -> bool {
    let status = field(package, "Status").unwrap_or_default();
    let state = status.rsplit(|&byte| byte == b' ').next().unwrap_or_default();
    states.iter().any(|known| known.as_bytes() == state)
}

/// The order of versions `[EPOCH:]UPSTREAM[-REVISION]`.
fn compare(a: &[u8], b: &[u8]) -> Ordering {
    let parts = |version: &[u8]| {
        let (epoch, rest) = match memchr::memchr(b':', version) {
            Some(colon) => (version[..colon].to_vec(), &version[colon + 1..]),
            None => (b"0".to_vec(), version),
        };
        let dash = memchr::memrchr(b'-', rest).unwrap_or(rest.len());
        [epoch, rest[..dash].to_vec(), rest[dash..].to_vec()]
    };
    let pairs = parts(a).into_iter().zip(parts(b));
    let orders = pairs.map(|(a, b)| version::compare_runs(&a, &b));
    orders.fold(Ordering::Equal, Ordering::then)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_have_an_order() {
        for [less, greater] in [
            ["1.0", "1.1"],
            ["1.9", "1.10"],
            ["1.0~rc1", "1.0"],
            ["1.0-1", "1.0-2"],
            ["9", "1:0"],
            ["1.0", "1.0-1"],
            ["1.0a", "1.0+b"],
        ] {
            assert_eq!(compare(less.as_bytes(), greater.as_bytes()), Ordering::Less, "{less}");
            assert_eq!(compare(greater.as_bytes(), less.as_bytes()), Ordering::Greater);
        }
        assert_eq!(compare(b"0:1.0", b"1.0"), Ordering::Equal);
    }

    #[test]
    fn dependencies_are_met_by_name_version_and_what_others_provide() {
        let installed = "Status: install ok installed\nVersion: 2.0\nProvides: mail, web (= 1)";
        let database = Database {
            packages: vec![format!("Package: a\n{installed}").into_bytes(), b"Package: b".to_vec()],
        };
        for (needs, unmet) in [
            ("a", None),
            ("a (>= 2.0), mail", None),
            ("a (>> 2.0)", Some("a (>> 2.0)")),
            ("b | web, a:any (<= 3)", None),
            ("a, b", Some("b")),
        ] {
            let package = format!("Package: x\nDepends: {needs}");
            assert_eq!(database.unmet(package.as_bytes(), THERE).as_deref(), unmet, "{needs}");
        }
    }
}

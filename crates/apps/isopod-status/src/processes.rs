//! The processes of isopod on this machine, from `/proc`.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The programs that are links to isopod, with the part that each runs.
const LINKS: [(&str, &str); 3] =
    [("dockerd", "engine"), ("etcd", "store"), ("kube-apiserver", "server")];

/// A process of isopod in this network namespace.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) pid: u32,
    /// The words after `isopod`. They may hold secrets, and are never printed.
    words: Vec<String>,
}

impl Process {
    pub(crate) fn all() -> Vec<Self> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries.filter_map(|entry| Self::read(entry.file_name().to_str()?.parse().ok()?)).collect()
    }

    fn read(pid: u32) -> Option<Self> {
        let line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        let line = String::from_utf8_lossy(&line);
        let mut words = Vec::from_iter(line.split_terminator('\0').map(str::to_owned));
        let program = Path::new(words.first()?).file_name()?.to_str()?.to_owned();
        let link = |name: &str| fs::read_link(format!("/proc/{pid}/{name}"));
        if program == "isopod" {
            words.remove(0);
        } else {
            let (_, part) = LINKS.iter().find(|(name, _)| *name == program)?;
            link("exe").ok().filter(|path| path.ends_with("isopod"))?;
            words[0] = (*part).to_owned();
        }
        // Another user's namespace cannot be read, and is taken for ours.
        let is_foreign =
            link("ns/net").is_ok_and(|it| fs::read_link("/proc/self/ns/net").ok() != Some(it));
        (!is_foreign).then_some(Self { pid, words })
    }

    /// Returns whether the caller is root or the process's owner.
    pub(crate) fn is_accessible(&self) -> bool {
        let user = rustix::process::geteuid();
        let directory = fs::metadata(format!("/proc/{}", self.pid));
        user.is_root() || directory.is_ok_and(|it| it.uid() == user.as_raw())
    }

    /// Returns whether its command line begins with these words.
    pub(crate) fn runs(&self, command: &str) -> bool {
        let mut own = self.words.iter();
        command.split(' ').all(|word| own.next().is_some_and(|it| it == word))
    }

    pub(crate) fn last_word(&self) -> Option<&str> {
        self.words.last().map(String::as_str)
    }

    /// Returns a variable of its environment, if it is set and the caller may read it.
    pub(crate) fn variable(&self, name: &str) -> Option<String> {
        let all = fs::read(format!("/proc/{}/environ", self.pid)).ok()?;
        let all = String::from_utf8_lossy(&all);
        let value = all.split('\0').find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='));
        value.filter(|value| !value.is_empty()).map(str::to_owned)
    }

    /// Resolves a path of its command line, which is relative to its own working directory.
    pub(crate) fn path(&self, path: &str) -> PathBuf {
        fs::read_link(format!("/proc/{}/cwd", self.pid)).unwrap_or_default().join(path)
    }

    /// Returns the value of a flag such as `--data-dir`.
    pub(crate) fn flag(&self, name: &str) -> Option<&str> {
        self.words.iter().enumerate().find_map(|(index, word)| match word.strip_prefix(name)? {
            "" => self.words.get(index + 1).map(String::as_str),
            rest => rest.strip_prefix('='),
        })
    }
}

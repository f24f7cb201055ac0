//! Sorting mount options into attributes, propagation and file system data.

use std::io;
use std::os::fd::BorrowedFd;

use isopod_sys::mount_attr::{
    ATIME, MountAttr, NOATIME, NODEV, NODIRATIME, NOEXEC, NOSUID, NOSYMFOLLOW, PRIVATE, RDONLY,
    SHARED, SLAVE, STRICTATIME, UNBINDABLE, mount_setattr,
};

/// The mounts to which an option applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Only the mount itself, as with `bind`.
    Single,
    /// The mount and all below it, as with `rbind`.
    Recursive,
}

/// A propagation option, such as `rslave` (`mount_namespaces(7)`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Propagation {
    /// `MS_PRIVATE`, `MS_SHARED`, `MS_SLAVE` or `MS_UNBINDABLE`.
    pub(crate) kind: u64,
    pub(crate) recursive: bool,
}

impl Propagation {
    /// Sets this propagation on a mount.
    pub(crate) fn apply(self, mount: BorrowedFd<'_>) -> io::Result<()> {
        let attr = MountAttr { propagation: self.kind, ..MountAttr::default() };
        mount_setattr(mount, c"", self.recursive, &attr, None)
    }
}

/// The options of one mount, sorted by what they act on.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct MountOptions {
    /// `bind` or `rbind`.
    pub(crate) bind: Option<Scope>,
    /// Changes an existing mount instead of making one.
    pub(crate) remount: bool,
    /// Attributes of the mount itself.
    pub(crate) attr: MountAttr,
    /// Attributes of the mount and all below it.
    pub(crate) recursive_attr: MountAttr,
    /// The propagation changes, in order.
    pub(crate) propagation: Vec<Propagation>,
    /// Copies what lies under the mount point into the new file system.
    pub(crate) copy_up: bool,
    /// `idmap` or `ridmap`.
    pub(crate) idmap: Option<Scope>,
    /// Options for the file system: key, and value if there is one.
    pub(crate) data: Vec<(String, Option<String>)>,
}

/// A mount option's effect on the attributes.
#[derive(Clone, Copy)]
enum Effect {
    Set(u64),
    Clear(u64),
    /// Selects one of the mutually exclusive access time modes.
    Atime(u64),
}

/// The options that change attributes. With the prefix `r`, each applies to the whole tree.
const ATTRIBUTES: [(&str, Effect); 18] = [
    ("ro", Effect::Set(RDONLY)),
    ("rw", Effect::Clear(RDONLY)),
    ("nosuid", Effect::Set(NOSUID)),
    ("suid", Effect::Clear(NOSUID)),
    ("nodev", Effect::Set(NODEV)),
    ("dev", Effect::Clear(NODEV)),
    ("noexec", Effect::Set(NOEXEC)),
    ("exec", Effect::Clear(NOEXEC)),
    ("nodiratime", Effect::Set(NODIRATIME)),
    ("diratime", Effect::Clear(NODIRATIME)),
    ("noatime", Effect::Atime(NOATIME)),
    ("atime", Effect::Atime(0)),
    ("relatime", Effect::Atime(0)),
    ("norelatime", Effect::Atime(0)),
    ("strictatime", Effect::Atime(STRICTATIME)),
    ("nostrictatime", Effect::Atime(0)),
    ("nosymfollow", Effect::Set(NOSYMFOLLOW)),
    ("symfollow", Effect::Clear(NOSYMFOLLOW)),
];

const PROPAGATION: [(&str, u64); 4] =
    [("private", PRIVATE), ("shared", SHARED), ("slave", SLAVE), ("unbindable", UNBINDABLE)];

/// The superblock flags, each with the option that undoes it. The latter are the defaults, so they
/// are not passed to the kernel.
const SUPER_BLOCK: [(&str, &str); 5] = [
    ("sync", "async"),
    ("dirsync", ""),
    ("lazytime", "nolazytime"),
    ("mand", "nomand"),
    ("iversion", "noiversion"),
];

/// The options that have no effect on a container's mounts.
const IGNORED: [&str; 3] = ["defaults", "silent", "loud"];

/// Parses a propagation option, such as `rslave`.
pub(crate) fn propagation(word: &str) -> Option<Propagation> {
    let named = |word: &str, recursive| {
        let &(_, kind) = PROPAGATION.iter().find(|(name, _)| *name == word)?;
        Some(Propagation { kind, recursive })
    };
    named(word, false).or_else(|| named(word.strip_prefix('r')?, true))
}

impl MountOptions {
    /// Parses a mount's options. Of two that conflict, the later one wins.
    pub(crate) fn parse(words: &[String]) -> Self {
        let mut options = Self::default();
        for word in words {
            options.take(word);
        }
        options
    }

    fn take(&mut self, word: &str) {
        let attribute = |word: &str| {
            ATTRIBUTES.iter().find(|(name, _)| *name == word).map(|(_, effect)| *effect)
        };

        match word {
            "bind" => self.bind = Some(self.bind.unwrap_or(Scope::Single)),
            "rbind" => self.bind = Some(Scope::Recursive),
            "remount" => self.remount = true,
            "tmpcopyup" => self.copy_up = true,
            "idmap" => self.idmap = Some(Scope::Single),
            "ridmap" => self.idmap = Some(Scope::Recursive),
            _ if IGNORED.contains(&word) => {}
            _ => {
                // Whole names come first: `ro` and `relatime` are not recursive options.
                if let Some(effect) = attribute(word) {
                    apply(&mut self.attr, effect);
                } else if let Some(kind) = propagation(word) {
                    self.propagation.push(kind);
                } else if let Some(effect) = word.strip_prefix('r').and_then(attribute) {
                    apply(&mut self.recursive_attr, effect);
                } else if let Some((on, _)) = SUPER_BLOCK.iter().find(|(_, off)| *off == word) {
                    self.data.retain(|(key, _)| key != on);
                } else if !word.is_empty() {
                    self.take_data(word);
                }
            }
        }
    }

    /// Adds file system data. One element may hold several options separated by commas, as in
    /// fstab.
    fn take_data(&mut self, word: &str) {
        for option in split_unquoted(word) {
            if option.is_empty() {
                continue;
            }
            self.data.push(match option.split_once('=') {
                Some((key, value)) => (key.to_owned(), Some(value.trim_matches('"').to_owned())),
                None => (option.to_owned(), None),
            });
        }
    }

    /// Returns whether the mount is read-only, by `ro` or by `rro`.
    pub(crate) fn is_readonly(&self) -> bool {
        (self.attr.set | self.recursive_attr.set) & RDONLY != 0
    }
}

fn apply(attr: &mut MountAttr, effect: Effect) {
    match effect {
        Effect::Set(bit) => {
            attr.set |= bit;
            attr.clear &= !bit;
        }
        Effect::Clear(bit) => {
            attr.set &= !bit;
            attr.clear |= bit;
        }
        Effect::Atime(value) => {
            // `mount_setattr(2)` changes the mode only if the whole field is cleared.
            attr.set = attr.set & !ATIME | value;
            attr.clear |= ATIME;
        }
    }
}

/// Splits at commas that are neither inside double quotes nor escaped by a backslash.
fn split_unquoted(text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut quoted = false;
    let mut escaped = false;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => quoted = !quoted,
            b',' if !quoted => {
                parts.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[start..]);
    parts
}

/// Returns every option that the runtime interprets, for `features`.
pub(crate) fn names() -> Vec<String> {
    let mut names: Vec<String> = ["bind", "rbind", "remount", "tmpcopyup", "idmap", "ridmap"]
        .into_iter()
        .chain(IGNORED)
        .map(str::to_owned)
        .collect();

    for name in ATTRIBUTES.iter().map(|(name, _)| *name).chain(PROPAGATION.map(|(name, _)| name)) {
        names.push(name.to_owned());
        names.push(format!("r{name}"));
    }
    for (on, off) in SUPER_BLOCK {
        names.push(on.to_owned());
        if !off.is_empty() {
            names.push(off.to_owned());
        }
    }

    names.sort_unstable();
    names.dedup();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> MountOptions {
        MountOptions::parse(&text.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn words_are_sorted() {
        let options = parse("rbind ro nosuid rnoexec rslave mode=755 size=64k,nr_inodes=5");
        assert_eq!(options.bind, Some(Scope::Recursive));
        assert_eq!(options.attr.set, RDONLY | NOSUID);
        assert_eq!(options.recursive_attr.set, NOEXEC);
        assert_eq!(options.propagation, [Propagation { kind: SLAVE, recursive: true }]);
        let keys: Vec<&str> = options.data.iter().map(|(key, _)| key.as_str()).collect();
        assert_eq!(keys, ["mode", "size", "nr_inodes"]);
    }

    #[test]
    fn the_last_word_wins() {
        let options = parse("ro rw noexec exec noatime strictatime sync async");
        assert_eq!(options.attr.set, STRICTATIME);
        assert_eq!(options.attr.clear, RDONLY | NOEXEC | ATIME);
        assert!(options.data.is_empty());
    }

    #[test]
    fn words_that_begin_with_r_are_not_taken_apart_wrongly() {
        let options = parse("relatime rrelatime rro rw rprivate");
        assert_eq!(options.attr.clear, ATIME | RDONLY);
        assert_eq!(options.recursive_attr.clear, ATIME);
        assert_eq!(options.recursive_attr.set, RDONLY);
        assert_eq!(options.propagation, [Propagation { kind: PRIVATE, recursive: true }]);
        assert!(options.data.is_empty());
    }

    #[test]
    fn commas_inside_quotes_stay() {
        assert_eq!(split_unquoted("a=\"x,y\",b,c\\,d"), ["a=\"x,y\"", "b", "c\\,d"]);
    }
}

//! Boot entries, as the Boot Loader Specification defines them, with boot counting.

use serde::Serialize;

use crate::release::Release;

/// One of the two places for a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Slot {
    /// Partitions 2 and 3.
    A,
    /// Partitions 4 and 5.
    B,
}

impl Slot {
    /// Returns the other slot.
    #[must_use]
    pub fn other(self) -> Self {
        if self == Self::A { Self::B } else { Self::A }
    }

    /// Returns the kernel image's path on the ESP.
    pub(crate) fn kernel(self) -> &'static str {
        if self == Self::A { "isopod/a.efi" } else { "isopod/b.efi" }
    }

    /// Returns the indexes of the root and verity partitions in the table.
    pub(crate) fn partitions(self) -> [usize; 2] {
        if self == Self::A { [1, 2] } else { [3, 4] }
    }
}

/// The machine's own changes to a release's kernel command line.
#[derive(Debug, Clone, Default)]
pub struct KernelArguments {
    /// Arguments to add.
    pub present: Vec<String>,
    /// Arguments to remove.
    pub absent: Vec<String>,
}

impl KernelArguments {
    /// Returns the changed command line. `roothash=` is never added or removed.
    pub fn apply(&self, cmdline: &str) -> String {
        let own = |list: &[String]| -> Vec<String> {
            let words = list.iter().flat_map(|argument| argument.split_whitespace());
            words.filter(|word| !word.starts_with("roothash=")).map(String::from).collect()
        };
        let mut words: Vec<_> = cmdline.split_whitespace().map(String::from).collect();
        let absent = own(&self.absent);
        words.retain(|word| !absent.contains(word));
        for word in own(&self.present) {
            if !words.contains(&word) {
                words.push(word);
            }
        }
        words.join(" ")
    }
}

/// A file in `loader/entries`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Entry {
    /// The slot that it boots.
    pub slot: Slot,
    /// The release's version.
    pub version: String,
    /// The kernel command line.
    pub options: String,
    /// The attempts that are left. An entry without a count is known to be good.
    pub tries_left: Option<u32>,
    /// The loader prefers the highest generation that has not run out of attempts.
    pub generation: u64,
    #[serde(skip)]
    pub(crate) file_name: String,
}

impl Entry {
    pub(crate) fn new(slot: Slot, release: &Release, arguments: &KernelArguments) -> Self {
        let options =
            arguments.apply(&format!("{} roothash={}", release.cmdline, release.root_hash));
        let version = release.version.clone();
        Self { slot, version, options, tries_left: None, generation: 1, file_name: String::new() }
    }

    /// Reads an entry. Those of other systems give nothing.
    pub fn parse(file_name: &str, text: &str) -> Option<Self> {
        let stem = file_name.strip_prefix("isopod-")?.strip_suffix(".conf")?;
        let tries_left = match stem.split_once('+') {
            Some((_, count)) => Some(count.split('-').next()?.parse().ok()?),
            None => None,
        };
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
        let kernel = value("linux /")?;
        Some(Self {
            slot: [Slot::A, Slot::B].into_iter().find(|slot| slot.kernel() == kernel)?,
            version: value("title isopod ")?.into(),
            options: value("options ")?.into(),
            tries_left,
            generation: value("version ")?.parse::<u32>().ok()?.into(),
            file_name: file_name.into(),
        })
    }

    /// Returns the file's name and text.
    pub(crate) fn render(&self) -> (String, String) {
        let Self { version, options, generation, .. } = self;
        let count = self.tries_left.map(|tries| format!("+{tries}")).unwrap_or_default();
        let kernel = self.slot.kernel();
        let text = format!(
            "title isopod {version}\nsort-key isopod\nversion {generation}\nlinux /{kernel}\noptions {options}\n"
        );
        (format!("isopod-{generation}{count}.conf"), text)
    }

    /// Returns the root hash that the entry boots.
    pub fn root_hash(&self) -> Option<&str> {
        root_hash(&self.options)
    }
}

pub(crate) fn root_hash(cmdline: &str) -> Option<&str> {
    cmdline.split_whitespace().find_map(|word| word.strip_prefix("roothash="))
}

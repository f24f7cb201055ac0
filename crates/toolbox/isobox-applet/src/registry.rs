//! The table of a binary's applets, built at compile time.

use std::borrow::Cow;
use std::ffi::OsStr;

use crate::{Applet, usage};

/// All applets of a binary, by name, and their usage texts.
#[derive(Debug, Clone, Copy)]
pub struct Registry {
    applets: &'static [Applet],
    usage: &'static [u8],
}

impl Registry {
    /// A registry without applets.
    pub const EMPTY: Self = Self { applets: &[], usage: &[] };

    /// Creates a registry from the result of [`sorted`] and [`without_usage`], and from the usage
    /// texts of [`usage::Packed`].
    #[must_use]
    pub const fn new(applets: &'static [Applet], usage: &'static [u8]) -> Self {
        Self { applets, usage }
    }

    /// Looks an applet up by name.
    #[must_use]
    pub fn find(&self, name: &OsStr) -> Option<&'static Applet> {
        let name = name.as_encoded_bytes();
        let at = self.applets.binary_search_by(|applet| applet.name.as_bytes().cmp(name));
        at.ok().map(|at| &self.applets[at])
    }

    /// Returns all applets, sorted by name.
    #[must_use]
    pub const fn all(&self) -> &'static [Applet] {
        self.applets
    }

    /// Returns an applet's usage text: from the packed texts, unless it carries its own.
    pub(crate) fn usage(&self, applet: &Applet) -> Cow<'static, str> {
        match self.applets.iter().position(|own| own.name == applet.name) {
            Some(index) if applet.usage.is_empty() => usage::unpack(self.usage, index).into(),
            _ => applet.usage.into(),
        }
    }
}

/// The number of applets in all groups.
#[must_use]
pub const fn count(groups: &[&[Applet]]) -> usize {
    let mut count = 0;
    let mut group = 0;
    while group < groups.len() {
        count += groups[group].len();
        group += 1;
    }
    count
}

/// Merges the groups into one table, sorted by name.
#[must_use]
pub const fn sorted<const COUNT: usize>(groups: &[&[Applet]]) -> [Applet; COUNT] {
    // An insertion sort, since `slice::sort` is not available in constants.
    let mut sorted = [groups[0][0]; COUNT];
    let mut end = 0;
    let mut group = 0;
    while group < groups.len() {
        let mut index = 0;
        while index < groups[group].len() {
            let applet = groups[group][index];
            let mut at = end;
            while at > 0 && is_before(applet.name, sorted[at - 1].name) {
                sorted[at] = sorted[at - 1];
                at -= 1;
            }
            sorted[at] = applet;
            end += 1;
            index += 1;
        }
        group += 1;
    }
    sorted
}

/// Returns the table of the named applets. It does not compile unless the names exist and are sorted.
#[must_use]
pub const fn select<const COUNT: usize>(groups: &[&[Applet]], names: &[&str]) -> [Applet; COUNT] {
    let mut selected = [groups[0][0]; COUNT];
    let mut at = 0;
    while at < COUNT {
        assert!(at == 0 || is_before(names[at - 1], names[at]), "the names are not sorted");
        selected[at] = named(groups, names[at]);
        at += 1;
    }
    selected
}

const fn named(mut groups: &[&[Applet]], name: &str) -> Applet {
    while let [group, later_groups @ ..] = groups {
        let mut applets = *group;
        while let [applet, later @ ..] = applets {
            if !is_before(applet.name, name) && !is_before(name, applet.name) {
                return *applet;
            }
            applets = later;
        }
        groups = later_groups;
    }
    panic!("no group has this applet")
}

const fn is_before(a: &str, b: &str) -> bool {
    let a = a.as_bytes();
    let b = b.as_bytes();
    let mut at = 0;
    while at < a.len() && at < b.len() && a[at] == b[at] {
        at += 1;
    }
    at < b.len() && (at == a.len() || a[at] < b[at])
}

/// Removes the usage texts, so that only their packed form is linked.
#[must_use]
pub const fn without_usage<const COUNT: usize>(mut applets: [Applet; COUNT]) -> [Applet; COUNT] {
    let mut index = 0;
    while index < COUNT {
        applets[index].usage = "";
        index += 1;
    }
    applets
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, Result, Status};

    fn nothing(_: &mut Context<'_>) -> Result<Status> {
        Ok(Status::SUCCESS)
    }

    const LONG: &str =
        "[-a]\n\nSay hello again and again and again\n\n\t-a\tAgain, as the others do";
    const GROUPS: &[&[Applet]] = &[
        &[Applet::new("wc", nothing, LONG), Applet::new("cat", nothing, "x")],
        &[Applet::new("ca", nothing, ""), Applet::new("tac", nothing, LONG)],
    ];
    const ALL: [Applet; count(GROUPS)] = sorted(GROUPS);
    const PACKED: usage::Packed = usage::Packed::new(&ALL);
    static USAGE: [u8; PACKED.length] = PACKED.bytes();
    static APPLETS: [Applet; ALL.len()] = without_usage(ALL);

    #[test]
    fn applets_are_found_with_their_texts() {
        let registry = Registry::new(&APPLETS, &USAGE);
        let names: Vec<&str> = registry.all().iter().map(|applet| applet.name).collect();
        assert_eq!(names, ["ca", "cat", "tac", "wc"]);
        for (name, text) in [("ca", ""), ("cat", "x"), ("tac", LONG), ("wc", LONG)] {
            let applet = registry.find(OsStr::new(name)).unwrap();
            assert_eq!(registry.usage(applet), text);
        }
        assert!(registry.find(OsStr::new("c")).is_none());
        assert!(USAGE.len() < LONG.len());
    }
}

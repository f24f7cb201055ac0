//! The solver's input and output.

use std::collections::HashSet;
use std::ops::{BitOr, BitOrAssign};

use crate::PackageId;

/// Preferences that change which provider of a name is chosen.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Flags(u8);

impl Flags {
    /// Prefer what is installed.
    pub const NONE: Self = Self(0);
    /// Prefer the newest version.
    pub const UPGRADE: Self = Self(1);
    /// Prefer packages that a repository has, even older ones.
    pub const AVAILABLE: Self = Self(2);
    /// Install again what is installed.
    pub const REINSTALL: Self = Self(4);
    /// Insist on the newest version.
    pub const LATEST: Self = Self(8);
    /// Keep the installed version, even during an upgrade.
    pub const KEEP: Self = Self(16);
    /// Give the installed package no advantage, because the user asked to remove it.
    pub const REMOVE: Self = Self(32);

    /// Returns whether any of `flags` is set.
    #[must_use]
    pub fn has(self, flags: Self) -> bool {
        self.0 & flags.0 != 0
    }

    /// Returns these flags if `condition` holds.
    #[must_use]
    pub fn when(self, condition: bool) -> Self {
        if condition { self } else { Self::NONE }
    }
}

impl BitOr for Flags {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitOrAssign for Flags {
    fn bitor_assign(&mut self, other: Self) {
        self.0 |= other.0;
    }
}

/// Preferences for the providers of one name.
#[derive(Debug, Clone)]
pub struct NameFlags {
    /// The name.
    pub name: String,
    /// Preferences for its providers.
    pub own: Flags,
    /// Preferences for their dependencies, recursively.
    pub inherited: Flags,
}

/// A problem to solve.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// The constraints, in the notation of `/etc/apk/world`.
    pub world: Vec<String>,
    /// Preferences for all packages.
    pub flags: Flags,
    /// Preferences for single names.
    pub names: Vec<NameFlags>,
    /// If set, no other package may be chosen, and these may be whatever their tags.
    pub only: Option<HashSet<PackageId>>,
    /// Keep installed versions of everything that has no [`Flags::UPGRADE`] of its own.
    pub keep_installed: bool,
    /// Disregard conflicts, to download packages that will not be installed together.
    pub ignore_conflicts: bool,
    /// Leave out the constraints of the world that cannot be satisfied.
    pub drop_broken: bool,
}

/// One step of a solution. `old` and `new` are equal for a package that stays.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The installed package.
    pub old: Option<PackageId>,
    /// The package that takes its place.
    pub new: Option<PackageId>,
    /// The tag that `new` is pinned to, or empty.
    pub tag: String,
    /// Whether to install `new` even if it is `old`.
    pub reinstall: bool,
}

/// The constraints cannot be satisfied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unable to select packages:\n{}", .lines.join("\n"))]
pub struct Unsatisfiable {
    /// The explanation, as apk prints it.
    pub lines: Vec<String>,
    /// The number of problems, which is apk's exit status.
    pub count: usize,
}

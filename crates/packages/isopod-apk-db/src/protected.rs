//! Protected paths: the files that the administrator may change.

use isopod_apk_format::glob;

use crate::Directory;

const DEFAULT_RULES: &str = "+etc\n@etc/init.d\n!etc/apk\n";

/// The treatment of a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protection {
    /// No rule matches.
    None,
    /// `-`: not protected, and left out of audits.
    Ignored,
    /// `+`: protected if modified.
    Changed,
    /// `@`: only symbolic links are audited.
    Symlinks,
    /// `!`: always audited.
    All,
}

/// Rules, of which the last one that matches a path or its nearest parent applies.
#[derive(Debug, Clone)]
pub(crate) struct ProtectedPaths(Vec<(Protection, String)>);

impl Protection {
    pub(crate) fn is_protected(self) -> bool {
        !matches!(self, Self::None | Self::Ignored)
    }
}

impl ProtectedPaths {
    pub(crate) fn read(root: &Directory) -> Self {
        let mut text = DEFAULT_RULES.to_owned();
        for (_, path) in root
            .merged(&["etc/apk/protected_paths.d"])
            .iter()
            .filter(|(name, _)| name.ends_with(".list"))
        {
            text = text + &root.read_text(path).unwrap_or_default() + "\n";
        }
        Self::parse(&text)
    }

    pub(crate) fn parse(text: &str) -> Self {
        let rule = |line: &str| {
            let (protection, pattern) = match line.split_at_checked(1)? {
                ("#", _) => return None,
                ("-", pattern) => (Protection::Ignored, pattern),
                ("+", pattern) => (Protection::Changed, pattern),
                ("@", pattern) => (Protection::Symlinks, pattern),
                ("!", pattern) => (Protection::All, pattern),
                _ => (Protection::Changed, line),
            };
            Some((protection, pattern.trim_matches('/').to_owned()))
        };
        Self(text.lines().map(str::trim).filter_map(rule).collect())
    }

    /// Returns whether a rule can match something below a directory.
    pub(crate) fn has_rules_below(&self, directory: &[u8]) -> bool {
        self.0.iter().any(|(_, pattern)| {
            let mut parents = pattern.match_indices('/').map(|(slash, _)| &pattern[..slash]);
            parents.any(|parent| glob::matches_path(parent.as_bytes(), directory))
        })
    }

    pub(crate) fn of(&self, mut path: &[u8]) -> Protection {
        while !path.is_empty() {
            if let Some((protection, _)) =
                self.0.iter().rfind(|(_, pattern)| glob::matches_path(pattern.as_bytes(), path))
            {
                return *protection;
            }
            path = &path[..path.iter().rposition(|&byte| byte == b'/').unwrap_or(0)];
        }
        Protection::None
    }
}

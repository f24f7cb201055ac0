//! Lock files: a world with the exact packages that satisfy it.
//!
//! ```text
//! isopod-apk-lock 1
//! world curl nginx@edge
//!
//! records as in APKINDEX
//! ```

use isopod_apk_format::{Error as FormatError, PackageInfo, Text, records};
use isopod_apk_solver::{Flags, Request};

use crate::Database;

const HEADER: &str = "isopod-apk-lock 1";

/// The `KEY VALUE` lines before the records.
type Header<'a> = Vec<(&'a str, &'a str)>;

/// A world and its solution.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lock {
    /// The constraints.
    pub world: Vec<String>,
    /// The packages. Their checksums make a lock file as trusted as a signed index.
    pub packages: Vec<PackageInfo>,
}

impl Lock {
    /// Parses a lock file.
    pub fn parse(text: &str) -> Result<Self, FormatError> {
        let text = isopod_base::text::without_bom(text).replace("\r\n", "\n");
        let (header, packages) = parse_document(&text, HEADER)?;
        Ok(Self { world: words(&header, "world"), packages })
    }

    /// Returns the text of the lock file.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut packages: Vec<_> = self.packages.iter().collect();
        isopod_sort::sort_by(&mut packages, |a, b| a.display_order(b));
        format!("{HEADER}\nworld {}\n\n{}", self.world.join(" "), records::to_text(packages))
    }
}

impl Database<'_> {
    /// Returns the lock of what is installed.
    #[must_use]
    pub fn current_lock(&self) -> Lock {
        let packages = self.installed.values().map(|package| package.control.info.clone());
        Lock { world: self.world.clone(), packages: packages.collect() }
    }

    /// Confines a request to the packages of a lock. Those that no index lists any longer are looked
    /// for in the cache and at their former URLs.
    pub fn confine(&mut self, request: &mut Request, lock: &Lock) {
        let ids = lock.packages.iter().map(|info| {
            let id = self.add_package(info.clone());
            self.universe[id].cached |= self.universe[id].repositories == 0;
            id
        });
        request.only = Some(ids.collect());
        request.flags = Flags::NONE;
    }
}

/// Splits a lock file or an entry of the history into its `KEY VALUE` lines and its records.
pub(crate) fn parse_document<'a>(
    text: &'a str,
    first_line: &str,
) -> Result<(Header<'a>, Vec<PackageInfo>), FormatError> {
    let (header, body) = text.split_once("\n\n").unwrap_or((text, ""));
    if header.lines().next() != Some(first_line) {
        return Err(FormatError::Invalid(format!("line 1: expected '{first_line}'")));
    }
    // The padding keeps the line numbers in errors true.
    let padded = "\n".repeat(header.lines().count() + 1) + body;
    let fields =
        header.lines().skip(1).map(|line| line.split_once(' ').unwrap_or((line, ""))).collect();
    Ok((fields, records::parse(&Text::from(padded))?.packages))
}

pub(crate) fn words(header: &[(&str, &str)], key: &str) -> Vec<String> {
    let values = header.iter().filter(|(known, _)| *known == key);
    values.flat_map(|(_, value)| value.split_whitespace()).map(String::from).collect()
}

//! Dependencies: `[!]name[@tag][operator version]`.

use std::cmp::Ordering;
use std::fmt;

use crate::{Checksum, version};

/// The comparisons that an operator accepts, with the bit values of the v3 format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Operator(pub(crate) u8);

impl Operator {
    /// `=`.
    pub const EQUAL: Self = Self(1);
    const LESS: Self = Self(2);
    const GREATER: Self = Self(4);
    const PREFIX: Self = Self(8);
    /// `><`: the version is a package's checksum.
    pub const CHECKSUM: Self = Self(6);
    /// No operator: any version will do.
    pub const ANY: Self = Self(7);

    fn parse(text: &str) -> Self {
        Self(text.bytes().fold(0, |bits, byte| match byte {
            b'<' => bits | Self::LESS.0,
            b'>' => bits | Self::GREATER.0,
            b'~' => bits | Self::PREFIX.0 | Self::EQUAL.0,
            _ => bits | Self::EQUAL.0,
        }))
    }

    fn has(self, part: Self) -> bool {
        self.0 & part.0 != 0
    }

    fn symbol(self) -> &'static str {
        match self.0 {
            1 => "=",
            2 => "<",
            3 => "<=",
            4 => ">",
            5 => ">=",
            6 => "><",
            8 | 9 => "~",
            10 | 11 => "<~",
            12 | 13 => ">~",
            _ => "",
        }
    }
}

/// One entry of a list of dependencies or provided names, or of the world.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dependency<'a> {
    /// The package name or provided name.
    pub name: &'a str,
    /// The repository tag without `@`, or empty.
    pub tag: &'a str,
    /// The comparison with `version`.
    pub operator: Operator,
    /// The version, or empty.
    pub version: &'a str,
    /// Whether matching packages must be absent.
    pub conflict: bool,
}

impl<'a> Dependency<'a> {
    /// Splits a dependency into its parts. See [`Dependency::is_valid`].
    #[must_use]
    pub fn parse(text: &'a str) -> Self {
        let is_operator = |byte: u8| matches!(byte, b'<' | b'>' | b'=' | b'~');
        let (conflict, text) = text.strip_prefix('!').map_or((false, text), |rest| (true, rest));
        let (name, rest) = text.split_at(text.bytes().position(is_operator).unwrap_or(text.len()));
        let (operator, version) =
            rest.split_at(rest.bytes().take_while(|&b| is_operator(b)).count());
        let (name, tag) = name.split_once('@').unwrap_or((name, ""));
        let operator = if operator.is_empty() { Operator::ANY } else { Operator::parse(operator) };
        Self { name, tag, operator, version, conflict }
    }

    /// Splits a list that is separated by white space.
    pub fn list(text: &'a str) -> impl Iterator<Item = Self> + Clone {
        text.split_ascii_whitespace().map(Self::parse)
    }

    /// Returns whether there is a name, and a version that suits the operator.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        !self.name.is_empty()
            && match self.operator {
                Operator::ANY => self.version.is_empty(),
                Operator::CHECKSUM => Checksum::parse(self.version).is_some(),
                _ => version::is_valid(self.version),
            }
    }

    /// Returns whether a package with checksum `id` that provides the name in `version` (empty for
    /// none) matches. `conflict` is not considered.
    #[must_use]
    pub fn matches(&self, version: &str, id: &Checksum) -> bool {
        let order = match self.operator {
            Operator::ANY => return true,
            Operator::CHECKSUM => {
                return Checksum::parse(self.version).is_some_and(|own| own.short() == id.short());
            }
            _ if version.is_empty() => return false,
            operator if operator.has(Operator::PREFIX) => {
                version::compare_prefix(version, self.version)
            }
            _ => version::compare(version, self.version),
        };
        self.operator.has(match order {
            Ordering::Less => Operator::LESS,
            Ordering::Equal => Operator::EQUAL,
            Ordering::Greater => Operator::GREATER,
        })
    }
}

impl fmt::Display for Dependency<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let not = if self.conflict { "!" } else { "" };
        let at = if self.tag.is_empty() { "" } else { "@" };
        write!(f, "{not}{}{at}{}{}{}", self.name, self.tag, self.operator.symbol(), self.version)
    }
}

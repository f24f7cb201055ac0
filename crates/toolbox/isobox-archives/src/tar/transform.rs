//! `--transform s/EXPRESSION/REPLACEMENT/FLAGS`: other names for members.

use isobox_applet::{Error, Result};
use isobox_regex::{Options, Regex, Syntax};

/// The texts that a rule applies to: members' names, and link targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Scope(u8);

impl Scope {
    pub(super) const NAMES: Self = Self(1);
    pub(super) const SYMLINKS: Self = Self(2);
    pub(super) const HARD_LINKS: Self = Self(4);
    const ALL: Self = Self(7);

    /// Reads `r`, `s` or `h`; in capitals, it takes them out.
    fn set(&mut self, flag: u8) -> bool {
        let one = match flag.to_ascii_lowercase() {
            b'r' => Self::NAMES,
            b's' => Self::SYMLINKS,
            b'h' => Self::HARD_LINKS,
            _ => return false,
        };
        self.0 = if flag.is_ascii_lowercase() { self.0 | one.0 } else { self.0 & !one.0 };
        true
    }
}

/// One rule.
#[derive(Debug)]
pub(crate) struct Transform {
    regex: Regex,
    replacement: Vec<Part>,
    global: bool,
    scope: Scope,
}

#[derive(Debug, PartialEq, Eq)]
enum Part {
    Text(Vec<u8>),
    Group(usize),
}

impl Transform {
    /// Reads rules with `;` between them: `s`, any delimiter, flags `g`, `i`, `x` (extended
    /// expressions) and those of [`Scope`]. `flags=…` sets the latter for the rules after it.
    pub(super) fn parse(text: &[u8]) -> Result<Vec<Self>> {
        let mut rules = Vec::new();
        let mut scope = Scope::ALL;
        let mut rest = text;
        loop {
            if let Some(flags) = rest.strip_prefix(b"flags=") {
                let end = flags.iter().position(|&byte| byte == b';').unwrap_or(flags.len());
                scope = Scope(0);
                if !flags[..end].iter().all(|&flag| scope.set(flag)) {
                    return Err(bad(text, "flags= accepts only r, s and h"));
                }
                rest = &flags[end..];
            } else {
                let (rule, after) = Self::rule(rest, scope)?;
                rules.push(rule);
                rest = after;
            }
            match rest {
                [b';', _, ..] => rest = &rest[1..],
                _ => return Ok(rules),
            }
        }
    }

    /// One rule, and what comes after it.
    fn rule(text: &[u8], mut scope: Scope) -> Result<(Self, &[u8])> {
        let bad = |why: &str| bad(text, why);
        let (Some(b's'), Some(&delimiter)) = (text.first(), text.get(1)) else {
            return Err(bad("expected s/EXPRESSION/REPLACEMENT/"));
        };

        let mut rest = &text[2..];
        let mut part = || {
            let mut taken = Vec::new();
            while let Some((&byte, after)) = rest.split_first() {
                rest = after;
                if byte == delimiter {
                    return Some(taken);
                }
                if byte == b'\\' && !rest.is_empty() {
                    if rest[0] != delimiter {
                        taken.push(b'\\');
                    }
                    taken.push(rest[0]);
                    rest = &rest[1..];
                } else {
                    taken.push(byte);
                }
            }
            None
        };
        let (Some(pattern), Some(replacement)) = (part(), part()) else {
            return Err(bad("missing delimiter"));
        };

        let mut global = false;
        let mut ignore_case = false;
        let mut syntax = Syntax::Basic;
        let end = rest.iter().position(|&byte| byte == b';').unwrap_or(rest.len());
        for &flag in &rest[..end] {
            match flag {
                b'g' => global = true,
                b'i' => ignore_case = true,
                b'x' => syntax = Syntax::Extended,
                _ if scope.set(flag) => {}
                _ => return Err(bad("flags are g, i, x, r, s and h")),
            }
        }

        let options = Options { ignore_case, ..Options::default() };
        let regex =
            Regex::new(&pattern, syntax, options).map_err(|error| bad(&error.to_string()))?;

        let replacement = parts(&replacement);
        let most = replacement.iter().map(|part| match part {
            Part::Group(group) => *group,
            Part::Text(_) => 0,
        });
        if most.max().unwrap_or(0) > regex.groups() {
            return Err(bad("invalid back reference in the replacement"));
        }
        Ok((Self { regex, replacement, global, scope }, &rest[end..]))
    }

    /// Applies the rule to a path, if it covers `scope`.
    pub(super) fn apply(&self, path: &[u8], scope: Scope) -> Result<Vec<u8>> {
        if self.scope.0 & scope.0 == 0 {
            return Ok(path.to_vec());
        }

        let mut result = Vec::with_capacity(path.len());
        let mut copied = 0;
        let mut at = 0;
        while at <= path.len() {
            let found = self.regex.groups_at(path, at);
            let found = found.map_err(|error| Error::message(error.to_string()))?;
            let Some(groups) = found else { break };
            let Some((start, end)) = groups.first().copied().flatten() else { break };

            result.extend_from_slice(&path[copied..start]);
            for part in &self.replacement {
                match part {
                    Part::Text(text) => result.extend_from_slice(text),
                    Part::Group(group) => {
                        if let Some((from, to)) = groups.get(*group).copied().flatten() {
                            result.extend_from_slice(&path[from..to]);
                        }
                    }
                }
            }

            copied = end;
            // After an empty match, the next one is further on.
            at = if end == start { end + 1 } else { end };
            if !self.global {
                break;
            }
        }

        result.extend_from_slice(&path[copied.min(path.len())..]);
        Ok(result)
    }
}

fn bad(rule: &[u8], why: &str) -> Error {
    Error::message(format!("bad transformation '{}': {why}", String::from_utf8_lossy(rule)))
}

/// Parses a replacement into text and references to groups.
fn parts(text: &[u8]) -> Vec<Part> {
    let mut parts = Vec::new();
    let mut literal = Vec::new();
    let mut bytes = text.iter().copied();
    while let Some(byte) = bytes.next() {
        let group = match byte {
            b'&' => 0,
            b'\\' => match bytes.next() {
                Some(digit @ b'0'..=b'9') => usize::from(digit - b'0'),
                Some(other) => {
                    literal.push(if other == b'n' { b'\n' } else { other });
                    continue;
                }
                None => continue,
            },
            byte => {
                literal.push(byte);
                continue;
            }
        };

        if !literal.is_empty() {
            parts.push(Part::Text(std::mem::take(&mut literal)));
        }
        parts.push(Part::Group(group));
    }
    if !literal.is_empty() {
        parts.push(Part::Text(literal));
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_change_as_the_rule_says() {
        for (rule, path, expected) in [
            ("s/a/b/", "aa", "ba"),
            ("s/a/b/g", "aa", "bb"),
            ("s,^,top/,", "x/y", "top/x/y"),
            ("s/\\(.\\)\\(.\\)/\\2\\1[&]/", "ab", "ba[ab]"),
            ("s/(x+)/<\\1>/x", "axxb", "a<xx>b"),
            ("s|A|\\||i", "a", "|"),
            ("s/q/b/", "x", "x"),
            ("s/a/b/;s/b/c/;", "ab", "cb"),
            ("flags=sh;s/a/b/;s/a/c/r", "a", "c"),
            ("s/a/b/R", "a", "a"),
        ] {
            let mut changed = path.as_bytes().to_vec();
            for rule in Transform::parse(rule.as_bytes()).unwrap() {
                changed = rule.apply(&changed, Scope::NAMES).unwrap();
            }
            assert_eq!(changed, expected.as_bytes(), "{path}");
        }
        for bad in ["", "s", "s/a", "s/a/b", "y/a/b/", "s/a/b/q", "s/a/\\1/", "s/\\(/b/"] {
            assert!(Transform::parse(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}

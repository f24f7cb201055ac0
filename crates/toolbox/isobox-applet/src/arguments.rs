//! Command lines, read as `getopt_long` reads them: clusters of short options, long options that
//! may be abbreviated, operands anywhere unless `POSIXLY_CORRECT` is set.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use crate::{Error, Result};

/// The options of an applet.
///
/// `short` is `getopt`'s string: a letter, followed by `:` if it needs an argument and by `::` if
/// it may have one in the same word; `+` in front ends the options at the first operand. `long`
/// has words `NAME:LETTER`: a name, with `=` at its end if it needs an argument and `=?` if it may
/// have one, and the letter that [`Arguments::next`] returns for it; letters that are not in `short`
/// make options that are long only. It is text because a table takes six times the room.
#[derive(Debug, Clone, Copy)]
pub struct Spec {
    short: &'static str,
    long: &'static str,
}

impl Spec {
    /// See [`Spec`].
    #[must_use]
    pub const fn new(short: &'static str, long: &'static str) -> Self {
        Self { short, long }
    }

    fn takes(&self, letter: char) -> Option<Takes> {
        if matches!(letter, ':' | '+') {
            return None;
        }
        let (_, after) = self.short.split_once(letter)?;
        Some(if after.starts_with("::") {
            Takes::Optional
        } else if after.starts_with(':') {
            Takes::Required
        } else {
            Takes::Nothing
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Takes {
    Nothing,
    Required,
    Optional,
}

/// A command line that is being read. Behind a pointer, since every applet hands it on.
#[derive(Debug)]
pub struct Arguments(Box<State>);

#[derive(Debug)]
struct State {
    spec: &'static Spec,
    words: std::vec::IntoIter<OsString>,
    /// The rest of a cluster such as `-xvf`.
    cluster: Vec<u8>,
    at: usize,
    value: Option<OsString>,
    operands: Vec<OsString>,
    stop_at_operand: bool,
    /// Operands that stood before `--`.
    before_dashes: Option<usize>,
    single_dashes: bool,
}

impl Arguments {
    /// Reads `words`, the applet's name not among them.
    #[must_use]
    pub fn new(spec: &'static Spec, words: Vec<OsString>, posixly_correct: bool) -> Self {
        Self(Box::new(State {
            spec,
            words: words.into_iter(),
            cluster: Vec::new(),
            at: 0,
            value: None,
            operands: Vec::new(),
            stop_at_operand: posixly_correct || spec.short.starts_with('+'),
            before_dashes: None,
            single_dashes: false,
        }))
    }

    /// Long options may begin with one dash, too.
    #[must_use]
    pub fn with_single_dashes(mut self) -> Self {
        self.0.single_dashes = true;
        self
    }

    /// The next option; its argument, if it has one, is then in [`Arguments::value`].
    #[allow(clippy::should_implement_trait, reason = "it fails, and lends what it read")]
    pub fn next(&mut self) -> Result<Option<char>> {
        self.0.value = None;
        if self.0.at < self.0.cluster.len() {
            return self.short_option().map(Some);
        }
        while let Some(word) = self.0.words.next() {
            let bytes = word.as_bytes();
            if bytes == b"--" {
                self.0.before_dashes = Some(self.0.operands.len());
                self.0.operands.extend(self.0.words.by_ref());
            } else if let Some(long) = bytes.strip_prefix(b"--") {
                return self.long_option(long).map(Some);
            } else if bytes.len() > 1 && bytes[0] == b'-' {
                if self.0.single_dashes && self.is_long(&bytes[1..]) {
                    return self.long_option(&bytes[1..]).map(Some);
                }
                self.0.cluster = word.into_vec();
                self.0.at = 1;
                return self.short_option().map(Some);
            } else {
                self.0.operands.push(word);
                if self.0.stop_at_operand {
                    self.0.operands.extend(self.0.words.by_ref());
                }
            }
        }
        Ok(None)
    }

    fn short_option(&mut self) -> Result<char> {
        let letter = char::from(self.0.cluster[self.0.at]);
        self.0.at += 1;
        let takes = if letter.is_ascii() { self.0.spec.takes(letter) } else { None };
        let Some(takes) = takes else {
            return Err(Error::usage(format!("invalid option -- '{letter}'")));
        };
        if takes == Takes::Nothing {
            return Ok(letter);
        }
        let rest = &self.0.cluster[self.0.at..];
        if !rest.is_empty() {
            self.0.value = Some(OsStr::from_bytes(rest).to_owned());
        } else if takes == Takes::Required {
            self.0.value = Some(self.0.words.next().ok_or_else(|| {
                Error::usage(format!("option requires an argument -- '{letter}'"))
            })?);
        }
        self.0.at = self.0.cluster.len();
        Ok(letter)
    }

    fn long_option(&mut self, word: &[u8]) -> Result<char> {
        let (name, given) = match memchr::memchr(b'=', word) {
            Some(at) => (&word[..at], Some(&word[at + 1..])),
            None => (word, None),
        };
        let (found, letter) = self.find_long(name)?;
        let full = found.trim_end_matches(['=', '?']);
        match (found.len() - full.len(), given) {
            (0, Some(_)) => {
                return Err(Error::usage(format!("option '--{full}' doesn't allow an argument")));
            }
            (1, None) => {
                self.0.value = Some(self.0.words.next().ok_or_else(|| {
                    Error::usage(format!("option '--{full}' requires an argument"))
                })?);
            }
            _ => self.0.value = given.map(|value| OsStr::from_bytes(value).to_owned()),
        }
        Ok(letter)
    }

    fn is_long(&self, word: &[u8]) -> bool {
        let name = word.split(|&byte| byte == b'=').next().unwrap_or_default();
        self.find_long(name).is_ok()
    }

    fn find_long(&self, name: &[u8]) -> Result<(&'static str, char)> {
        let mut found: Option<(&'static str, char)> = None;
        let mut others = Vec::new();
        for word in self.0.spec.long.split(' ') {
            let Some((candidate, letter)) = word.split_once(':') else { continue };
            let letter = letter.chars().next().unwrap_or_default();
            let full = candidate.trim_end_matches(['=', '?']);
            if full.as_bytes() == name {
                return Ok((candidate, letter));
            }
            if full.as_bytes().starts_with(name) {
                others.push(full);
                // Two names of one option are not ambiguous.
                if found.is_none_or(|(_, same)| same == letter) {
                    found = Some((candidate, letter));
                } else {
                    found = Some((candidate, '\0'));
                }
            }
        }
        let shown = String::from_utf8_lossy(name);
        match found {
            None => Err(Error::usage(format!("unrecognized option '--{shown}'"))),
            Some((_, '\0')) => {
                let list: String = others.iter().map(|name| format!(" '--{name}'")).collect();
                Err(Error::usage(format!("option '--{shown}' is ambiguous; possibilities:{list}")))
            }
            Some(found) => Ok(found),
        }
    }

    /// The argument of the option that [`Arguments::next`] returned last.
    pub fn value(&mut self) -> OsString {
        self.0.value.take().unwrap_or_default()
    }

    /// The same for an option whose argument may be left out.
    pub fn optional_value(&mut self) -> Option<OsString> {
        self.0.value.take()
    }

    /// The argument as text: a number, a keyword.
    pub fn text(&mut self) -> Result<String> {
        self.value().into_string().map_err(|value| {
            Error::message(format!("invalid argument '{}': not UTF-8", value.display()))
        })
    }

    /// The number of operands before the option that [`Arguments::next`] returned last, for options
    /// that concern only what follows them.
    #[must_use]
    pub fn operands_so_far(&self) -> usize {
        self.0.operands.len()
    }

    /// The number of operands before `--`, once all options are read.
    #[must_use]
    pub fn operands_before_dashes(&self) -> usize {
        self.0.before_dashes.unwrap_or(self.0.operands.len())
    }

    /// Returns the operands, once all options are read.
    #[must_use]
    pub fn operands(self) -> Vec<OsString> {
        self.0.operands
    }

    /// The same where an applet needs at least `least` and takes at most `most` operands.
    pub fn operands_between(self, least: usize, most: usize) -> Result<Vec<OsString>> {
        if self.0.operands.len() < least || self.0.operands.len() > most {
            return Err(Error::usage(""));
        }
        Ok(self.0.operands)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPEC: Spec = Spec::new("ab:c::", "alpha:a beta=:b gamma=?:c begin:B alphabet:A");

    /// Options as `letter` or `letter=value`, then `|`, then operands.
    fn read(words: &[&str], posix: bool) -> String {
        let words = words.iter().map(OsString::from).collect();
        let mut arguments = Arguments::new(&SPEC, words, posix);
        let mut seen = Vec::new();
        loop {
            match arguments.next() {
                Ok(Some(letter)) => match arguments.optional_value() {
                    Some(value) => seen.push(format!("{letter}={}", value.display())),
                    None => seen.push(letter.to_string()),
                },
                Ok(None) => break,
                Err(error) => return error.to_string(),
            }
        }
        seen.push("|".into());
        seen.extend(arguments.operands().iter().map(|word| word.display().to_string()));
        seen.join(" ")
    }

    #[test]
    fn options_are_read_as_getopt_long_reads_them() {
        for (words, expected) in [
            (&["x", "-ab", "1", "y"][..], "a b=1 | x y"),
            (&["-ab1", "--", "-a"], "a b=1 | -a"),
            (&["-c", "x", "-cx"], "c c=x | x"),
            (&["--beta=2", "--bet", "3", "--gamma", "--g=4"], "b=2 b=3 c c=4 |"),
            (&["--alpha", "-"], "a | -"),
            (&["--be"], "option '--be' is ambiguous; possibilities: '--beta' '--begin'"),
            (&["--zeta"], "unrecognized option '--zeta'"),
            (&["--alpha=1"], "option '--alpha' doesn't allow an argument"),
            (&["--beta"], "option '--beta' requires an argument"),
            (&["-az"], "invalid option -- 'z'"),
            (&["-b"], "option requires an argument -- 'b'"),
            (&["-:"], "invalid option -- ':'"),
        ] {
            assert_eq!(read(words, false), expected, "{words:?}");
        }
        assert_eq!(read(&["x", "-a"], true), "| x -a");
    }
}

//! A command-line parser that behaves like `getopt_long`: short options may be clustered, long
//! options may be abbreviated, and operands may stand anywhere unless `POSIXLY_CORRECT` is set.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use crate::spec::{LongOption, Takes};
use crate::{Error, Result, Spec};

/// A command line that is being parsed. The state is boxed, which keeps each applet's code small.
#[derive(Debug)]
pub struct Arguments(Box<State>);

#[derive(Debug)]
struct State {
    spec: &'static Spec,
    words: std::vec::IntoIter<OsString>,
    /// The current cluster of short options, such as `-xvf`.
    cluster: Vec<u8>,
    /// The position of the next letter in `cluster`.
    at: usize,
    value: Option<OsString>,
    operands: Vec<OsString>,
    stop_at_operand: bool,
    /// The number of operands before `--`.
    before_dashes: Option<usize>,
    single_dashes: bool,
}

impl Arguments {
    /// Starts to parse `words`, which do not include the applet's name.
    #[must_use]
    pub fn new(spec: &'static Spec, words: Vec<OsString>, posixly_correct: bool) -> Self {
        Self(Box::new(State {
            spec,
            words: words.into_iter(),
            cluster: Vec::new(),
            at: 0,
            value: None,
            operands: Vec::new(),
            stop_at_operand: posixly_correct || spec.stops_at_operand(),
            before_dashes: None,
            single_dashes: false,
        }))
    }

    /// Also accepts long options that begin with one dash, as `getopt_long_only` does.
    #[must_use]
    pub fn with_single_dashes(mut self) -> Self {
        self.0.single_dashes = true;
        self
    }

    /// Returns the next option's letter, or its [`Spec::long_only`] code. Its argument, if it has
    /// one, is then in [`Arguments::value`].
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

    /// Reads all options and ignores them. An option that is not in the table is an error.
    pub fn skip_options(&mut self) -> Result<()> {
        while self.next()?.is_some() {}
        Ok(())
    }

    /// Returns the error for the last arm of a `match` on options, which is reached only if the
    /// table lists an option that the applet forgot.
    #[cold]
    #[must_use]
    pub fn unhandled(&self, option: char) -> Error {
        let options = self.0.spec.long_options(b"");
        let name = match options.iter().find(|long| long.code == option) {
            Some(long) => format!("--{}", long.name),
            None => format!("-{option}"),
        };
        Error::message(format!("option '{name}' is not implemented"))
    }

    /// Reads the next letter of the current cluster, and its argument.
    fn short_option(&mut self) -> Result<char> {
        let letter = char::from(self.0.cluster[self.0.at]);
        self.0.at += 1;

        let Some(takes) = self.0.spec.short_option(letter) else {
            return Err(Error::usage(format!("invalid option -- '{letter}'")));
        };
        if takes == Takes::Nothing {
            return Ok(letter);
        }

        // The argument is the rest of the cluster. Only a required one may be the next word.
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

    /// Reads `NAME` or `NAME=VALUE`, given without the dashes.
    fn long_option(&mut self, word: &[u8]) -> Result<char> {
        let (prefix, given) = match memchr::memchr(b'=', word) {
            Some(at) => (&word[..at], Some(&word[at + 1..])),
            None => (word, None),
        };
        let LongOption { name, takes, code } = self.find_long(prefix)?;

        match (takes, given) {
            (Takes::Nothing, Some(_)) => {
                return Err(Error::usage(format!("option '--{name}' doesn't allow an argument")));
            }
            (Takes::Required, None) => {
                self.0.value = Some(self.0.words.next().ok_or_else(|| {
                    Error::usage(format!("option '--{name}' requires an argument"))
                })?);
            }
            _ => self.0.value = given.map(|value| OsStr::from_bytes(value).to_owned()),
        }
        Ok(code)
    }

    fn is_long(&self, word: &[u8]) -> bool {
        let name = word.split(|&byte| byte == b'=').next().unwrap_or_default();
        self.find_long(name).is_ok()
    }

    /// Finds the long option that `prefix` names or abbreviates.
    fn find_long(&self, prefix: &[u8]) -> Result<LongOption> {
        let candidates = self.0.spec.long_options(prefix);
        if let Some(exact) = candidates.iter().find(|option| option.name.len() == prefix.len()) {
            return Ok(*exact);
        }

        let prefix = String::from_utf8_lossy(prefix);
        let Some(last) = candidates.last() else {
            return Err(Error::usage(format!("unrecognized option '--{prefix}'")));
        };

        // Two names of one option are not ambiguous.
        if candidates.iter().all(|option| option.code == last.code) {
            return Ok(*last);
        }
        let list: String =
            candidates.iter().map(|option| format!(" '--{}'", option.name)).collect();
        Err(Error::usage(format!("option '--{prefix}' is ambiguous; possibilities:{list}")))
    }

    /// Takes the argument of the option that [`Arguments::next`] returned last.
    pub fn value(&mut self) -> OsString {
        self.0.value.take().unwrap_or_default()
    }

    /// Like [`Arguments::value`], for an option whose argument may be left out.
    pub fn optional_value(&mut self) -> Option<OsString> {
        self.0.value.take()
    }

    /// Like [`Arguments::value`], for an argument that must be UTF-8, such as a keyword.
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

    /// Returns the operands, or a usage error unless there are `least` to `most` of them.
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

//! Flags: what there are, and the values that were given. The rules are those of Go's pflag:
//! `--name value`, `--name=value`, `-n value`, `-nvalue`, flags and arguments in any order, and
//! `--` before arguments that begin with a dash.

use std::time::Duration;

use isopod_base::units::{parse_bool, parse_duration};

/// The type of a flag's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// On or off; the flag alone turns it on.
    Switch,
    Text,
    Number,
    Duration,
    /// Texts with commas between them.
    List,
}

/// A flag.
#[derive(Debug)]
pub(crate) struct Flag {
    pub(crate) name: &'static str,
    pub(crate) short: Option<char>,
    pub(crate) kind: Kind,
    pub(crate) default: &'static str,
    pub(crate) help: &'static str,
}

impl Flag {
    pub(crate) const fn new(
        kind: Kind,
        name: &'static str,
        default: &'static str,
        help: &'static str,
    ) -> Self {
        Self { name, short: None, kind, default, help }
    }

    pub(crate) const fn switch(name: &'static str, help: &'static str) -> Self {
        Self::new(Kind::Switch, name, "false", help)
    }

    pub(crate) const fn text(name: &'static str, help: &'static str) -> Self {
        Self::new(Kind::Text, name, "", help)
    }

    pub(crate) const fn number(name: &'static str, help: &'static str) -> Self {
        Self::new(Kind::Number, name, "0", help)
    }

    pub(crate) const fn short(self, short: char) -> Self {
        Self { short: Some(short), ..self }
    }

    /// Refuses a value of another kind, in pflag's words.
    fn check(&self, value: &str) -> Result<(), String> {
        let reason = match self.kind {
            Kind::Text | Kind::List => return Ok(()),
            Kind::Switch if parse_bool(value).is_some() => return Ok(()),
            Kind::Number if value.parse::<i64>().is_ok() => return Ok(()),
            Kind::Switch => format!("strconv.ParseBool: parsing {value:?}: invalid syntax"),
            Kind::Number => number_error("ParseInt", value),
            Kind::Duration => match parse_duration(value) {
                Ok(_) => return Ok(()),
                Err(error) => error.to_string(),
            },
        };
        let short = self.short.map(|short| format!("-{short}, ")).unwrap_or_default();
        Err(format!("invalid argument {value:?} for \"{short}--{}\" flag: {reason}", self.name))
    }
}

/// Go's words for a text that is no number.
pub(crate) fn number_error(function: &str, text: &str) -> String {
    let digits = text.trim_start_matches(['-', '+']);
    let out_of_range = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let reason = if out_of_range { "value out of range" } else { "invalid syntax" };
    format!("strconv.{function}: parsing {text:?}: {reason}")
}

/// The flags of a command and their values.
#[derive(Debug, Clone, Default)]
pub(crate) struct Flags {
    known: Vec<&'static Flag>,
    given: Vec<(&'static str, String)>,
}

/// A command line, taken apart.
#[derive(Debug, Default)]
pub(crate) struct Parsed {
    pub(crate) arguments: Vec<String>,
    /// The number of arguments before `--`, if it was given.
    pub(crate) separator: Option<usize>,
    pub(crate) wants_help: bool,
}

impl Flags {
    pub(crate) fn new(known: impl IntoIterator<Item = &'static Flag>) -> Self {
        Self { known: known.into_iter().collect(), given: Vec::new() }
    }

    /// Reads words; the error is what pflag would say.
    pub(crate) fn parse(&mut self, words: &[String]) -> Result<Parsed, String> {
        let mut parsed = Parsed::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            if word == "--" {
                parsed.separator = Some(parsed.arguments.len());
                parsed.arguments.extend(words.by_ref().cloned());
            } else if let Some(long) = word.strip_prefix("--") {
                let (name, value) = match long.split_once('=') {
                    Some((name, value)) => (name, Some(value)),
                    None => (long, None),
                };
                if name == "help" {
                    parsed.wants_help = true;
                    continue;
                }
                let flag = self.known.iter().copied().find(|flag| flag.name == name);
                let flag = flag.ok_or_else(|| format!("unknown flag: --{name}"))?;
                let missing = || format!("flag needs an argument: --{name}");
                self.take(flag, value, &mut words, missing)?;
            } else if word.len() > 1 && word.starts_with('-') {
                parsed.wants_help |= self.parse_short(word, &mut words)?;
            } else {
                parsed.arguments.push(word.clone());
            }
        }
        Ok(parsed)
    }

    /// Reads flags of one letter, which may stand together. True if help is wanted.
    fn parse_short(
        &mut self,
        word: &str,
        words: &mut std::slice::Iter<'_, String>,
    ) -> Result<bool, String> {
        for (at, letter) in word[1..].char_indices() {
            if letter == 'h' {
                return Ok(true);
            }
            let flag = self.known.iter().copied().find(|flag| flag.short == Some(letter));
            let flag =
                flag.ok_or_else(|| format!("unknown shorthand flag: {letter:?} in {word}"))?;
            let rest = &word[1 + at + letter.len_utf8()..];
            let value = rest.strip_prefix('=').or((!rest.is_empty()).then_some(rest));
            if flag.kind == Kind::Switch && !rest.starts_with('=') {
                self.set(flag, "true")?;
                continue;
            }
            let missing = || format!("flag needs an argument: {letter:?} in {word}");
            self.take(flag, value, words, missing)?;
            break;
        }
        Ok(false)
    }

    fn take(
        &mut self,
        flag: &'static Flag,
        value: Option<&str>,
        words: &mut std::slice::Iter<'_, String>,
        missing: impl FnOnce() -> String,
    ) -> Result<(), String> {
        match value {
            Some(value) => self.set(flag, value),
            None if flag.kind == Kind::Switch => self.set(flag, "true"),
            None => {
                let value = words.next().ok_or_else(missing)?;
                self.set(flag, value)
            }
        }
    }

    fn set(&mut self, flag: &'static Flag, value: &str) -> Result<(), String> {
        flag.check(value)?;
        if flag.kind != Kind::List {
            self.given.retain(|(name, _)| *name != flag.name);
        }
        self.given.push((flag.name, value.to_owned()));
        Ok(())
    }

    /// Takes what was not given from variables: `PREFIX_NAME` for `--name`.
    pub(crate) fn read_variables(
        &mut self,
        prefix: &str,
        flags: &'static [Flag],
    ) -> Result<(), String> {
        for flag in flags {
            let variable = format!("{prefix}_{}", flag.name.to_uppercase().replace('-', "_"));
            let value = std::env::var(variable).ok().filter(|value| !value.is_empty());
            if let Some(value) = value.filter(|_| !self.is_given(flag.name)) {
                self.set(flag, &value)?;
            }
        }
        Ok(())
    }

    /// Whether there is such a flag.
    pub(crate) fn is_known(&self, name: &str) -> bool {
        self.known.iter().any(|flag| flag.name == name)
    }

    /// Whether somebody gave a value.
    pub(crate) fn is_given(&self, name: &str) -> bool {
        self.given.iter().any(|(given, _)| *given == name)
    }

    /// A flag's value.
    pub(crate) fn text(&self, name: &str) -> &str {
        let given = self.given.iter().rev().find(|(given, _)| *given == name);
        given.map_or_else(|| self.flag(name).default, |(_, value)| value)
    }

    /// Whether a switch is on.
    pub(crate) fn is_on(&self, name: &str) -> bool {
        parse_bool(self.text(name)) == Some(true)
    }

    pub(crate) fn number(&self, name: &str) -> i64 {
        self.text(name).parse().unwrap_or_default()
    }

    pub(crate) fn duration(&self, name: &str) -> Duration {
        parse_duration(self.text(name)).unwrap_or_default()
    }

    /// A list's items; a list may be given in several flags.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        let given = self.given.iter().filter(|(given, _)| *given == name);
        let given: Vec<&str> = given.map(|(_, value)| value.as_str()).collect();
        let values = if given.is_empty() { vec![self.flag(name).default] } else { given };
        let items = values.iter().flat_map(|value| value.split(','));
        items.map(|item| item.trim().to_owned()).filter(|item| !item.is_empty()).collect()
    }

    fn flag(&self, name: &str) -> &'static Flag {
        let known = self.known.iter().find(|flag| flag.name == name);
        known.expect("commands ask for flags that they have")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    static FLAGS: [Flag; 4] = [
        Flag::switch("prefix", ""),
        Flag::number("limit", "").short('l'),
        Flag::switch("interactive", "").short('i'),
        Flag::new(Kind::List, "endpoints", "a:1", ""),
    ];

    fn parse(line: &str) -> Result<(Flags, Parsed), String> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let mut flags = Flags::new(&FLAGS);
        let parsed = flags.parse(&words)?;
        Ok((flags, parsed))
    }

    #[test]
    fn flags_stand_anywhere_before_two_dashes() {
        let (flags, parsed) = parse("a --prefix b --limit=5 -il7 -- --prefix -x").unwrap();
        assert_eq!(parsed.arguments, ["a", "b", "--prefix", "-x"]);
        assert_eq!((parsed.separator, flags.number("limit")), (Some(2), 7));
        assert!(flags.is_on("prefix") && flags.is_on("interactive"));
        let (flags, _) = parse("--prefix=false --endpoints b:1,c:1 --endpoints d:1").unwrap();
        assert!(!flags.is_on("prefix"));
        assert_eq!(flags.list("endpoints"), ["b:1", "c:1", "d:1"]);
        assert_eq!(parse("").unwrap().0.list("endpoints"), ["a:1"]);
    }

    #[test]
    fn mistakes_are_told_in_the_originals_words() {
        let error = |line| parse(line).unwrap_err();
        assert_eq!(error("--x"), "unknown flag: --x");
        assert_eq!(error("-v"), "unknown shorthand flag: 'v' in -v");
        assert_eq!(error("--limit"), "flag needs an argument: --limit");
        assert_eq!(
            error("--limit=x"),
            "invalid argument \"x\" for \"-l, --limit\" flag: \
             strconv.ParseInt: parsing \"x\": invalid syntax"
        );
    }
}

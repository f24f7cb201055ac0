//! apk's dialect of options: unique prefixes, `--no-` forms, and options before the command.

use crate::Edition;
use crate::commands::Command;
use crate::context::Failure;
use crate::options::{GLOBAL, Opt, Takes};

/// A parsed command line.
#[derive(Debug, Default)]
pub(crate) struct Arguments {
    /// The options in order, with `yes` as the value of one that takes none.
    options: Vec<(&'static str, String)>,
    pub(crate) operands: Vec<String>,
}

impl Arguments {
    /// Finds the command and parses the configuration file and `words`.
    pub(crate) fn parse(
        edition: &Edition,
        words: &[String],
    ) -> Result<(Option<&'static Command>, Self), Failure> {
        let found = find_command(edition, words);
        let command = found.map(|(_, command)| command);
        let own = command.into_iter().flat_map(|command| command.options.iter().copied().flatten());
        let table: Vec<&Opt> = own.chain(GLOBAL).collect();
        let mut arguments = Self::default();
        arguments.read_configuration();
        let mut words = words
            .iter()
            .enumerate()
            .filter(|(position, _)| found.is_none_or(|(at, _)| at != *position))
            .map(|(_, word)| word.as_str());
        while let Some(word) = words.next() {
            match (word.strip_prefix("--"), word.strip_prefix('-')) {
                (Some(""), _) => arguments.operands.extend(words.by_ref().map(String::from)),
                (Some(long), _) => {
                    arguments.long(&table, long, &mut words).map_err(Failure::Usage)?
                }
                (_, Some(letters)) if !letters.is_empty() => {
                    arguments.short(&table, letters, &mut words).map_err(Failure::Usage)?
                }
                _ => arguments.operands.push(word.to_owned()),
            }
        }
        Ok((command, arguments))
    }

    pub(crate) fn all(&self) -> impl DoubleEndedIterator<Item = (&'static str, &str)> {
        self.options.iter().map(|(name, value)| (*name, value.as_str()))
    }

    pub(crate) fn values(&self, name: &str) -> impl DoubleEndedIterator<Item = &str> {
        self.all().filter(move |(known, _)| *known == name).map(|(_, value)| value)
    }

    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.values(name).next_back()
    }

    /// Returns the state of a switch, or `None` if it is absent or `auto`.
    pub(crate) fn state(&self, name: &str) -> Option<bool> {
        self.value(name).filter(|value| *value != "auto").map(|value| value == "yes")
    }

    pub(crate) fn on(&self, name: &str) -> bool {
        self.state(name) == Some(true)
    }

    pub(crate) fn off(&self, name: &str) -> bool {
        self.state(name) == Some(false)
    }

    /// Converts the value of an option.
    pub(crate) fn parsed<T>(
        &self,
        name: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, Failure> {
        self.value(name).map(|value| parse(value).ok_or_else(|| invalid(name, value))).transpose()
    }

    /// Reads default global options, one on each line. An invalid line is skipped with a warning.
    fn read_configuration(&mut self) {
        let paths = std::env::var("APK_CONFIG")
            .into_iter()
            .chain(["/etc/apk/config".into(), "/lib/apk/config".into()]);
        let Some((text, path)) =
            paths.filter_map(|path| Some((std::fs::read_to_string(&path).ok()?, path))).next()
        else {
            return;
        };
        let table: Vec<&Opt> = GLOBAL.iter().collect();
        for line in
            text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            let option = line
                .split_once([' ', '\t', '='])
                .map_or(line.to_owned(), |(name, value)| format!("{name}={}", value.trim()));
            if let Err(reason) = self.long(&table, &option, &mut std::iter::empty()) {
                // A closed stderr must not fail the command.
                let _ = std::io::Write::write_all(
                    &mut std::io::stderr(),
                    format!("WARNING: {path}: {reason}\n").as_bytes(),
                );
            }
        }
    }

    fn long<'w>(
        &mut self,
        table: &[&Opt],
        word: &'w str,
        rest: &mut dyn Iterator<Item = &'w str>,
    ) -> Result<(), String> {
        let (name, attached) =
            word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
        let (option, is_negated) = find_long(table, name)?;
        let value = match (option.takes, attached) {
            (Takes::Nothing, Some(_)) => {
                return Err(format!("option '{name}' does not expect argument"));
            }
            (_, Some(_)) if is_negated => {
                return Err(format!("option '{name}' does not expect argument"));
            }
            (Takes::Value(_), None) => {
                rest.next().ok_or(format!("option '{name}' expects an argument"))?
            }
            (_, None) if is_negated => "no",
            (_, None) => "yes",
            (Takes::Value(_), Some(value))
            | (_, Some(value @ ("yes" | "no")))
            | (Takes::Auto, Some(value @ "auto")) => value,
            (_, Some(value)) => return Err(invalid_text(name, value)),
        };
        self.options.push((option.long, value.to_owned()));
        Ok(())
    }

    fn short<'w>(
        &mut self,
        table: &[&Opt],
        letters: &'w str,
        rest: &mut dyn Iterator<Item = &'w str>,
    ) -> Result<(), String> {
        for (position, letter) in letters.char_indices() {
            let option = table
                .iter()
                .find(|option| option.short.contains(letter))
                .ok_or(format!("unrecognized option '{letter}'"))?;
            if let Takes::Value(_) = option.takes {
                let attached = Some(&letters[position + 1..]).filter(|value| !value.is_empty());
                let value = attached
                    .or_else(|| rest.next())
                    .ok_or(format!("option '{letter}' expects an argument"))?;
                self.options.push((option.long, value.to_owned()));
                break;
            }
            self.options.push((option.long, "yes".to_owned()));
        }
        Ok(())
    }
}

/// Returns the failure for an unusable value of an option.
pub(crate) fn invalid(name: &str, value: &str) -> Failure {
    Failure::Usage(invalid_text(name, value))
}

fn invalid_text(name: &str, value: &str) -> String {
    format!("invalid argument for option '{name}': '{value}'")
}

/// Returns the option that `name` spells or abbreviates, and whether that is its `--no-` form.
fn find_long<'t>(table: &[&'t Opt], name: &str) -> Result<(&'t Opt, bool), String> {
    let mut matches: Vec<(&Opt, bool)> = Vec::new();
    for &option in table {
        let negated =
            name.strip_prefix("no-").filter(|_| matches!(option.takes, Takes::Bool | Takes::Auto));
        for (spelled, is_negated) in [(Some(name), false), (negated, true)] {
            match spelled {
                Some(spelled) if spelled == option.long => return Ok((option, is_negated)),
                Some(spelled)
                    if option.long.starts_with(spelled)
                        && matches.iter().all(|(known, _)| known.long != option.long) =>
                {
                    matches.push((option, is_negated));
                }
                _ => {}
            }
        }
    }
    match matches[..] {
        [only] => Ok(only),
        [] => Err(format!("unrecognized option '{name}'")),
        _ => Err(format!("ambiguous option '{name}'")),
    }
}

/// Returns the first operand if it names a command. A word after an option that is not global may be
/// that option's value, and is passed over unless it names one.
fn find_command(edition: &Edition, words: &[String]) -> Option<(usize, &'static Command)> {
    let table: Vec<&Opt> = GLOBAL.iter().collect();
    let mut words = words.iter().enumerate();
    let mut may_be_value = false;
    while let Some((position, word)) = words.next() {
        let mut values = words.by_ref().map(|(_, word)| word.as_str());
        may_be_value = match (word.strip_prefix("--"), word.strip_prefix('-')) {
            (Some(""), _) => false,
            (Some(long), _) => Arguments::default().long(&table, long, &mut values).is_err(),
            (_, Some(letters)) => Arguments::default().short(&table, letters, &mut values).is_err(),
            _ => match edition.commands().find(|command| command.name == word) {
                Some(command) => return Some((position, command)),
                None if may_be_value => false,
                None => return None,
            },
        };
    }
    None
}

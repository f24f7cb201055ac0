//! The command line of `sudo`.

use std::collections::VecDeque;
use std::ffi::OsString;

use anyhow::{Context, Result, anyhow, bail, ensure};

const LONG_OPTIONS: [(&str, char); 13] = [
    ("help", 'h'),
    ("list", 'l'),
    ("login", 'i'),
    ("non-interactive", 'n'),
    ("preserve-env", 'E'),
    ("prompt", 'p'),
    ("remove-timestamp", 'K'),
    ("reset-timestamp", 'k'),
    ("set-home", 'H'),
    ("shell", 's'),
    ("stdin", 'S'),
    ("user", 'u'),
    ("validate", 'v'),
];

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Action {
    #[default]
    Run,
    Help,
    List,
    Validate,
    Invalidate,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shell {
    /// `-i`: the target user's shell, as a login shell.
    Login,
    /// `-s`: the calling user's shell.
    Plain,
}

#[derive(Debug, Default)]
pub(super) struct Options {
    pub(super) action: Action,
    pub(super) user: String,
    pub(super) shell: Option<Shell>,
    pub(super) preserves_environment: bool,
    /// The variables of the command line, including those that `--preserve-env=NAMES` names.
    pub(super) variables: Vec<(String, String)>,
    /// Not empty if the action is to run something other than a shell.
    pub(super) command: Vec<String>,
}

impl Options {
    pub(super) fn parse(arguments: Vec<OsString>) -> Result<Self> {
        // The rules must see exactly the words that the command gets.
        let words: Result<VecDeque<_>, _> =
            arguments.into_iter().map(OsString::into_string).collect();
        let mut words = words.map_err(|word| anyhow!("the argument {word:?} is not UTF-8"))?;

        let mut options = Self { user: "root".into(), ..Self::default() };
        while let Some(word) = words.pop_front() {
            if word == "--" {
                break;
            } else if let Some(long) = word.strip_prefix("--") {
                options.add_long(long, &mut words)?;
            } else if let Some(letters) =
                word.strip_prefix('-').filter(|letters| !letters.is_empty())
            {
                options.add_letters(letters, &mut words)?;
            } else if let Some((name, value)) =
                word.split_once('=').filter(|pair| is_variable(pair.0))
            {
                options.variables.push((name.into(), value.into()));
            } else {
                words.push_front(word);
                break;
            }
        }
        options.command = words.into();

        ensure!(
            !(options.preserves_environment && options.shell == Some(Shell::Login)),
            "-i and -E exclude each other"
        );
        let has_command = options.shell.is_some() || !options.command.is_empty();
        match options.action {
            Action::Invalidate if has_command => options.action = Action::Run,
            Action::Run => ensure!(has_command, "the command is missing; see sudo --help"),
            _ => ensure!(!has_command, "-h, -l and -v take no command"),
        }
        Ok(options)
    }

    /// Returns the arguments that make a shell run the command. As in sudo, it expands variables.
    pub(super) fn shell_arguments(&self) -> Vec<String> {
        let escape = |letter: char| match letter {
            '\n' => "'\n'".into(),
            '_' | '-' | '$' => letter.to_string(),
            _ if letter.is_alphanumeric() => letter.to_string(),
            _ => format!("\\{letter}"),
        };
        let quote = |word: &String| match word.as_str() {
            "" => "''".to_owned(),
            word => word.chars().map(escape).collect(),
        };
        let words: Vec<_> = self.command.iter().map(quote).collect();
        if words.is_empty() { Vec::new() } else { vec!["-c".into(), words.join(" ")] }
    }

    fn add_long(&mut self, option: &str, words: &mut VecDeque<String>) -> Result<()> {
        let (name, value) =
            option.split_once('=').map_or((option, None), |pair| (pair.0, Some(pair.1)));
        match (LONG_OPTIONS.iter().find(|(long, _)| *long == name), value) {
            (Some((_, letter)), None) => self.add_letters(&letter.to_string(), words),
            (Some((_, letter @ ('u' | 'p'))), Some(value)) => {
                words.push_front(value.into());
                self.add_letters(&letter.to_string(), words)
            }
            (Some((_, 'E')), Some(names)) => {
                let variable = |name: &str| Some((name.to_owned(), std::env::var(name).ok()?));
                for name in names.split(',') {
                    ensure!(is_variable(name), "{name:?} is not the name of a variable");
                    self.variables.extend(variable(name));
                }
                Ok(())
            }
            _ => bail!("the option --{option} is not supported; see sudo --help"),
        }
    }

    fn add_letters(&mut self, letters: &str, words: &mut VecDeque<String>) -> Result<()> {
        for (index, letter) in letters.char_indices() {
            match letter {
                'E' => self.preserves_environment = true,
                'i' | 's' => {
                    let shell = if letter == 'i' { Shell::Login } else { Shell::Plain };
                    let earlier = self.shell.replace(shell);
                    ensure!(
                        earlier.is_none_or(|earlier| earlier == shell),
                        "-i and -s exclude each other"
                    );
                }
                'h' => self.action = Action::Help,
                'l' => self.action = Action::List,
                'v' => self.action = Action::Validate,
                'k' | 'K' if self.action == Action::Run => self.action = Action::Invalidate,
                // `HOME` is always set, and no password is ever asked for.
                'H' | 'n' | 'S' | 'k' | 'K' => {}
                'u' | 'p' => {
                    let value = match &letters[index + 1..] {
                        "" => {
                            words.pop_front().with_context(|| format!("-{letter} needs a value"))?
                        }
                        attached => attached.into(),
                    };
                    if letter == 'u' {
                        self.user = value;
                    }
                    break;
                }
                _ => bail!("the option -{letter} is not supported; see sudo --help"),
            }
        }
        Ok(())
    }
}

fn is_variable(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

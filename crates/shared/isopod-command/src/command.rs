//! A command's description: names, flags, operands, help text and action.

use crate::{Flag, Parsed, Program, Reply};

/// The number of operands that a command takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operands {
    /// None.
    None,
    /// This many.
    Exactly(usize),
    /// This many or more.
    AtLeast(usize),
    /// This many or fewer.
    AtMost(usize),
    /// Between these, inclusive.
    Between(usize, usize),
}

impl Operands {
    /// Describes how `count` operands break the rule, in docker's words.
    pub fn violation(self, count: usize) -> Option<String> {
        let plural = |count: usize| if count == 1 { "argument" } else { "arguments" };
        Some(match self {
            Self::None if count > 0 => "accepts no arguments".to_owned(),
            Self::Exactly(exact) if count != exact => format!("requires {exact} {}", plural(exact)),
            Self::AtLeast(least) if count < least => {
                format!("requires at least {least} {}", plural(least))
            }
            Self::AtMost(most) if count > most => {
                format!("requires at most {most} {}", plural(most))
            }
            Self::Between(least, most) if count < least || count > most => {
                format!("requires at least {least} and at most {most} {}", plural(most))
            }
            _ => return None,
        })
    }
}

/// The kinds of names that a program's completion offers for operands.
pub trait Completer: Copy {
    /// The kind that offers file names.
    const FILES: Self;

    /// Returns the shell words that make the program list such names, or `None` for files.
    fn lister(self) -> Option<&'static str>;
}

/// The completer of a program whose operands are all files.
#[derive(Debug, Clone, Copy)]
pub struct Files;

impl Completer for Files {
    const FILES: Self = Self;

    fn lister(self) -> Option<&'static str> {
        None
    }
}

/// A command whose action takes a context `C` and returns `O`.
pub struct Command<C, O, N = Files> {
    /// Its names, the one within a group first: `container ls`, `ps`.
    pub names: &'static [&'static str],
    /// The text after the name in its usage line; further lines are further forms.
    pub usage: &'static str,
    /// A description in one line.
    pub summary: &'static str,
    /// Further paragraphs of help.
    pub details: &'static str,
    /// Examples: the line without the program's name, and its purpose.
    pub examples: &'static [(&'static str, &'static str)],
    /// Flags, in several tables where commands share some.
    pub flags: &'static [&'static [Flag]],
    /// The number of operands.
    pub operands: Operands,
    /// The names that completion offers for operands.
    pub complete: N,
    /// Whether the first operand ends the flags.
    pub operand_ends_flags: bool,
    /// The action.
    pub run: fn(C, Parsed) -> O,
}

impl<C, O, N: Completer> Command<C, O, N> {
    /// Defaults for the fields that a table leaves out. Every command sets `names` and `run`.
    pub const DEFAULT: Self = Self {
        names: &[],
        usage: "[OPTIONS]",
        summary: "",
        details: "",
        examples: &[],
        flags: &[],
        operands: Operands::None,
        complete: N::FILES,
        operand_ends_flags: false,
        run: |_, _| unreachable!("every command sets its action"),
    };

    /// Returns the same command with another action, for a program that has another context.
    pub const fn with_action<D, P, M: Completer>(
        &self,
        run: fn(D, Parsed) -> P,
    ) -> Command<D, P, M> {
        Command {
            names: self.names,
            usage: self.usage,
            summary: self.summary,
            details: self.details,
            examples: self.examples,
            flags: self.flags,
            operands: self.operands,
            complete: M::FILES,
            operand_ends_flags: self.operand_ends_flags,
            run,
        }
    }

    /// Returns the description without the action.
    pub fn spec(&self) -> Spec {
        Spec {
            names: self.names,
            usage: self.usage,
            summary: self.summary,
            details: self.details,
            examples: self.examples,
            flags: self.flags,
            operands: self.operands,
            lister: self.complete.lister(),
            operand_ends_flags: self.operand_ends_flags,
            builtin: None,
        }
    }
}

/// A [`Command`] without its action: all that parsing, help, completion and man pages need.
#[derive(Debug, Clone, Copy)]
pub struct Spec {
    pub(crate) names: &'static [&'static str],
    pub(crate) usage: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) details: &'static str,
    pub(crate) examples: &'static [(&'static str, &'static str)],
    pub(crate) flags: &'static [&'static [Flag]],
    pub(crate) operands: Operands,
    pub(crate) lister: Option<&'static str>,
    pub(crate) operand_ends_flags: bool,
    pub(crate) builtin: Option<fn(&Program, Parsed) -> Reply>,
}

impl Spec {
    pub(crate) fn all_flags(&self) -> impl Iterator<Item = &'static Flag> + use<> {
        self.flags.iter().flat_map(|flags| flags.iter())
    }
}

/// A group of commands, such as `container`.
#[derive(Debug, Clone, Copy)]
pub struct Group {
    /// The first word of its commands' names.
    pub name: &'static str,
    /// A description in one line.
    pub summary: &'static str,
}

//! A whole Dockerfile: its stages, and what stands before the first.

use crate::error::{ParseError, Place};
use crate::instruction::{Arg, Command, From, Instruction, Kind, Run};
use crate::parse::instruction;
use crate::source::{Source, Warning};
use crate::values::has_non_string;

/// The most bytes that a file may have.
const BYTES_MAX: usize = 16 << 20;
/// The most instructions that a file may have.
const INSTRUCTIONS_MAX: usize = 10_000;

/// A parsed Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dockerfile {
    /// Its name, as the user knows it.
    pub name: String,
    /// Value of the `syntax` directive.
    pub syntax: Option<String>,
    /// Value of the `check` directive.
    pub check: Option<String>,
    /// The escape character.
    pub escape: char,
    /// `ARG` before the first `FROM`, which all `FROM` may use.
    pub args: Vec<(Place, Arg)>,
    /// The stages, in order.
    pub stages: Vec<Stage>,
    /// Warnings about unusual but valid input.
    pub warnings: Vec<Warning>,
}

/// One stage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stage {
    /// The `FROM` that begins it.
    pub from: From,
    /// That instruction's text and place.
    pub head: Instruction,
    /// Its name, if it has one.
    pub name: Option<String>,
    /// The stage's instructions.
    pub instructions: Vec<Instruction>,
}

impl Dockerfile {
    /// Parses a file; `name` is what errors call it.
    pub fn parse(name: &str, text: &str) -> Result<Self, ParseError> {
        let source = Source::new(name, text);
        if text.len() > BYTES_MAX {
            return Err(ParseError::new(
                source.place(1, 1),
                format!("the file has {} bytes, more than the limit of {BYTES_MAX}", text.len()),
            ));
        }
        let scanned = source.scan()?;
        if scanned.logical.len() > INSTRUCTIONS_MAX {
            let at = scanned.logical[INSTRUCTIONS_MAX].lines.0;
            return Err(ParseError::new(
                source.place(at, 1),
                format!("more than {INSTRUCTIONS_MAX} instructions"),
            ));
        }
        let mut file = Self {
            name: name.to_owned(),
            syntax: scanned.directives.syntax,
            check: scanned.directives.check,
            escape: scanned.directives.escape,
            args: Vec::new(),
            stages: Vec::new(),
            warnings: scanned.warnings,
        };
        if scanned.logical.is_empty() {
            return Err(ParseError::new(source.place(1, 1), "file with no instructions"));
        }
        for logical in &scanned.logical {
            file.add(instruction(&source, logical, file.escape)?)?;
        }
        if file.stages.is_empty() {
            let place = file.args.first().map(|(place, _)| place.clone());
            return Err(ParseError::new(
                place.unwrap_or_else(|| source.place(1, 1)),
                "No build stage in current context: a FROM is missing",
            ));
        }
        Ok(file)
    }

    fn add(&mut self, instruction: Instruction) -> Result<(), ParseError> {
        if let Kind::Cmd(Command::Shell(text))
        | Kind::Entrypoint(Command::Shell(text))
        | Kind::Run(Run { command: Command::Shell(text), .. }) = &instruction.kind
            && has_non_string(text)
        {
            let message =
                "The JSON array has an element that is not a string, so it runs as a shell command";
            self.warnings
                .push(Warning { place: instruction.place.clone(), message: message.into() });
        }
        match (&instruction.kind, self.stages.last_mut()) {
            (Kind::From(from), _) => {
                let (from, name) = (from.clone(), from.name.clone());
                let taken = name.is_some() && self.stages.iter().any(|stage| stage.name == name);
                if taken {
                    self.warnings.push(Warning {
                        place: instruction.place.clone(),
                        message: format!(
                            "Duplicate stage name {:?}: later references use this stage",
                            name.as_deref().unwrap_or_default()
                        ),
                    });
                }
                self.stages.push(Stage { from, head: instruction, name, instructions: Vec::new() });
            }
            (Kind::Arg(args), None) => {
                let place = instruction.place.clone();
                self.args.extend(args.iter().map(|arg| (place.clone(), arg.clone())));
            }
            (_, None) => {
                return Err(ParseError::new(
                    instruction.place,
                    "no build stage in current context: only ARG may come before the first FROM",
                ));
            }
            (_, Some(stage)) => stage.instructions.push(instruction),
        }
        Ok(())
    }

    /// Finds the last stage of that name, or the stage of that number.
    #[must_use]
    pub fn stage(&self, name: &str) -> Option<usize> {
        let lower = name.to_ascii_lowercase();
        self.stages
            .iter()
            .rposition(|stage| stage.name.as_deref() == Some(&lower))
            .or_else(|| name.parse::<usize>().ok().filter(|number| *number < self.stages.len()))
    }
}

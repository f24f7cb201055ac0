//! Planning one stage.

use super::config;
use super::scope::{Arguments, Scope};
use super::{Op, PlanError, Step};
use isopod_dockerfile::{Command, Instruction, Kind, Lex};
use isopod_images::shell;
use isopod_oci::image::ExecutionConfig;
use std::collections::BTreeMap;

/// The state that a stage's instructions read and change.
pub(super) struct Context<'a> {
    pub(super) escape: char,
    pub(super) arguments: Arguments<'a>,
    pub(super) globals: &'a BTreeMap<String, String>,
    pub(super) scope: Scope,
    pub(super) config: ExecutionConfig,
    pub(super) author: Option<String>,
    /// Whether this stage has set a command of its own.
    pub(super) cmd_set: bool,
}

impl Context<'_> {
    pub(super) fn error(&self, instruction: &Instruction, message: impl Into<String>) -> PlanError {
        PlanError::at(&instruction.place, message)
    }

    /// Expands a word.
    pub(super) fn word(&self, instruction: &Instruction, word: &str) -> Result<String, PlanError> {
        let lookup = |name: &str| self.scope.get(&self.config.env, name);
        Lex::new(self.escape)
            .word(word, &lookup)
            .map_err(|error| self.error(instruction, error.to_string()))
    }

    /// Expands a here-document.
    pub(super) fn heredoc(
        &self,
        instruction: &Instruction,
        content: &str,
    ) -> Result<String, PlanError> {
        let lookup = |name: &str| self.scope.get(&self.config.env, name);
        // The escape directive does not apply to here-documents.
        Lex::heredoc('\\')
            .word(content, &lookup)
            .map_err(|error| self.error(instruction, error.to_string()))
    }

    /// Expands a word that may be absent.
    pub(super) fn optional(
        &self,
        instruction: &Instruction,
        word: Option<&String>,
    ) -> Result<Option<String>, PlanError> {
        word.map(|word| self.word(instruction, word)).transpose()
    }
}

/// Plans one instruction other than `FROM`; `resolve` says what a name after `--from` means.
pub(super) fn step(
    context: &mut Context<'_>,
    instruction: &Instruction,
    stage: usize,
    resolve: &mut dyn FnMut(&str, &Instruction) -> Result<super::Input, PlanError>,
) -> Result<Step, PlanError> {
    let (op, created_by) = match &instruction.kind {
        Kind::Workdir(_) => {
            let history = config::apply(context, instruction)?;
            let path = context.config.working_dir.clone();
            (Op::Workdir { path, user: context.config.user.clone() }, history)
        }
        // `RUN []` has nothing to run.
        Kind::Run(run) if run.command == Command::Exec(Vec::new()) => {
            (Op::Config, super::history::nop(&shell(&context.config), " RUN []"))
        }
        Kind::Run(run) => super::run::plan(context, instruction, run, resolve)?,
        Kind::Copy(copy) | Kind::Add(copy) => {
            let keyword = instruction.kind.keyword();
            let copy = super::copy::plan(context, instruction, keyword, copy, resolve)?;
            let shown = super::copy::shown(&copy);
            (
                Op::Copy(Box::new(copy)),
                super::history::nop(&shell(&context.config), &format!("{keyword} {shown} ")),
            )
        }
        _ => (Op::Config, config::apply(context, instruction)?),
    };
    Ok(Step {
        stage,
        text: instruction.text.clone(),
        place: instruction.place.clone(),
        lines: instruction.lines,
        op,
        created_by,
        config: context.config.clone(),
        author: context.author.clone(),
        no_cache: false,
    })
}

//! The commands that a program answers from its own tables: `completion` and `man`.

use std::path::Path;

use crate::{Operands, Program, Reply, Spec};

const COMPLETION: Spec = Spec {
    names: &["completion"],
    usage: "bash|zsh|fish",
    summary: "Print a shell completion script",
    details: "",
    examples: &[("completion bash > /etc/bash_completion.d/isopod", "Install it for bash")],
    flags: &[],
    operands: Operands::Exactly(1),
    lister: None,
    operand_ends_flags: false,
    builtin: Some(|program, flags| match program.completion(&flags.operands[0]) {
        Ok(script) => Reply::output(script),
        Err(problem) => Reply::failure(1, problem),
    }),
};

const MAN: Spec = Spec {
    names: &["man"],
    usage: "DIRECTORY",
    summary: "Write the man pages into a directory",
    examples: &[("man /usr/local/share/man/man1", "Install them for all users")],
    builtin: Some(|program, flags| match program.write_man_pages(Path::new(&flags.operands[0])) {
        Ok(()) => Reply::output(String::new()),
        Err(error) => Reply::failure(1, isopod_base::chain(&error).to_string()),
    }),
    ..COMPLETION
};

impl Program {
    /// Adds `completion` and `man` after the program's own commands. [`Self::select`] runs them.
    #[must_use]
    pub fn with_builtins(mut self) -> Self {
        self.commands.extend([COMPLETION, MAN]);
        self
    }
}

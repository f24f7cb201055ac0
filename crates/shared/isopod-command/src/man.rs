//! Man pages in roff: one for the program, one for each command and one for each part.

use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};

use crate::{Part, Program, Spec};

/// A failure to write man pages.
#[derive(Debug, thiserror::Error)]
pub enum ManError {
    /// A page or its directory cannot be written.
    #[error("cannot write {}", path.display())]
    Write {
        /// The page or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A part's help cannot be read.
    #[error("cannot run '{part} --help'")]
    Help {
        /// The part's name.
        part: &'static str,
        /// The cause.
        source: io::Error,
    },
}

impl Program {
    /// Writes `NAME.1` and `NAME-COMMAND.1` into `directory`, which is created if missing.
    pub fn write_man_pages(&self, directory: &Path) -> Result<(), ManError> {
        let mut pages = vec![(self.name.clone(), self.summary, preformatted(&self.overview(80)))];
        for command in &self.commands {
            let path = format!("{} {}", self.name, command.names[0]);
            let body = command_page(&self.name, &path, command);
            let aliases = command.names.iter();
            pages.extend(
                aliases
                    .map(|name| (format!("{} {name}", self.name), command.summary, body.clone())),
            );
        }
        let is_command = |name| self.commands.iter().any(|command| command.names.contains(&name));
        for part in self.public_parts().filter(|part| !is_command(part.name)) {
            let body = preformatted(&self.part_help(part)?);
            pages.push((format!("{} {}", self.name, part.name), part.summary, body));
        }
        std::fs::create_dir_all(directory)
            .map_err(|source| ManError::Write { path: directory.to_owned(), source })?;
        for (name, summary, body) in pages {
            let name = name.replace(' ', "-");
            let page = format!(
                ".TH {} 1 \"\" \"{} {}\" \"User Commands\"\n.SH NAME\n{} \\- {}\n{body}",
                escape(&name.to_uppercase()),
                self.name,
                isopod_base::version::current(),
                escape(&name),
                escape(summary),
            );
            let path = directory.join(format!("{name}.1"));
            std::fs::write(&path, page).map_err(|source| ManError::Write { path, source })?;
        }
        Ok(())
    }

    /// Asks the part itself, because it parses its own arguments.
    fn part_help(&self, part: &Part) -> Result<String, ManError> {
        let failed = |source| ManError::Help { part: part.name, source };
        let mut command = std::process::Command::new(std::env::current_exe().map_err(failed)?);
        #[cfg(unix)]
        std::os::unix::process::CommandExt::arg0(&mut command, &self.name);
        let output = command.args(part.name.split(' ')).arg("--help").output().map_err(failed)?;
        Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }
}

fn command_page(program: &str, path: &str, command: &Spec) -> String {
    let mut out = String::from(".SH SYNOPSIS\n");
    for form in command.usage.split('\n') {
        // Writing to a `String` cannot fail, here or below.
        let _ = writeln!(out, "\\fB{}\\fR {}\n.br", escape(path), escape(form));
    }
    let description = format!("{}.\n\n{}", command.summary, command.details);
    let _ = writeln!(out, ".SH DESCRIPTION\n{}", escape(description.trim_end()));
    let mut flags: Vec<_> = command.all_flags().collect();
    flags.sort_by_key(|flag| flag.long);
    if !flags.is_empty() {
        out.push_str(".SH OPTIONS\n");
    }
    for flag in flags {
        let name = escape(&flag.display());
        let help = escape(flag.help).replace('\n', "\n.br\n");
        let _ = writeln!(out, ".TP\n\\fB{name}\\fR \\fI{}\\fR\n{help}", escape(flag.value));
        if !flag.default.is_empty() {
            let _ = writeln!(out, "(default {})", escape(flag.default));
        }
    }
    if !command.examples.is_empty() {
        out.push_str(".SH EXAMPLES\n");
    }
    for (line, purpose) in command.examples {
        let _ = writeln!(out, ".TP\n{}:\n\\fB{program} {}\\fR", escape(purpose), escape(line));
    }
    let _ = writeln!(out, ".SH SEE ALSO\n.BR {program} (1)");
    out
}

fn preformatted(help: &str) -> String {
    format!(".SH DESCRIPTION\n.nf\n{}\n.fi\n", escape(help.trim_end()))
}

/// Keeps text from being read as roff requests or escapes.
fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\\' => out.push_str("\\e"),
            '-' => out.push_str("\\-"),
            '\'' => out.push_str("\\(aq"),
            '.' if out.is_empty() || out.ends_with('\n') => out.push_str("\\&."),
            c if c.is_ascii() => out.push(c),
            c => out.push_str(&format!("\\[u{:04X}]", u32::from(c))),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    #[test]
    fn text_is_never_a_roff_request() {
        let escaped = super::escape(".env\n'a' --b \\n\n.so …");
        assert_eq!(escaped, "\\&.env\n\\(aqa\\(aq \\-\\-b \\en\n\\&.so \\[u2026]");
    }
}

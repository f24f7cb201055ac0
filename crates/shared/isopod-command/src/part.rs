//! The parts of a multi-call binary. One table of them feeds dispatch, help, completion and man
//! pages.

use std::ffi::OsString;
use std::path::Path;

use crate::{Program, Reply, Request};

/// A part's entry point: takes its arguments, its own name first, and returns the exit status.
pub type Entry = fn(Vec<OsString>) -> i32;

/// A part of the binary that has a command line of its own.
#[derive(Debug, Clone, Copy)]
pub struct Part {
    /// The leading words that select it: `store`, `image build`.
    pub name: &'static str,
    /// Program names that select it, through a link to the binary: `etcd`.
    pub links: &'static [&'static str],
    /// A description in one line; empty for an internal part, which help and completion omit.
    pub summary: &'static str,
    /// The entry point.
    pub main: Entry,
    /// Decides from the words after the name whether the part is meant.
    pub accepts: fn(&[OsString]) -> bool,
}

impl Part {
    /// Returns a part that people use.
    pub const fn new(name: &'static str, summary: &'static str, main: Entry) -> Self {
        Self { name, links: &[], summary, main, accepts: |_| true }
    }

    /// Returns a part that only the product itself executes.
    pub const fn internal(name: &'static str, main: Entry) -> Self {
        Self::new(name, "", main)
    }

    /// Adds the program names that select the part.
    pub const fn links(mut self, links: &'static [&'static str]) -> Self {
        self.links = links;
        self
    }

    /// Restricts the part to some arguments, where a command has the same name.
    pub const fn when(mut self, accepts: fn(&[OsString]) -> bool) -> Self {
        self.accepts = accepts;
        self
    }

    /// Returns how many of `words` spell the part's name, if they begin with it.
    pub(crate) fn name_length<W: PartialEq<str>>(&self, words: &[W]) -> Option<usize> {
        let count = self.name.split(' ').count();
        let leading = words.get(..count)?;
        leading.iter().zip(self.name.split(' ')).all(|(word, name)| word == name).then_some(count)
    }
}

/// Finds the part that a command line selects, by the program's name and then by its leading
/// words. The words before the last one of the part's name are removed from `arguments`.
pub fn find_part<'a>(parts: &'a [Part], arguments: &mut Vec<OsString>) -> Option<&'a Part> {
    let (program, words) = arguments.split_first()?;
    let program = Path::new(program).file_name().unwrap_or_default();
    if let Some(part) = parts.iter().find(|part| part.links.iter().any(|link| program == *link)) {
        return Some(part);
    }
    let mut named = parts.iter().filter_map(|part| Some((part, part.name_length(words)?)));
    let (part, length) = named.find(|(part, length)| (part.accepts)(&words[*length..]))?;
    arguments.drain(..length);
    Some(part)
}

/// Runs the command line of a binary that consists only of parts: help, completion, man pages.
pub fn run_without_commands(program: Program, arguments: &[OsString]) -> i32 {
    let words: Vec<String> =
        arguments.iter().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    if matches!(words.first().map(String::as_str), Some("version" | "--version" | "-v")) {
        return Reply::output(isopod_base::version::line(&program.name) + "\n").print();
    }
    match (Program { commands: Vec::new(), ..program }).with_builtins().select(&words) {
        Ok(Request::Part { part, arguments }) => (part.main)(arguments),
        Ok(Request::Command { .. }) => unreachable!("built-in commands answer with a reply"),
        Err(reply) => reply.print(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTS: &[Part] = &[
        Part::new("store", "Store", |_| 1).links(&["etcd"]),
        Part::new("image build", "Build", |_| 2).when(|words| words != ["."]),
    ];

    #[test]
    fn the_program_name_decides_before_the_words() {
        for (line, expected, rest) in [
            ("/bin/etcd image build", Some("store"), "/bin/etcd image build"),
            ("isopod store --help", Some("store"), "store --help"),
            ("isopod image build a.yaml", Some("image build"), "build a.yaml"),
            ("isopod image build .", None, "isopod image build ."),
            ("isopod image ls", None, "isopod image ls"),
            ("isopod image", None, "isopod image"),
        ] {
            let mut arguments: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            assert_eq!(find_part(PARTS, &mut arguments).map(|part| part.name), expected, "{line}");
            assert_eq!(arguments.join(" ".as_ref()), rest);
        }
    }
}

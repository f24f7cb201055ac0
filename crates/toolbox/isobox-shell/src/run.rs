//! Reading a script piece by piece and executing it.

use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;

use rustix::io::Errno;

use crate::ast::Node;
use crate::parse::{Parser, Stop, SyntaxError};
use crate::shell::{Escape, Run, Shell};

/// The source of a script.
#[derive(Debug)]
pub(crate) enum Origin {
    /// A file of its own.
    File(OwnedFd),
    /// Standard input. As in ash it is read ahead, so a command that reads it too does not consume
    /// the rest of the script.
    Stdin,
}

/// A script that is being read.
#[derive(Debug)]
pub(crate) struct Script {
    origin: Origin,
    /// Whole lines only, so that the parser never sees half a token.
    text: Vec<u8>,
    /// The start of a line whose end was not read yet.
    partial: Vec<u8>,
    position: usize,
    line: u32,
    ended: bool,
    /// The amount to read at once.
    step: usize,
}

const FILE_STEP_BYTES: usize = 64 * 1024;

impl Script {
    pub(crate) fn new(origin: Origin) -> Self {
        let text = Vec::new();
        let partial = Vec::new();
        Self { origin, text, partial, position: 0, line: 1, ended: false, step: FILE_STEP_BYTES }
    }
}

impl Shell {
    /// Executes a complete text. With `tail`, its last command may replace the shell.
    pub(crate) fn run_text(&mut self, mut text: Vec<u8>, line: u32, tail: bool) -> Run {
        let mut position = 0;
        let mut line = line;
        let mut status = 0;
        loop {
            let mut parser =
                Parser::new(&mut text, position, &mut self.names, &self.aliases).at_line(line);
            let parsed = parser.command();
            (position, line) = (parser.position, parser.line);

            match parsed {
                Ok(None) => return Ok(status),
                Ok(Some(Node::Empty)) => {}
                Ok(Some(node)) => {
                    if self.options.noexec() && !self.interactive {
                        continue;
                    }
                    let last = tail && text[position..].iter().all(u8::is_ascii_whitespace);
                    status = self.exec(&node, last)?;
                }
                Err(Stop::Syntax(error)) => return self.syntax_error(&error),
                Err(Stop::Incomplete) => unreachable!("all of the text was there"),
            }
        }
    }

    /// `eval`, traps, and the like.
    pub(crate) fn eval(&mut self, text: Vec<u8>) -> Run {
        let line = self.vars.line;
        let outcome = self.run_text(text, line, false);
        self.vars.line = line;
        outcome
    }

    pub(crate) fn syntax_error(&mut self, error: &SyntaxError) -> Run {
        self.vars.line = error.line;
        self.fail([b"syntax error: ", &error.message[..]].concat())
    }

    /// Parses a script's next command, and reads more of the script as needed.
    fn next_command(&mut self, script: &mut Script) -> Run<Option<Node>> {
        loop {
            // An alias changes the text, which must be as it was if the command is incomplete.
            let before = if self.aliases.is_empty() { None } else { Some(script.text.clone()) };
            let mut parser =
                Parser::new(&mut script.text, script.position, &mut self.names, &self.aliases)
                    .at_line(script.line)
                    .more(!script.ended);
            match parser.command() {
                Ok(Some(node)) => {
                    let position = parser.position;
                    let line = parser.line;
                    self.taken(script, position, line);
                    return Ok(Some(node));
                }
                Ok(None) if script.ended => {
                    let position = parser.position;
                    let line = parser.line;
                    self.taken(script, position, line);
                    return Ok(None);
                }
                Err(Stop::Syntax(error)) => {
                    script.position = script.text.len();
                    self.syntax_error(&error)?;
                }
                Ok(None) | Err(Stop::Incomplete) => {
                    if let Some(before) = before {
                        script.text = before;
                    }
                    self.fill(script)?;
                }
            }
        }
    }

    /// Moves past a parsed command, and echoes it for `set -v`.
    fn taken(&mut self, script: &mut Script, position: usize, line: u32) {
        if self.options.verbose() {
            let text = script.text[script.position..position].to_vec();
            self.write_error(&text);
        }
        script.position = position;
        script.line = line;
        script.step = FILE_STEP_BYTES;
        if position > FILE_STEP_BYTES {
            script.text.drain(..position);
            script.position = 0;
        }
    }

    /// Reads more of a script.
    fn fill(&mut self, script: &mut Script) -> Run<()> {
        let fd = match &script.origin {
            Origin::File(file) => Some(file.as_fd()),
            Origin::Stdin => self.files.descriptor(0),
        };

        let start = script.partial.len();
        if let Some(fd) = fd
            && let Err(error) = read(fd, script.step, &mut script.partial)
        {
            return self.fail(format!("read error: {}", crate::shell::errno_text(error)));
        }

        if script.partial.len() - start == script.step {
            // A long command is parsed again after each read, so the reads grow.
            script.step = (script.step * 2).min(16 << 20);
        }
        script.ended = script.partial.len() == start;
        if script.line == 1 && script.text.is_empty() && is_binary(&script.partial) {
            return self.fail("cannot execute binary file");
        }

        let whole = match memchr::memrchr(b'\n', &script.partial[start..]) {
            Some(newline) => start + newline + 1,
            None if script.ended => start,
            None => 0,
        };
        script.text.extend(script.partial.drain(..whole));
        Ok(())
    }

    /// Executes a script to its end.
    pub(crate) fn run_script(&mut self, mut script: Script) -> Run {
        let mut status = 0;
        while let Some(node) = self.next_command(&mut script)? {
            if matches!(node, Node::Empty) || self.options.noexec() {
                continue;
            }
            status = self.exec(&node, false)?;
        }
        Ok(status)
    }

    /// Reads and executes commands interactively, until the user leaves.
    pub(crate) fn run_typed(&mut self) -> Run {
        let mut ends = 0;
        loop {
            match self.typed_command() {
                Ok(Some(node)) => {
                    ends = 0;
                    match self.exec(&node, false) {
                        Ok(_) => {}
                        Err(Escape::Exit(status)) => return Err(Escape::Exit(status)),
                        Err(Escape::Abort(status) | Escape::Return(status)) => {
                            self.status = status;
                            self.recover();
                        }
                        Err(Escape::Break(_) | Escape::Continue(_)) => {}
                    }
                }
                Ok(None) => {
                    ends += 1;
                    let stopped = self
                        .jobs
                        .list
                        .iter()
                        .any(|job| matches!(job.state(), crate::jobs::State::Stopped(_)));
                    if self.options.ignoreeof() && ends < 50 {
                        self.write_error(b"\nUse \"exit\" to leave shell.\n");
                    } else if stopped && ends < 2 {
                        self.write_error(b"You have stopped jobs.\n");
                    } else {
                        return Ok(self.status);
                    }
                }
                Err(Escape::Exit(status)) => return Err(Escape::Exit(status)),
                Err(_) => {
                    self.status = if self.status == 0 { 2 } else { self.status };
                    self.recover();
                }
            }
        }
    }

    /// Resets the state after an error, so that an interactive shell can go on.
    fn recover(&mut self) {
        self.loops = 0;
        self.tested = 0;
        self.functions_running = 0;
        self.sources_running = 0;
        self.builtin_name = None;
        self.out.clear();
        self.finish_process_substitutions();
    }

    /// Reads as many lines as a command needs. Returns `None` at the end of input.
    fn typed_command(&mut self) -> Run<Option<Node>> {
        let mut text = Vec::new();
        loop {
            let line = match self.type_line(text.is_empty()) {
                crate::edit::Typed::Line(line) => line,
                crate::edit::Typed::Interrupted => {
                    self.status = 128 + crate::signal::INT;
                    isopod_sys::caught::take(crate::signal::INT);
                    return Ok(Some(Node::Empty));
                }
                crate::edit::Typed::End if text.is_empty() => return Ok(None),
                crate::edit::Typed::End => {
                    return self
                        .syntax_error(&SyntaxError {
                            line: 1,
                            message: b"unexpected end of file".to_vec(),
                        })
                        .map(|_| None);
                }
            };

            self.run_traps()?;
            text.extend_from_slice(&line);
            text.push(b'\n');

            let mut copy = text.clone();
            let mut nodes = Vec::new();
            let mut position = 0;
            let outcome = loop {
                let mut parser =
                    Parser::new(&mut copy, position, &mut self.names, &self.aliases).more(true);
                match parser.command() {
                    Ok(Some(node)) => nodes.push(node),
                    Ok(None) => break Ok(()),
                    Err(stop) => break Err(stop),
                }
                position = parser.position;
            };

            match outcome {
                Ok(()) => {
                    self.text = Rc::from(text.trim_ascii());
                    return Ok(Some(if nodes.len() == 1 {
                        nodes.remove(0)
                    } else {
                        Node::Sequence(nodes)
                    }));
                }
                Err(Stop::Incomplete) => {}
                Err(Stop::Syntax(error)) => {
                    self.status = 2;
                    self.syntax_error(&error)?;
                }
            }
        }
    }

    /// A whole file's text; the names of the shell's own descriptors mean those of its table.
    pub(crate) fn read_path(&self, name: &[u8]) -> std::io::Result<Vec<u8>> {
        let own =
            crate::files::number_of_path(name).and_then(|number| self.files.descriptor(number));
        let opened;
        let fd = match own {
            Some(fd) => fd,
            None => {
                opened = std::fs::File::open(crate::expand::path(name))?;
                opened.as_fd()
            }
        };
        let mut text = Vec::new();
        loop {
            let before = text.len();
            read(fd, FILE_STEP_BYTES, &mut text)?;
            if text.len() == before {
                return Ok(text);
            }
        }
    }
}

fn read(fd: std::os::fd::BorrowedFd<'_>, most: usize, text: &mut Vec<u8>) -> Result<(), Errno> {
    let mut buffer = vec![0; most];
    loop {
        match rustix::io::read(fd, &mut buffer[..]) {
            Err(Errno::INTR) => {}
            Ok(count) => {
                text.extend_from_slice(&buffer[..count]);
                return Ok(());
            }
            Err(error) => return Err(error),
        }
    }
}

/// Returns whether the first line holds a NUL, which marks a file as binary.
fn is_binary(text: &[u8]) -> bool {
    let line = memchr::memchr(b'\n', text).unwrap_or(text.len());
    memchr::memchr(0, &text[..line]).is_some()
}

//! The state of a run, and the order in which rules are applied.

mod builtin;
mod evaluate;
mod execute;
mod input;
mod place;
mod special;
mod substitute;
mod time;

use std::rc::Rc;

use isobox_applet::{Context, Error, Result, Status};

use crate::array::Subscript;
use crate::ast::{Pattern, Program, Rule, Special, Statement};
use crate::error::{Reason, Run, Stop};
use crate::pattern::Cache;
use crate::reader::RecordEnd;
use crate::record::Record;
use crate::source::Source;
use crate::split::Separator;
use crate::streams::Streams;
use crate::value::{NumberFormat, Value};

use execute::Flow;
use input::MainInput;

/// The state of a running program.
pub(crate) struct Machine<'p, 'c, 'a> {
    program: &'p Program,
    source: &'p Source,
    cx: &'c mut Context<'a>,
    utf8: bool,
    globals: Vec<Value>,
    /// Parameters of the functions that are running, outermost first.
    locals: Vec<Value>,
    /// The index of the innermost function's first parameter.
    base: usize,
    /// The value of the last `return`.
    returned: Value,
    record: Record,
    /// `NR`, the number of records read.
    records: f64,
    /// `FNR`, the number of records read from the current file.
    file_records: f64,
    /// `FS`, parsed.
    separator: Rc<Separator>,
    /// `RS`, parsed.
    record_end: RecordEnd,
    /// `CONVFMT`, parsed.
    convert: NumberFormat,
    /// `OFMT`, parsed.
    output: NumberFormat,
    output_separator: Vec<u8>,
    output_end: Vec<u8>,
    subscript_separator: Vec<u8>,
    cache: Cache,
    streams: Streams<'a>,
    input: MainInput<'a>,
    /// Whether each range pattern is active.
    ranges: Vec<bool>,
    /// The source line of the running statement.
    line: u32,
    status: u8,
    random: builtin::Random,
    /// Buffers that are not in use.
    buffers: Vec<Vec<u8>>,
}

impl<'p, 'c, 'a> Machine<'p, 'c, 'a> {
    /// Creates a machine whose special variables have POSIX's defaults.
    pub(crate) fn new(program: &'p Program, source: &'p Source, cx: &'c mut Context<'a>) -> Self {
        let utf8 = cx.utf8();
        let globals = program.globals.iter().map(|global| match global.is_array {
            true => Value::new_array(),
            false => Value::Unset,
        });

        let mut machine = Self {
            program,
            source,
            cx,
            utf8,
            globals: globals.collect(),
            locals: Vec::new(),
            base: 0,
            returned: Value::Unset,
            record: Record::new(),
            records: 0.0,
            file_records: 0.0,
            separator: Rc::new(Separator::Blanks),
            record_end: RecordEnd::Byte(b'\n'),
            convert: NumberFormat::default(),
            output: NumberFormat::default(),
            output_separator: b" ".to_vec(),
            output_end: b"\n".to_vec(),
            subscript_separator: b"\x1c".to_vec(),
            cache: Cache::new(utf8),
            streams: Streams::default(),
            input: MainInput::default(),
            ranges: vec![false; program.ranges],
            line: 1,
            status: 0,
            random: builtin::Random::default(),
            buffers: Vec::new(),
        };

        for (special, text) in [
            (Special::Fs, " "),
            (Special::Ofs, " "),
            (Special::Ors, "\n"),
            (Special::Rs, "\n"),
            (Special::Subsep, "\x1c"),
            (Special::Convfmt, "%.6g"),
            (Special::Ofmt, "%.6g"),
        ] {
            machine.globals[special.slot()] = Value::text(text);
        }
        machine.globals[Special::Rstart.slot()] = Value::Number(0.0);
        machine.globals[Special::Rlength.slot()] = Value::Number(-1.0);
        machine
    }

    /// Sets ARGC, ARGV and ENVIRON.
    pub(crate) fn set_environment(&mut self, operands: &[std::ffi::OsString]) {
        use std::os::unix::ffi::OsStrExt;

        let name = self.cx.applet.name.as_bytes();
        let words = std::iter::once(name).chain(operands.iter().map(|word| word.as_bytes()));
        if let Value::Array(array) = &self.globals[Special::Argv.slot()] {
            for (word, number) in words.zip(0..) {
                *array.borrow_mut().entry(Subscript::Integer(number)) = Value::input(word);
            }
        }
        let count = (operands.len() + 1) as f64;
        self.globals[Special::Argc.slot()] = Value::Number(count);

        if let Value::Array(array) = &self.globals[Special::Environ.slot()] {
            for (name, value) in self.cx.variables.all() {
                let mut array = array.borrow_mut();
                *array.entry(Subscript::of(name.as_bytes())) = Value::input(value.as_bytes());
            }
        }
    }

    /// Runs the program, and returns its exit status.
    pub(crate) fn run(mut self) -> Result<Status> {
        let outcome = self.all();
        let closed = self.streams.close_all(self.cx);

        if let Err(stop) = outcome
            && let Reason::Failed(error) = *stop.0
        {
            return Err(self.located(error));
        }
        closed?;

        // An input file that could not be read gives status 2, unless `exit` chose a failure.
        if self.cx.failed && self.status == 0 {
            self.status = 2;
        }
        Ok(Status::new(self.status))
    }

    /// Adds the current source position to an error.
    fn located(&self, error: Error) -> Error {
        match error.reason() {
            isobox_applet::Reason::Output(_) | isobox_applet::Reason::Silent(_) => error,
            _ => {
                let mut text = self.source.place(self.line).into_bytes();
                text.extend_from_slice(b": ");
                text.extend_from_slice(&error.text());
                Error::bytes(text)
            }
        }
    }

    /// Runs the `BEGIN` blocks, the rules and the `END` blocks.
    fn all(&mut self) -> Run<()> {
        let program = self.program;
        let goes_on = self.blocks(&program.begin)?;

        // A program with only `BEGIN` blocks reads no input.
        if goes_on && !(program.rules.is_empty() && program.end.is_empty()) {
            self.records()?;
        }

        // The `END` blocks also run after an `exit` outside them.
        self.unwind();
        self.blocks(&program.end)?;
        Ok(())
    }

    /// Drops the frames of calls that were interrupted.
    fn unwind(&mut self) {
        self.locals.clear();
        self.base = 0;
    }

    /// Runs the `BEGIN` or `END` blocks. Returns false after `exit`.
    fn blocks(&mut self, blocks: &'p [Vec<Statement>]) -> Run<bool> {
        for block in blocks {
            match self.rule_body(block)? {
                Flow::Exit => return Ok(false),
                _ => continue,
            }
        }
        Ok(true)
    }

    fn rule_body(&mut self, body: &'p [Statement]) -> Run<Flow> {
        match self.block(body) {
            Ok(flow) => Ok(flow),
            Err(stop) => self.flow_of(stop),
        }
    }

    /// Turns a `next`, `nextfile` or `exit` from within a function back into control flow.
    fn flow_of(&mut self, stop: Stop) -> Run<Flow> {
        self.unwind();
        match *stop.0 {
            Reason::Next => Ok(Flow::Next),
            Reason::NextFile => Ok(Flow::NextFile),
            Reason::Exit => Ok(Flow::Exit),
            failed => Err(failed.into()),
        }
    }

    /// Applies the rules to every record.
    fn records(&mut self) -> Run<()> {
        let program = self.program;
        while self.next_record()? {
            for rule in &program.rules {
                let flow = match self.rule(rule) {
                    Ok(flow) => flow,
                    Err(stop) => self.flow_of(stop)?,
                };
                match flow {
                    Flow::Next => break,
                    Flow::NextFile => {
                        self.input.skip_file();
                        break;
                    }
                    Flow::Exit => return Ok(()),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Applies one rule to the current record.
    fn rule(&mut self, rule: &'p Rule) -> Run<Flow> {
        self.line = rule.line;
        let applies = match &rule.pattern {
            Pattern::Always => true,
            Pattern::When(condition) => self.truth(condition)?,
            // A range may begin and end on the same record.
            Pattern::Range(first, last, number) => {
                if self.ranges[*number] || self.truth(first)? {
                    self.ranges[*number] = !self.truth(last)?;
                    true
                } else {
                    false
                }
            }
        };
        if !applies {
            return Ok(Flow::Go);
        }

        match &rule.body {
            Some(body) => self.block(body),
            None => {
                self.print_record(None)?;
                Ok(Flow::Go)
            }
        }
    }

    /// Takes an empty buffer from the pool.
    fn buffer(&mut self) -> Vec<u8> {
        self.buffers.pop().unwrap_or_default()
    }

    /// Returns a buffer to the pool.
    fn release(&mut self, mut buffer: Vec<u8>) {
        buffer.clear();
        self.buffers.push(buffer);
    }

    fn fail<T>(&self, message: impl Into<String>) -> Run<T> {
        Err(Error::message(message).into())
    }
}

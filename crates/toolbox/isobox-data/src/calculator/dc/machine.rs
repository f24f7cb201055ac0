//! The machine that carries out `dc`'s commands, one character after the other.

use std::cmp::Ordering;
use std::rc::Rc;

use isobox_applet::{Context, Error, Input, Result, program};

use crate::calculator::number::{Number, Outcome};
use crate::calculator::{OUTPUT_BASE_MAX, Printer, radix};

#[derive(Debug, Clone)]
enum Value {
    Number(Number),
    Text(Rc<[u8]>),
}

#[derive(Debug, Default)]
struct Register {
    values: Vec<Value>,
    array: Vec<Value>,
}

/// A text that is being executed.
struct Frame {
    text: Rc<[u8]>,
    at: usize,
    /// The number of texts that this one stands for: those that had nothing left to do when the
    /// next one began are gone, but `Q` counts them.
    levels: usize,
}

pub(super) struct Machine<'a> {
    pub(super) stdin: Input<'a>,
    stack: Vec<Value>,
    /// By the byte that names them; those with long names come after them.
    registers: Vec<Register>,
    long_names: Option<Vec<Vec<u8>>>,
    frames: Vec<Frame>,
    scale: usize,
    input_base: usize,
    output_base: usize,
    printer: Printer,
}

/// The highest index of an array.
const INDEX_MAX: usize = (1 << 24) - 1;

/// The deepest nesting of macros. Tail calls do not count.
const FRAMES_MAX: usize = 1 << 20;

fn failed(why: &str) -> Error {
    Error::message(why)
}

impl<'a> Machine<'a> {
    pub(super) fn new(cx: &Context<'a>, long_names: bool) -> Self {
        Self {
            stdin: Input::from(cx.stdin),
            stack: Vec::new(),
            registers: std::iter::repeat_with(Register::default).take(256).collect(),
            long_names: long_names.then(Vec::new),
            frames: Vec::new(),
            scale: 0,
            input_base: 10,
            output_base: 10,
            printer: Printer::new(crate::calculator::line_length(cx, "DC_LINE_LENGTH", 71)),
        }
    }

    /// Executes a text; false if it ended the program.
    pub(super) fn run(&mut self, cx: &mut Context<'a>, text: Vec<u8>) -> Result<bool> {
        self.frames.clear();
        self.frames.push(Frame { text: text.into(), at: 0, levels: 1 });
        while let Some(frame) = self.frames.last_mut() {
            let Some(&byte) = frame.text.get(frame.at) else {
                self.frames.pop();
                continue;
            };
            frame.at += 1;
            if !self.command(cx, byte)? {
                return Ok(false);
            }
            if self.frames.len() > FRAMES_MAX {
                return Err(failed("macros nested too deeply"));
            }
        }
        Ok(true)
    }

    fn execute(&mut self, text: Rc<[u8]>) {
        let mut levels = 1;
        if let Some(frame) = self.frames.pop_if(|frame| frame.at == frame.text.len()) {
            levels += frame.levels;
        }
        self.frames.push(Frame { text, at: 0, levels });
    }

    /// Leaves so many texts.
    fn leave(&mut self, mut count: usize) {
        while count > 0
            && let Some(frame) = self.frames.pop()
        {
            count = count.saturating_sub(frame.levels);
        }
    }

    /// The next character of the program, for commands of several.
    fn next(&mut self) -> Option<u8> {
        let frame = self.frames.last_mut()?;
        let byte = frame.text.get(frame.at).copied();
        frame.at += usize::from(byte.is_some());
        byte
    }

    fn back(&mut self) {
        if let Some(frame) = self.frames.last_mut() {
            frame.at -= 1;
        }
    }

    fn pop(&mut self) -> Result<Value> {
        self.stack.pop().ok_or_else(|| failed("stack has too few elements"))
    }

    fn pop_number(&mut self) -> Result<Number> {
        match self.pop()? {
            Value::Number(number) => Ok(number),
            Value::Text(_) => Err(failed("a number is needed, and this is a string")),
        }
    }

    fn push(&mut self, number: Number) {
        self.stack.push(Value::Number(number));
    }

    fn binary(
        &mut self,
        operate: impl Fn(&Number, &Number, usize) -> Outcome<Number>,
    ) -> Result<()> {
        let right = self.pop_number()?;
        let left = self.pop_number()?;
        let value = operate(&left, &right, self.scale).map_err(failed)?;
        self.push(value);
        Ok(())
    }

    /// Carries out a command; false if it ends the program.
    fn command(&mut self, cx: &mut Context<'a>, byte: u8) -> Result<bool> {
        match byte {
            b' ' | b'\t' | b'\n' | b'\r' | 0x0b | 0x0c => {}
            b'0'..=b'9' | b'A'..=b'F' | b'.' | b'_' => self.number(byte),
            b'[' => self.string()?,
            b'#' => while self.next().is_some_and(|byte| byte != b'\n') {},
            b'+' => self.binary(|a, b, _| Ok(a.plus(b)))?,
            b'-' => self.binary(|a, b, _| Ok(a.minus(b)))?,
            b'*' => self.binary(Number::times)?,
            b'/' => self.binary(Number::over)?,
            b'%' => self.binary(|a, b, scale| Ok(a.over_with_rest(b, scale)?.1))?,
            // Unlike bc, both originals have a zero where one would be divided by it.
            b'^' => self.binary(|a, b, scale| match a.is_zero() && b.is_negative() {
                true => Ok(Number::default()),
                false => a.power(b, scale),
            })?,
            b'(' => self.binary(|a, b, _| Ok((b.compare(a) == Ordering::Less).into()))?,
            b'{' => self.binary(|a, b, _| Ok((b.compare(a) != Ordering::Greater).into()))?,
            b'G' => self.binary(|a, b, _| Ok((a.compare(b) == Ordering::Equal).into()))?,
            b'N' => {
                let value = self.pop_number()?.is_zero().into();
                self.push(value);
            }
            b'~' => {
                let right = self.pop_number()?;
                let left = self.pop_number()?;
                let (quotient, rest) = left.over_with_rest(&right, self.scale).map_err(failed)?;
                self.push(quotient);
                self.push(rest);
            }
            b'|' => {
                let modulus = self.pop_number()?;
                let exponent = self.pop_number()?;
                let base = self.pop_number()?;
                let value = base.power_modulo(&exponent, &modulus).map_err(failed)?;
                self.push(value);
            }
            b'v' => {
                let value = self.pop_number()?.root(self.scale).map_err(failed)?;
                self.push(value);
            }
            b'p' | b'n' | b'P' | b'f' => self.print(cx, byte)?,
            b'c' => self.stack.clear(),
            b'd' => {
                let value = self.pop()?;
                self.stack.extend([value.clone(), value]);
            }
            b'r' => {
                let top = self.pop()?;
                let below = self.pop()?;
                self.stack.extend([top, below]);
            }
            b'R' => drop(self.pop()?),
            b'a' => self.push_character()?,
            b'Z' => {
                let length = match self.pop()? {
                    Value::Text(text) => text.len(),
                    Value::Number(number) if number.is_zero() => 1,
                    Value::Number(number) => number.length(),
                };
                self.push(length.into());
            }
            b'X' => {
                let scale = match self.pop()? {
                    Value::Number(number) => number.scale(),
                    Value::Text(_) => 0,
                };
                self.push(scale.into());
            }
            b'z' => self.push(self.stack.len().into()),
            b'k' => self.scale = self.setting("scale", 0, i32::MAX as usize)?,
            b'i' => self.input_base = self.setting("ibase", 2, 16)?,
            b'o' => self.output_base = self.setting("obase", 2, OUTPUT_BASE_MAX)?,
            b'K' => self.push(self.scale.into()),
            b'I' => self.push(self.input_base.into()),
            b'O' => self.push(self.output_base.into()),
            b's' | b'l' | b'S' | b'L' | b':' | b';' => self.register_command(byte)?,
            b'x' => match self.pop()? {
                Value::Text(text) => self.execute(text),
                number => self.stack.push(number),
            },
            b'<' | b'>' | b'=' => self.compare(byte, false)?,
            b'!' => match self.next() {
                Some(operator @ (b'<' | b'>' | b'=')) => self.compare(operator, true)?,
                Some(_) => {
                    self.back();
                    self.system(cx)?;
                }
                None => {}
            },
            b'?' => {
                cx.stdout.flush()?;
                let line = self.stdin.line(b'\n').map_err(Error::read)?.map(Rc::from);
                if let Some(line) = line {
                    self.execute(line);
                }
            }
            b'q' => {
                if self.frames.iter().map(|frame| frame.levels).sum::<usize>() <= 2 {
                    return Ok(false);
                }
                self.leave(2);
            }
            b'Q' => {
                let count = self.pop_number()?.to_usize().map_err(failed)?;
                self.leave(count);
            }
            _ => {
                let shown = char::from(byte).escape_default();
                return Err(Error::message(format!("bad character '{shown}'")));
            }
        }
        Ok(true)
    }

    fn number(&mut self, first: u8) {
        let negative = first == b'_';
        let mut digits = if negative { Vec::new() } else { vec![first] };
        let mut point = first == b'.';
        while let Some(byte) = self.next() {
            if !matches!(byte, b'0'..=b'9' | b'A'..=b'F') && (byte != b'.' || point) {
                self.back();
                break;
            }
            point |= byte == b'.';
            digits.push(byte);
        }
        let number = radix::parse(&digits, self.input_base as u64);
        self.push(if negative { number.negated() } else { number });
    }

    /// A string up to the bracket that closes it.
    fn string(&mut self) -> Result<()> {
        let mut text = Vec::new();
        let mut open = 1;
        loop {
            let byte = self.next().ok_or_else(|| failed("string end could not be found"))?;
            match byte {
                b'[' => open += 1,
                b']' => open -= 1,
                _ => {}
            }
            if open == 0 {
                self.stack.push(Value::Text(text.into()));
                return Ok(());
            }
            text.push(byte);
        }
    }

    fn print(&mut self, cx: &mut Context<'a>, command: u8) -> Result<()> {
        if command == b'f' {
            for index in (0..self.stack.len()).rev() {
                self.show(cx, &self.stack[index].clone())?;
                self.printer.text(cx, b"\n")?;
            }
            return Ok(());
        }
        let value = self.pop()?;
        match &value {
            Value::Number(number) if command == b'P' => {
                cx.stdout.put(&bytes_of(number).map_err(failed)?)?;
            }
            _ => self.show(cx, &value)?,
        }
        if command == b'p' {
            self.printer.text(cx, b"\n")?;
            self.stack.push(value);
        }
        Ok(())
    }

    fn show(&mut self, cx: &mut Context<'a>, value: &Value) -> Result<()> {
        match value {
            Value::Number(number) => self.printer.number(cx, number, self.output_base),
            Value::Text(text) => self.printer.text(cx, text),
        }
    }

    /// `a`: a number becomes the character of its lowest byte, a string its first character.
    fn push_character(&mut self) -> Result<()> {
        let byte = match self.pop()? {
            Value::Text(text) => text.first().copied(),
            Value::Number(number) => bytes_of(&number).map_err(failed)?.last().copied().or(Some(0)),
        };
        self.stack.push(Value::Text(byte.as_slice().into()));
        Ok(())
    }

    fn setting(&mut self, name: &str, least: usize, most: usize) -> Result<usize> {
        let value = self.pop_number()?.to_usize().map_err(failed)?;
        if (least..=most).contains(&value) {
            return Ok(value);
        }
        Err(Error::message(format!("bad {name}; must be [{least},{most}]")))
    }

    /// The register that the program names next: one character, or with `-x` a word after a blank.
    fn register(&mut self) -> Result<usize> {
        let byte = self.next().ok_or_else(|| failed("missing register name"))?;
        if self.long_names.is_none() || !byte.is_ascii_whitespace() {
            return Ok(usize::from(byte));
        }
        let mut name = Vec::new();
        while let Some(byte) = self.next() {
            match byte {
                b' ' | b'\t' | b'\n' if name.is_empty() => {}
                b'a'..=b'z' | b'0'..=b'9' | b'_' => name.push(byte),
                _ => {
                    self.back();
                    break;
                }
            }
        }
        let names = self.long_names.get_or_insert_default();
        let known = names.iter().position(|known| *known == name);
        let index = known.unwrap_or(names.len());
        if known.is_none() {
            names.push(name);
            self.registers.push(Register::default());
        }
        Ok(256 + index)
    }

    fn register_command(&mut self, command: u8) -> Result<()> {
        let name = self.register()?;
        match command {
            b's' | b'S' => {
                let value = self.pop()?;
                let values = &mut self.registers[name].values;
                if command == b's' {
                    values.pop();
                }
                values.push(value);
            }
            b'l' => {
                let value = self.registers[name].values.last().cloned();
                self.stack.push(value.unwrap_or(Value::Number(Number::default())));
            }
            b'L' => {
                let value = self.registers[name].values.pop();
                self.stack.push(value.ok_or_else(|| failed("stack has too few elements"))?);
            }
            _ => {
                let index = self.pop_number()?.to_usize().map_err(failed)?;
                if index > INDEX_MAX {
                    return Err(failed("array index too large"));
                }
                let zero = Value::Number(Number::default());
                if command == b';' {
                    let value = self.registers[name].array.get(index).cloned();
                    self.stack.push(value.unwrap_or(zero));
                    return Ok(());
                }
                let value = self.pop()?;
                let array = &mut self.registers[name].array;
                if array.len() <= index {
                    array.resize(index + 1, zero);
                }
                array[index] = value;
            }
        }
        Ok(())
    }

    /// `<r`, `>r`, `=r` and their opposites: executes a register if the top of the stack compares
    /// so to what is below it, and otherwise the one behind an `e`, if there is one.
    fn compare(&mut self, operator: u8, negated: bool) -> Result<()> {
        let register = self.register()?;
        let otherwise = match self.next() {
            Some(b'e') => Some(self.register()?),
            Some(_) => {
                self.back();
                None
            }
            None => None,
        };
        let top = self.pop_number()?;
        let below = self.pop_number()?;
        let wanted = match operator {
            b'<' => Ordering::Less,
            b'>' => Ordering::Greater,
            _ => Ordering::Equal,
        };
        let holds = (top.compare(&below) == wanted) != negated;
        if let Some(register) = if holds { Some(register) } else { otherwise } {
            match self.registers[register].values.last().cloned() {
                Some(Value::Text(text)) => self.execute(text),
                Some(number) => self.stack.push(number),
                None => {}
            }
        }
        Ok(())
    }

    /// `!`: the rest of the line is a command for the shell.
    fn system(&mut self, cx: &mut Context<'a>) -> Result<()> {
        let mut line = Vec::new();
        while let Some(byte) = self.next().filter(|&byte| byte != b'\n') {
            line.push(byte);
        }
        let line = std::os::unix::ffi::OsStringExt::from_vec(line);
        let words = ["sh".into(), "-c".into(), line];
        program::command(cx, &words, None)
            .status()
            .map_err(|error| program::failed(&words[0], &error))?;
        Ok(())
    }
}

/// The bytes of a number's whole part, the highest first.
fn bytes_of(number: &Number) -> Outcome<Vec<u8>> {
    let base = Number::from(256_i64);
    let mut left = number.truncated(0);
    let mut bytes = Vec::new();
    if left.is_negative() {
        left = left.negated();
    }
    while !left.is_zero() {
        let (rest, byte) = left.over_with_rest(&base, 0)?;
        bytes.push(byte.to_usize()? as u8);
        left = rest;
    }
    bytes.reverse();
    Ok(bytes)
}

//! The machine that runs compiled programs.

use std::cell::RefCell;
use std::rc::Rc;

use isobox_applet::{Context, Error, Input, Result};

use super::program::{
    Argument, Binary, Builtin, Callable, Function, Instruction, Local, Place, Program,
};
use crate::calculator::number::{Number, Outcome};
use crate::calculator::{OUTPUT_BASE_MAX, radix};

/// The highest index of an array.
const INDEX_MAX: usize = (1 << 24) - 1;
/// The most decimals that a result may be asked to have.
const SCALE_MAX: usize = i32::MAX as usize;
/// The maximum call depth.
const CALLS_MAX: usize = 1 << 20;

type Array = Rc<RefCell<Vec<Number>>>;

/// The value that a local name shadows, restored when its function returns.
enum Hidden {
    Variable(usize, Number),
    Array(usize, Array),
}

/// A function that is being run.
struct Frame {
    function: Rc<Function>,
    /// The return address in its caller.
    back: usize,
    /// The index of the first value that this call shadows.
    hidden: usize,
}

/// Whether the program goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    Go,
    Halt,
}

#[derive(Default)]
pub(super) struct Machine {
    variables: Vec<Number>,
    arrays: Vec<Array>,
    stack: Vec<Number>,
    frames: Vec<Frame>,
    hidden: Vec<Hidden>,
    pub(super) scale: usize,
    input_base: usize,
    output_base: usize,
    last: Number,
    printer: super::super::Printer,
}

fn failed(why: &str) -> Error {
    Error::message(why)
}

fn calculate(operator: Binary, a: &Number, b: &Number, scale: usize) -> Outcome<Number> {
    use std::cmp::Ordering::{Equal, Greater, Less};
    Ok(match operator {
        Binary::Plus => a.plus(b),
        Binary::Minus => a.minus(b),
        Binary::Times => a.times(b, scale)?,
        Binary::Over => a.over(b, scale)?,
        Binary::Rest => a.over_with_rest(b, scale)?.1,
        Binary::Power => a.power(b, scale)?,
        Binary::Equal => (a.compare(b) == Equal).into(),
        Binary::Unequal => (a.compare(b) != Equal).into(),
        Binary::Less => (a.compare(b) == Less).into(),
        Binary::LessOrEqual => (a.compare(b) != Greater).into(),
        Binary::Greater => (a.compare(b) == Greater).into(),
        Binary::GreaterOrEqual => (a.compare(b) != Less).into(),
    })
}

impl Machine {
    pub(super) fn new(line_length: usize) -> Self {
        Self {
            input_base: 10,
            output_base: 10,
            printer: super::super::Printer::new(line_length),
            ..Self::default()
        }
    }

    /// Runs code that was just compiled. After a failure the machine is as before but for what the
    /// code changed.
    pub(super) fn run<'a>(
        &mut self,
        program: &mut Program,
        code: Vec<Instruction>,
        cx: &mut Context<'a>,
        stdin: &mut Input<'a>,
    ) -> Result<Next> {
        self.variables.resize(program.names(), Number::default());
        self.arrays.resize_with(program.names(), Array::default);
        let main =
            Rc::new(Function { parameters: Vec::new(), autos: Vec::new(), void: true, code });
        let outcome = self.steps(main, program, cx, stdin);
        self.stack.clear();
        self.frames.clear();
        self.restore(0);
        outcome
    }

    fn steps<'a>(
        &mut self,
        mut function: Rc<Function>,
        program: &mut Program,
        cx: &mut Context<'a>,
        stdin: &mut Input<'a>,
    ) -> Result<Next> {
        let mut at = 0;
        while let Some(instruction) = function.code.get(at) {
            at += 1;
            match instruction {
                Instruction::Constant(index) => {
                    let constant = &mut program.constants[*index];
                    if constant.base != self.input_base as u64 {
                        constant.base = self.input_base as u64;
                        constant.value = radix::parse(&constant.text, constant.base);
                    }
                    self.stack.push(constant.value.clone());
                }
                Instruction::Integer(value) => self.stack.push(Number::from(*value)),
                Instruction::Load(place) => {
                    let index = self.index(*place)?;
                    let value = self.load(*place, index);
                    self.stack.push(value);
                }
                Instruction::Store(place) => {
                    let value = self.pop();
                    let index = self.index(*place)?;
                    self.store(*place, index, value.clone())?;
                    self.stack.push(value);
                }
                Instruction::Update(place, operator) => {
                    let right = self.pop();
                    let index = self.index(*place)?;
                    let left = self.load(*place, index);
                    let value = calculate(*operator, &left, &right, self.scale).map_err(failed)?;
                    self.store(*place, index, value.clone())?;
                    self.stack.push(value);
                }
                Instruction::Step { place, up, before } => {
                    let index = self.index(*place)?;
                    let old = self.load(*place, index);
                    let new = old.plus(&Number::Small(if *up { 1 } else { -1 }));
                    self.store(*place, index, new.clone())?;
                    self.stack.push(if *before { old } else { new });
                }
                Instruction::Binary(operator) => {
                    let right = self.pop();
                    let left = self.pop();
                    let value = calculate(*operator, &left, &right, self.scale).map_err(failed)?;
                    self.stack.push(value);
                }
                Instruction::Negate => {
                    let value = self.pop().negated();
                    self.stack.push(value);
                }
                Instruction::Not => {
                    let value = self.pop().is_zero().into();
                    self.stack.push(value);
                }
                Instruction::Jump(to) => at = *to,
                Instruction::JumpIfZero(to) => {
                    if self.pop().is_zero() {
                        at = *to;
                    }
                }
                Instruction::JumpUnlessZero(to) => {
                    if !self.pop().is_zero() {
                        at = *to;
                    }
                }
                Instruction::Builtin(builtin) => {
                    let value = self.builtin(*builtin, cx, stdin)?;
                    self.stack.push(value);
                }
                Instruction::Call { function: number, arguments } => {
                    match &program.functions[*number] {
                        Callable::Defined(called) => {
                            let called = Rc::clone(called);
                            self.enter(&called, arguments)?;
                            let caller = std::mem::replace(&mut function, called);
                            let frame = self.frames.last_mut().ok_or_else(|| failed("no call"))?;
                            (frame.function, frame.back) = (caller, at);
                            at = 0;
                        }
                        Callable::Native(count, native) => {
                            if arguments.len() != *count || !arguments.iter().all(is_value) {
                                return Err(wrong_arguments(program, *number));
                            }
                            let from = self.stack.len() - count;
                            let value = native(&self.stack[from..], self.scale).map_err(failed)?;
                            self.stack.truncate(from);
                            self.stack.push(value);
                        }
                        Callable::Undefined => {
                            let name = program.name_of(*number);
                            return Err(Error::message(format!("undefined function {name}()")));
                        }
                    }
                }
                Instruction::Show => {
                    let value = self.pop();
                    self.printer.number(cx, &value, self.output_base)?;
                    self.printer.text(cx, b"\n")?;
                    self.last = value;
                }
                Instruction::Print => {
                    let value = self.pop();
                    self.printer.number(cx, &value, self.output_base)?;
                    self.last = value;
                }
                Instruction::PrintText(text) => self.printer.text(cx, text)?,
                Instruction::Limits => self.limits(cx)?,
                Instruction::Drop => drop(self.pop()),
                Instruction::Return => {
                    let Some(frame) = self.frames.pop() else { return Ok(Next::Go) };
                    self.restore(frame.hidden);
                    (function, at) = (frame.function, frame.back);
                }
                Instruction::Halt => return Ok(Next::Halt),
            }
        }
        Ok(Next::Go)
    }

    fn pop(&mut self) -> Number {
        self.stack.pop().unwrap_or_default()
    }

    /// The index of an element, from the stack.
    fn index(&mut self, place: Place) -> Result<usize> {
        let Place::Element(_) = place else { return Ok(0) };
        let index = self.pop().to_usize().map_err(failed)?;
        if index > INDEX_MAX {
            return Err(failed("array index too large"));
        }
        Ok(index)
    }

    fn load(&self, place: Place, index: usize) -> Number {
        match place {
            Place::Variable(name) => self.variables[name].clone(),
            Place::Element(name) => {
                self.arrays[name].borrow().get(index).cloned().unwrap_or_default()
            }
            Place::Scale => self.scale.into(),
            Place::InputBase => self.input_base.into(),
            Place::OutputBase => self.output_base.into(),
            Place::Last => self.last.clone(),
        }
    }

    fn store(&mut self, place: Place, index: usize, value: Number) -> Result<()> {
        let setting = |name: &str, least: usize, most: usize| {
            let setting = value.to_usize().map_err(failed)?;
            if (least..=most).contains(&setting) {
                return Ok(setting);
            }
            Err(Error::message(format!("bad {name}; must be [{least},{most}]")))
        };
        match place {
            Place::Variable(name) => self.variables[name] = value,
            Place::Element(name) => {
                let mut array = self.arrays[name].borrow_mut();
                if array.len() <= index {
                    array.resize(index + 1, Number::default());
                }
                array[index] = value;
            }
            Place::Scale => self.scale = setting("scale", 0, SCALE_MAX)?,
            Place::InputBase => self.input_base = setting("ibase", 2, 36)?,
            Place::OutputBase => self.output_base = setting("obase", 2, OUTPUT_BASE_MAX)?,
            Place::Last => self.last = value,
        }
        Ok(())
    }

    /// Gives a function its arguments and its own variables. Who is called sees them too, as long
    /// as the function runs.
    fn enter(&mut self, function: &Rc<Function>, arguments: &[Argument]) -> Result<()> {
        if self.frames.len() >= CALLS_MAX {
            return Err(failed("calls nested too deeply"));
        }
        if function.parameters.len() != arguments.len() {
            return Err(failed("wrong number of arguments"));
        }
        let hidden = self.hidden.len();
        let mut values = self.stack.len() - arguments.iter().filter(|one| is_value(one)).count();
        let first = values;
        // All arguments are looked at before any name changes its meaning.
        let mut given = Vec::with_capacity(arguments.len());
        for (parameter, argument) in function.parameters.iter().zip(arguments) {
            given.push(match (parameter, argument) {
                (Local::Variable(name), Argument::Value) => {
                    values += 1;
                    Hidden::Variable(*name, std::mem::take(&mut self.stack[values - 1]))
                }
                (Local::Reference(name), Argument::Array(from)) => {
                    Hidden::Array(*name, Rc::clone(&self.arrays[*from]))
                }
                (Local::Array(name), Argument::Array(from)) => {
                    let copy = self.arrays[*from].borrow().clone();
                    Hidden::Array(*name, Rc::new(RefCell::new(copy)))
                }
                _ => return Err(failed("argument of the wrong type")),
            });
        }
        self.stack.truncate(first);
        for auto in &function.autos {
            given.push(match auto {
                Local::Variable(name) => Hidden::Variable(*name, Number::default()),
                Local::Array(name) | Local::Reference(name) => {
                    Hidden::Array(*name, Array::default())
                }
            });
        }
        for local in given {
            let old = self.exchange(local);
            self.hidden.push(old);
        }
        self.frames.push(Frame { function: Rc::clone(function), back: 0, hidden });
        Ok(())
    }

    fn exchange(&mut self, local: Hidden) -> Hidden {
        match local {
            Hidden::Variable(name, value) => {
                Hidden::Variable(name, std::mem::replace(&mut self.variables[name], value))
            }
            Hidden::Array(name, array) => {
                Hidden::Array(name, std::mem::replace(&mut self.arrays[name], array))
            }
        }
    }

    /// Puts back what was hidden since then, the latest first.
    fn restore(&mut self, since: usize) {
        while self.hidden.len() > since {
            if let Some(hidden) = self.hidden.pop() {
                self.exchange(hidden);
            }
        }
    }

    fn builtin<'a>(
        &mut self,
        builtin: Builtin,
        cx: &mut Context<'a>,
        stdin: &mut Input<'a>,
    ) -> Result<Number> {
        Ok(match builtin {
            Builtin::Length => self.pop().length().into(),
            // One that nothing was put into has its first element all the same.
            Builtin::Elements(array) => self.arrays[array].borrow().len().max(1).into(),
            Builtin::Scale => self.pop().scale().into(),
            Builtin::Root => self.pop().root(self.scale).map_err(failed)?,
            Builtin::Read => {
                cx.stdout.flush()?;
                let line = stdin.line(b'\n').map_err(Error::read)?.unwrap_or_default();
                let text = line.trim_ascii();
                let (negative, digits) = match text.strip_prefix(b"-") {
                    Some(digits) => (true, digits),
                    None => (false, text),
                };
                let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'A'..=b'Z' | b'.');
                if digits.is_empty() || !digits.iter().all(is_digit) {
                    return Err(failed("bad number for read()"));
                }
                let number = radix::parse(digits, self.input_base as u64);
                if negative { number.negated() } else { number }
            }
        })
    }

    fn limits(&mut self, cx: &mut Context<'_>) -> Result<()> {
        write!(
            cx.stdout,
            "BC_BASE_MAX     = {OUTPUT_BASE_MAX}\nBC_DIM_MAX      = {INDEX_MAX}\n\
             BC_SCALE_MAX    = {SCALE_MAX}\nBC_STRING_MAX   = {SCALE_MAX}\n"
        )
    }
}

fn is_value(argument: &Argument) -> bool {
    *argument == Argument::Value
}

fn wrong_arguments(program: &Program, function: usize) -> Error {
    Error::message(format!("wrong arguments to {}()", program.name_of(function)))
}

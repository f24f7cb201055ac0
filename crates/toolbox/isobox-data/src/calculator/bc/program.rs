//! The compiled form of a `bc` program: instructions for a stack machine.

use std::rc::Rc;

use super::super::number::{Number, Outcome};

/// Operators with two sides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Binary {
    Plus,
    Minus,
    Times,
    Over,
    Rest,
    Power,
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// An assignable expression. An element's index is on the stack, below the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Variable(usize),
    Element(usize),
    Scale,
    InputBase,
    OutputBase,
    Last,
}

/// The functions that are part of the language.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Builtin {
    Length,
    /// The number of elements in an array, up to the last that was set.
    Elements(usize),
    Root,
    Scale,
    Read,
}

#[derive(Debug, Clone)]
pub(super) enum Instruction {
    /// Pushes a constant, which the input base of the moment gives its value.
    Constant(usize),
    Integer(i64),
    Load(Place),
    Store(Place),
    /// Changes a place by an operator and pushes the result.
    Update(Place, Binary),
    /// `++` and `--`: pushes the value of before, or that of after.
    Step {
        place: Place,
        up: bool,
        before: bool,
    },
    Binary(Binary),
    Negate,
    Not,
    Jump(usize),
    JumpIfZero(usize),
    JumpUnlessZero(usize),
    Builtin(Builtin),
    Call {
        function: usize,
        arguments: Rc<[Argument]>,
    },
    /// Prints a value and a newline, and remembers it.
    Show,
    /// Prints a value alone.
    Print,
    PrintText(Rc<[u8]>),
    Limits,
    Drop,
    Return,
    Halt,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Argument {
    /// On the stack.
    Value,
    Array(usize),
}

/// A parameter or an `auto` of a function, by its name's number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Local {
    Variable(usize),
    Array(usize),
    /// An array that the function shares with its caller.
    Reference(usize),
}

#[derive(Debug)]
pub(super) struct Function {
    pub(super) parameters: Vec<Local>,
    pub(super) autos: Vec<Local>,
    /// Whether a call has no value to be shown.
    pub(super) void: bool,
    pub(super) code: Vec<Instruction>,
}

/// A function of the mathematical library.
pub(super) type Native = fn(&[Number], usize) -> Outcome<Number>;

#[derive(Debug, Clone)]
pub(super) enum Callable {
    Undefined,
    Defined(Rc<Function>),
    Native(usize, Native),
}

/// A constant as it was written, and its value in the base that it was last needed in.
#[derive(Debug)]
pub(super) struct Constant {
    pub(super) text: Vec<u8>,
    pub(super) value: Number,
    pub(super) base: u64,
}

/// The tables that all parts of a program share. A name has one number, as a variable, an array and
/// a function.
#[derive(Debug, Default)]
pub(super) struct Program {
    names: Vec<Vec<u8>>,
    pub(super) functions: Vec<Callable>,
    pub(super) constants: Vec<Constant>,
    /// The number of constants that functions need; the others are dropped with their line.
    pub(super) kept_constants: usize,
}

impl Program {
    pub(super) fn name(&mut self, name: &[u8]) -> usize {
        let known = self.names.iter().position(|known| known == name);
        known.unwrap_or_else(|| {
            self.names.push(name.to_vec());
            self.functions.push(Callable::Undefined);
            self.names.len() - 1
        })
    }

    pub(super) fn name_of(&self, number: usize) -> String {
        String::from_utf8_lossy(&self.names[number]).into_owned()
    }

    pub(super) fn names(&self) -> usize {
        self.names.len()
    }
}

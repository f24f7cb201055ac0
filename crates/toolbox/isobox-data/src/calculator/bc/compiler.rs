//! Statements and expressions, compiled while they are read.

use std::rc::Rc;

use isobox_applet::{Context, Error, Result};

use super::lexer::{Lexer, Token};
use super::program::{
    Argument, Binary, Builtin, Callable, Constant, Function, Instruction, Local, Place, Program,
};
use crate::calculator::number::Number;

/// The maximum nesting depth of statements and parentheses.
const DEPTH_MAX: usize = 1000;

/// Operators from the loosest to the tightest. Assignment is not among them: it belongs to the
/// name in front of it.
const NOT: u8 = 3;
const ASSIGNMENT: u8 = 5;
const SIGN: u8 = 9;

/// The keywords that begin a statement.
const KEYWORDS: &[&str] = &[
    "if", "while", "for", "print", "return", "break", "continue", "halt", "limits", "warranty",
    "quit",
];

/// Words that no variable is called by.
const RESERVED: &[&str] = &["else", "define", "auto", "length", "sqrt", "read"];

fn binary(token: &Token) -> Option<(u8, Binary)> {
    let Token::Symbol(symbol) = token else { return None };
    Some(match *symbol {
        "==" => (4, Binary::Equal),
        "!=" => (4, Binary::Unequal),
        "<" => (4, Binary::Less),
        "<=" => (4, Binary::LessOrEqual),
        ">" => (4, Binary::Greater),
        ">=" => (4, Binary::GreaterOrEqual),
        "+" => (6, Binary::Plus),
        "-" => (6, Binary::Minus),
        "*" => (7, Binary::Times),
        "/" => (7, Binary::Over),
        "%" => (7, Binary::Rest),
        "^" => (8, Binary::Power),
        _ => return None,
    })
}

/// The kind of an expression: an assignment's value is not printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Value,
    Silent,
}

/// A top-level item of the program.
#[derive(Debug)]
pub(super) enum Item {
    Code(Vec<Instruction>),
    /// `quit`, or the end of the last file.
    End,
}

pub(super) struct Compiler<'a> {
    pub(super) lexer: Lexer<'a>,
    pub(super) program: Program,
    token: Token,
    code: Vec<Instruction>,
    /// For each loop that is open: where `continue` goes, and the jumps that leave it.
    loops: Vec<(usize, Vec<usize>)>,
    in_function: bool,
    depth: usize,
    quit: bool,
}

impl<'a> Compiler<'a> {
    pub(super) fn new(lexer: Lexer<'a>) -> Self {
        Self {
            lexer,
            program: Program::default(),
            token: Token::Newline,
            code: Vec::new(),
            loops: Vec::new(),
            in_function: false,
            depth: 0,
            quit: false,
        }
    }

    /// Compiles the statements of a line, or of more if they go on.
    pub(super) fn item(&mut self, cx: &mut Context<'a>) -> Result<Item> {
        (self.depth, self.in_function) = (0, false);
        self.code.clear();
        self.loops.clear();
        self.program.constants.truncate(self.program.kept_constants);
        self.advance(cx)?;
        if self.token == Token::End {
            return Ok(Item::End);
        }
        while !matches!(self.token, Token::Newline | Token::End) {
            if self.token.is_name("quit") {
                self.code.push(Instruction::Halt);
                break;
            }
            if self.token.is_name("define") {
                self.definition(cx)?;
            } else if !self.token.is(";") {
                self.statement(cx)?;
            }
            if self.quit {
                return Ok(Item::End);
            }
            if self.token.is(";") {
                self.advance(cx)?;
            } else if !matches!(self.token, Token::Newline | Token::End) {
                return self.wrong();
            }
        }
        Ok(Item::Code(std::mem::take(&mut self.code)))
    }

    fn advance(&mut self, cx: &mut Context<'a>) -> Result<()> {
        self.token = self.lexer.next(cx)?;
        Ok(())
    }

    fn skip_newlines(&mut self, cx: &mut Context<'a>) -> Result<()> {
        while self.token == Token::Newline {
            self.advance(cx)?;
        }
        Ok(())
    }

    fn wrong<T>(&self) -> Result<T> {
        let place = self.lexer.place();
        let shown = self.token.shown();
        Err(Error::message(format!("{place}: syntax error near '{shown}'")))
    }

    fn expect(&mut self, cx: &mut Context<'a>, symbol: &str) -> Result<()> {
        if !self.token.is(symbol) {
            return self.wrong();
        }
        self.advance(cx)
    }

    /// Takes the next word if it is this one.
    fn take(&mut self, cx: &mut Context<'a>, symbol: &str) -> Result<bool> {
        let found = self.token.is(symbol);
        if found {
            self.advance(cx)?;
        }
        Ok(found)
    }

    fn deeper(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth > DEPTH_MAX || isobox_applet::stack::is_low() {
            return Err(Error::message(format!("{}: nested too deeply", self.lexer.place())));
        }
        Ok(())
    }

    /// A jump whose goal is not known yet.
    fn jump(&mut self, instruction: fn(usize) -> Instruction) -> usize {
        self.code.push(instruction(usize::MAX));
        self.code.len() - 1
    }

    fn land(&mut self, jump: usize) {
        let here = self.code.len();
        if let Instruction::Jump(to)
        | Instruction::JumpIfZero(to)
        | Instruction::JumpUnlessZero(to) = &mut self.code[jump]
        {
            *to = here;
        }
    }

    fn statement(&mut self, cx: &mut Context<'a>) -> Result<()> {
        self.deeper()?;
        match self.token.clone() {
            Token::Text(text) => {
                self.code.push(Instruction::PrintText(text.into()));
                self.advance(cx)?;
            }
            Token::Symbol("{") => {
                self.advance(cx)?;
                self.block(cx)?;
            }
            Token::Name(name) if KEYWORDS.iter().any(|keyword| keyword.as_bytes() == name) => {
                self.advance(cx)?;
                self.keyword(&name, cx)?;
            }
            _ => {
                let kind = self.expression(cx, 0)?;
                let value = kind == Kind::Value;
                self.code.push(if value { Instruction::Show } else { Instruction::Drop });
            }
        }
        self.depth -= 1;
        Ok(())
    }

    /// Statements up to the brace that closes them.
    fn block(&mut self, cx: &mut Context<'a>) -> Result<()> {
        while !self.token.is("}") {
            if self.token == Token::Newline || self.token.is(";") {
                self.advance(cx)?;
                continue;
            }
            self.statement(cx)?;
            if self.quit {
                return Ok(());
            }
            if !matches!(self.token, Token::Newline | Token::Symbol(";" | "}")) {
                return self.wrong();
            }
        }
        self.advance(cx)
    }

    /// A statement whose keyword was read.
    fn keyword(&mut self, name: &[u8], cx: &mut Context<'a>) -> Result<()> {
        match name {
            b"if" => self.condition(cx)?,
            b"while" => {
                let start = self.code.len();
                self.expect(cx, "(")?;
                self.expression(cx, 0)?;
                self.expect(cx, ")")?;
                let out = self.jump(Instruction::JumpIfZero);
                self.body(cx, start, out)?;
            }
            b"for" => self.for_loop(cx)?,
            b"print" => self.print(cx)?,
            b"return" => {
                if !self.in_function {
                    return self.wrong();
                }
                if matches!(self.token, Token::Newline | Token::Symbol(";" | "}") | Token::End) {
                    self.code.push(Instruction::Integer(0));
                } else {
                    self.expression(cx, 0)?;
                }
                self.code.push(Instruction::Return);
            }
            b"break" => {
                let jump = self.jump(Instruction::Jump);
                match self.loops.last_mut() {
                    Some((_, leave)) => leave.push(jump),
                    None => return self.wrong(),
                }
            }
            b"continue" => match self.loops.last() {
                Some(&(next, _)) => self.code.push(Instruction::Jump(next)),
                None => return self.wrong(),
            },
            b"halt" => self.code.push(Instruction::Halt),
            b"limits" => self.code.push(Instruction::Limits),
            b"warranty" => {}
            // Quits when it is read, whether it would be reached or not.
            _ => self.quit = true,
        }
        Ok(())
    }

    /// Compiles an `if` with all its `else if` branches, which do not count as nesting.
    fn condition(&mut self, cx: &mut Context<'a>) -> Result<()> {
        let mut ends = Vec::new();
        loop {
            self.expect(cx, "(")?;
            self.expression(cx, 0)?;
            self.expect(cx, ")")?;
            self.skip_newlines(cx)?;
            let otherwise = self.jump(Instruction::JumpIfZero);
            self.statement(cx)?;
            if !self.token.is_name("else") {
                self.land(otherwise);
                break;
            }
            self.advance(cx)?;
            self.skip_newlines(cx)?;
            ends.push(self.jump(Instruction::Jump));
            self.land(otherwise);
            if !self.token.is_name("if") {
                self.statement(cx)?;
                break;
            }
            self.advance(cx)?;
        }
        for end in ends {
            self.land(end);
        }
        Ok(())
    }

    /// Compiles a loop's body. It continues at `next`, and is left by the jump `out`.
    fn body(&mut self, cx: &mut Context<'a>, next: usize, out: usize) -> Result<()> {
        self.skip_newlines(cx)?;
        self.loops.push((next, vec![out]));
        self.statement(cx)?;
        self.code.push(Instruction::Jump(next));
        let (_, leave) = self.loops.pop().unwrap_or_default();
        for jump in leave {
            self.land(jump);
        }
        Ok(())
    }

    fn for_loop(&mut self, cx: &mut Context<'a>) -> Result<()> {
        self.expect(cx, "(")?;
        if !self.token.is(";") {
            self.expression(cx, 0)?;
            self.code.push(Instruction::Drop);
        }
        self.expect(cx, ";")?;
        let test = self.code.len();
        if self.token.is(";") {
            self.code.push(Instruction::Integer(1));
        } else {
            self.expression(cx, 0)?;
        }
        self.expect(cx, ";")?;
        let out = self.jump(Instruction::JumpIfZero);
        let enter = self.jump(Instruction::Jump);
        let next = self.code.len();
        if !self.token.is(")") {
            self.expression(cx, 0)?;
            self.code.push(Instruction::Drop);
        }
        self.expect(cx, ")")?;
        self.code.push(Instruction::Jump(test));
        self.land(enter);
        self.body(cx, next, out)
    }

    fn print(&mut self, cx: &mut Context<'a>) -> Result<()> {
        loop {
            if let Token::Text(text) = &self.token {
                self.code.push(Instruction::PrintText(unescape(text).into()));
                self.advance(cx)?;
            } else {
                self.expression(cx, 0)?;
                self.code.push(Instruction::Print);
            }
            if !self.take(cx, ",")? {
                return Ok(());
            }
        }
    }

    fn definition(&mut self, cx: &mut Context<'a>) -> Result<()> {
        self.advance(cx)?;
        let mut name = self.a_name(cx)?;
        // A function may itself be called void.
        let void = name == b"void" && matches!(self.token, Token::Name(_));
        if void {
            name = self.a_name(cx)?;
        }
        self.expect(cx, "(")?;
        let parameters = self.locals(cx, ")")?;
        self.expect(cx, ")")?;
        self.skip_newlines(cx)?;
        self.expect(cx, "{")?;
        self.skip_newlines(cx)?;
        let mut autos = Vec::new();
        if self.token.is_name("auto") {
            self.advance(cx)?;
            autos = self.locals(cx, ";")?;
        }
        let outer = std::mem::take(&mut self.code);
        self.in_function = true;
        let function = self.program.name(&name);
        self.block(cx)?;
        if self.quit {
            return Ok(());
        }
        self.in_function = false;
        self.code.extend([Instruction::Integer(0), Instruction::Return]);
        let code = std::mem::replace(&mut self.code, outer);
        let compiled = Function { parameters, autos, void, code };
        self.program.functions[function] = Callable::Defined(Rc::new(compiled));
        self.program.kept_constants = self.program.constants.len();
        Ok(())
    }

    fn a_name(&mut self, cx: &mut Context<'a>) -> Result<Vec<u8>> {
        let Token::Name(name) = self.token.clone() else { return self.wrong() };
        self.advance(cx)?;
        Ok(name)
    }

    /// `a, b[], *c[]`, up to what follows them.
    fn locals(&mut self, cx: &mut Context<'a>, end: &str) -> Result<Vec<Local>> {
        let mut locals = Vec::new();
        while !self.token.is(end) && self.token != Token::Newline {
            let reference = self.take(cx, "*")?;
            let name = self.a_name(cx)?;
            let name = self.program.name(&name);
            let array = self.take(cx, "[")?;
            if array {
                self.expect(cx, "]")?;
            }
            locals.push(match (array, reference) {
                (true, true) => Local::Reference(name),
                (true, false) => Local::Array(name),
                (false, false) => Local::Variable(name),
                (false, true) => return self.wrong(),
            });
            if !self.take(cx, ",")? {
                break;
            }
        }
        Ok(locals)
    }

    /// An expression of operators that bind at least as tightly as `least`.
    fn expression(&mut self, cx: &mut Context<'a>, least: u8) -> Result<Kind> {
        self.deeper()?;
        let mut kind = self.operand(cx)?;
        loop {
            if let Some((strength, operator)) = binary(&self.token).filter(|&(own, _)| own >= least)
            {
                self.advance(cx)?;
                // Powers of powers are read from the right.
                let right = operator == Binary::Power;
                self.expression(cx, if right { strength } else { strength + 1 })?;
                self.code.push(Instruction::Binary(operator));
            } else if self.token.is("&&") && least <= 2 {
                self.logical(cx, 3, Instruction::JumpIfZero, 0)?;
            } else if self.token.is("||") && least <= 1 {
                self.logical(cx, 2, Instruction::JumpUnlessZero, 1)?;
            } else {
                self.depth -= 1;
                return Ok(kind);
            }
            kind = Kind::Value;
        }
    }

    /// The right side of `&&` or `||`, which is calculated only if the left one did not decide;
    /// `decided` is the value then.
    fn logical(
        &mut self,
        cx: &mut Context<'a>,
        least: u8,
        decides: fn(usize) -> Instruction,
        decided: i64,
    ) -> Result<()> {
        self.advance(cx)?;
        let left = self.jump(decides);
        self.expression(cx, least)?;
        let right = self.jump(decides);
        self.code.push(Instruction::Integer(1 - decided));
        let end = self.jump(Instruction::Jump);
        self.land(left);
        self.land(right);
        self.code.push(Instruction::Integer(decided));
        self.land(end);
        Ok(())
    }

    fn operand(&mut self, cx: &mut Context<'a>) -> Result<Kind> {
        match self.token.clone() {
            Token::Number(text) if text == b"." => {
                self.advance(cx)?;
                return self.at_place(cx, Place::Last);
            }
            Token::Number(text) => {
                self.constant(text);
                self.advance(cx)?;
            }
            Token::Symbol("(") => {
                self.advance(cx)?;
                self.expression(cx, 0)?;
                self.expect(cx, ")")?;
            }
            Token::Symbol("-") => {
                self.advance(cx)?;
                self.expression(cx, SIGN)?;
                self.code.push(Instruction::Negate);
            }
            Token::Symbol("!") => {
                self.advance(cx)?;
                self.expression(cx, NOT)?;
                self.code.push(Instruction::Not);
            }
            Token::Symbol(symbol @ ("++" | "--")) => {
                self.advance(cx)?;
                let place = self.place(cx)?;
                self.code.push(Instruction::Step { place, up: symbol == "++", before: false });
            }
            Token::Name(name) => {
                self.advance(cx)?;
                return self.named(cx, &name);
            }
            _ => return self.wrong(),
        }
        Ok(Kind::Value)
    }

    fn constant(&mut self, text: Vec<u8>) {
        let constants = &mut self.program.constants;
        let mut of_line = constants.iter().skip(self.program.kept_constants);
        let known = of_line.rposition(|known| known.text == text);
        let known = known.map(|index| index + self.program.kept_constants);
        let index = known.unwrap_or_else(|| {
            constants.push(Constant { text, value: Number::default(), base: 0 });
            constants.len() - 1
        });
        self.code.push(Instruction::Constant(index));
    }

    /// Compiles an expression that begins with a name: a call, or a place.
    fn named(&mut self, cx: &mut Context<'a>, name: &[u8]) -> Result<Kind> {
        if !self.token.is("(") {
            let place = self.place_named(cx, name)?;
            return self.at_place(cx, place);
        }
        let mut builtin = match name {
            b"length" => Builtin::Length,
            b"sqrt" => Builtin::Root,
            b"scale" => Builtin::Scale,
            b"read" => Builtin::Read,
            _ => return self.call(cx, name),
        };
        self.advance(cx)?;
        if builtin != Builtin::Read {
            match self.argument(cx)? {
                Argument::Value => {}
                Argument::Array(array) if builtin == Builtin::Length => {
                    builtin = Builtin::Elements(array);
                }
                Argument::Array(_) => return self.wrong(),
            }
        }
        self.expect(cx, ")")?;
        self.code.push(Instruction::Builtin(builtin));
        Ok(Kind::Value)
    }

    fn call(&mut self, cx: &mut Context<'a>, name: &[u8]) -> Result<Kind> {
        let function = self.program.name(name);
        self.advance(cx)?;
        let mut arguments = Vec::new();
        while !self.token.is(")") {
            arguments.push(self.argument(cx)?);
            if !self.take(cx, ",")? {
                break;
            }
        }
        self.expect(cx, ")")?;
        self.code.push(Instruction::Call { function, arguments: arguments.into() });
        let void = matches!(&self.program.functions[function], Callable::Defined(own) if own.void);
        Ok(if void { Kind::Silent } else { Kind::Value })
    }

    /// A value, or a whole array: `a[]`.
    fn argument(&mut self, cx: &mut Context<'a>) -> Result<Argument> {
        if let Token::Name(name) = self.token.clone()
            && self.lexer.skip_brackets()
        {
            self.advance(cx)?;
            return Ok(Argument::Array(self.program.name(&name)));
        }
        self.expression(cx, 0)?;
        Ok(Argument::Value)
    }

    fn place(&mut self, cx: &mut Context<'a>) -> Result<Place> {
        if matches!(&self.token, Token::Number(text) if text == b".") {
            self.advance(cx)?;
            return Ok(Place::Last);
        }
        let name = self.a_name(cx)?;
        self.place_named(cx, &name)
    }

    /// The place of a name that was read; an index is left on the stack.
    fn place_named(&mut self, cx: &mut Context<'a>, name: &[u8]) -> Result<Place> {
        Ok(match name {
            b"scale" => Place::Scale,
            b"ibase" => Place::InputBase,
            b"obase" => Place::OutputBase,
            b"last" => Place::Last,
            _ if KEYWORDS.iter().chain(RESERVED).any(|word| word.as_bytes() == name) => {
                let place = self.lexer.place();
                let name = String::from_utf8_lossy(name);
                return Err(Error::message(format!("{place}: syntax error near '{name}'")));
            }
            _ => {
                let number = self.program.name(name);
                if !self.take(cx, "[")? {
                    return Ok(Place::Variable(number));
                }
                self.expression(cx, 0)?;
                self.expect(cx, "]")?;
                Place::Element(number)
            }
        })
    }

    /// Compiles the use of a place: an assignment, an increment or decrement, or a read.
    fn at_place(&mut self, cx: &mut Context<'a>, place: Place) -> Result<Kind> {
        let Token::Symbol(symbol) = self.token else {
            self.code.push(Instruction::Load(place));
            return Ok(Kind::Value);
        };
        let operator = match symbol {
            "=" => None,
            "+=" => Some(Binary::Plus),
            "-=" => Some(Binary::Minus),
            "*=" => Some(Binary::Times),
            "/=" => Some(Binary::Over),
            "%=" => Some(Binary::Rest),
            "^=" => Some(Binary::Power),
            "++" | "--" => {
                self.advance(cx)?;
                self.code.push(Instruction::Step { place, up: symbol == "++", before: true });
                return Ok(Kind::Value);
            }
            _ => {
                self.code.push(Instruction::Load(place));
                return Ok(Kind::Value);
            }
        };
        self.advance(cx)?;
        self.expression(cx, ASSIGNMENT)?;
        self.code.push(match operator {
            Some(operator) => Instruction::Update(place, operator),
            None => Instruction::Store(place),
        });
        Ok(Kind::Silent)
    }
}

/// The escapes of `print`.
fn unescape(text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    let mut bytes = text.iter();
    while let Some(&byte) = bytes.next() {
        if byte != b'\\' {
            plain.push(byte);
            continue;
        }
        let escaped = match bytes.next() {
            Some(b'a') => 7,
            Some(b'b') => 8,
            Some(b'f') => 12,
            Some(b'n') => b'\n',
            Some(b'q') => b'"',
            Some(b'r') => b'\r',
            Some(b't') => b'\t',
            Some(b'e' | b'\\') | None => b'\\',
            Some(&other) => {
                plain.push(b'\\');
                other
            }
        };
        plain.push(escaped);
    }
    plain
}

//! The evaluation of expressions. Each is evaluated in the form that its user needs: as a number, a
//! truth value, text appended to a buffer, or a [`Value`]. So a number that is only added never
//! becomes a string, and a field that is only printed is never allocated.

use std::cmp::Ordering;
use std::rc::Rc;

use isobox_applet::Error;
use isobox_regex::Regex;

use super::Machine;
use super::place::Located;
use crate::array::Subscript;
use crate::ast::{Arithmetic, Comparison, Expression, Place, Special, Variable};
use crate::error::Run;
use crate::number;
use crate::record::Origin;
use crate::value::{self, Side, Text, Value};

impl<'p> Machine<'p, '_, '_> {
    /// Evaluates an expression for its side effects, without copying its value.
    #[inline]
    pub(super) fn effect(&mut self, expression: &'p Expression) -> Run<()> {
        match expression {
            Expression::Assign(Place::Variable(variable), value)
                if !matches!(variable, Variable::Special(_)) =>
            {
                let value = self.value(value)?;
                match self.slot(*variable) {
                    Value::Array(_) => self.scalar(*variable).map(|_| ()),
                    slot => {
                        *slot = value;
                        Ok(())
                    }
                }
            }
            Expression::Assign(place, value) => {
                let located = self.locate(place)?;
                let value = self.value(value)?;
                self.store(located, value)
            }
            Expression::Append(variable, parts) => self.append_in_place(*variable, parts),
            expression if expression.is_numeric() => self.number(expression).map(|_| ()),
            expression => self.value(expression).map(|_| ()),
        }
    }

    /// Evaluates an expression as a number.
    pub(super) fn number(&mut self, expression: &'p Expression) -> Run<f64> {
        Ok(match expression {
            Expression::Number(number) => *number,
            Expression::Place(place) => return self.place_number(place),
            Expression::Arithmetic(operation, sides) => {
                let left = self.number(&sides[0])?;
                let right = self.number(&sides[1])?;
                return self.compute(*operation, left, right);
            }
            Expression::Chain(first, rest) => return self.chain(first, rest),
            Expression::Step(place, delta, returns_old) => {
                return self.step(place, *delta, *returns_old);
            }
            // A plain variable needs no `locate`.
            Expression::Update(
                Place::Variable(variable @ (Variable::Global(_) | Variable::Local(_))),
                operation,
                value,
            ) => {
                let right = self.number(value)?;
                let left = self.variable_number(*variable)?;
                let result = self.compute(*operation, left, right)?;
                *self.slot(*variable) = Value::Number(result);
                result
            }
            Expression::Update(place, operation, value) => {
                let located = self.locate(place)?;
                let right = self.number(value)?;
                let left = self.with(&located, Value::number)?;
                let result = self.compute(*operation, left, right)?;
                self.store(located, Value::Number(result))?;
                result
            }
            Expression::Minus(operand) => -self.number(operand)?,
            Expression::Plus(operand) => self.number(operand)?,
            Expression::Not(_)
            | Expression::Compare(..)
            | Expression::Match(..)
            | Expression::Regex(_)
            | Expression::And(_)
            | Expression::Or(_)
            | Expression::In(..) => f64::from(u8::from(self.truth(expression)?)),
            Expression::Choose(parts) => {
                let chosen = if self.truth(&parts[0])? { &parts[1] } else { &parts[2] };
                return self.number(chosen);
            }
            Expression::Getline(source, target) => return self.getline(source, target.as_ref()),
            Expression::Builtin(builtin, arguments) if !builtin.is_textual() => {
                return self.numeric_builtin(*builtin, arguments);
            }
            Expression::Group(group) if group.len() == 1 => return self.number(&group[0]),
            Expression::Text(text) => number::prefix(text).0,
            Expression::Concat(_) => {
                let mut text = self.buffer();
                self.append(expression, &mut text)?;
                let number = number::prefix(&text).0;
                self.release(text);
                number
            }
            _ => self.value(expression)?.number(),
        })
    }

    /// Reads a variable, field or element as a number.
    fn place_number(&mut self, place: &'p Place) -> Run<f64> {
        match place {
            Place::Variable(Variable::Special(
                special @ (Special::Nf | Special::Nr | Special::Fnr),
            )) => Ok(self.count(*special)),
            Place::Variable(variable) => self.variable_number(*variable),
            Place::Field(index) => match self.field_number(index)? {
                0 => Ok(number::prefix(self.record.text(&self.output_separator, &self.convert)).0),
                index => Ok(match self.record.field(index) {
                    Ok(bytes) => number::prefix(bytes).0,
                    Err(value) => value.number(),
                }),
            },
            Place::Element(..) => {
                let located = self.locate(place)?;
                let number = self.with(&located, Value::number);
                self.release_located(located);
                number
            }
        }
    }

    /// Reads a variable as a number. For an array, `scalar` gives the error.
    #[inline]
    fn variable_number(&mut self, variable: Variable) -> Run<f64> {
        match self.slot(variable) {
            Value::Number(number) => Ok(*number),
            Value::Array(_) => self.scalar(variable).map(|value| value.number()),
            value => Ok(value.number()),
        }
    }

    /// Returns whether an expression's value is certain to be a number, given the variables'
    /// current values.
    #[inline]
    fn holds_number(&mut self, expression: &Expression) -> bool {
        match expression {
            Expression::Place(Place::Variable(
                variable @ (Variable::Global(_) | Variable::Local(_)),
            )) => matches!(self.slot(*variable), Value::Number(_)),
            expression => expression.is_numeric(),
        }
    }

    /// Returns a subscript's buffer to the pool.
    fn release_located(&mut self, located: Located) {
        if let Located::Text(_, text) = located {
            self.release(text);
        }
    }

    /// Evaluates `++` or `--`.
    fn step(&mut self, place: &'p Place, delta: f64, returns_old: bool) -> Run<f64> {
        // The most common case is a counter, which is changed in place.
        if let Place::Variable(variable @ (Variable::Global(_) | Variable::Local(_))) = place
            && let Value::Number(number) = self.slot(*variable)
        {
            let before = *number;
            *number += delta;
            return Ok(if returns_old { before } else { before + delta });
        }

        let located = self.locate(place)?;
        let before = self.with(&located, Value::number)?;
        self.store(located, Value::Number(before + delta))?;
        Ok(if returns_old { before } else { before + delta })
    }

    /// Applies an arithmetic operator.
    #[inline]
    fn compute(&self, operation: Arithmetic, left: f64, right: f64) -> Run<f64> {
        Ok(match operation {
            Arithmetic::Add => left + right,
            Arithmetic::Subtract => left - right,
            Arithmetic::Multiply => left * right,
            Arithmetic::Divide if right == 0.0 => return self.fail("Division by zero"),
            Arithmetic::Divide => left / right,
            Arithmetic::Modulo if right == 0.0 => return self.fail("Division by zero in %"),
            Arithmetic::Modulo => left % right,
            Arithmetic::Power => left.powf(right),
        })
    }

    /// Evaluates an expression as a condition.
    pub(super) fn truth(&mut self, expression: &'p Expression) -> Run<bool> {
        self.check_stack()?;
        Ok(match expression {
            Expression::Compare(comparison, sides) => {
                return self.compare(*comparison, &sides[0], &sides[1]);
            }

            // A bare regular expression means `$0 ~ /re/`.
            Expression::Regex(regex) => {
                let text = self.record.text(&self.output_separator, &self.convert);
                regex.is_match(text).map_err(too_complex)?
            }
            Expression::Match(sides, negated) => self.matches(&sides[0], &sides[1])? != *negated,
            Expression::Not(operand) => !self.truth(operand)?,
            Expression::And(sides) => !self.any_is(false, sides)?,
            Expression::Or(sides) => self.any_is(true, sides)?,
            Expression::In(subscripts, array) => {
                let mut text = self.buffer();
                let integer = self.subscript(subscripts, &mut text)?;
                let array = self.array(*array)?;
                let found = match integer {
                    Some(integer) => array.borrow().contains(Subscript::Integer(integer)),
                    None => array.borrow().contains(Subscript::of(&text)),
                };
                self.release(text);
                found
            }
            Expression::Place(Place::Field(index)) => {
                let index = self.field_number(index)?;
                let made = index == 0 && self.record.origin() != Origin::Input;
                let bytes = if index == 0 {
                    Ok(self.record.text(&self.output_separator, &self.convert))
                } else {
                    self.record.field(index)
                };

                // Input that looks like a number is tested as one, so the field `0` is false.
                match bytes {
                    Ok(bytes) => match number::whole(bytes) {
                        Some(number) if !made => number != 0.0,
                        _ => !bytes.is_empty(),
                    },
                    Err(value) => value.truth(),
                }
            }
            Expression::Group(group) if group.len() == 1 => return self.truth(&group[0]),
            expression if expression.is_numeric() => self.number(expression)? != 0.0,
            expression => self.value(expression)?.truth(),
        })
    }

    /// Evaluates a flat chain such as `a + b - c`, from left to right.
    fn chain(&mut self, first: &'p Expression, rest: &'p [(Arithmetic, Expression)]) -> Run<f64> {
        self.check_stack()?;
        let mut value = self.number(first)?;
        for (operation, operand) in rest {
            let operand = self.number(operand)?;
            value = self.compute(*operation, value, operand)?;
        }
        Ok(value)
    }

    /// Evaluates operands in order until one has the truth value `wanted`.
    fn any_is(&mut self, wanted: bool, operands: &'p [Expression]) -> Run<bool> {
        for operand in operands {
            if self.truth(operand)? == wanted {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Fails before deep recursion would overflow the stack.
    #[inline]
    fn check_stack(&self) -> Run<()> {
        if isobox_applet::stack::is_low() { self.fail("Nested too deeply") } else { Ok(()) }
    }

    /// Evaluates a comparison. With NaN, only `!=` is true.
    fn compare(
        &mut self,
        comparison: Comparison,
        left: &'p Expression,
        right: &'p Expression,
    ) -> Run<bool> {
        let order = self.order(left, right)?;
        Ok(match comparison {
            Comparison::Less => order == Some(Ordering::Less),
            Comparison::LessOrEqual => order.is_some_and(Ordering::is_le),
            Comparison::Equal => order == Some(Ordering::Equal),
            Comparison::NotEqual => order != Some(Ordering::Equal),
            Comparison::Greater => order == Some(Ordering::Greater),
            Comparison::GreaterOrEqual => order.is_some_and(Ordering::is_ge),
        })
    }

    /// Orders two operands, as numbers or as strings depending on their types.
    fn order(&mut self, left: &'p Expression, right: &'p Expression) -> Run<Option<Ordering>> {
        let (mut left_text, mut right_text);

        // Two numbers are compared directly, without any buffer.
        let left = if self.holds_number(left) {
            let left = self.number(left)?;
            if self.holds_number(right) {
                return Ok(left.partial_cmp(&self.number(right)?));
            }
            left_text = self.buffer();
            Side::Number(left)
        } else {
            left_text = self.buffer();
            self.side(left, &mut left_text)?
        };

        right_text = self.buffer();
        let right = self.side(right, &mut right_text)?;

        let sides = ((left, &mut left_text), (right, &mut right_text));
        let order = value::compare(sides.0, sides.1, &self.convert);
        self.release(left_text);
        self.release(right_text);
        Ok(order)
    }

    /// Evaluates an operand of a comparison. Returns its type, and appends any text to `text`.
    fn side(&mut self, expression: &'p Expression, text: &mut Vec<u8>) -> Run<Side> {
        if expression.is_numeric() {
            return self.number(expression).map(Side::Number);
        }

        let mut classify = |value: &Value| match value {
            Value::Unset | Value::Array(_) => Side::Unset,
            Value::Number(number) => Side::Number(*number),
            Value::Text(bytes) => {
                text.extend_from_slice(bytes);
                Side::Text
            }
            Value::Input(bytes) => {
                text.extend_from_slice(bytes);
                Side::Input
            }
        };

        match expression {
            Expression::Text(bytes) => {
                text.extend_from_slice(bytes);
                Ok(Side::Text)
            }
            Expression::Place(Place::Field(index)) => {
                let index = self.field_number(index)?;
                if index == 0 {
                    text.extend_from_slice(self.record.text(&self.output_separator, &self.convert));
                    return Ok(match self.record.origin() {
                        Origin::Input => Side::Input,
                        Origin::Made => Side::Text,
                        Origin::Unset => Side::Unset,
                    });
                }
                match self.record.field(index) {
                    Ok(bytes) => {
                        text.extend_from_slice(bytes);
                        Ok(Side::Input)
                    }
                    Err(value) => Ok(classify(value)),
                }
            }
            Expression::Place(place) => {
                let located = self.locate(place)?;
                let side = self.with(&located, classify)?;
                self.release_located(located);
                Ok(side)
            }
            Expression::Concat(_) => {
                self.append(expression, text)?;
                Ok(Side::Text)
            }
            Expression::Group(group) if group.len() == 1 => self.side(&group[0], text),
            _ => {
                let value = self.value(expression)?;
                Ok(classify(&value))
            }
        }
    }

    /// Evaluates `text ~ pattern`.
    fn matches(&mut self, text: &'p Expression, pattern: &'p Expression) -> Run<bool> {
        // A field is matched against a constant expression without being copied.
        if let (Expression::Regex(regex), Expression::Place(Place::Field(index))) = (pattern, text)
        {
            let index = self.field_number(index)?;
            let bytes = if index == 0 {
                Ok(self.record.text(&self.output_separator, &self.convert))
            } else {
                self.record.field(index)
            };
            if let Ok(bytes) = bytes {
                return Ok(regex.is_match(bytes).map_err(too_complex)?);
            }
        }

        let mut buffer = self.buffer();
        self.append(text, &mut buffer)?;
        let regex = self.regex(pattern)?;
        let found = regex.is_match(&buffer).map_err(too_complex)?;
        self.release(buffer);
        Ok(found)
    }

    /// Evaluates an operand as a regular expression, which may be given as a string.
    pub(super) fn regex(&mut self, pattern: &'p Expression) -> Run<Rc<Regex>> {
        match pattern {
            Expression::Regex(regex) => Ok(Rc::clone(regex)),
            Expression::Text(text) => self.regex_of(text),
            pattern => {
                let mut text = self.buffer();
                self.append(pattern, &mut text)?;
                let regex = self.regex_of(&text)?;
                self.release(text);
                Ok(regex)
            }
        }
    }

    /// Compiles a dynamic regular expression, or takes it from the cache.
    fn regex_of(&mut self, text: &[u8]) -> Run<Rc<Regex>> {
        let regex = self.cache.regex(text);
        regex.or_else(|error| self.bad_regex(text, &error))
    }

    /// Evaluates an expression as a string, and appends it to `out`. Numbers are formatted by
    /// `CONVFMT`.
    pub(super) fn append(&mut self, expression: &'p Expression, out: &mut Vec<u8>) -> Run<()> {
        self.check_stack()?;
        match expression {
            Expression::Text(text) => out.extend_from_slice(text),
            Expression::Concat(parts) => {
                for part in parts {
                    self.append(part, out)?;
                }
            }
            Expression::Place(Place::Field(index)) => match self.field_number(index)? {
                0 => out.extend_from_slice(self.record.text(&self.output_separator, &self.convert)),
                index => match self.record.field(index) {
                    Ok(bytes) => out.extend_from_slice(bytes),
                    Err(value) => value.append_to(out, &self.convert),
                },
            },
            Expression::Place(Place::Variable(
                variable @ (Variable::Global(_) | Variable::Local(_)),
            )) => match self.slot(*variable) {
                Value::Text(text) | Value::Input(text) => out.extend_from_slice(text),
                Value::Number(number) => {
                    let number = *number;
                    self.convert.append(number, out);
                }
                Value::Unset => {}
                Value::Array(_) => {
                    self.scalar(*variable)?;
                }
            },
            Expression::Group(group) if group.len() == 1 => return self.append(&group[0], out),
            Expression::Choose(parts) => {
                let chosen = if self.truth(&parts[0])? { &parts[1] } else { &parts[2] };
                return self.append(chosen, out);
            }
            Expression::Builtin(builtin, arguments) if builtin.is_textual() => {
                return self.textual_builtin(*builtin, arguments, out);
            }
            expression if expression.is_numeric() => {
                let number = self.number(expression)?;
                self.convert.append(number, out);
            }
            expression => {
                let value = self.value(expression)?;
                value.append_to(out, &self.convert);
            }
        }
        Ok(())
    }

    /// Like [`Machine::append`], for `print`, which formats numbers by `OFMT`.
    pub(super) fn append_printed(
        &mut self,
        expression: &'p Expression,
        out: &mut Vec<u8>,
    ) -> Run<()> {
        if expression.is_numeric() {
            let number = self.number(expression)?;
            self.output.append(number, out);
            return Ok(());
        }

        match expression {
            Expression::Text(_) | Expression::Concat(_) => self.append(expression, out),
            Expression::Place(Place::Field(index)) => {
                let index = self.field_number(index)?;
                if index == 0 {
                    let text = self.record.text(&self.output_separator, &self.convert);
                    out.extend_from_slice(text);
                    return Ok(());
                }
                match self.record.field(index) {
                    Ok(bytes) => out.extend_from_slice(bytes),
                    Err(value) => value.append_to(out, &self.output),
                }
                Ok(())
            }
            expression => {
                let value = self.value(expression)?;
                value.append_to(out, &self.output);
                Ok(())
            }
        }
    }

    /// Evaluates an expression as a value that can be stored.
    pub(super) fn value(&mut self, expression: &'p Expression) -> Run<Value> {
        if expression.is_numeric() {
            return self.number(expression).map(Value::Number);
        }

        Ok(match expression {
            Expression::Text(text) => Value::Text(Rc::clone(text)),
            Expression::Place(Place::Variable(variable)) => return self.scalar(*variable),
            Expression::Place(Place::Field(index)) => {
                let index = self.field_number(index)?;
                self.field(index)
            }
            Expression::Place(place) => {
                let located = self.locate(place)?;
                let value = self.with(&located, Value::clone)?;
                self.release_located(located);
                value
            }
            Expression::Assign(place, value) => {
                let located = self.locate(place)?;
                let value = self.value(value)?;
                self.store(located, value.clone())?;
                value
            }
            Expression::Append(variable, parts) => {
                self.append_in_place(*variable, parts)?;
                return self.scalar(*variable);
            }
            Expression::Choose(parts) => {
                let chosen = if self.truth(&parts[0])? { &parts[1] } else { &parts[2] };
                return self.value(chosen);
            }
            Expression::Call(function, arguments) => return self.call(*function, arguments),
            Expression::Group(group) if group.len() == 1 => return self.value(&group[0]),
            _ => {
                let mut text = self.buffer();
                self.append(expression, &mut text)?;
                let value = Value::text(text.as_slice());
                self.release(text);
                value
            }
        })
    }

    /// Evaluates an expression as a shared string.
    pub(super) fn text(&mut self, expression: &'p Expression) -> Run<Text> {
        let value = self.value(expression)?;
        Ok(value.to_text(&self.convert))
    }

    /// Evaluates `x = x a b…` without copying `x`, so that building a long string takes linear
    /// time.
    fn append_in_place(&mut self, variable: Variable, parts: &'p [Expression]) -> Run<()> {
        let mut more = self.buffer();
        for part in parts {
            self.append(part, &mut more)?;
        }

        // Taking the value out leaves its text unshared, unless another variable holds it too.
        match std::mem::take(self.slot(variable)) {
            Value::Text(mut text) => {
                Rc::make_mut(&mut text).extend_from_slice(&more);
                *self.slot(variable) = Value::Text(text);
            }
            array @ Value::Array(_) => {
                *self.slot(variable) = array;
                self.scalar(variable)?;
            }
            value => {
                let mut text = Vec::new();
                value.append_to(&mut text, &self.convert);
                text.extend_from_slice(&more);
                *self.slot(variable) = Value::text(text);
            }
        }
        self.release(more);
        Ok(())
    }
}

/// Converts the error of a match that exceeded the step limit.
pub(super) fn too_complex(error: isobox_regex::TooComplex) -> Error {
    Error::message(error.to_string())
}

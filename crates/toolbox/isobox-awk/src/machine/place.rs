//! Variables, fields and elements: finding, reading and writing them.

use std::rc::Rc;

use super::Machine;
use crate::array::Subscript;
use crate::ast::{Expression, Place, Variable};
use crate::error::Run;
use crate::number;
use crate::record::{FIELDS_MAX, Origin};
use crate::value::{ArrayRef, Value};

/// A place whose subscripts are evaluated.
#[derive(Debug)]
pub(super) enum Located {
    Variable(Variable),
    Field(usize),
    Integer(ArrayRef, i64),
    Text(ArrayRef, Vec<u8>),
}

impl<'p> Machine<'p, '_, '_> {
    /// Returns a variable's storage. Special variables need `scalar` and `store` instead.
    #[inline]
    pub(super) fn slot(&mut self, variable: Variable) -> &mut Value {
        match variable {
            Variable::Global(slot) => &mut self.globals[slot],
            Variable::Local(at) => &mut self.locals[self.base + at],
            Variable::Special(special) => &mut self.globals[special.slot()],
        }
    }

    /// Returns the array in a variable. An unset variable becomes an empty array.
    pub(super) fn array(&mut self, variable: Variable) -> Run<ArrayRef> {
        let slot = self.slot(variable);
        if matches!(slot, Value::Unset) {
            *slot = Value::new_array();
        }
        match slot {
            Value::Array(array) => Ok(Rc::clone(array)),
            _ => {
                let name = self.name(variable);
                self.fail(format!("{name} is no array"))
            }
        }
    }

    /// Returns a variable's name, for errors.
    fn name(&self, variable: Variable) -> String {
        match variable {
            Variable::Global(slot) => self.program.globals[slot].name.clone(),
            Variable::Special(special) => self.program.globals[special.slot()].name.clone(),
            Variable::Local(at) => format!("parameter {}", at + 1),
        }
    }

    /// Returns a variable's value, or fails if it is an array.
    pub(super) fn scalar(&mut self, variable: Variable) -> Run<Value> {
        if let Variable::Special(special) = variable {
            return Ok(self.read_special(special));
        }
        match self.slot(variable) {
            Value::Array(_) => {
                let name = self.name(variable);
                self.fail(format!("{name} is an array"))
            }
            value => Ok(value.clone()),
        }
    }

    /// Evaluates the operand of `$`, and checks its range.
    pub(super) fn field_number(&mut self, number: &'p Expression) -> Run<usize> {
        let number = self.number(number)?;
        if number < 0.0 {
            return self.fail("Access to negative field");
        }
        let index = number as usize;
        if index > FIELDS_MAX {
            return self.fail(format!("Field {number} is too far (the last one is {FIELDS_MAX})"));
        }
        Ok(index)
    }

    /// Evaluates a subscript. Returns it if it is an integer, and otherwise appends it to `text`.
    #[inline]
    pub(super) fn subscript(
        &mut self,
        subscripts: &'p [Expression],
        text: &mut Vec<u8>,
    ) -> Run<Option<i64>> {
        if let [subscript] = subscripts {
            let number = match subscript {
                Expression::Place(Place::Variable(
                    variable @ (Variable::Global(_) | Variable::Local(_)),
                )) => match self.slot(*variable) {
                    Value::Number(number) => Some(*number),
                    _ => None,
                },
                subscript if subscript.is_numeric() => Some(self.number(subscript)?),
                _ => None,
            };

            match number {
                Some(number) => match number::as_integer(number) {
                    // Below 2^53 an integer is exact, so it names the same element as its text.
                    Some(integer) if integer.unsigned_abs() < 1 << 53 => return Ok(Some(integer)),
                    _ => self.convert.append(number, text),
                },
                None => self.append(subscript, text)?,
            }
            return Ok(None);
        }

        // `a[i, j]` joins its subscripts with `SUBSEP`.
        for (index, subscript) in subscripts.iter().enumerate() {
            if index > 0 {
                text.extend_from_slice(&self.subscript_separator);
            }
            self.append(subscript, text)?;
        }
        Ok(None)
    }

    /// Evaluates a place's subscripts, so that reading and then writing it evaluates them only
    /// once.
    pub(super) fn locate(&mut self, place: &'p Place) -> Run<Located> {
        match place {
            Place::Variable(variable) => Ok(Located::Variable(*variable)),
            Place::Field(number) => self.field_number(number).map(Located::Field),
            Place::Element(array, subscripts) => {
                let mut text = self.buffer();
                let integer = self.subscript(subscripts, &mut text)?;
                let array = self.array(*array)?;
                Ok(match integer {
                    Some(integer) => {
                        self.release(text);
                        Located::Integer(array, integer)
                    }
                    None => Located::Text(array, text),
                })
            }
        }
    }

    /// Calls `read` with a place's value. As POSIX requires, reading an element creates it.
    #[inline]
    pub(super) fn with<T>(&mut self, located: &Located, read: impl FnOnce(&Value) -> T) -> Run<T> {
        match located {
            Located::Variable(variable @ (Variable::Global(_) | Variable::Local(_))) => {
                match self.slot(*variable) {
                    Value::Array(_) => self.scalar(*variable).map(|value| read(&value)),
                    value => Ok(read(value)),
                }
            }
            Located::Variable(variable) => self.scalar(*variable).map(|value| read(&value)),
            Located::Field(index) => {
                let value = self.field(*index);
                Ok(read(&value))
            }
            Located::Integer(array, integer) => {
                Ok(read(array.borrow_mut().entry(Subscript::Integer(*integer))))
            }
            Located::Text(array, text) => Ok(read(array.borrow_mut().entry(Subscript::of(text)))),
        }
    }

    /// Writes a value to a located place.
    pub(super) fn store(&mut self, located: Located, value: Value) -> Run<()> {
        match located {
            Located::Variable(Variable::Special(special)) => self.write_special(special, value)?,
            Located::Variable(variable) => match self.slot(variable) {
                Value::Array(_) => {
                    self.scalar(variable)?;
                }
                slot => *slot = value,
            },
            Located::Field(index) => self.set_field(index, value)?,
            Located::Integer(array, integer) => {
                *array.borrow_mut().entry(Subscript::Integer(integer)) = value;
            }
            Located::Text(array, text) => {
                *array.borrow_mut().entry(Subscript::of(&text)) = value;
                self.release(text);
            }
        }
        Ok(())
    }

    /// Locates a place, and writes a value to it.
    pub(super) fn assign(&mut self, place: &'p Place, value: Value) -> Run<()> {
        let located = self.locate(place)?;
        self.store(located, value)
    }

    /// Returns a field's value; for index 0, the record's.
    pub(super) fn field(&mut self, index: usize) -> Value {
        if index == 0 {
            let origin = self.record.origin();
            let text = self.record.text(&self.output_separator, &self.convert);
            return match origin {
                Origin::Input => Value::input(text),
                Origin::Made => Value::text(text),
                Origin::Unset => Value::Unset,
            };
        }
        match self.record.field(index) {
            Ok(bytes) => Value::input(bytes),
            Err(value) => value.clone(),
        }
    }

    /// Assigns to a field. Assigning to `$0` replaces the record, which is then split again.
    pub(super) fn set_field(&mut self, index: usize, value: Value) -> Run<()> {
        if index > 0 {
            self.record.set_field(index, value);
            return Ok(());
        }

        let mut text = self.buffer();
        value.append_to(&mut text, &self.convert);
        self.set_record(&mut text);
        self.record.set_origin(match value {
            Value::Text(_) => Origin::Made,
            Value::Unset => Origin::Unset,
            _ => Origin::Input,
        });
        self.release(text);
        Ok(())
    }

    /// Makes `text` the record, and leaves the old record's buffer in its place.
    pub(super) fn set_record(&mut self, text: &mut Vec<u8>) {
        let lines = matches!(self.record_end, crate::reader::RecordEnd::Paragraph);
        self.record.replace(text, &self.separator, lines);
    }
}

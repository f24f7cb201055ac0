//! Primitives of strings and regular expressions. Offsets count characters.

use regex::Regex;

use super::Primitive;
use crate::interpreter::{Interpreter, Outcome};
use crate::value::{Call, Value};

pub(super) const PRIMITIVES: &[Primitive] = &[
    ("Symbol#to_s", 0, |ruby, call| ruby.text(&call.this).map(Value::string)),
    ("String#to_sym", 0, |ruby, call| Ok(Value::Symbol(ruby.text(&call.this)?.into()))),
    ("String#size", 0, |ruby, call| Ok(Value::count(ruby.text(&call.this)?.chars().count()))),
    ("String#chars", 0, |ruby, call| {
        Ok(Value::array(ruby.text(&call.this)?.chars().map(Value::string)))
    }),
    ("String#bytes", 0, |ruby, call| {
        Ok(Value::array(ruby.text(&call.this)?.bytes().map(|byte| Value::Int(byte.into()))))
    }),
    ("String#ord", 0, |ruby, call| {
        Ok(Value::count(ruby.text(&call.this)?.chars().next().map_or(0, |first| first as usize)))
    }),
    ("String#upcase", 0, |ruby, call| Ok(Value::string(ruby.text(&call.this)?.to_uppercase()))),
    ("String#downcase", 0, |ruby, call| Ok(Value::string(ruby.text(&call.this)?.to_lowercase()))),
    ("String#lstrip", 0, |ruby, call| Ok(Value::string(ruby.text(&call.this)?.trim_ascii_start()))),
    ("String#rstrip", 0, |ruby, call| Ok(Value::string(ruby.text(&call.this)?.trim_ascii_end()))),
    ("String#include?", 1, |ruby, call| {
        Ok(Value::Bool(ruby.text(&call.this)?.contains(&ruby.text_at(&call, 0)?)))
    }),
    ("String#+", 1, |ruby, call| {
        Ok(Value::string(ruby.text(&call.this)? + &ruby.text_at(&call, 0)?))
    }),
    ("String#<=>", 1, |ruby, call| match call.argument(0) {
        Value::String(other) => Ok(Value::Int(ruby.text(&call.this)?.cmp(&other.borrow()) as i64)),
        _ => Ok(Value::Nil),
    }),
    ("String#*", 1, |ruby, call| {
        let text = ruby.text(&call.this)?;
        let count = ruby.size_at(&call, 0)?;
        ruby.spend(text.len().saturating_mul(count) / 16)?;
        Ok(Value::string(text.repeat(count)))
    }),
    ("String#<<", 1, |ruby, call| modify(ruby, call, String::push_str)),
    ("String#replace", 1, |ruby, call| modify(ruby, call, |text, new| new.clone_into(text))),
    ("String#__slice", 2, |ruby, call| {
        let start = ruby.size_at(&call, 0)?;
        let count = ruby.size_at(&call, 1)?;
        Ok(Value::string(
            ruby.text(&call.this)?.chars().skip(start).take(count).collect::<String>(),
        ))
    }),
    ("System.escape_regexp", 1, |ruby, call| {
        Ok(Value::string(regex::escape(&ruby.text_at(&call, 0)?)))
    }),
    ("System.group_names", 1, |ruby, call| {
        Ok(Value::array(
            compile(ruby, &call)?
                .capture_names()
                .map(|name| name.map_or(Value::Nil, Value::string)),
        ))
    }),
    // Takes a pattern, a text and a limit. Returns each match as its offset and then its groups.
    ("System.scan", 3, |ruby, call| {
        let regex = compile(ruby, &call)?;
        let text = ruby.text_at(&call, 1)?;
        let limit = ruby.size_at(&call, 2)?;
        let mut byte = 0;
        let mut offset = 0;
        Ok(Value::array(regex.captures_iter(&text).take(limit).map(|groups| {
            let start = groups.get(0).map_or(byte, |whole| whole.start());
            offset += text[std::mem::replace(&mut byte, start)..start].chars().count();
            let groups = groups
                .iter()
                .map(|group| group.map_or(Value::Nil, |matched| Value::string(matched.as_str())));
            Value::array([Value::count(offset), Value::array(groups)])
        })))
    }),
];

fn modify(ruby: &mut Interpreter, call: Call, change: fn(&mut String, &str)) -> Outcome {
    let operand = ruby.text_at(&call, 0)?;
    ruby.spend(operand.len() / 16)?;
    if let Value::String(text) = &call.this {
        change(&mut text.borrow_mut(), &operand);
    }
    Ok(call.this)
}

fn compile(ruby: &mut Interpreter, call: &Call) -> Outcome<Regex> {
    let pattern = ruby.text_at(call, 0)?;
    if let Some(regex) = ruby.regexps.get(&pattern) {
        return Ok(regex.clone());
    }
    let regex = Regex::new(&translate(&pattern));
    let regex =
        regex.map_err(|error| ruby.fatal(format!("unsupported regular expression: {error}")))?;
    ruby.regexps.insert(pattern, regex.clone());
    Ok(regex)
}

/// Translates Ruby's escapes and literal braces. Its character classes are ASCII.
fn translate(pattern: &str) -> String {
    let mut translated = String::from("(?m)");
    let mut characters = pattern.chars().peekable();
    while let Some(character) = characters.next() {
        match (character, characters.peek().copied()) {
            ('\\', Some(escaped)) => {
                characters.next();
                match escaped {
                    'd' => translated += "[0-9]",
                    'w' => translated += "[0-9A-Za-z_]",
                    'h' => translated += "[0-9A-Fa-f]",
                    'e' => translated += r"\x1b",
                    'Z' => translated += r"\n?\z",
                    '<' | '>' => translated.push(escaped),
                    _ => translated.extend(['\\', escaped]),
                }
            }
            ('{', Some(',')) => translated += "{0",
            ('{', next)
                if !next.is_some_and(|next| next.is_ascii_digit())
                    && !translated.ends_with(r"\p") =>
            {
                translated += r"\{"
            }
            _ => translated.push(character),
        }
    }
    translated
}

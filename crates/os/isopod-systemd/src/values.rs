//! Values in unit files: quoted words, command lines, booleans and time spans.

use std::iter::Peekable;
use std::str::Chars;

use isopod_init_config::Command;

use crate::error::ValueError;
use crate::names::Specifiers;

/// A century. Longer time spans are cut to it, so that adding one to a time cannot overflow.
const MAX_SPAN_MS: f64 = 3.15576e12;

/// Splits a value at white space, with systemd's quotes and C escapes.
pub(crate) fn words(text: &str) -> Result<Vec<String>, ValueError> {
    Ok(tokens(text)?.into_iter().map(|word| word.unwrap_or_else(|| ";".into())).collect())
}

/// Returns the words, and `None` for each bare `;`.
fn tokens(text: &str) -> Result<Vec<Option<String>>, ValueError> {
    let mut tokens = Vec::new();
    let mut letters = text.chars().peekable();
    loop {
        while letters.next_if(char::is_ascii_whitespace).is_some() {}
        let Some(&first) = letters.peek() else { return Ok(tokens) };
        let mut word = Vec::new();
        let mut quote = None;
        while let Some(letter) = letters.next() {
            match (letter, quote) {
                ('\\', _) => push_escape(&mut word, &mut letters),
                ('"' | '\'', None) => quote = Some(letter),
                _ if Some(letter) == quote => quote = None,
                (_, None) if letter.is_ascii_whitespace() => break,
                _ => push_char(&mut word, letter),
            }
        }
        if quote.is_some() {
            return Err(ValueError::UnclosedQuote);
        }
        let word = String::from_utf8(word).map_err(|_| ValueError::NotUtf8)?;

        // A quoted or escaped `;` starts with another character, and is an ordinary word.
        let is_separator = first == ';' && word == ";";
        tokens.push(if is_separator { None } else { Some(word) });
    }
}

/// Decodes and appends the escape that follows a backslash. An unknown escape stays as it is.
fn push_escape(word: &mut Vec<u8>, letters: &mut Peekable<Chars<'_>>) {
    let Some(letter) = letters.next() else { return word.push(b'\\') };
    // Consumes `count` digits, if they give a valid character other than NUL after `prefix`.
    let mut numeric = |prefix: &str, count: usize, radix: u32| {
        let digits: String = letters.clone().take(count).collect();
        let code = u32::from_str_radix(&format!("{prefix}{digits}"), radix).ok();
        let decoded = char::from_u32(code.filter(|&code| code != 0 && digits.len() == count)?)?;
        letters.nth(count - 1);
        Some(decoded)
    };
    let decoded = match letter {
        'a' => Some('\x07'),
        'b' => Some('\x08'),
        'f' => Some('\x0c'),
        'n' => Some('\n'),
        'r' => Some('\r'),
        's' => Some(' '),
        't' => Some('\t'),
        'v' => Some('\x0b'),
        '\\' | '"' | '\'' => Some(letter),
        ';' if word.is_empty() => Some(letter),
        'x' => numeric("", 2, 16),
        'u' => numeric("", 4, 16),
        'U' => numeric("", 8, 16),
        '0'..='3' => numeric(&letter.to_string(), 2, 8),
        _ => None,
    };

    // Hexadecimal and octal escapes give one byte each, so that `\xc3\xa9` is one character.
    let is_byte = matches!(letter, 'x' | '0'..='3');
    match decoded {
        Some(decoded) if is_byte => word.push(decoded as u8),
        Some(decoded) => push_char(word, decoded),
        None => {
            word.push(b'\\');
            push_char(word, letter);
        }
    }
}

fn push_char(word: &mut Vec<u8>, letter: char) {
    word.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
}

/// Parses the value of an `Exec...=` key, which may hold several commands.
pub(crate) fn commands(
    text: &str,
    specifiers: &Specifiers<'_>,
) -> Result<Vec<Command>, ValueError> {
    let mut commands = Vec::new();
    for line in tokens(text)?.split(Option::is_none) {
        let words = line.iter().flatten().map(|word| specifiers.expand(word));
        let mut args = words.collect::<Result<Vec<_>, _>>()?;
        let Some(first) = args.first_mut() else { continue };

        // systemd.service(5) allows these characters before the program, in any order.
        let length = first.len() - first.trim_start_matches(['-', '+', '!', ':', '@']).len();
        let prefixes: String = first.drain(..length).collect();
        if first.is_empty() {
            return Err(ValueError::MissingProgram);
        }
        if prefixes.contains('@') {
            return Err(ValueError::CommandPrefix('@'));
        }

        // `!!` raises privileges only on a kernel without ambient capabilities, before Linux 4.3.
        let has_single_bang = prefixes.matches('!').count() == 1;
        commands.push(Command {
            ignore_failure: prefixes.contains('-'),
            privileged: prefixes.contains('+') || has_single_bang,
            expand: !prefixes.contains(':'),
            ..Command::new(args)
        });
    }
    Ok(commands)
}

/// Parses one of the spellings of yes and no in systemd.syntax(7).
pub(crate) fn boolean(text: &str) -> Result<bool, ValueError> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "yes" | "y" | "true" | "t" | "on" => Ok(true),
        "0" | "no" | "n" | "false" | "f" | "off" => Ok(false),
        _ => Err(ValueError::Boolean(text.into())),
    }
}

/// Parses a count with an optional binary suffix, such as `64K`.
pub(crate) fn size(text: &str) -> Result<u64, ValueError> {
    let invalid = || ValueError::Number(text.into());
    let digits = text.trim_end_matches(char::is_alphabetic);
    let suffix = &text[digits.len()..];
    let power =
        ["", "K", "M", "G", "T"].iter().position(|unit| *unit == suffix).ok_or_else(invalid)?;
    let number: u64 = digits.trim().parse().map_err(|_| invalid())?;
    number.checked_mul(1 << (10 * power)).ok_or_else(invalid)
}

/// Returns the milliseconds of a finite time span of systemd.time(7), or `None` for any other text.
#[must_use]
pub fn time_span_ms(text: &str) -> Option<u64> {
    if text.is_empty() { None } else { milliseconds(text).ok().flatten() }
}

/// Parses a time span such as `90` or `1min 30s`. `infinity` gives `None`.
pub(crate) fn milliseconds(text: &str) -> Result<Option<u64>, ValueError> {
    if text == "infinity" {
        return Ok(None);
    }

    let invalid = || ValueError::TimeSpan(text.into());
    let mut rest = text;
    let mut total = 0.0;
    while !rest.is_empty() {
        let tail = rest.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
        let number: f64 = rest[..rest.len() - tail.len()].parse().map_err(|_| invalid())?;
        let tail = tail.trim_start();
        rest = tail.trim_start_matches(char::is_alphabetic);

        // systemd.time(7): a month has 30.44 days, and a year 365.25.
        let unit_ms = match &tail[..tail.len() - rest.len()] {
            "us" | "usec" | "µs" => 0.001,
            "ms" | "msec" => 1.0,
            "" | "s" | "sec" | "second" | "seconds" => 1e3,
            "m" | "min" | "minute" | "minutes" => 6e4,
            "h" | "hr" | "hour" | "hours" => 3.6e6,
            "d" | "day" | "days" => 8.64e7,
            "w" | "week" | "weeks" => 6.048e8,
            "M" | "month" | "months" => 2.6298e9,
            "y" | "year" | "years" => 3.15576e10,
            _ => return Err(invalid()),
        };
        total += number * unit_ms;
        rest = rest.trim_start();
    }
    Ok(Some(total.ceil().min(MAX_SPAN_MS) as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hexadecimal_and_octal_escapes_are_bytes() {
        assert_eq!(words(r"\xc3\xa9 \303\251 \u00e9 é").unwrap(), ["é"; 4]);
        assert!(words(r"\xe9").is_err());
    }
}

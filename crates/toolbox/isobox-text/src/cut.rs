//! `cut`: bytes or fields of each line.

use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Input, Output, Result, Spec, Status};
use isobox_regex::{Options, Regex, Syntax};

use crate::positions::Positions;

/// The `cut` applet, which selects bytes, characters or fields of each line.
pub(crate) const CUT: Applet = Applet::new(
    "cut",
    cut,
    "{-b LIST | -c LIST | -f LIST | -F LIST} [-d SEP] [-O SEP] [-snDz] [FILE]...\n\n\
     Print selected parts of each line; LIST is a comma-separated list of N, N-M, N- or \
     -M\n\n\
     \t-b LIST\tBytes\n\
     \t-c LIST\tCharacters\n\
     \t-f LIST\tFields\n\
     \t-F LIST\tFields separated by the regex SEP (default whitespace); -O defaults to a \
     space\n\
     \t-d SEP\tInput field delimiter (default TAB)\n\
     \t-O SEP\tOutput field delimiter (default: same as -d)\n\
     \t-s\tOmit lines without a delimiter\n\
     \t-D\tLike -s, and print fields in the order of LIST\n\
     \t--complement\tInvert the selection\n\
     \t-n\tIgnored\n\
     \t-z\tLines are NUL-terminated",
);

const OPTIONS: Spec = Spec::new(
    "b:c:f:F:d:O:snDz",
    "bytes=:b characters=:c fields=:f delimiter=:d output-delimiter=:O only-delimited:s \
     complement zero-terminated:z",
);
const OPT_COMPLEMENT: char = OPTIONS.long_only("complement");

struct Style {
    positions: Positions,
    separator: u8,
    between: Option<Vec<u8>>,
    only_delimited: bool,
    end: u8,
}

fn cut(cx: &mut Context<'_>) -> Result<Status> {
    let mut list = None;
    let mut unit = 'b';
    let mut complement = false;
    let mut ordered = false;
    let mut separator = None;
    let mut between = None;
    let mut only_delimited = false;
    let mut end = b'\n';
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'b' | 'c' | 'f' | 'F' => {
                if list.replace(arguments.text()?).is_some() {
                    return Err(Error::message("only one list may be given"));
                }
                unit = option;
            }
            'd' => separator = Some(arguments.value()),
            'O' => between = Some(arguments.value().as_bytes().to_vec()),
            's' => only_delimited = true,
            'D' => (only_delimited, ordered) = (true, true),
            OPT_COMPLEMENT => complement = true,
            'z' => end = 0,
            // Accepted for compatibility; no effect.
            'n' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let list =
        list.ok_or_else(|| Error::usage("expected a list of bytes, characters, or fields"))?;
    if !matches!(unit, 'f' | 'F') && (separator.is_some() || only_delimited) {
        return Err(Error::message("-d and -s need -f"));
    }

    let separator = separator.as_ref().map(|text| text.as_bytes());
    let expression = match unit {
        'F' => Some(separator.unwrap_or(b"[[:space:]][[:space:]]*")),
        _ => None,
    };
    let expression = expression
        .map(|text| Regex::new(text, Syntax::Extended, Options::default()))
        .transpose()
        .map_err(|error| Error::message(error.to_string()))?;

    let separator = match separator {
        _ if expression.is_some() => b' ',
        None => b'\t',
        Some([]) => 0,
        Some([byte]) => *byte,
        Some(_) => return Err(Error::message("the delimiter must be a single character")),
    };

    let positions = if ordered {
        let parts: Result<Vec<_>> =
            list.split(',').map(|part| Ok(Positions::parse(part, false)?.0)).collect();
        Positions(parts?.concat())
    } else {
        Positions::parse(&list, complement)?
    };

    let style = Style { positions, separator, between, only_delimited, end };
    let operands = arguments.operands();
    cx.each_input(&operands, |cx, input, name| {
        let outcome = match (unit, &expression) {
            ('f', _) if !ordered => fields(&mut cx.stdout, input, &style),
            ('f' | 'F', _) => split_fields(&mut cx.stdout, input, &style, expression.as_ref()),
            _ => bytes(&mut cx.stdout, input, &style),
        };
        outcome.map_err(|error| error.on(name))
    })?;
    Ok(cx.status())
}

/// Selects byte positions.
fn bytes(output: &mut Output<'_>, input: &mut Input<'_>, style: &Style) -> Result<()> {
    while let Some(line) = input.line(style.end).map_err(Error::read)? {
        let line = line.strip_suffix(&[style.end]).unwrap_or(line);
        let mut first = true;
        for &(start, end) in &style.positions.0 {
            if start > line.len() {
                break;
            }
            if !std::mem::take(&mut first)
                && let Some(between) = &style.between
            {
                output.put(between)?;
            }
            output.put(&line[start - 1..end.min(line.len())])?;
        }
        output.put_byte(style.end)?;
    }
    Ok(())
}

/// Selects fields in their order in the line, without collecting them first.
fn fields(output: &mut Output<'_>, input: &mut Input<'_>, style: &Style) -> Result<()> {
    let separator = [style.separator];
    let between = style.between.as_deref().unwrap_or(&separator);
    let ranges = &style.positions.0;
    let last = ranges.last().map_or(0, |range| range.1);

    while let Some(line) = input.line(style.end).map_err(Error::read)? {
        let line = line.strip_suffix(&[style.end]).unwrap_or(line);
        let mut separators = memchr::memchr_iter(style.separator, line);
        let Some(mut end) = separators.next() else {
            if !style.only_delimited {
                output.put(line)?;
                output.put_byte(style.end)?;
            }
            continue;
        };

        let mut start = 0;
        let mut number = 1;
        let mut range = 0;
        let mut first = true;
        loop {
            if range < ranges.len() && number >= ranges[range].0 {
                if !std::mem::take(&mut first) {
                    output.put(between)?;
                }
                // An open range takes the rest of the line at once.
                if ranges[range].1 == usize::MAX && style.between.is_none() {
                    output.put(&line[start..])?;
                    break;
                }
                output.put(&line[start..end])?;
                if number == ranges[range].1 {
                    range += 1;
                }
            }

            if end == line.len() || number == last {
                break;
            }
            start = end + 1;
            number += 1;
            end = separators.next().unwrap_or(line.len());
        }
        output.put_byte(style.end)?;
    }
    Ok(())
}

/// Fields in the order of the list, or between matches of an expression. With `-F` a line without
/// any is one field, and empty fields are not printed.
fn split_fields(
    output: &mut Output<'_>,
    input: &mut Input<'_>,
    style: &Style,
    expression: Option<&Regex>,
) -> Result<()> {
    let separator = [style.separator];
    let between = style.between.as_deref().unwrap_or(&separator);
    while let Some(line) = input.line(style.end).map_err(Error::read)? {
        let line = line.strip_suffix(&[style.end]).unwrap_or(line);
        let parts = match expression {
            Some(expression) => split(line, expression)?,
            None => line.split(|&byte| byte == style.separator).collect(),
        };
        if parts.len() == 1 && expression.is_none() {
            continue;
        }

        let mut first = true;
        for &(start, end) in &style.positions.0 {
            let wanted = parts.iter().take(end).skip(start - 1);
            for part in wanted.filter(|part| expression.is_none() || !part.is_empty()) {
                if !std::mem::take(&mut first) {
                    output.put(between)?;
                }
                output.put(part)?;
            }
        }
        output.put_byte(style.end)?;
    }
    Ok(())
}

/// A line without the matches of an expression; empty ones separate nothing.
fn split<'l>(line: &'l [u8], expression: &Regex) -> Result<Vec<&'l [u8]>> {
    let mut parts = Vec::new();
    let mut start = 0;
    while let Some((from, to)) =
        expression.find_at(line, start).map_err(|error| Error::message(error.to_string()))?
        && to > from
    {
        parts.push(&line[start..from]);
        start = to;
    }
    parts.push(&line[start..]);
    Ok(parts)
}

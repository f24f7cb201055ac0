//! `seq`: a sequence of numbers.

use isobox_applet::{Applet, Context, Error, Result, Status};

/// The `seq` applet, which prints a sequence of numbers.
pub(crate) const SEQ: Applet = Applet::new(
    "seq",
    seq,
    "[-w] [-s SEP] [-f FORMAT] [FIRST [STEP]] LAST\n\n\
     Print numbers from FIRST (1) to LAST by STEP (1)\n\n\
     \t-w\tPad with zeros to the same width\n\
     \t-s SEP\tSeparator (default newline)\n\
     \t-f FMT\tprintf-style floating-point format",
);

fn seq(cx: &mut Context<'_>) -> Result<Status> {
    let mut equal = false;
    let mut separator = "\n".to_owned();
    let mut format = None;
    let mut words = std::mem::take(&mut cx.args).into_iter().peekable();
    // Negative numbers are not options, and so the options are read by hand.
    while let Some(word) = words.next_if(|word| is_option(&word.to_string_lossy())) {
        let word = word.to_string_lossy().into_owned();
        let mut value = |inline: &str| -> Result<String> {
            if !inline.is_empty() {
                return Ok(inline.to_owned());
            }
            words.next().map(|word| word.to_string_lossy().into_owned()).ok_or_else(|| {
                Error::usage(format!("option requires an argument -- '{}'", &word[1..2]))
            })
        };

        match word.as_str() {
            "--" => break,
            "--equal-width" => equal = true,
            "--separator" => separator = value("")?,
            "--format" => format = Some(value("")?),
            _ => {
                if let Some(text) = word.strip_prefix("--separator=") {
                    separator = text.to_owned();
                } else if let Some(text) = word.strip_prefix("--format=") {
                    format = Some(text.to_owned());
                } else if word.starts_with("--") {
                    return Err(Error::usage(format!("unrecognized option '{word}'")));
                } else {
                    let mut letters = word[1..].chars();
                    while let Some(letter) = letters.next() {
                        match letter {
                            'w' => equal = true,
                            's' => {
                                separator =
                                    value(std::mem::replace(&mut letters, "".chars()).as_str())?
                            }
                            'f' => {
                                format = Some(value(
                                    std::mem::replace(&mut letters, "".chars()).as_str(),
                                )?)
                            }
                            _ => return Err(Error::usage(format!("invalid option -- '{letter}'"))),
                        }
                    }
                }
            }
        }
    }

    let operands: Vec<String> = words.map(|word| word.to_string_lossy().into_owned()).collect();
    let (first, step, last) = match &operands[..] {
        [last] => ("1", "1", last.as_str()),
        [first, last] => (first.as_str(), "1", last.as_str()),
        [first, step, last] => (first.as_str(), step.as_str(), last.as_str()),
        _ => return Err(Error::usage("")),
    };

    let result = match (&format, integer(first), integer(step), integer(last)) {
        (None, Some(a), Some(b), Some(c)) => {
            integers(cx, [a, b, c], [first, last], equal, &separator)
        }
        _ => decimals(cx, [first, step, last], equal, &separator, format.as_deref()),
    };
    result.map(|()| cx.status())
}

fn is_option(word: &str) -> bool {
    word.len() > 1
        && word.starts_with('-')
        && !word[1..].starts_with(|c: char| c.is_ascii_digit() || c == '.')
        && !matches!(&word[1..], "inf" | "infinity")
}

fn integer(text: &str) -> Option<i64> {
    let number: i64 = text.parse().ok()?;
    // Far from the limits, so that no sum overflows.
    (number.unsigned_abs() < 1 << 62).then_some(number)
}

/// Prints a sequence of integers, without floating point or `write!`.
fn integers(
    cx: &mut Context<'_>,
    [first, step, last]: [i64; 3],
    texts: [&str; 2],
    equal: bool,
    separator: &str,
) -> Result<()> {
    let width = if equal {
        texts[0].trim_start_matches('+').len().max(texts[1].trim_start_matches('+').len())
    } else {
        0
    };

    let beyond = |number: i64| if step >= 0 { number > last } else { number < last };
    let mut number = first;
    if beyond(number) {
        return Ok(());
    }

    let mut text = Vec::with_capacity(24);
    digits(number, width, &mut text);
    loop {
        number += step;
        if beyond(number) {
            text.push(b'\n');
            return cx.stdout.put(&text);
        }

        let count = text.len();
        text.extend_from_slice(separator.as_bytes());
        cx.stdout.put(&text)?;
        text.truncate(count);
        if step == 1 && number > 0 {
            count_on(&mut text);
        } else {
            text.clear();
            digits(number, width, &mut text);
        }
    }
}

/// Increments a decimal number in place, which takes half the time of formatting it again.
fn count_on(text: &mut Vec<u8>) {
    for digit in text.iter_mut().rev() {
        if *digit < b'9' {
            *digit += 1;
            return;
        }
        *digit = b'0';
    }
    text.insert(0, b'1');
}

/// Appends a decimal number, padded with zeros to `width`. `write!` would take most of the run
/// time.
fn digits(number: i64, width: usize, text: &mut Vec<u8>) {
    let mut buffer = [0; 20];
    let mut at = buffer.len();
    let mut rest = number.unsigned_abs();
    loop {
        at -= 1;
        buffer[at] = b'0' + u8::try_from(rest % 10).unwrap_or(0);
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    let count = buffer.len() - at;
    if number < 0 {
        text.push(b'-');
    }
    let sign = usize::from(number < 0);
    text.resize(text.len() + width.saturating_sub(count + sign), b'0');
    text.extend_from_slice(&buffer[at..]);
}

/// Prints a sequence in floating point, with the precision of the first number and the step.
fn decimals(
    cx: &mut Context<'_>,
    texts: [&str; 3],
    equal: bool,
    separator: &str,
    format: Option<&str>,
) -> Result<()> {
    let number = |text: &str| -> Result<f64> {
        text.parse::<f64>()
            .ok()
            .filter(|number| !number.is_nan())
            .ok_or_else(|| isobox_applet::number::invalid(text.as_ref()))
    };
    let first = number(texts[0])?;
    let step = number(texts[1])?;
    let last = number(texts[2])?;

    let fraction = |text: &str| {
        let (digits, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let digits = digits.split_once('.').map_or(0, |(_, digits)| digits.len());
        let power = power.parse::<i32>().unwrap_or(0);
        usize::try_from(i32::try_from(digits).unwrap_or(0).saturating_sub(power)).unwrap_or(0)
    };
    let precision = fraction(texts[0]).max(fraction(texts[1]));

    let width = if equal {
        let whole = |text: &str| text.split('.').next().unwrap_or("").len();
        let whole = whole(texts[0]).max(whole(texts[2]));
        if precision > 0 { whole + precision + 1 } else { whole }
    } else {
        0
    };

    let mut printed = false;
    // Multiply rather than add, so that errors do not accumulate. The tolerance covers one
    // rounding.
    let steps = match step == 0.0 {
        true if first <= last => f64::INFINITY,
        true => -1.0,
        false => ((last - first) / step + 1e-9).floor(),
    };
    let mut index = 0.0;
    while index <= steps {
        let value = first + index * step;
        if std::mem::replace(&mut printed, true) {
            cx.stdout.put(separator.as_bytes())?;
        }
        match format {
            Some(format) => {
                let text =
                    isobox_applet::float::format_one(format, value).map_err(Error::message)?;
                cx.stdout.put(text.as_bytes())?;
            }
            None => write!(cx.stdout, "{value:0width$.precision$}")?,
        }
        index += 1.0;
    }
    if printed { cx.stdout.put(b"\n") } else { Ok(()) }
}

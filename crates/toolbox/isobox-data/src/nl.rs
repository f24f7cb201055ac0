//! `nl`: numbers lines, page by page.

use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status, number};
use isobox_regex::{Options, Regex, Syntax};

/// The `nl` applet, which numbers lines.
pub(crate) const NL: Applet = Applet::new(
    "nl",
    nl,
    "[-p] [-b|-h|-f STYLE] [-d CC] [-i N] [-l N] [-n FORMAT] [-s STR] [-v N] [-w N] [FILE]...\n\n\
     Number lines\n\n\
     \t-b STYLE\tBody lines to number: a (all), t (nonempty), n (none), pREGEX (matches)\n\
     \t-h, -f STYLE\tHeader and footer numbering (default n)\n\
     \t-d CC\tSection delimiter (default \\:)\n\
     \t-i N\tIncrement (default 1)\n\
     \t-l N\tCount N consecutive empty lines as one\n\
     \t-n FORMAT\tln left-aligned, rn right-aligned, rz zero-padded\n\
     \t-p\tDo not restart numbering at each section\n\
     \t-s STR\tSeparator after the number (default TAB)\n\
     \t-v N\tFirst number (1)\n\
     \t-w N\tWidth (6)",
);

const OPTIONS: Spec = Spec::new(
    "pb:h:f:d:i:l:n:s:v:w:",
    "body-numbering=:b header-numbering=:h footer-numbering=:f section-delimiter=:d \
     line-increment=:i join-blank-lines=:l number-format=:n no-renumber:p number-separator=:s \
     starting-line-number=:v number-width=:w",
);

enum Style {
    All,
    NonEmpty,
    None,
    Matching(Regex),
}

impl Style {
    fn parse(text: &str) -> Result<Self> {
        match text {
            "a" => Ok(Self::All),
            "t" => Ok(Self::NonEmpty),
            "n" => Ok(Self::None),
            _ => match text.strip_prefix('p') {
                Some(pattern) => Regex::new(pattern.as_bytes(), Syntax::Basic, Options::default())
                    .map(Self::Matching)
                    .map_err(|error| Error::message(error.to_string())),
                None => Err(Error::message(format!(
                    "invalid style '{text}': expected a, t, n or pREGEX"
                ))),
            },
        }
    }
}

fn nl(cx: &mut Context<'_>) -> Result<Status> {
    // Header, body, footer: the order of the delimiters' lengths, three to one.
    let mut styles = [Style::None, Style::NonEmpty, Style::None];
    let mut delimiter = b"\\:".to_vec();
    let mut separator = b"\t".to_vec();
    let mut step = 1;
    let mut join = 1;
    let mut start = 1;
    let mut width = 6;
    let mut format = "rn".to_owned();
    let mut renumber = true;
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'h' => styles[0] = Style::parse(&arguments.text()?)?,
            'b' => styles[1] = Style::parse(&arguments.text()?)?,
            'f' => styles[2] = Style::parse(&arguments.text()?)?,
            'd' => {
                delimiter = arguments.value().as_bytes().to_vec();
                if delimiter.len() == 1 {
                    delimiter.push(b':');
                }
            }
            'i' => step = number::signed(&arguments.value())?,
            'l' => join = number::unsigned(&arguments.value())?.max(1),
            'n' => {
                format = arguments.text()?;
                if !["ln", "rn", "rz"].contains(&format.as_str()) {
                    return Err(Error::message(format!(
                        "invalid format '{format}': expected ln, rn or rz"
                    )));
                }
            }
            'p' => renumber = false,
            's' => separator = arguments.value().as_bytes().to_vec(),
            'v' => start = number::signed(&arguments.value())?,
            'w' => {
                width = usize::try_from(number::unsigned(&arguments.value())?)
                    .unwrap_or(0)
                    .clamp(1, 1 << 16)
            }
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let operands = arguments.operands();
    let mut section = 1;
    let mut count = start;
    let mut blanks = 0;
    cx.each_input(&operands, |cx, input, name| {
        while let Some(line) = input.line(b'\n').map_err(|error| Error::path(name, error))? {
            let text = line.strip_suffix(b"\n").unwrap_or(line);
            if !delimiter.is_empty()
                && let Some(marks) = (1..=3).find(|&marks| text == delimiter.repeat(marks))
            {
                section = 3 - marks;
                if renumber {
                    count = start;
                }
                cx.stdout.put(b"\n")?;
                continue;
            }
            blanks = if text.is_empty() { blanks + 1 } else { 0 };
            let numbered = match &styles[section] {
                Style::All => {
                    let due = !text.is_empty() || blanks == join;
                    if due {
                        blanks = 0;
                    }
                    due
                }
                Style::NonEmpty => !text.is_empty(),
                Style::None => false,
                Style::Matching(regex) => {
                    regex.is_match(text).map_err(|error| Error::message(error.to_string()))?
                }
            };
            if numbered {
                match format.as_str() {
                    "ln" => write!(cx.stdout, "{count:<width$}")?,
                    "rz" => write!(cx.stdout, "{count:0width$}")?,
                    _ => write!(cx.stdout, "{count:width$}")?,
                }
                cx.stdout.put(&separator)?;
                count += step;
            } else {
                let indent = vec![b' '; width + separator.len()];
                cx.stdout.put(&indent)?;
            }
            cx.stdout.put(text)?;
            cx.stdout.put(b"\n")?;
        }
        Ok(())
    })?;
    Ok(cx.status())
}

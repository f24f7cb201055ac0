//! `cmp`: the first difference of two files, or all.

use std::ffi::{OsStr, OsString};

use isobox_applet::{Applet, Context, Error, Input, Place, Result, Spec, Status, number};

/// The `cmp` applet, which finds the bytes in which two files differ.
pub(crate) const CMP: Applet = Applet::new(
    "cmp",
    cmp,
    "[-lsb] [-n NUM] [-i SKIP[:SKIP2]] FILE1 [FILE2 [SKIP1 [SKIP2]]]\n\n\
     Compare two files (or one with standard input) byte by byte\n\n\
     \t-l\tList the offset and octal values of all differing bytes\n\
     \t-b\tAlso print differing bytes as characters\n\
     \t-s\tPrint nothing; report through the exit status\n\
     \t-n N\tCompare at most N bytes\n\
     \t-i N\tSkip the first N bytes",
)
.at(Place::UsrBin)
.fails_with(2);

const OPTIONS: Spec =
    Spec::new("lsbn:i:", "verbose:l quiet:s silent:s print-bytes:b bytes=:n ignore-initial=:i");

fn cmp(cx: &mut Context<'_>) -> Result<Status> {
    let mut all = false;
    let mut silent = false;
    let mut show = false;
    let mut most = u64::MAX;
    let mut skips = [0, 0];
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'l' => all = true,
            's' => silent = true,
            'b' => show = true,
            'n' => most = number::size(&arguments.value())?,
            'i' => {
                let text = arguments.text()?;
                let (one, two) = text.split_once(':').unwrap_or((&text, &text));
                skips = [number::size(one.as_ref())?, number::size(two.as_ref())?];
            }
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let operands = arguments.operands_between(1, 4)?;
    let names = [operands[0].clone(), operands.get(1).cloned().unwrap_or_else(|| "-".into())];
    for (index, skip) in operands.iter().skip(2).enumerate() {
        skips[index] = number::size(skip)?;
    }

    let quiet = |error| if silent { Error::silent(2) } else { error };
    let mut inputs = [cx.open(&names[0]).map_err(quiet)?, cx.open(&names[1]).map_err(quiet)?];
    for (input, skip) in inputs.iter_mut().zip(skips) {
        super::tail::skip_bytes(input, skip)?;
    }
    compare(cx, &names, &mut inputs, &Style { all, silent, show, most })
}

/// The options of `cmp`.
struct Style {
    all: bool,
    silent: bool,
    show: bool,
    most: u64,
}

/// Compares two inputs a chunk at a time. The status is 0 if they are equal, and 1 if not.
fn compare(
    cx: &mut Context<'_>,
    names: &[OsString; 2],
    inputs: &mut [Input<'_>; 2],
    style: &Style,
) -> Result<Status> {
    let mut offset = 0_u64;
    let mut line = 1_u64;
    let mut differs = false;
    // Whether the last byte that was compared ended a line.
    let mut at_start = false;

    let [first, second] = inputs;
    loop {
        let a = first.chunk().map_err(|error| Error::path(&names[0], error))?;
        let b = second.chunk().map_err(|error| Error::path(&names[1], error))?;
        let left = usize::try_from(style.most - offset).unwrap_or(usize::MAX);
        if left == 0 || a.is_empty() && b.is_empty() {
            return Ok(Status::failed_if(differs));
        }

        let length = a.len().min(b.len()).min(left);
        if length == 0 {
            let shorter = &names[usize::from(!a.is_empty())];
            if !style.silent {
                let place = match (style.all, at_start) {
                    (true, _) => String::new(),
                    (_, true) => format!(", line {}", line - 1),
                    (_, false) => format!(", in line {line}"),
                };
                end_of_file(cx, shorter, offset, &place);
            }
            return Ok(Status::new(1));
        }

        let a = &a[..length];
        let b = &b[..length];
        if a != b {
            for (index, (&x, &y)) in a.iter().zip(b).enumerate() {
                if x == y {
                    continue;
                }
                differs = true;
                let place = offset + index as u64 + 1;
                if style.silent {
                    return Ok(Status::new(1));
                }

                if !style.all {
                    line += memchr::memchr_iter(b'\n', &a[..index]).count() as u64;
                    cx.stdout.put(
                        &[names[0].as_encoded_bytes(), b" ", names[1].as_encoded_bytes()].concat(),
                    )?;
                    if style.show {
                        writeln!(
                            cx.stdout,
                            " differ: byte {place}, line {line} is {x:3o} {} {y:3o} {}",
                            visible(x),
                            visible(y)
                        )?;
                    } else {
                        writeln!(cx.stdout, " differ: char {place}, line {line}")?;
                    }
                    return Ok(Status::new(1));
                }
                if style.show {
                    writeln!(cx.stdout, "{place} {x:3o} {:<4} {y:3o} {}", visible(x), visible(y))?;
                } else {
                    writeln!(cx.stdout, "{place} {x:3o} {y:3o}")?;
                }
            }
        }
        if !style.all {
            line += memchr::memchr_iter(b'\n', a).count() as u64;
        }

        offset += length as u64;
        at_start = a.ends_with(b"\n");
        first.consume(length);
        second.consume(length);
    }
}

/// Reports that one file is a prefix of the other.
fn end_of_file(cx: &mut Context<'_>, name: &OsStr, offset: u64, place: &str) {
    let mut text = b"EOF on ".to_vec();
    text.extend_from_slice(name.as_encoded_bytes());
    if offset == 0 {
        text.extend_from_slice(b" which is empty");
    } else {
        text.extend_from_slice(format!(" after byte {offset}{place}").as_bytes());
    }
    cx.warn(&Error::bytes(text));
}

/// Formats a byte as `cat -v` does.
fn visible(byte: u8) -> String {
    let high = if byte >= 0x80 { "M-" } else { "" };
    match byte & 0x7f {
        0x7f => format!("{high}^?"),
        low if low < 0x20 => format!("{high}^{}", char::from(low + 0x40)),
        low => format!("{high}{}", char::from(low)),
    }
}

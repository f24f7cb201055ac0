//! `strings`: runs of printable characters in files.

use isobox_applet::{Applet, Context, Error, Result, Spec, Status, number};
use std::os::unix::ffi::OsStrExt;

/// The `strings` applet, which extracts printable strings from binary files.
pub(crate) const STRINGS: Applet = Applet::new(
    "strings",
    strings,
    "[-afow] [-t o|d|x] [-n LEN] [FILE]...\n\n\
     Print the printable strings in FILEs\n\n\
     \t-f\tPrefix each string with the file name\n\
     \t-o\tPrefix each string with its octal offset\n\
     \t-t R\tPrefix the offset in radix o, d or x\n\
     \t-n N\tMinimum string length (default 4)\n\
     \t-w\tTreat all whitespace as printable\n\
     \t-a\tScan the whole file (always on)",
);

const OPTIONS: Spec = Spec::new(
    "afowt:n:0123456789",
    "all:a print-file-name:f radix=:t bytes=:n include-all-whitespace:w",
);

fn strings(cx: &mut Context<'_>) -> Result<Status> {
    let mut names = false;
    let mut radix = None;
    let mut least = 4;
    let mut white = false;
    let mut digits = String::new();
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => {}
            'f' => names = true,
            'o' => radix = Some('o'),
            'w' => white = true,
            't' => {
                let text = arguments.text()?;
                radix = Some(match text.as_str() {
                    "o" => 'o',
                    "d" => 'd',
                    "x" => 'x',
                    _ => {
                        return Err(Error::message(format!(
                            "invalid radix '{text}': expected o, d or x"
                        )));
                    }
                });
            }
            'n' => least = number::unsigned(&arguments.value())?.max(1),
            digit => digits.push(digit),
        }
    }

    if !digits.is_empty() {
        least = number::unsigned(digits.as_ref())?.max(1);
    }
    let least = usize::try_from(least).unwrap_or(usize::MAX);
    let operands = arguments.operands();

    cx.each_input(&operands, |cx, input, name| {
        let mut offset = 0_u64;
        let mut run = Vec::new();
        let mut shown = false;
        while let Some(byte) = input.byte().map_err(|error| Error::path(name, error))? {
            let printable =
                matches!(byte, b' '..=b'~' | b'\t') || white && matches!(byte, b'\n'..=b'\r');
            offset += 1;
            if !printable {
                if shown {
                    cx.stdout.put(b"\n")?;
                }
                run.clear();
                shown = false;
            } else if shown {
                cx.stdout.put_byte(byte)?;
            } else {
                run.push(byte);
                if run.len() >= least {
                    if names {
                        cx.stdout.put(if name == "-" {
                            b"{standard input}"
                        } else {
                            name.as_bytes()
                        })?;
                        cx.stdout.put(b": ")?;
                    }
                    let start = offset - run.len() as u64;
                    match radix {
                        Some('o') => write!(cx.stdout, "{start:7o} ")?,
                        Some('d') => write!(cx.stdout, "{start:7} ")?,
                        Some(_) => write!(cx.stdout, "{start:7x} ")?,
                        None => {}
                    }
                    cx.stdout.put(&run)?;
                    shown = true;
                }
            }
        }
        if shown {
            cx.stdout.put(b"\n")?;
        }
        Ok(())
    })?;
    Ok(cx.status())
}

//! `head`: the first lines or bytes.

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Input, Output, Result, Spec, Status, number};

/// The `head` applet, which prints the beginning of files.
pub(crate) const HEAD: Applet = Applet::new(
    "head",
    head,
    "[-n [-]N] [-c [-]N] [-qvz] [FILE]...\n\n\
     Print the first 10 lines of FILEs, with headers if there are several\n\n\
     \t-n N\tPrint the first N lines; with -N, all but the last N\n\
     \t-c N\tLikewise in bytes (suffixes: b, k, m, G, kB...)\n\
     \t-q\tNever print headers\n\
     \t-v\tAlways print headers\n\
     \t-z\tLines are NUL-terminated",
);

const OPTIONS: Spec =
    Spec::new("n:c:qvz", "lines=:n bytes=:c quiet:q silent:q verbose:v zero-terminated:z");

/// The part of each file to print.
struct HeadOptions {
    bytes: bool,
    count: u64,
    /// Whether `count` is negative: print all but the last `count` lines or bytes.
    but_last: bool,
    delimiter: u8,
}

fn head(cx: &mut Context<'_>) -> Result<Status> {
    let mut options = HeadOptions { bytes: false, count: 10, but_last: false, delimiter: b'\n' };
    let mut headers = None;
    if let Some(first) = cx.args.first_mut() {
        modernize(first);
    }
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'n' | 'c' => {
                options.bytes = option == 'c';
                let value = arguments.value();
                let bytes = value.as_bytes();
                let digits = bytes.strip_prefix(b"-");
                options.but_last = digits.is_some();
                options.count = number::size(OsStr::from_bytes(digits.unwrap_or(bytes)))
                    .map_err(|_| number::invalid(&value))?;
            }
            'q' => headers = Some(false),
            'v' => headers = Some(true),
            'z' => options.delimiter = 0,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let operands = arguments.operands();
    let headers = headers.unwrap_or(operands.len() > 1);
    let mut first = true;
    cx.each_input(&operands, |cx, input, name| {
        if headers {
            super::tail::header(&mut cx.stdout, name, &mut first)?;
        }
        print(&mut cx.stdout, input, &options).map_err(|error| error.on(name))?;
        give_back(input);
        Ok(())
    })?;
    Ok(cx.status())
}

/// Rewrites an obsolete option such as `-5`, `-5c` or `-5q` as `-n5`, `-c5` or `-qn5`.
fn modernize(word: &mut OsString) {
    let bytes = word.as_bytes();
    let Some(rest) = bytes.strip_prefix(b"-") else { return };
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    if digits == 0 {
        return;
    }

    let (count, letters) = rest.split_at(digits);
    let mut unit = b'n';
    let mut suffix = Vec::new();
    let mut others = Vec::new();
    for &letter in letters {
        match letter {
            b'c' => unit = b'c',
            b'l' => unit = b'n',
            b'b' | b'k' | b'm' => (unit, suffix) = (b'c', vec![letter]),
            other => others.push(other),
        }
    }

    let rewritten = [b"-", &others[..], &[unit], count, &suffix].concat();
    *word = OsStr::from_bytes(&rewritten).to_owned();
}

/// Seeks back over unused input, so that the next command can read on from what was printed.
fn give_back(input: &mut Input<'_>) {
    let unread = i64::try_from(input.unread().len()).unwrap_or(0);
    if unread > 0 {
        // A pipe cannot seek, and the excess is then lost.
        rustix::fs::seek(input.as_fd(), rustix::fs::SeekFrom::Current(-unread)).ok();
    }
}

fn print(output: &mut Output<'_>, input: &mut Input<'_>, options: &HeadOptions) -> Result<()> {
    match (options.bytes, options.but_last) {
        (true, false) => first_bytes(output, input, options.count),
        (false, false) => first_lines(output, input, options),
        (true, true) => all_but_bytes(output, input, options.count),
        (false, true) => all_but_lines(output, input, options),
    }
}

fn first_bytes(output: &mut Output<'_>, input: &mut Input<'_>, mut left: u64) -> Result<()> {
    while left > 0 {
        let chunk = input.chunk().map_err(Error::read)?;
        if chunk.is_empty() {
            break;
        }

        let count = usize::try_from(left).unwrap_or(usize::MAX).min(chunk.len());
        output.put(&chunk[..count])?;
        input.consume(count);
        left -= count as u64;
    }
    Ok(())
}

/// Prints the first lines a chunk at a time, so that a long line needs no large buffer.
fn first_lines(
    output: &mut Output<'_>,
    input: &mut Input<'_>,
    options: &HeadOptions,
) -> Result<()> {
    let mut left = options.count;
    while left > 0 {
        let chunk = input.chunk().map_err(Error::read)?;
        if chunk.is_empty() {
            break;
        }

        let mut end = chunk.len();
        for at in memchr::memchr_iter(options.delimiter, chunk) {
            left -= 1;
            if left == 0 {
                end = at + 1;
                break;
            }
        }

        output.put(&chunk[..end])?;
        input.consume(end);
    }
    Ok(())
}

/// Prints each line once `count` more have been read after it.
fn all_but_lines(
    output: &mut Output<'_>,
    input: &mut Input<'_>,
    options: &HeadOptions,
) -> Result<()> {
    let mut held: VecDeque<Vec<u8>> = VecDeque::new();
    while let Some(line) = input.line(options.delimiter).map_err(Error::read)? {
        held.push_back(line.to_vec());
        if held.len() as u64 > options.count
            && let Some(line) = held.pop_front()
        {
            output.put(&line)?;
        }
    }
    Ok(())
}

/// Prints each byte once `count` more have been read after it.
fn all_but_bytes(output: &mut Output<'_>, input: &mut Input<'_>, count: u64) -> Result<()> {
    let keep = usize::try_from(count).unwrap_or(usize::MAX);
    let mut held = Vec::new();
    loop {
        let chunk = input.chunk().map_err(Error::read)?;
        if chunk.is_empty() {
            return Ok(());
        }
        held.extend_from_slice(chunk);
        let taken = chunk.len();
        input.consume(taken);
        if held.len() > keep {
            let free = held.len() - keep;
            output.put(&held[..free])?;
            held.drain(..free);
        }
    }
}

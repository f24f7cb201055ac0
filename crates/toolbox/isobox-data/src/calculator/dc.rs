//! `dc`: a calculator with a stack.

mod machine;

use std::ffi::OsString;

use isobox_applet::{Applet, Context, Error, Reason, Result, Spec, Status};

use machine::Machine;

/// The `dc` applet, which calculates with arbitrary precision, in reverse Polish notation.
pub(crate) const DC: Applet = Applet::new(
    "dc",
    dc,
    "[-x] [-e SCRIPT]... [-f FILE]... [FILE]...\n\n\
     Arbitrary-precision reverse Polish calculator\n\n\
     \t-e SCRIPT\tRun SCRIPT\n\
     \t-f FILE\tRun FILE\n\
     \t-x\tAllow multi-character register names\n\n\
     + - * / % ^ ~ (quotient and remainder) | (modular exponent) v (square root)\n\
     p n P f print; c clears, d duplicates, r swaps, R pops; k i o set scale and bases\n\
     [TEXT] x executes; sR lR SR LR >R <R =R use registers; q Q quit; ? reads a line",
);

const OPTIONS: Spec = Spec::new("xe:f:", "expression=:e file=:f extended-register:x");

/// A part of the program.
enum Source {
    Text(OsString),
    File(OsString),
}

fn dc(cx: &mut Context<'_>) -> Result<Status> {
    let mut sources = Vec::new();
    let mut long_names = false;
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        match option {
            'x' => long_names = true,
            'e' => sources.push(Source::Text(arguments.value())),
            'f' => sources.push(Source::File(arguments.value())),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    sources.extend(arguments.operands().into_iter().map(Source::File));
    let mut machine = Machine::new(cx, long_names);
    if sources.is_empty() {
        return interactive(cx, &mut machine);
    }
    for source in sources {
        let text = match source {
            Source::Text(text) => text.into_encoded_bytes(),
            Source::File(name) => {
                let mut text = Vec::new();
                let outcome = cx.open(&name)?.read_to_end(&mut text);
                outcome.map_err(|error| Error::path(&name, error))?;
                text
            }
        };
        if !machine.run(cx, text)? {
            break;
        }
    }
    Ok(Status::SUCCESS)
}

/// Runs standard input line by line; a string may go over several.
fn interactive<'a>(cx: &mut Context<'a>, machine: &mut Machine<'a>) -> Result<Status> {
    let forgiving = cx.stdin_is_terminal() && cx.stdout.is_terminal();
    loop {
        cx.stdout.flush()?;
        let mut text = Vec::new();
        while let Some(line) = machine.stdin.line(b'\n').map_err(Error::read)? {
            text.extend_from_slice(line);
            if open_brackets(&text) == 0 {
                break;
            }
        }
        if text.is_empty() {
            return Ok(Status::SUCCESS);
        }
        match machine.run(cx, text) {
            Ok(true) => {}
            Ok(false) => return Ok(Status::SUCCESS),
            Err(error) if forgiving && matches!(error.reason(), Reason::Message(_)) => {
                cx.warn(&error);
            }
            Err(error) => return Err(error),
        }
    }
}

/// The number of strings that are open at the end of a text.
fn open_brackets(text: &[u8]) -> usize {
    let mut open = 0_usize;
    let mut comment = false;
    for byte in text {
        match byte {
            b'#' if open == 0 => comment = true,
            b'\n' => comment = false,
            b'[' if !comment => open += 1,
            b']' if !comment => open = open.saturating_sub(1),
            _ => {}
        }
    }
    open
}

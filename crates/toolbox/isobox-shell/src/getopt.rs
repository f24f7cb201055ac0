//! `getopt`: a script's options in an order and with quotes that make them easy to read.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Arguments, Context, Error, Place, Result, Spec, Status};

/// The `getopt` applet, which parses options on behalf of a shell script.
pub(crate) const GETOPT: Applet = Applet::new(
    "getopt",
    getopt,
    "[-aqQTu] [-l LONG,...] [-n NAME] [-s SHELL] {OPTIONS | -o OPTIONS --} [WORD]...\n\n\
     Parse command-line options and print them quoted for 'eval set --'\n\n\
     \t-o OPTS\tShort options; : marks a required argument, :: an optional one\n\
     \t-l LONG\tLong options, comma-separated\n\
     \t-a\tAllow long options with a single dash\n\
     \t-n NAME\tProgram name for error messages\n\
     \t-q\tQuiet\n\
     \t-Q\tSuppress normal output\n\
     \t-s SHELL\tQuoting style: sh or bash\n\
     \t-u\tDo not quote the output\n\
     \t-T\tTest for enhanced getopt: exit with status 4",
)
.fails_with(2)
.at(Place::Bin);

const OPTIONS: Spec = Spec::new(
    "+ao:l:n:qQs:Tu",
    "alternative:a options=:o longoptions=:l name=:n quiet:q quiet-output:Q shell=:s test:T \
     unquoted:u",
);

/// Long options are told apart by characters that no short option has.
const FIRST_LONG: u32 = 0xe000;

#[derive(Default)]
struct Style {
    short: Option<String>,
    /// Names as [`Spec`] has them.
    long: Vec<String>,
    name: Option<OsString>,
    single_dashes: bool,
    quiet: bool,
    silent: bool,
    unquoted: bool,
}

fn getopt(cx: &mut Context<'_>) -> Result<Status> {
    // The oldest way to call it begins with the letters, and knows no quotes.
    let old = cx.variables.get("GETOPT_COMPATIBLE").is_some()
        || cx.args.first().is_some_and(|word| !word.as_bytes().starts_with(b"-"));
    let mut style = Style { unquoted: old, ..Style::default() };
    let mut words = std::mem::take(&mut cx.args);
    if !old {
        let mut arguments = Arguments::new(&OPTIONS, words, true);
        while let Some(option) = arguments.next()? {
            match option {
                'a' => style.single_dashes = true,
                'o' => style.short = Some(arguments.text()?),
                'l' => {
                    let names = arguments.text()?;
                    let names = names.split([',', ' ', '\t', '\n']).filter(|name| !name.is_empty());
                    style.long.extend(names.map(|name| match name.strip_suffix("::") {
                        Some(name) => format!("{name}=?"),
                        None => name.replace(':', "="),
                    }));
                }
                'n' => style.name = Some(arguments.value()),
                'q' => style.quiet = true,
                'Q' => style.silent = true,
                's' => {
                    let shell = arguments.text()?;
                    if !matches!(shell.as_str(), "sh" | "bash") {
                        return Err(Error::message(format!(
                            "unknown shell '{shell}': expected sh or bash"
                        )));
                    }
                }
                'T' => return Ok(Status::new(4)),
                'u' => style.unquoted = true,
                _ => return Err(arguments.unhandled(option)),
            }
        }
        words = arguments.operands();
    }
    if style.short.is_none() {
        if words.is_empty() {
            return Err(Error::usage("missing optstring argument"));
        }
        style.short = Some(words.remove(0).to_string_lossy().into_owned());
    }
    print(cx, &style, words)
}

fn print(cx: &mut Context<'_>, style: &Style, words: Vec<OsString>) -> Result<Status> {
    let short = style.short.as_deref().unwrap_or_default();
    let in_order = short.starts_with('-');
    // The reader of command lines keeps its options for good, and this process ends soon.
    let letters: &'static str = short.trim_start_matches('-').to_owned().leak();
    let letter = |index: usize| char::from_u32(FIRST_LONG + index as u32).unwrap_or('\0');
    let long = style.long.iter().enumerate();
    let long: String = long.map(|(index, name)| format!("{name}:{} ", letter(index))).collect();
    let long: &'static str = long.leak();
    let spec: &'static Spec = Box::leak(Box::new(Spec::new(letters, long)));
    let posixly_correct = cx.variables.get("POSIXLY_CORRECT").is_some();
    let mut arguments = Arguments::new(spec, words, posixly_correct);
    if style.single_dashes {
        arguments = arguments.with_single_dashes();
    }
    let quote = |text: &[u8], line: &mut Vec<u8>| {
        line.push(b' ');
        if style.unquoted {
            line.extend_from_slice(text);
            return;
        }
        line.push(b'\'');
        for &byte in text {
            line.extend_from_slice(if byte == b'\'' {
                b"'\\''"
            } else {
                std::slice::from_ref(&byte)
            });
        }
        line.push(b'\'');
    };
    let mut line = Vec::new();
    let mut failed = false;
    let mut places = Vec::new();
    loop {
        let option = match arguments.next() {
            Ok(Some(option)) => option,
            Ok(None) => break,
            Err(error) => {
                failed = true;
                if !style.quiet {
                    let name = style.name.as_ref().map_or(&b"getopt"[..], |name| name.as_bytes());
                    let text = [name, b": ", &error.text(), b"\n"].concat();
                    cx.write_stderr(&text);
                }
                continue;
            }
        };
        places.push((arguments.operands_so_far(), line.len()));
        let long = (option as u32).checked_sub(FIRST_LONG);
        let takes_value = match long.and_then(|index| style.long.get(index as usize)) {
            Some(name) => {
                let full = name.trim_end_matches(['=', '?']);
                line.extend_from_slice(b" --");
                line.extend_from_slice(full.as_bytes());
                full.len() < name.len()
            }
            None => {
                line.extend_from_slice(format!(" -{option}").as_bytes());
                letters.split_once(option).is_some_and(|(_, after)| after.starts_with(':'))
            }
        };
        if takes_value {
            quote(arguments.value().as_bytes(), &mut line);
        }
    }
    if style.silent {
        return Ok(Status::failed_if(failed));
    }
    let before_dashes = arguments.operands_before_dashes();
    let operands = arguments.operands();
    let (in_place, behind) = operands.split_at(if in_order { before_dashes } else { 0 });
    let mut whole = Vec::new();
    let mut from = 0;
    let mut shown = 0;
    for (count, place) in places.into_iter().chain([(in_place.len(), line.len())]) {
        whole.extend_from_slice(&line[from..place]);
        from = place;
        for operand in in_place.iter().take(count).skip(shown) {
            quote(operand.as_bytes(), &mut whole);
        }
        shown = count.min(in_place.len());
    }
    whole.extend_from_slice(b" --");
    for operand in behind {
        quote(operand.as_bytes(), &mut whole);
    }
    whole.push(b'\n');
    cx.stdout.put(&whole)?;
    Ok(Status::failed_if(failed))
}

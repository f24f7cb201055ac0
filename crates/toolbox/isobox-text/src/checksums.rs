//! `md5sum`, `sha1sum`, `sha256sum` and their relatives: print checksums, and verify lists of them.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Input, Result, Spec, Status};
use sha2::Digest;

use crate::cksum::feed;
use crate::md5::Md5;

macro_rules! checksums {
    ($($constant:ident, $function:ident, $name:literal, $algorithm:literal, $bits:literal, $digest:expr;)*) => {
        $(
            /// An applet that prints or verifies the checksums of one algorithm.
            pub(crate) const $constant: Applet = Applet::new(
                $name,
                $function,
                concat!(
                    "[-c [-swq]] [-bz] [--tag] [FILE]...\n\nPrint or check ", $algorithm, " checksums\n\n",
                    "\t-c\tVerify the checksums listed in FILEs\n",
                    "\t-s, --status\tPrint nothing; report through the exit status\n",
                    "\t-w\tWarn about improperly formatted lines\n",
                    "\t-q, --quiet\tDo not print OK\n",
                    "\t--strict\tFail on improperly formatted lines\n",
                    "\t--ignore-missing\tIgnore missing files\n",
                    "\t--tag\tPrint BSD-style checksums\n",
                    "\t-z\tEnd lines with NUL\n",
                    "\t-b, -t\tMark files as binary or text (same checksum)",
                ),
            );

            fn $function(cx: &mut Context<'_>) -> Result<Status> {
                run(cx, &Algorithm { name: $algorithm, bits: $bits, digest: $digest }, &OPTIONS)
            }
        )*
    };
}

checksums! {
    MD5SUM, md5sum, "md5sum", "MD5", 128, md5;
    SHA1SUM, sha1sum, "sha1sum", "SHA1", 160, digest::<sha1::Sha1>;
    SHA224SUM, sha224sum, "sha224sum", "SHA224", 224, digest::<sha2::Sha224>;
    SHA256SUM, sha256sum, "sha256sum", "SHA256", 256, digest::<sha2::Sha256>;
    SHA384SUM, sha384sum, "sha384sum", "SHA384", 384, digest::<sha2::Sha384>;
    SHA512SUM, sha512sum, "sha512sum", "SHA512", 512, digest::<sha2::Sha512>;
}

/// The `sha3sum` applet, which prints or verifies SHA-3 checksums.
pub(crate) const SHA3SUM: Applet = Applet::new(
    "sha3sum",
    sha3sum,
    "[-c [-swq]] [-a BITS] [FILE]...\n\n\
     Print or check SHA-3 checksums\n\n\
     \t-a BITS\t224 (default), 256, 384 or 512\n\
     \t-c\tVerify the checksums listed in FILEs\n\
     \t-s, --status\tPrint nothing; report through the exit status\n\
     \t-w\tWarn about improperly formatted lines",
);

const OPTIONS: Spec = Spec::new(
    "cswqbtz",
    "check:c status:s warn:w quiet:q binary:b text:t zero:z strict ignore-missing tag",
);
const OPT_STRICT: char = OPTIONS.long_only("strict");
const OPT_IGNORE_MISSING: char = OPTIONS.long_only("ignore-missing");
const OPT_TAG: char = OPTIONS.long_only("tag");

const SHA3_OPTIONS: Spec = Spec::new(
    "cswqbtza:",
    "algorithm=:a check:c status:s warn:w quiet:q binary:b text:t zero:z strict ignore-missing \
     tag",
);

fn sha3sum(cx: &mut Context<'_>) -> Result<Status> {
    let algorithm = Algorithm { name: "SHA3-224", bits: 224, digest: digest::<sha3::Sha3_224> };
    run(cx, &algorithm, &SHA3_OPTIONS)
}

/// Returns the algorithm that `-a` selects.
fn sha3(bits: &str) -> Result<Algorithm> {
    Ok(match bits {
        "224" => Algorithm { name: "SHA3-224", bits: 224, digest: digest::<sha3::Sha3_224> },
        "256" => Algorithm { name: "SHA3-256", bits: 256, digest: digest::<sha3::Sha3_256> },
        "384" => Algorithm { name: "SHA3-384", bits: 384, digest: digest::<sha3::Sha3_384> },
        "512" => Algorithm { name: "SHA3-512", bits: 512, digest: digest::<sha3::Sha3_512> },
        _ => return Err(Error::message(format!("bad -a {bits}: expected 224, 256, 384 or 512"))),
    })
}

/// A hash function and its name in messages.
#[derive(Clone, Copy)]
struct Algorithm {
    name: &'static str,
    bits: usize,
    digest: fn(&mut Input<'_>) -> Result<Vec<u8>>,
}

/// The options of the checksum applets.
#[derive(Default)]
struct Style {
    check: bool,
    status: bool,
    warn: bool,
    quiet: bool,
    binary: bool,
    zero: bool,
    strict: bool,
    ignore_missing: bool,
    tag: bool,
}

fn run(cx: &mut Context<'_>, algorithm: &Algorithm, options: &'static Spec) -> Result<Status> {
    let mut algorithm = *algorithm;
    let mut style = Style::default();
    let mut arguments = cx.parse(options);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => algorithm = sha3(&arguments.text()?)?,
            'c' => style.check = true,
            's' => style.status = true,
            'w' => style.warn = true,
            'q' => style.quiet = true,
            'b' => style.binary = true,
            't' => style.binary = false,
            'z' => style.zero = true,
            OPT_STRICT => style.strict = true,
            OPT_IGNORE_MISSING => style.ignore_missing = true,
            OPT_TAG => style.tag = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    if !style.check
        && (style.status || style.warn || style.quiet || style.strict || style.ignore_missing)
    {
        return Err(Error::usage("-s, -w, -q, --strict and --ignore-missing need -c"));
    }

    let operands = arguments.operands();
    cx.each_input(&operands, |cx, input, name| {
        if style.check {
            return check(cx, input, name, algorithm, &style);
        }
        let sum = sum(input, algorithm).map_err(|error| error.on(name))?;
        print(cx, &sum, name, algorithm, &style)
    })?;
    Ok(cx.status())
}

/// Returns the input's digest in hexadecimal.
fn sum(input: &mut Input<'_>, algorithm: Algorithm) -> Result<String> {
    (algorithm.digest)(input).map(isopod_base::hex::encode)
}

fn digest<D: Digest>(input: &mut Input<'_>) -> Result<Vec<u8>> {
    let mut hash = D::new();
    feed(input, |bytes| hash.update(bytes))?;
    Ok(hash.finalize().to_vec())
}

fn md5(input: &mut Input<'_>) -> Result<Vec<u8>> {
    let mut hash = Md5::new();
    feed(input, |bytes| hash.update(bytes))?;
    Ok(hash.finish())
}

/// Prints one line of a checksum list.
fn print(
    cx: &mut Context<'_>,
    sum: &str,
    name: &OsStr,
    algorithm: Algorithm,
    style: &Style,
) -> Result<()> {
    let name = name.as_bytes();
    // As in GNU's format, a name that would break the line is escaped, and a leading backslash
    // marks that.
    let escaped = !style.zero && name.iter().any(|byte| b"\n\r\\".contains(byte));
    let mut printed_name = Vec::new();
    for &byte in name {
        match byte {
            b'\n' if escaped => printed_name.extend_from_slice(b"\\n"),
            b'\r' if escaped => printed_name.extend_from_slice(b"\\r"),
            b'\\' if escaped => printed_name.extend_from_slice(b"\\\\"),
            _ => printed_name.push(byte),
        }
    }

    if escaped {
        cx.stdout.put(b"\\")?;
    }
    if style.tag {
        write!(cx.stdout, "{} (", algorithm.name)?;
        cx.stdout.put(&printed_name)?;
        write!(cx.stdout, ") = {sum}")?;
    } else {
        cx.stdout.put(sum.as_bytes())?;
        cx.stdout.put(if style.binary { b" *" } else { b"  " })?;
        cx.stdout.put(&printed_name)?;
    }
    cx.stdout.put_byte(if style.zero { 0 } else { b'\n' })
}

/// The counts of a checksum list's lines, by result.
#[derive(Default)]
struct Tally {
    lines: u64,
    mismatched: u64,
    unreadable: u64,
    malformed: u64,
    verified: u64,
}

/// Verifies each file in a checksum list.
fn check(
    cx: &mut Context<'_>,
    list: &mut Input<'_>,
    name: &OsStr,
    algorithm: Algorithm,
    style: &Style,
) -> Result<()> {
    let length = algorithm.bits / 4;
    let mut tally = Tally::default();
    let mut number = 0;
    while let Some(line) = list.line(b'\n').map_err(|error| Error::path(name, error))? {
        number += 1;
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if line.is_empty() || line.starts_with(b"#") {
            continue;
        }

        let Some((expected, file)) = parse(line, length, algorithm.name) else {
            tally.malformed += 1;
            if style.warn {
                let mut text = name.as_bytes().to_vec();
                text.extend_from_slice(
                    format!(": {number}: improperly formatted {} checksum line", algorithm.name)
                        .as_bytes(),
                );
                cx.warn(&Error::bytes(text));
            }
            continue;
        };
        tally.lines += 1;
        verify(cx, &expected, &file, algorithm, style, &mut tally)?;
    }

    summarise(cx, &tally, name, algorithm, style);
    Ok(())
}

/// Checks one file against its expected digest, and prints the verdict.
fn verify(
    cx: &mut Context<'_>,
    expected: &str,
    file: &OsStr,
    algorithm: Algorithm,
    style: &Style,
    tally: &mut Tally,
) -> Result<()> {
    let found = cx
        .open(file)
        .and_then(|mut input| sum(&mut input, algorithm).map_err(|error| error.on(file)));
    let verdict: &[u8] = match found {
        Ok(found) if found.eq_ignore_ascii_case(expected) => {
            tally.verified += 1;
            if style.quiet {
                return Ok(());
            }
            b": OK\n"
        }
        Ok(_) => {
            tally.mismatched += 1;
            b": FAILED\n"
        }
        Err(error) if style.ignore_missing && error.is_missing_file() => return Ok(()),
        Err(error) => {
            cx.warn(&error);
            tally.unreadable += 1;
            b": FAILED open or read\n"
        }
    };

    if !style.status {
        cx.stdout.put(file.as_bytes())?;
        cx.stdout.put(verdict)?;
    }
    Ok(())
}

/// Prints the warnings at the end of a list, and sets the exit status.
fn summarise(
    cx: &mut Context<'_>,
    tally: &Tally,
    name: &OsStr,
    algorithm: Algorithm,
    style: &Style,
) {
    let mut about = |text: &str| {
        let mut message = name.as_bytes().to_vec();
        message.extend_from_slice(text.as_bytes());
        cx.report(&Error::bytes(message));
    };
    if tally.lines == 0 {
        return about(&format!(": no properly formatted {} checksum lines found", algorithm.name));
    }
    if style.ignore_missing && tally.verified == 0 && tally.mismatched == 0 {
        return about(": no file was verified");
    }

    let mut warn = |text: String| {
        if !style.status {
            cx.warn(&Error::message(text));
        }
    };
    if tally.malformed > 0 && (style.warn || style.strict) {
        warn(format!(
            "WARNING: {} of {} lines are improperly formatted",
            tally.malformed,
            tally.malformed + tally.lines
        ));
    }
    if tally.unreadable > 0 {
        warn(format!(
            "WARNING: {} of {} listed files could not be read",
            tally.unreadable, tally.lines
        ));
    }
    if tally.mismatched > 0 {
        warn(format!(
            "WARNING: {} of {} computed checksums did NOT match",
            tally.mismatched, tally.lines
        ));
    }

    cx.failed |= tally.unreadable + tally.mismatched > 0 || style.strict && tally.malformed > 0;
}

/// Parses `SUM  FILE`, `SUM *FILE` or `NAME (FILE) = SUM` into the digest and the file's name. A
/// leading backslash means that the name is escaped.
fn parse(line: &[u8], length: usize, algorithm: &str) -> Option<(String, OsString)> {
    let (line, escaped) = match line.strip_prefix(b"\\") {
        Some(rest) => (rest, true),
        None => (line, false),
    };

    let line = line.trim_ascii_start();
    let (sum, file) =
        match line.strip_prefix(algorithm.as_bytes()).and_then(|rest| rest.strip_prefix(b" (")) {
            Some(rest) => {
                let end = memchr::memmem::rfind(rest, b") = ")?;
                (&rest[end + 4..], &rest[..end])
            }
            None => {
                let (sum, rest) = line.split_at_checked(length)?;
                let rest = rest.strip_prefix(b" ")?;
                (sum, rest.strip_prefix(b" ").or_else(|| rest.strip_prefix(b"*")).unwrap_or(rest))
            }
        };
    if sum.len() != length || !sum.iter().all(u8::is_ascii_hexdigit) || file.is_empty() {
        return None;
    }

    let sum = String::from_utf8_lossy(sum).into_owned();
    if !escaped {
        return Some((sum, OsStr::from_bytes(file).to_owned()));
    }

    let mut name = Vec::new();
    let mut bytes = file.iter();
    while let Some(&byte) = bytes.next() {
        name.push(match byte {
            b'\\' => match bytes.next()? {
                b'n' => b'\n',
                b'r' => b'\r',
                b'\\' => b'\\',
                _ => return None,
            },
            other => other,
        });
    }
    Some((sum, OsStr::from_bytes(&name).to_owned()))
}

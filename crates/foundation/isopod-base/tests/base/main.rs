//! The parsers that many areas share, beside their originals.

#![allow(clippy::unwrap_used, reason = "a test fails by a panic")]

use std::io::Write;
use std::process::{Command, Stdio};

use isopod_base::wildcard::{Flags, fnmatch, simple};
use isopod_base::{Cidr, go_quote, path};

/// Returns every sequence of at most `most` pieces.
fn sequences(pieces: &[&str], most: usize) -> Vec<String> {
    let mut all = vec![String::new()];
    let mut longest = all.clone();
    for _ in 0..most {
        longest = longest
            .iter()
            .flat_map(|start| pieces.iter().map(move |piece| format!("{start}{piece}")))
            .collect();
        all.extend(longest.iter().cloned());
    }
    all
}

/// Runs a Python program on lines of input, and returns the lines that it prints.
fn python(program: &str, lines: &[String]) -> Vec<String> {
    let mut input = tempfile::NamedTempFile::new().unwrap();
    writeln!(input, "{}", lines.join("\n")).unwrap();
    let output = Command::new("python3")
        .args(["-c", program])
        .env("LC_ALL", "C")
        .stdin(input.reopen().unwrap())
        .stderr(Stdio::inherit())
        .output()
        .unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    assert_eq!(printed.lines().count(), lines.len());
    printed.lines().map(String::from).collect()
}

#[test]
fn wildcards_match_as_in_the_c_library() {
    let patterns =
        sequences(&["a", "*", "?", "/", ".", "[!a]", "[]A-C]", "[[:digit:]-]", "\\*"], 3);
    let texts = sequences(&["a", "b", "/", ".", "*", "-"], 2);
    let flags = [
        (0, Flags::default()),
        (1, Flags { path: true, ..Flags::default() }),
        (2, Flags { no_escape: true, ..Flags::default() }),
        (5, Flags { path: true, period: true, ..Flags::default() }),
        (16, Flags { ignore_case: true, ..Flags::default() }),
    ];

    let mut cases = Vec::new();
    let mut ours = Vec::new();
    for pattern in &patterns {
        for text in &texts {
            for (bits, flags) in flags {
                // After `*?`, glibc takes a dot within a name for a leading one. POSIX does not.
                if flags.period && pattern.contains("*?") {
                    continue;
                }
                cases.push(format!("{pattern} {text} {bits}"));
                ours.push(fnmatch(pattern.as_bytes(), text.as_bytes(), flags));
            }
        }
    }

    let program = "
import ctypes, sys
fnmatch = ctypes.CDLL(None).fnmatch
for line in sys.stdin.buffer:
    pattern, text, flags = line.split(b' ')
    print(fnmatch(pattern, text, int(flags)))";
    for ((case, ours), theirs) in cases.iter().zip(ours).zip(python(program, &cases)) {
        assert_eq!(ours, theirs == "0", "{case}");
    }
}

#[test]
fn simple_wildcards_have_no_brackets_or_escapes() {
    for (pattern, text, expected) in [
        ("*.example.?om", "a.b.example.com", true),
        ("[ab]", "a", false),
        ("[ab]", "[ab]", true),
        ("\\*", "\\x", true),
        ("a*a", "a", false),
        ("?", "", false),
    ] {
        assert_eq!(simple(pattern, text), expected, "{pattern} {text}");
    }
}

#[test]
fn paths_are_cleaned_as_python_and_go_do() {
    let paths = sequences(&["a", ".", "/", ".."], 6);
    // Python alone keeps exactly two leading slashes, which POSIX leaves to the system.
    let program = "
import os, sys
for line in sys.stdin:
    print(os.path.normpath(line[:-1]).replace('//', '/'))";
    for (given, theirs) in paths.iter().zip(python(program, &paths)) {
        assert_eq!(path::clean(given), theirs, "{given}");
    }
}

#[test]
fn networks_are_read_as_python_and_go_do() {
    let mut cases = Vec::new();
    for address in ["10.255.3.7", "0.0.0.0", "fd00:ffff::1", "::", "10.1", "010.0.0.1", ""] {
        for length in ["0", "1", "9", "032", "33", "65", "128", "129", "+8", "-0", " 8", "", "8/8"]
        {
            cases.push(format!("{address}/{length}"));
        }
    }
    let program = "
import ipaddress, sys
for line in sys.stdin:
    try:
        print(ipaddress.ip_network(line[:-1], strict=False))
    except ValueError:
        print('invalid')";
    for (text, theirs) in cases.iter().zip(python(program, &cases)) {
        let ours = text.parse().map(|cidr: Cidr| cidr.network().to_string());
        assert_eq!(ours.unwrap_or("invalid".into()), theirs, "{text}");
    }
}

#[test]
fn a_network_holds_only_addresses_of_its_family() {
    for (network, address, expected) in [
        ("10.0.0.0/9", "10.127.255.255", true),
        ("10.0.0.0/9", "10.128.0.0", false),
        ("0.0.0.0/0", "::1", false),
        ("::/0", "10.0.0.1", false),
        ("fd00::1", "fd00::1", true),
        ("fd00::1", "fd00::2", false),
    ] {
        let holds = Cidr::parse_or_host(network).unwrap().contains(address.parse().unwrap());
        assert_eq!(holds, expected, "{network} {address}");
    }
}

#[test]
fn quotes_escape_what_go_escapes() {
    assert_eq!(go_quote("a \"é\"\\\n\x07\x1b\u{85}\u{a0}'"), r#""a \"é\"\\\n\a\x1b\u0085\u00a0'""#);
}

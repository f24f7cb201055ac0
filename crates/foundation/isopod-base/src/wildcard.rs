//! Wildcards on bytes, in two dialects: fnmatch(3) in the C locale, and OpenSSH's.
//!
//! A match takes at most the product of the two lengths in steps. Go's `filepath.Match` and
//! `.dockerignore` are in `isopod-dockerfile`, and the shell has its own, which knows UTF-8.

/// The flags of fnmatch(3).
#[derive(Debug, Clone, Copy, Default)]
pub struct Flags {
    /// `FNM_CASEFOLD`: letters match in either case.
    pub ignore_case: bool,
    /// `FNM_PATHNAME`: only a slash matches a slash.
    pub path: bool,
    /// `FNM_PERIOD`: only a dot matches the dot that starts a name.
    pub period: bool,
    /// `FNM_NOESCAPE`: a backslash is an ordinary character.
    pub no_escape: bool,
}

/// Returns whether all of `text` matches a pattern with `*`, `?`, `[...]` and `\`.
#[must_use]
pub fn fnmatch(pattern: &[u8], text: &[u8], flags: Flags) -> bool {
    match_with_stars(pattern, text, flags, |pattern, at| match_element(pattern, text, at, flags))
}

/// Returns whether all of `text` matches a pattern in which only `*` and `?` are special, as in
/// ssh_config(5).
#[must_use]
pub fn simple(pattern: &str, text: &str) -> bool {
    let text = text.as_bytes();
    match_with_stars(pattern.as_bytes(), text, Flags::default(), |pattern, at| {
        let (&first, rest) = pattern.split_first()?;
        (first == b'?' || first == text[at]).then_some(rest)
    })
}

/// Handles `*`, and leaves all else to `element`. That gets the pattern's rest and an index into
/// the text, and returns what follows the first element if it matches there.
///
/// Only the last star is ever tried again: whatever an earlier one could take in addition, the
/// last one can take instead.
fn match_with_stars<'p>(
    mut pattern: &'p [u8],
    text: &[u8],
    flags: Flags,
    element: impl Fn(&'p [u8], usize) -> Option<&'p [u8]>,
) -> bool {
    let mut at = 0;
    // The pattern after the last star, and the end of the text that the star has taken.
    let mut last_star: Option<(&[u8], usize)> = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            if is_leading_dot(text, at, flags) {
                return false;
            }
            pattern = rest;
            last_star = Some((rest, at));
            continue;
        }

        if at == text.len() {
            return pattern.is_empty();
        }
        if let Some(rest) = element(pattern, at) {
            pattern = rest;
            at += 1;
            continue;
        }

        // A mismatch: the last star takes one more byte.
        let Some((after_star, end)) = last_star else { return false };
        if flags.path && text[end] == b'/' {
            return false;
        }
        pattern = after_star;
        at = end + 1;
        last_star = Some((pattern, at));
    }
}

fn is_leading_dot(text: &[u8], at: usize, flags: Flags) -> bool {
    flags.period && text.get(at) == Some(&b'.') && (at == 0 || flags.path && text[at - 1] == b'/')
}

/// Returns the rest of the pattern if its first element matches `text[at]`.
fn match_element<'p>(pattern: &'p [u8], text: &[u8], at: usize, flags: Flags) -> Option<&'p [u8]> {
    let byte = text[at];
    let equals =
        |literal: &u8| *literal == byte || flags.ignore_case && literal.eq_ignore_ascii_case(&byte);
    let needs_literal = is_leading_dot(text, at, flags) || flags.path && byte == b'/';

    match pattern {
        [] => None,
        [b'?', rest @ ..] => (!needs_literal).then_some(rest),
        [b'[', inside @ ..] => match bracket(inside, byte, flags) {
            Some((is_member, rest)) => (is_member && !needs_literal).then_some(rest),
            // A bracket that is never closed stands for itself.
            None => (byte == b'[').then_some(inside),
        },
        [b'\\', literal, rest @ ..] if !flags.no_escape => equals(literal).then_some(rest),
        [literal, rest @ ..] => equals(literal).then_some(rest),
    }
}

/// Reads a bracket expression from after its `[`. Returns whether it holds `byte`, and what
/// follows its `]`, or `None` if it has no end.
fn bracket(inside: &[u8], byte: u8, flags: Flags) -> Option<(bool, &[u8])> {
    let is_negated = matches!(inside.first(), Some(b'!' | b'^'));
    let members = &inside[usize::from(is_negated)..];
    let cases = if flags.ignore_case {
        [byte.to_ascii_lowercase(), byte.to_ascii_uppercase()]
    } else {
        [byte; 2]
    };

    let mut rest = members;
    let mut is_member = false;
    loop {
        // In the first place, `]` is a member.
        if let [b']', after @ ..] = rest
            && rest.len() < members.len()
        {
            return Some((is_member != is_negated, after));
        }

        if let [b'[', b':', name @ ..] = rest
            && let Some(end) = name.windows(2).position(|pair| pair == b":]")
        {
            is_member |= class_test(&name[..end]).is_some_and(|test| cases.iter().any(test));
            rest = &name[end + 2..];
            continue;
        }

        let low = take_member(&mut rest, flags)?;
        let mut high = low;
        if matches!(rest, [b'-', next, ..] if *next != b']') {
            rest = &rest[1..];
            high = take_member(&mut rest, flags)?;
        }
        is_member |= cases.iter().any(|byte| (low..=high).contains(byte));
    }
}

/// Takes one byte, which may be escaped, from the start of a bracket expression's rest.
fn take_member(rest: &mut &[u8], flags: Flags) -> Option<u8> {
    if !flags.no_escape && rest.first() == Some(&b'\\') {
        *rest = &rest[1..];
    }
    rest.split_off_first().copied()
}

/// Returns the test of a character class, such as `alpha`.
#[must_use]
pub fn class_test(name: &[u8]) -> Option<fn(&u8) -> bool> {
    Some(match name {
        b"alpha" => u8::is_ascii_alphabetic,
        b"digit" => u8::is_ascii_digit,
        b"alnum" => u8::is_ascii_alphanumeric,
        b"upper" => u8::is_ascii_uppercase,
        b"lower" => u8::is_ascii_lowercase,
        // `is_ascii_whitespace` leaves out the vertical tab.
        b"space" => |byte| matches!(byte, b'\t'..=b'\r' | b' '),
        b"blank" => |byte| matches!(byte, b'\t' | b' '),
        b"punct" => u8::is_ascii_punctuation,
        b"cntrl" => u8::is_ascii_control,
        b"print" => |byte| matches!(byte, b' '..=b'~'),
        b"graph" => u8::is_ascii_graphic,
        b"xdigit" => u8::is_ascii_hexdigit,
        _ => return None,
    })
}

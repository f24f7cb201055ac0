//! Version order, as in `sort -V` and `ls -v`.

use std::cmp::Ordering;

/// Compares file names in GNU's version order: hidden files first, then by the name without
/// suffixes such as `.tar.gz`, and last by the whole name.
#[must_use]
pub fn compare(a: &[u8], b: &[u8]) -> Ordering {
    let group = |name: &[u8]| match name {
        b"" => 0,
        b"." => 1,
        b".." => 2,
        [b'.', ..] => 3,
        _ => 4,
    };
    let stem = |name: &[u8]| without_endings(name).len();

    group(a)
        .cmp(&group(b))
        .then_with(|| compare_runs(&a[..stem(a)], &b[..stem(b)]))
        .then_with(|| compare_runs(a, b))
}

/// Strips the suffixes that begin with a letter or `~`.
fn without_endings(name: &[u8]) -> &[u8] {
    let is_ending = |ending: &[u8]| {
        ending.first().is_some_and(|first| first.is_ascii_alphabetic() || *first == b'~')
            && ending.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'~')
    };

    let mut stem = name;
    while let Some(dot) = memchr::memrchr(b'.', stem).filter(|&dot| dot > 0) {
        if !is_ending(&stem[dot + 1..]) {
            break;
        }
        stem = &stem[..dot];
    }
    stem
}

/// Compares as Debian orders the parts of a version: runs of digits as numbers, and `~` before
/// everything, even the end.
#[must_use]
pub fn compare_runs(mut a: &[u8], mut b: &[u8]) -> Ordering {
    let rank = |byte: Option<&u8>| match byte {
        Some(b'~') => -1,
        None => 0,
        Some(byte) if byte.is_ascii_digit() => 0,
        Some(byte) if byte.is_ascii_alphabetic() => i32::from(*byte),
        Some(byte) => i32::from(*byte) + 256,
    };

    while !a.is_empty() || !b.is_empty() {
        // Compare the text up to the next digits.
        loop {
            let digit = |text: &[u8]| text.first().is_none_or(u8::is_ascii_digit);
            if digit(a) && digit(b) {
                break;
            }
            let order = rank(a.first()).cmp(&rank(b.first()));
            if order != Ordering::Equal {
                return order;
            }
            a = a.get(1..).unwrap_or_default();
            b = b.get(1..).unwrap_or_default();
        }

        // Without leading zeros, the longer number is the greater, so none needs to be parsed.
        let number = |text: &[u8]| {
            let zeros = text.iter().take_while(|&&byte| byte == b'0').count();
            let digits = text[zeros..].iter().take_while(|byte| byte.is_ascii_digit()).count();
            (zeros, zeros + digits)
        };
        let ((a_start, a_end), (b_start, b_end)) = (number(a), number(b));
        let order = (a_end - a_start)
            .cmp(&(b_end - b_start))
            .then_with(|| a[a_start..a_end].cmp(&b[b_start..b_end]));
        if order != Ordering::Equal {
            return order;
        }
        (a, b) = (&a[a_end..], &b[b_end..]);
    }
    Ordering::Equal
}

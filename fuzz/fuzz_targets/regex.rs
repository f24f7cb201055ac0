//! The toolbox's regular expressions: any bytes are compiled or refused, and a match lies in the text.
#![no_main]

use isobox_regex::{Options, Regex, Syntax};

const SYNTAXES: [Syntax; 4] = [Syntax::Basic, Syntax::Extended, Syntax::Perl, Syntax::Glob];

libfuzzer_sys::fuzz_target!(|input: (u8, &[u8], &[u8])| {
    let (flags, pattern, text) = input;
    let options = Options {
        ignore_case: flags & 4 != 0,
        newline: flags & 8 != 0,
        utf8: flags & 16 != 0,
        word: flags & 32 != 0,
        ..Options::default()
    };
    let Ok(regex) = Regex::new(pattern, SYNTAXES[usize::from(flags & 3)], options) else { return };
    if let Ok(Some(groups)) = regex.groups_at(text, 0) {
        for (start, end) in groups.into_iter().flatten() {
            assert!(start <= end && end <= text.len());
        }
    }
});

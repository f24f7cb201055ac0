//! The table of an applet's options. [`Arguments`](crate::Arguments) parses a command line by it.

/// The options of an applet.
///
/// The table is text, because an array of structures takes six times the room in the binary.
///
/// The short options are written as for `getopt`. A letter is followed by `:` if it needs an
/// argument, and by `::` if it may have one in the same word. A leading `+` ends the options at the
/// first operand.
///
/// The long options are words, separated by spaces:
///
/// | word | meaning |
/// | --- | --- |
/// | `verbose:v` | `--verbose` is the same as `-v` |
/// | `mode=:m` | `--mode` needs an argument, and is the same as `-m` |
/// | `dry-run` | `--dry-run` has no letter: see [`Spec::long_only`] |
/// | `color\|colour=?` | one option without a letter that has two names, and may have an argument |
#[derive(Debug, Clone, Copy)]
pub struct Spec {
    short: &'static str,
    long: &'static str,
}

/// Whether an option takes an argument.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Takes {
    Nothing,
    Required,
    Optional,
}

/// One name of a long option.
#[derive(Clone, Copy)]
pub(crate) struct LongOption {
    pub(crate) name: &'static str,
    pub(crate) takes: Takes,
    /// The option's letter, or the value of [`Spec::long_only`].
    pub(crate) code: char,
}

impl Spec {
    /// Creates a table from its short and its long options.
    #[must_use]
    pub const fn new(short: &'static str, long: &'static str) -> Self {
        Self { short, long }
    }

    /// Returns the code that [`Arguments::next`](crate::Arguments::next) yields for the long option
    /// `name`, which has no letter. An option with several names goes by its first.
    ///
    /// Assign the code to a constant, and match on that:
    ///
    /// ```
    /// use isobox_applet::{Arguments, Spec};
    ///
    /// const OPTIONS: Spec = Spec::new("v", "verbose:v dry-run");
    /// const OPT_DRY_RUN: char = OPTIONS.long_only("dry-run");
    ///
    /// let mut arguments = Arguments::new(&OPTIONS, vec!["--dry".into()], false);
    /// assert!(matches!(arguments.next(), Ok(Some(OPT_DRY_RUN))));
    /// ```
    ///
    /// The code depends on the name alone, so two tables can share a constant.
    ///
    /// # Panics
    /// If the table has no such option, or another one with the same code. In a constant, this is a
    /// compile error.
    #[must_use]
    pub const fn long_only(&self, name: &str) -> char {
        let code = code_of(name.as_bytes());

        // Iterators are not available in constants.
        let mut is_listed = false;
        let mut rest = self.long.as_bytes();
        while let [_, ..] = rest {
            let (word, after) = split_at_any(rest, b" ");
            let (listed, _) = split_at_any(word, b"|=");
            let (_, letter) = split_at_any(word, b":");
            if letter.is_empty() && code_of(listed) == code {
                assert!(equal(listed, name.as_bytes()), "two long options have the same code");
                is_listed = true;
            }
            rest = after;
        }

        assert!(is_listed, "the table has no long-only option of this name");
        code
    }

    /// Returns whether the options end at the first operand.
    pub(crate) fn stops_at_operand(&self) -> bool {
        self.short.starts_with('+')
    }

    /// Looks up a short option.
    pub(crate) fn short_option(&self, letter: char) -> Option<Takes> {
        if !letter.is_ascii() || matches!(letter, ':' | '+') {
            return None;
        }

        let (_, after) = self.short.split_once(letter)?;
        Some(match after.as_bytes() {
            [b':', b':', ..] => Takes::Optional,
            [b':', ..] => Takes::Required,
            _ => Takes::Nothing,
        })
    }

    /// Returns the long options whose names begin with `prefix`, in the order of the table.
    pub(crate) fn long_options(&self, prefix: &[u8]) -> Vec<LongOption> {
        let mut options = Vec::new();
        for word in self.long.split(' ').filter(|word| !word.is_empty()) {
            let (declaration, letter) = word.split_once(':').unwrap_or((word, ""));
            let names = declaration.trim_end_matches(['=', '?']);
            let takes = match declaration.len() - names.len() {
                0 => Takes::Nothing,
                1 => Takes::Required,
                _ => Takes::Optional,
            };

            let mut offer = |name: &'static str, code: char| {
                if name.as_bytes().starts_with(prefix) {
                    options.push(LongOption { name, takes, code });
                }
            };
            if let Some(letter) = letter.chars().next() {
                offer(names, letter);
            } else {
                let (first_name, _) = split_at_any(names.as_bytes(), b"|");
                let code = code_of(first_name);
                names.split('|').for_each(|name| offer(name, code));
            }
        }
        options
    }
}

/// Hashes a name (FNV-1a) into Unicode's private use planes, where no option letter lies.
const fn code_of(mut name: &[u8]) -> char {
    const PRIVATE_USE_START: u32 = 0xf_0000;
    const PRIVATE_USE_SIZE: u32 = 0x2_0000;

    let mut hash: u32 = 0x811c_9dc5;
    while let [byte, rest @ ..] = name {
        hash = (hash ^ *byte as u32).wrapping_mul(0x0100_0193);
        name = rest;
    }
    char::from_u32(PRIVATE_USE_START + hash % PRIVATE_USE_SIZE).expect("within the last two planes")
}

/// Splits `text` around the first of `separators`. Without one, the second part is empty.
const fn split_at_any<'a>(text: &'a [u8], separators: &[u8]) -> (&'a [u8], &'a [u8]) {
    let mut at = 0;
    while at < text.len() {
        let mut candidates = separators;
        while let [separator, rest @ ..] = candidates {
            if text[at] == *separator {
                return (text.split_at(at).0, text.split_at(at + 1).1);
            }
            candidates = rest;
        }
        at += 1;
    }
    (text, &[])
}

const fn equal(left: &[u8], right: &[u8]) -> bool {
    match (left, right) {
        ([], []) => true,
        ([a, left @ ..], [b, right @ ..]) => *a == *b && equal(left, right),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPEC: Spec = Spec::new("v", "verbose:v dry-run color|colour=?");

    #[test]
    fn all_names_of_a_long_only_option_have_its_code() {
        let codes = |prefix: &[u8]| -> Vec<char> {
            SPEC.long_options(prefix).iter().map(|option| option.code).collect()
        };
        assert_eq!(codes(b"col"), [SPEC.long_only("color"); 2]);
        assert_eq!(codes(b"d"), [SPEC.long_only("dry-run")]);
        assert_ne!(SPEC.long_only("color"), SPEC.long_only("dry-run"));
    }

    #[test]
    fn only_a_listed_name_without_a_letter_has_a_code() {
        for name in ["dry-rnu", "dry", "verbose", "colour", ""] {
            assert!(std::panic::catch_unwind(|| SPEC.long_only(name)).is_err(), "{name}");
        }
    }
}

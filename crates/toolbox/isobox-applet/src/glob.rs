//! Patterns of names: `*`, `?`, `[a-z]`, as the shell and `find` match them.

pub use isopod_base::wildcard::{Flags, class_test, fnmatch as matches};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_the_shell_matches() {
        let plain = Flags::default();
        for (pattern, text, expected) in [
            ("", "", true),
            ("*", "", true),
            ("a*c", "abbc", true),
            ("a*c", "abbd", false),
            ("?b", "ab", true),
            ("[a-c]x", "bx", true),
            ("[!a-c]x", "bx", false),
            ("[]x]", "]", true),
            ("[", "[", true),
            ("\\*", "*", true),
            ("\\*", "a", false),
            ("[[:digit:]]*", "7z", true),
            ("*a*b*c*", "xxaxxbxxc", true),
            ("**", "abc", true),
        ] {
            assert_eq!(
                matches(pattern.as_bytes(), text.as_bytes(), plain),
                expected,
                "{pattern} {text}"
            );
        }
        assert!(!matches(b"*", b"a/b", Flags { path: true, ..plain }));
        assert!(!matches(b"*", b".a", Flags { period: true, ..plain }));
        assert!(matches(b"A[B-C]", b"ab", Flags { ignore_case: true, ..plain }));
    }
}

//! The `pattern` keyword: Go's regular expressions, translated for the `regex` crate.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use isopod_base::lock;
use isopod_kube_cel::translate_pattern;
use regex::{Regex, RegexBuilder};

/// Go's limit for a compiled pattern. Each repetition of a class such as `\p{L}` takes about 50 kB.
const COMPILED_BYTES_MAX: usize = 128 << 20;

/// The patterns of one definition, each compiled at its first use.
#[derive(Debug, Default)]
pub(crate) struct Patterns(Mutex<HashMap<String, Result<Arc<Regex>, InvalidPattern>>>);

/// The last line of the compiler's message. The others would show the translated pattern.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub(crate) struct InvalidPattern(String);

impl Patterns {
    /// Returns the compiled pattern.
    pub(crate) fn get(&self, pattern: &str) -> Result<Arc<Regex>, InvalidPattern> {
        let mut known = lock(&self.0);
        let compile = || {
            let reason = |error: regex::Error| {
                InvalidPattern(error.to_string().lines().last().unwrap_or_default().to_owned())
            };
            let compiled = RegexBuilder::new(&translate_pattern(pattern))
                .size_limit(COMPILED_BYTES_MAX)
                .build();
            compiled.map(Arc::new).map_err(reason)
        };
        known.entry(pattern.to_owned()).or_insert_with(compile).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_mean_what_they_mean_in_go() {
        for (pattern, matching, other) in [
            (r"^\d{2,3}$", "12", "١٢"),
            (r"^[\w-.]+$", "a-b.c", "é"),
            (r"a\b", "aé", "ab"),
            (r"^[\--0]$", ".", "1"),
            (r"^{{.*}}$", "{{a}}", "a"),
            (r"^[][a&&]+$", "[]&", "b"),
            (r"^[[:alpha:]-]\<\Q.*\E$", "-<.*", "a<bb"),
            (r"^[+--]\p{L}[^\s]$", ",éa", ",é "),
            (r"^[\p{L}\p{Z}\p{N}_.-]{0,256}$", "é 1", "é!"),
        ] {
            let regex = Patterns::default().get(pattern).unwrap();
            assert!(regex.is_match(matching) && !regex.is_match(other), "{pattern}");
        }
        assert!(Patterns::default().get("(?=a)").is_err());
    }
}

//! Suggestions for a mistyped word.

/// Longest word that is compared; no command has a longer name.
const WORD_MAX: usize = 64;

/// Returns the candidate that `word` most likely meant: the nearest within two edits, or one
/// edit for a short word, or else the only one that begins with it.
pub fn suggest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if word.is_empty() || word.len() > WORD_MAX {
        return None;
    }
    let candidates: Vec<&str> = candidates.into_iter().collect();
    let edits_max = if word.len() <= 4 { 1 } else { 2 };
    let nearest = candidates.iter().map(|name| (distance(word, name), *name)).min();
    if let Some((_, name)) = nearest.filter(|(edits, _)| *edits <= edits_max) {
        return Some(name);
    }
    let mut prefixed = candidates.into_iter().filter(|name| name.starts_with(word));
    prefixed.next().filter(|_| prefixed.next().is_none())
}

/// Counts insertions, deletions, substitutions and swaps of adjacent characters, ignoring case.
fn distance(left: &str, right: &str) -> usize {
    strsim::osa_distance(&left.to_ascii_lowercase(), &right.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::suggest;

    #[test]
    fn near_words_get_a_suggestion_and_far_ones_none() {
        let names = ["run", "rm", "images", "registry", "store", "start"];
        for (word, expected) in [
            ("rnu", Some("run")),
            ("RUN", Some("run")),
            ("imgaes", Some("images")),
            ("stroe", Some("store")),
            ("regi", Some("registry")),
            ("st", None),
            ("frobnicate", None),
            ("", None),
        ] {
            assert_eq!(suggest(word, names), expected, "{word}");
        }
    }
}

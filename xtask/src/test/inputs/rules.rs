//! The lines of the test plan that say what tests depend on, beyond what cargo knows.

use crate::test::plan::matches;

/// In a path pattern, matches a name up to the next `.` or `/`. In the tests' pattern of the same
/// line, stands for that name.
const STEM: char = '%';

/// A line's first argument, paired with one of its further arguments.
type Pairs = Vec<(String, String)>;

#[derive(Debug, Default)]
pub(in crate::test) struct Rules {
    /// Tests, and an area or a crate that they exercise through the product's programs.
    pub(super) covers: Pairs,
    /// Tests, and a path that they read.
    reads: Pairs,
    /// Tests, and a path that no other test of its crate reads.
    only: Pairs,
    /// A crate, and a path that is compiled into it.
    pub(super) embeds: Pairs,
    /// A step of `scripts/long.sh`, and tests that it runs.
    pub(super) runs: Pairs,
    /// Patterns of the files that no test reads.
    inert: Vec<String>,
}

impl Rules {
    /// Adds a line. Returns whether it was understood.
    pub(in crate::test) fn add(&mut self, keyword: &str, arguments: &str) -> bool {
        let words = Vec::from_iter(arguments.split_whitespace().map(str::to_owned));
        let pairs = match keyword {
            "covers" => &mut self.covers,
            "reads" => &mut self.reads,
            "only" => &mut self.only,
            "embeds" => &mut self.embeds,
            "runs" => &mut self.runs,
            "inert" if !words.is_empty() => {
                self.inert.extend(words);
                return true;
            }
            _ => return false,
        };

        let Some((first, rest)) = words.split_first() else { return false };
        pairs.extend(rest.iter().map(|word| (first.clone(), word.clone())));
        !rest.is_empty()
    }

    /// Returns the areas and crates that a test declares.
    pub(super) fn covered_by<'a>(&'a self, id: &str) -> Vec<&'a str> {
        let lines = self.covers.iter().filter(|(tests, _)| matches(tests, id));
        lines.map(|(_, area)| area.as_str()).collect()
    }

    /// Returns the patterns of the tests that a step runs.
    pub(super) fn run_by(&self, id: &str) -> Vec<&str> {
        let lines = self.runs.iter().filter(|(step, _)| step == id);
        lines.map(|(_, tests)| tests.as_str()).collect()
    }

    /// Returns the patterns of the tests that read a file.
    pub(super) fn readers(&self, path: &str) -> Vec<String> {
        tests_of(&self.reads, path)
    }

    /// Returns the patterns of the tests that an `only` line names as the readers of a file.
    pub(super) fn owners(&self, path: &str) -> Vec<String> {
        tests_of(&self.only, path)
    }

    /// Returns the crates that a file is compiled into.
    pub(super) fn embedders(&self, path: &str) -> Vec<String> {
        let lines = self.embeds.iter().filter(|(_, pattern)| matches(pattern, path));
        lines.map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn is_inert(&self, path: &str) -> bool {
        self.inert.iter().any(|pattern| matches(pattern, path))
    }
}

/// Returns the tests' pattern of each line whose path pattern matches `path`. For example, the line
/// `only demo/% scripts/demo.d/%.sh` gives `demo/store` for `scripts/demo.d/store.sh`.
fn tests_of(lines: &Pairs, path: &str) -> Vec<String> {
    let tests_of_line = |(tests, pattern): &(String, String)| {
        let Some((head, tail)) = pattern.split_once(STEM) else {
            return matches(pattern, path).then(|| tests.clone());
        };
        let rest = path.strip_prefix(head)?;
        let (stem, rest) = rest.split_at(rest.find(['.', '/'])?);
        // The name of a Rust function has no hyphens.
        let function = format!("::{}", stem.replace('-', "_"));
        matches(tail, rest).then(|| tests.replace("::%", &function).replace(STEM, stem))
    };
    lines.iter().filter_map(tests_of_line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stem_keeps_its_hyphens_unless_it_names_a_function() {
        let mut rules = Rules::default();
        assert!(rules.add("reads", "demo/% docs/%.md"));
        assert!(rules.add("reads", "a/e2e/pages::% docs/%.md"));
        assert_eq!(
            rules.readers("docs/os-update.md"),
            ["demo/os-update", "a/e2e/pages::os_update"]
        );
    }
}

//! The rules in `tables/`: each tests the repository, and adds to the facts if its tests pass.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use anyhow::{Result, bail};
use regex_lite::Regex;
use serde::Deserialize;

use super::facts::Facts;
use super::{pattern, table, version, whole};
use crate::repository::{Repository, text_of};

type Pairs = BTreeMap<String, String>;

/// A rule. Patterns are regular expressions, and the values of its effects are Go templates.
///
/// Beside the facts, the templates see `.path`, the file that has passed, and `.it`: the last group
/// that a pattern has captured, or else the text that was examined.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Rule {
    /// A template's condition on the facts so far.
    #[serde(rename = "if")]
    condition: Option<String>,
    /// A pattern for the whole name of a dependency.
    uses: Option<String>,
    /// A pattern for the whole path of a file.
    file: Option<String>,
    /// Like `file`, for the program's own code and settings.
    source: Option<String>,
    /// A pattern for the whole name of an environment variable that those read.
    reads: Option<String>,
    /// A JSON pointer to the value in that file that is examined, in place of its text.
    key: Option<String>,
    /// A template for the text that is examined, in place of a file's.
    text: Option<String>,
    /// A pattern that the examined text contains.
    #[serde(rename = "match")]
    content: Option<String>,
    /// A pattern that the whole of `.it` does not fit.
    except: Option<String>,
    /// Applies the effects for every match, and not only for the first.
    each: bool,

    /// A fact that becomes `.it`, unless it has a value.
    #[serde(rename = "as")]
    capture: Option<String>,
    /// Facts that become one of these versions, by the range in `.it`.
    choose: BTreeMap<String, Vec<String>>,
    /// A fact that becomes true.
    mark: Option<String>,
    /// Facts that get these values, unless they have one.
    set: Pairs,
    /// Facts that get these values in any case.
    replace: Pairs,
    /// Lists that gain these words.
    add: Pairs,
    environment: Pairs,
    passwords: Vec<String>,
    volumes: Pairs,
    /// Further services, unless a Procfile or the repository's own Dockerfile says what runs.
    processes: Pairs,
    /// Further files, each with the name of its part.
    files: Pairs,
    note: Option<String>,
    /// The reason why no working project can be made.
    refuse: Option<String>,
}

/// One way in which a rule's tests pass.
#[derive(Default)]
struct Match {
    path: String,
    it: String,
}

/// The things that rules test.
pub(super) struct Evidence<'a> {
    pub(super) repository: &'a Repository,
    pub(super) dependencies: Vec<String>,
    pub(super) sources: Vec<String>,
    pub(super) variables: Vec<String>,
}

/// Applies a table's rules in their order.
pub(super) fn apply(table: &str, evidence: &Evidence<'_>, facts: &mut Facts) -> Result<()> {
    for rule in parse(table) {
        for Match { path, it } in rule.matches(evidence, facts)? {
            facts.replace("path", &path);
            facts.replace("it", &it);
            rule.take_effect(&it, facts)?;
        }
    }
    Ok(())
}

/// Returns the names of the single facts and of the lists that any rule may set.
pub(super) fn declared_names() -> &'static (BTreeSet<String>, BTreeSet<String>) {
    static NAMES: LazyLock<(BTreeSet<String>, BTreeSet<String>)> = LazyLock::new(|| {
        let mut values = BTreeSet::new();
        let mut lists = BTreeSet::new();
        for rule in table::all_rules().flat_map(parse) {
            values.extend(rule.capture.into_iter().chain(rule.mark));
            values.extend(rule.choose.into_keys().chain(rule.set.into_keys()));
            lists.extend(rule.add.into_keys());
        }
        (values, lists)
    });
    &NAMES
}

fn parse(table: &str) -> Vec<Rule> {
    isopod_yaml::from_str(table).expect("the tables are part of the program, and tested")
}

impl Rule {
    fn matches(&self, evidence: &Evidence<'_>, facts: &Facts) -> Result<Vec<Match>> {
        if let Some(condition) = &self.condition
            && facts.render(&format!("{{{{if {condition}}}}}true{{{{end}}}}"))?.is_empty()
        {
            return Ok(Vec::new());
        }

        // Each of these tests must pass, and the last gives the matches.
        let mut matches = vec![Match::default()];
        for (test, names) in [
            (&self.uses, &evidence.dependencies),
            (&self.reads, &evidence.variables),
            (&self.file, &evidence.repository.files),
            (&self.source, &evidence.sources),
        ] {
            if let Some(name) = test.as_ref().filter(|_| !matches.is_empty()) {
                matches = captures(name, names);
            }
        }

        let content = self.content.as_deref().filter(|_| !matches.is_empty()).map(pattern);
        let exception = self.except.as_deref().map(whole);
        let mut passed = Vec::new();
        for candidate in matches {
            passed.extend(self.examine(candidate, content.as_ref(), evidence.repository, facts)?);
            passed.retain(|found| !exception.as_ref().is_some_and(|it| it.is_match(&found.it)));
            if !self.each && !passed.is_empty() {
                passed.truncate(1);
                break;
            }
        }
        Ok(passed)
    }

    /// Applies the tests of a text: `key`, `text` and `match`.
    fn examine(
        &self,
        found: Match,
        content: Option<&Regex>,
        repository: &Repository,
        facts: &Facts,
    ) -> Result<Vec<Match>> {
        let Match { path, mut it } = found;
        let text = if let Some(key) = &self.key {
            let document = repository.document(&path)?;
            let Some(value) = document.pointer(key) else { return Ok(Vec::new()) };
            it = text_of(value);
            it.clone()
        } else if let Some(template) = &self.text {
            it = facts.render(template)?;
            it.clone()
        } else if content.is_some() {
            repository.text(&path)?.unwrap_or_default()
        } else {
            String::new()
        };

        let Some(content) = content else { return Ok(vec![Match { path, it }]) };
        let to_match = |parts: regex_lite::Captures<'_>| Match {
            path: path.clone(),
            it: parts.get(1).map_or(it.as_str(), |group| group.as_str()).to_owned(),
        };
        Ok(content.captures_iter(&text).map(to_match).collect())
    }

    fn take_effect(&self, it: &str, facts: &mut Facts) -> Result<()> {
        if let Some(reason) = &self.refuse {
            bail!(facts.render(reason)?);
        }
        self.capture.iter().for_each(|name| facts.set(name, it));
        self.mark.iter().for_each(|name| facts.mark(name));
        for (name, candidates) in &self.choose {
            facts.set(name, &version::choose(it, candidates).unwrap_or_default());
        }
        render(&self.set, facts)?.iter().for_each(|(name, value)| facts.set(name, value));
        render(&self.replace, facts)?.iter().for_each(|(name, value)| facts.replace(name, value));
        for (name, words) in render(&self.add, facts)? {
            let list = facts.lists.entry(name).or_default();
            words.split_whitespace().for_each(|word| push_new(list, word));
        }

        facts.environment.extend(render(&self.environment, facts)?);
        for name in &self.passwords {
            let name = facts.render(name)?;
            push_new(&mut facts.passwords, &name);
        }
        facts.volumes.extend(render(&self.volumes, facts)?);
        facts.files.extend(render(&self.files, facts)?);
        for (name, command) in render(&self.processes, facts)? {
            facts.processes.entry(name).or_insert(command);
        }
        if let Some(note) = &self.note {
            let note = facts.render(note)?;
            push_new(&mut facts.notes, &note);
        }
        Ok(())
    }
}

/// Returns the names that fit a pattern as a whole.
fn captures(whole_name: &str, names: &[String]) -> Vec<Match> {
    let whole_name = whole(whole_name);
    let to_match = |parts: regex_lite::Captures<'_>| Match {
        path: parts[0].to_owned(),
        it: parts.get(1).map_or(&parts[0], |group| group.as_str()).to_owned(),
    };
    names.iter().filter_map(|name| whole_name.captures(name)).map(to_match).collect()
}

fn render(pairs: &Pairs, facts: &Facts) -> Result<Pairs> {
    pairs.iter().map(|(name, value)| Ok((facts.render(name)?, facts.render(value)?))).collect()
}

pub(super) fn push_new(list: &mut Vec<String>, item: &str) {
    if !list.iter().any(|known| known == item) {
        list.push(item.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A rule that no other test reaches would otherwise fail only for the user who does.
    #[test]
    fn every_pattern_and_template_of_the_tables_is_valid() {
        for rule in table::all_rules().flat_map(parse) {
            let patterns =
                [&rule.uses, &rule.reads, &rule.file, &rule.source, &rule.content, &rule.except];
            patterns.into_iter().flatten().for_each(|it| drop(pattern(it)));

            let mut facts = Facts::new();
            let words = [&rule.condition, &rule.text].into_iter().flatten();
            let words = words.flat_map(|text| text.split([' ', '(', ')', '{', '}']));
            for name in words.filter(|word| word.starts_with('.')) {
                facts.render(&format!("{{{{{name}}}}}")).unwrap();
            }
            let result = rule.take_effect("1", &mut facts);
            assert_eq!(result.is_err(), rule.refuse.is_some(), "{result:?}");
        }
    }
}

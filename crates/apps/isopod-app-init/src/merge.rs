//! Copies the settings of one compose file into the text of another.
//!
//! It does only the part of Compose's merge that is the same for every field: a mapping gains keys,
//! and a scalar is replaced. As with an edit, the result counts only if parsing it confirms that.

use std::ops::Range;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Map, Value};

use crate::edit::{Edited, find_entry, indentation, line_ending, skip_own_comments};

/// The fields with rules of their own. Compose appends to most of them, even in the form of a scalar
/// or a mapping, and drops the options of `logging` with its driver.
const SPECIAL_FIELDS: [&str; 8] = [
    "dns",
    "dns_search",
    "env_file",
    "extra_hosts",
    "label_file",
    "logging",
    "no_cache_filter",
    "tmpfs",
];
/// Compose's tags, which delete or replace a value.
const TAGS: [&str; 2] = ["!reset", "!override"];

/// The keys that lead to an entry, such as `services`, `web` and `ports`.
type KeyPath = Vec<String>;

/// Returns `base` with the settings of `other`.
pub(crate) fn merge(base: &str, other: &str) -> Result<Edited> {
    for tag in TAGS {
        ensure!(!base.contains(tag) && !other.contains(tag), "one of them has {tag}");
    }
    let mut expected: Map<String, Value> = isopod_yaml::from_str(base)?;
    let settings: Map<String, Value> = isopod_yaml::from_str(other)?;
    // Compose resolves these within each file, before it merges the files.
    ensure!(!has_extends(&expected) && !has_extends(&settings), "one of them has `extends`");
    ensure!(!settings.contains_key("include"), "it has `include`");

    let mut paths = Vec::new();
    merge_values(&mut expected, settings, &[], &mut paths)?;

    let source = split(other);
    let mut lines = split(base);
    let mut difference = Vec::new();
    for path in paths {
        let changed = copy_entry(&source, &mut lines, &path);
        let cause = || format!("{} is in flow style, or comes from an anchor", path.join("."));
        difference.extend(changed.with_context(cause)?);
    }

    let ending = line_ending(base);
    let text = String::from_iter(lines.iter().map(|line| format!("{line}{ending}")));
    let is_expected =
        isopod_yaml::from_str(&text).is_ok_and(|merged: Map<String, Value>| merged == expected);
    ensure!(is_expected, "their anchors or their layout do not allow it");
    Ok(Edited { text, difference })
}

fn has_extends(file: &Map<String, Value>) -> bool {
    let services = file.get("services").and_then(Value::as_object);
    services.is_some_and(|all| all.values().any(|service| service.get("extends").is_some()))
}

fn split(text: &str) -> Vec<String> {
    text.lines().map(str::to_owned).collect()
}

/// Merges two mappings, and adds the path of each new or replaced entry to `changed`.
fn merge_values(
    base: &mut Map<String, Value>,
    other: Map<String, Value>,
    parent: &[String],
    changed: &mut Vec<KeyPath>,
) -> Result<()> {
    let is_scalar = |value: &Value| !(value.is_array() || value.is_object() || value.is_null());

    for (key, new) in other {
        let path = [parent, std::slice::from_ref(&key)].concat();
        let is_plain = !SPECIAL_FIELDS.contains(&key.as_str());
        let new = match (base.get_mut(&key), new) {
            (Some(old), new) if *old == new => continue,
            (Some(Value::Object(old)), Value::Object(new)) if is_plain => {
                merge_values(old, new, &path, changed)?;
                continue;
            }
            (None | Some(Value::Null), new) => new,
            (Some(old), new) if is_scalar(old) && is_scalar(&new) && is_plain => new,
            (Some(_), _) => bail!("both set {}", path.join(".")),
        };
        base.insert(key, new);
        changed.push(path);
    }
    Ok(())
}

/// Copies an entry in place of the one that `lines` has, or else after its last sibling. Returns the
/// changed lines, each after `+` or `-`.
fn copy_entry(source: &[String], lines: &mut Vec<String>, path: &[String]) -> Option<Vec<String>> {
    let (key, parent) = path.split_last()?;
    let entry = find_entry(source, find_body(source, parent)?, key)?;
    let is_comment = |line: &&String| line.trim_start().starts_with('#');
    let comment_lines = source[..entry.start].iter().rev().take_while(is_comment).count();

    let body = find_body(lines, parent)?;
    let old_depth = indentation(&source[entry.start])?;
    let new_depth = lines[body.clone()].iter().find_map(|line| indentation(line))?;
    let copied = source[entry.start - comment_lines..entry.end].iter();
    let copied = Vec::from_iter(copied.map(|line| shift(line, old_depth, new_depth)));

    let end = skip_own_comments(lines, body.end, new_depth);
    let place = find_entry(lines, body, key).unwrap_or(end..end);
    let removed = lines.splice(place, copied.clone()).map(|line| format!("-{line}"));
    Some(removed.chain(copied.iter().map(|line| format!("+{line}"))).collect())
}

/// Returns the lines below the key at `path`.
fn find_body(lines: &[String], path: &[String]) -> Option<Range<usize>> {
    path.iter().try_fold(0..lines.len(), |within, key| {
        find_entry(lines, within, key).map(|entry| entry.start + 1..entry.end)
    })
}

/// Moves a line of an entry from one indentation to another.
fn shift(line: &str, old_depth: usize, new_depth: usize) -> String {
    if line.is_empty() {
        return String::new();
    }
    let spaces = line.len() - line.trim_start_matches(' ').len();
    format!("{:new_depth$}{}", "", &line[spaces.min(old_depth)..])
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: &str =
        "services:\n  web: # front\n    image: a\n    env_file: a\n    ports: [80]\nvolumes:\n";

    #[test]
    fn entries_move_with_their_comments_and_take_the_new_indentation() {
        let other = "services:\n    # Data\n    db:\n        image: b\n    web:\n        image: c\n        \
                     ports: [80]\n        init: true\nvolumes:\n    data:";
        let expected = "services:\n  web: # front\n    image: c\n    env_file: a\n    ports: [80]\n    \
                        init: true\n  # Data\n  db:\n      image: b\nvolumes:\n    data:\n";
        assert_eq!(merge(BASE, other).unwrap().text, expected);

        let windows = |text: &str| text.replace('\n', "\r\n");
        assert_eq!(merge(&windows(BASE), other).unwrap().text, windows(expected));
        assert_eq!(merge(BASE, &windows(other)).unwrap().text, expected);
    }

    #[test]
    fn a_new_entry_follows_the_commented_lines_of_the_last() {
        let base = "web:\n  dns:\n    - a\n    # - b\n";
        let merged = merge(base, "web:\n  init: true\n").unwrap();
        assert_eq!(merged.text, format!("{base}  init: true\n"));
    }

    #[test]
    fn a_merge_that_might_differ_from_that_of_compose_is_refused() {
        for (base, other, cause) in [
            (BASE, "services:\n  web:\n    ports: [81]\n", "both set services.web.ports"),
            (BASE, "services:\n  web:\n    env_file: b\n", "both set services.web.env_file"),
            (BASE, "services:\n  web:\n    image:\n", "both set services.web.image"),
            (BASE, "services:\n  web:\n    ports: !reset []\n", "!reset"),
            (BASE, "services:\n  db:\n    extends: web\n", "extends"),
            (BASE, "include: [a.yaml]\n", "include"),
            ("logging:\n  driver: a\n", "logging:\n  driver: b\n", "both set logging"),
            (BASE, "services: {web: {init: true}}\n", "flow style"),
            ("a: &a\n  b: 1\nc: *a\n", "a:\n  d: 2\n", "anchors"),
        ] {
            let error = merge(base, other).err().unwrap().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}

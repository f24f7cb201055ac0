//! Changes one field in a compose file's text, and keeps all other lines as they are.
//!
//! The place is found by indentation. The result is then parsed, and counts only if it differs by
//! exactly that field. So anchors and unusual layouts are refused, and never damaged.

use std::ops::Range;

use serde_json::Value;

/// A change to one field of a service.
pub(crate) struct Edit {
    pub(crate) service: String,
    pub(crate) field: &'static str,
    /// The new field's value, as YAML of one line. Without one, the field is removed.
    pub(crate) value: Option<String>,
    pub(crate) reason: &'static str,
}

/// A text after an edit.
pub(crate) struct Edited {
    pub(crate) text: String,
    /// The lines that have changed, each after `+` or `-`.
    pub(crate) difference: Vec<String>,
}

impl Edit {
    /// Returns `None` if the layout of `text`, which is valid YAML, does not allow the edit, or if
    /// the field to add exists.
    pub(crate) fn apply(&self, text: &str) -> Option<Edited> {
        let ending = line_ending(text);
        let mut lines = Vec::from_iter(text.split_inclusive('\n').map(str::to_owned));
        let services = find_entry(&lines, 0..lines.len(), "services")?;
        let service = find_entry(&lines, services.start + 1..services.end, &self.service)?;
        let body = service.start + 1..service.end;

        let difference = match &self.value {
            Some(value) => {
                let depth = lines[body].iter().find_map(|line| indentation(line))?;
                let line = format!("{:depth$}{}: {value}", "", self.field);
                let place = skip_own_comments(&lines, service.end, depth);
                if !lines[place - 1].ends_with('\n') {
                    lines[place - 1] += ending;
                }
                lines.insert(place, format!("{line}{ending}"));
                vec![format!("+{line}")]
            }
            None => {
                let field = find_entry(&lines, body, self.field)?;
                lines.drain(field).map(|line| format!("-{}", line.trim_end())).collect()
            }
        };

        let edited = lines.concat();
        match self.is_only_change(text, &edited) {
            Ok(true) => Some(Edited { text: edited, difference }),
            // An error means that the edit has broken the YAML, as by a duplicate key.
            Ok(false) | Err(_) => None,
        }
    }

    fn is_only_change(&self, before: &str, after: &str) -> Result<bool, isopod_yaml::Error> {
        let mut expected: Value = isopod_yaml::from_str(before)?;
        let service = expected.get_mut("services").and_then(|all| all.get_mut(&self.service));
        let Some(Value::Object(fields)) = service else { return Ok(false) };
        match &self.value {
            // The new key would hide a value that the service inherits through `<<`.
            Some(_) if fields.contains_key(self.field) => return Ok(false),
            Some(value) => fields.insert(self.field.to_owned(), isopod_yaml::from_str(value)?),
            None => fields.remove(self.field),
        };
        Ok(isopod_yaml::from_str::<Value>(after)? == expected)
    }
}

/// Adds the top-level `name` before `services`. Returns `None` if the layout does not allow that.
pub(crate) fn add_name(text: &str, name: &str) -> Option<Edited> {
    let ending = line_ending(text);
    let mut lines = Vec::from_iter(text.split_inclusive('\n').map(str::to_owned));
    let services = find_entry(&lines, 0..lines.len(), "services")?;

    let line = format!("name: {name:?}");
    lines.insert(services.start, format!("{line}{ending}"));
    let edited = lines.concat();

    let mut expected: Value = isopod_yaml::from_str(text).ok()?;
    expected.as_object_mut()?.insert("name".to_owned(), Value::from(name));
    let is_only_change = isopod_yaml::from_str::<Value>(&edited).ok()? == expected;
    is_only_change.then(|| Edited { text: edited, difference: vec![format!("+{line}")] })
}

/// Returns the lines of one entry of the block mapping that fills `within`.
pub(crate) fn find_entry(
    lines: &[String],
    within: Range<usize>,
    key: &str,
) -> Option<Range<usize>> {
    let mut content =
        within.filter_map(|index| Some((index, indentation(&lines[index])?))).peekable();
    let (_, depth) = *content.peek()?;
    let has_key = |line: &str| {
        line.split_once(':').is_some_and(|(name, _)| name.trim_matches([' ', '"', '\'']) == key)
    };
    let (start, _) = content.find(|(index, own)| *own == depth && has_key(&lines[*index]))?;

    // The items of a list may stand as far left as its key.
    let is_item = |index: usize| lines[index].trim_start().starts_with("- ");
    let inner = content.take_while(|(index, own)| *own > depth || *own == depth && is_item(*index));
    Some(start..inner.last().map_or(start, |(index, _)| index) + 1)
}

/// Returns the place for a new entry of a mapping whose keys are at `depth`, and that ends at `end`.
///
/// The comments that follow may be lines of the last entry, which the user is meant to uncomment.
pub(crate) fn skip_own_comments(lines: &[String], end: usize, depth: usize) -> usize {
    let is_own_comment = |line: &str| {
        let Some(comment) = line.trim_start().strip_prefix('#') else { return false };
        let margin = line.len() - line.trim_start().len();
        let text = comment.strip_prefix(' ').unwrap_or(comment);
        let depth_if_uncommented = margin + text.len() - text.trim_start().len();
        depth_if_uncommented >= depth
    };

    let mut place = end;
    for (index, line) in lines.iter().enumerate().skip(end) {
        if is_own_comment(line) {
            place = index + 1;
        } else if !line.trim().is_empty() {
            break;
        }
    }
    place
}

pub(crate) fn line_ending(text: &str) -> &'static str {
    if text.contains("\r\n") { "\r\n" } else { "\n" }
}

/// Returns `None` for a blank line or a comment.
pub(crate) fn indentation(line: &str) -> Option<usize> {
    let content = line.trim_start();
    (!content.is_empty() && !content.starts_with('#')).then(|| line.len() - content.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edit(text: &str, field: &'static str, value: Option<&str>) -> Option<String> {
        let edit =
            Edit { service: "web".to_owned(), field, value: value.map(str::to_owned), reason: "" };
        edit.apply(text).map(|edited| edited.text)
    }

    #[test]
    fn a_new_field_follows_the_last_in_the_files_own_style() {
        for expected in [
            "services:\n  web: # front\n    image: a\n    init: true\n\n  # Data\n  db:\n    image: b\n",
            "services:\r\n  \"web\":\r\n    image: a\r\n    init: true\r\n",
            "x-a: &a {image: a}\nservices:\n  web:\n    <<: *a\n    init: true\nvolumes:\n  web:\n",
            "services:\n  db:\n    depends_on:\n      web:\n  web:\n    command: |\n      a\n    init: true\n",
            "services:\n  web:\n    command: |\n      a\n      # part of the script\n    init: true\n",
            "services:\n  web:\n    dns:\n      - a\n\n      # Or:\n      # - b\n    init: true\n\n  # db:\n  #   image: b\n",
            "services:\n  web:\n    dns:\n      - a\n#      - b\n    init: true\n# The end\n",
        ] {
            let before =
                String::from_iter(expected.split_inclusive('\n').filter(|it| !it.contains("init")));
            assert_eq!(edit(&before, "init", Some("true")).as_deref(), Some(expected));
        }
    }

    #[test]
    fn a_removed_field_takes_only_its_own_lines() {
        let before = "services:\n  web:\n    ports:\n    - 80:80\n    # Ours\n    image: a";
        assert_eq!(
            edit(before, "ports", None).unwrap(),
            "services:\n  web:\n    # Ours\n    image: a"
        );
    }

    #[test]
    fn an_edit_that_would_change_more_is_refused() {
        for text in [
            "services:\n  web: &web\n    image: a\n  worker:\n    <<: *web\n",
            "services:\n  web: {image: a}\n",
        ] {
            assert_eq!(edit(text, "init", Some("true")), None, "{text}");
        }
    }
}

//! The differences between two versions of an object, field by field.

use std::collections::BTreeSet;

use serde_json::Value;

/// Metadata that changes with every write, or with every incarnation.
const BOOKKEEPING: [&str; 5] =
    ["managedFields", "resourceVersion", "generation", "uid", "creationTimestamp"];
pub(crate) const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

#[derive(Debug, Clone, PartialEq, Eq)]
enum Step {
    Member(String),
    Index(usize),
}

/// A field whose value differs. Null stands for an absent one.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Difference {
    path: Vec<Step>,
    pub(crate) before: Value,
    pub(crate) after: Value,
}

/// Compares two versions. Lists of different lengths or item names differ as a whole.
pub(crate) fn differences(before: &Value, after: &Value) -> Vec<Difference> {
    let mut found = Vec::new();
    compare(&mut Vec::new(), before, after, &mut found);
    found.retain(|difference| {
        !BOOKKEEPING.iter().any(|name| difference.is_below(&["metadata", name]))
    });
    found
}

fn compare(path: &mut Vec<Step>, before: &Value, after: &Value, found: &mut Vec<Difference>) {
    let names = |value: &Value| {
        value
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, _)| name.clone())
            .collect::<BTreeSet<_>>()
    };
    let steps: Vec<Step> = match (before, after) {
        _ if before == after => return,
        (Value::Object(_) | Value::Null, Value::Object(_) | Value::Null) => {
            (&names(before) | &names(after)).into_iter().map(Step::Member).collect()
        }
        (Value::Array(a), Value::Array(b))
            if a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a["name"] == b["name"]) =>
        {
            (0..a.len()).map(Step::Index).collect()
        }
        _ => Vec::new(),
    };
    if steps.is_empty() {
        found.push(Difference { path: path.clone(), before: before.clone(), after: after.clone() });
    }
    for step in steps {
        let (before, after) = (step.of(before), step.of(after));
        path.push(step);
        compare(path, before, after, found);
        path.pop();
    }
}

impl Step {
    fn of<'a>(&self, value: &'a Value) -> &'a Value {
        match self {
            Self::Member(name) => &value[name],
            Self::Index(index) => &value[index],
        }
    }
}

impl Difference {
    pub(crate) fn is_below(&self, prefix: &[&str]) -> bool {
        self.path.len() >= prefix.len()
            && prefix
                .iter()
                .zip(&self.path)
                .all(|(name, step)| matches!(step, Step::Member(own) if own == name))
    }

    /// Returns the path: `spec.containers[0].image`.
    pub(crate) fn field(&self) -> String {
        let step = |step: &Step| match step {
            Step::Member(name) => format!(".{name}"),
            Step::Index(index) => format!("[{index}]"),
        };
        self.path.iter().map(step).collect::<String>().trim_start_matches('.').to_owned()
    }

    /// Whether `current` still has the field as it is in `after`, the version that set it.
    pub(crate) fn is_intact(&self, after: &Value, current: &Value) -> bool {
        let (mut after, mut current) = (after, current);
        for step in &self.path {
            let is_item = matches!(step, Step::Index(_));
            (after, current) = (step.of(after), step.of(current));
            // The position may hold another item by now.
            if is_item && (current.is_null() || after["name"] != current["name"]) {
                return false;
            }
        }
        *current == self.after
    }

    /// Restores the earlier value. `before` is the earlier version: an object that the change
    /// added, and that is empty now, goes too.
    pub(crate) fn revert(&self, before: &Value, object: &mut Value) {
        restore(&self.path, before, object);
    }
}

fn restore(path: &[Step], before: &Value, object: &mut Value) {
    match (path, &mut *object) {
        ([], _) => *object = before.clone(),
        ([Step::Index(index), rest @ ..], Value::Array(items)) if *index < items.len() => {
            restore(rest, &before[index], &mut items[*index]);
        }
        ([Step::Member(name), rest @ ..], Value::Object(_) | Value::Null) => {
            restore(rest, &before[name], &mut object[name]);
            let is_empty = object[name].is_null()
                || object[name].as_object().is_some_and(|members| members.is_empty());
            if is_empty && before.get(name).is_none() {
                object.as_object_mut().map(|members| members.remove(name));
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn reverting_every_difference_restores_the_earlier_version() {
        let versions = [
            json!({"a": 1}),
            json!({"a": 2, "b": {"c": {"d": 1}, "e": {}}}),
            json!({"b": {"e": 1}, "list": [{"name": "x", "v": 1}]}),
            json!({"list": [{"name": "x", "v": 2}]}),
            json!({"a": {"b": 1}, "list": [{"name": "y"}, {"name": "x"}]}),
        ];
        for (before, after) in versions.iter().flat_map(|a| versions.iter().map(move |b| (a, b))) {
            let mut object = after.clone();
            differences(before, after)
                .iter()
                .for_each(|difference| difference.revert(before, &mut object));
            assert_eq!(&object, before, "from {after}");
        }
    }

    #[test]
    fn another_item_at_the_same_position_is_not_intact() {
        let version = |name, value| json!({"list": [{"name": name, "v": value}]});
        let found = differences(&version("x", 1), &version("x", 2));
        assert_eq!(found[0].field(), "list[0].v");
        let intact = |current| found[0].is_intact(&version("x", 2), &current);
        assert_eq!(
            [version("x", 2), version("x", 3), version("y", 2)].map(intact),
            [true, false, false]
        );
    }
}

//! The mark ` (default)` after the name of a class.

use std::cmp::Reverse;

use isopod_kube_schema::Object;
use serde_json::Value;

/// Marks the default StorageClass in `table`, which has a row for each of `classes`.
///
/// A new claim gets the newest of the classes that are annotated as the default. That depends on
/// all classes, so the Table of a single class has no mark.
pub fn mark_default_storage_class(table: &mut Value, classes: &[Value]) {
    let defaults = classes.iter().enumerate().filter(|(_, class)| {
        is_default(class, "storageclass") || is_default(class, "storageclass.beta")
    });
    let newest = defaults.min_by_key(|&(_, class)| {
        (Reverse(class["metadata"]["creationTimestamp"].text()), name(class))
    });
    if let Some((index, class)) = newest
        && let Some(cell) = table.pointer_mut(&format!("/rows/{index}/cells/0"))
    {
        *cell = format!("{} (default)", name(class)).into();
    }
}

pub(super) fn ingress_class_name(class: &Value, _: i64) -> String {
    let mark = if is_default(class, "ingressclass") { " (default)" } else { "" };
    format!("{}{mark}", name(class))
}

fn name(class: &Value) -> &str {
    class["metadata"]["name"].text()
}

fn is_default(class: &Value, prefix: &str) -> bool {
    class["metadata"]["annotations"][format!("{prefix}.kubernetes.io/is-default-class")] == "true"
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_newest_default_is_marked_and_the_name_breaks_a_tie() {
        let classes =
            [("a", 2025, "true"), ("b", 2026, "true"), ("c", 2026, "true"), ("d", 2027, "")];
        let classes = classes.map(|(name, year, is_default)| {
            json!({"metadata": {"name": name, "creationTimestamp": format!("{year}-01-01T00:00:00Z"),
                "annotations": {"storageclass.kubernetes.io/is-default-class": is_default}}})
        });
        let table = |names: [&str; 4]| json!({"rows": names.map(|name| json!({"cells": [name]}))});

        let mut marked = table(["a", "b", "c", "d"]);
        mark_default_storage_class(&mut marked, &classes);
        assert_eq!(marked, table(["a", "b (default)", "c", "d"]));
    }
}

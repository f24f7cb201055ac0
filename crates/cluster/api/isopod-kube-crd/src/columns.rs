//! The printer columns and selectable fields of a custom resource.

use isopod_kube_kinds::age;
use isopod_kube_kinds::json_path::{Path, display};
use serde_json::{Value, json};

use crate::{Version, field, items, text};

impl Version {
    /// Returns a Table's `columnDefinitions`.
    pub fn columns(&self) -> Value {
        let name = json!({"name": "Name", "type": "string", "format": "name"});
        let describe = |column: &Value| {
            json!({"name": column["name"], "type": column["type"], "format": text(&column["format"]),
                "description": text(&column["description"]), "priority": column["priority"].as_i64().unwrap_or(0)})
        };
        [&name].into_iter().chain(self.printer_columns()).map(describe).collect()
    }

    /// Returns an object's row, with one cell for each of [`Self::columns`].
    pub fn cells(&self, object: &Value, now_seconds: i64) -> Vec<Value> {
        let cell = |column: &Value| {
            let path = Path::parse(text(&column["jsonPath"])).ok()?;
            let value = path.select(object).first().copied().filter(|value| !value.is_null())?;
            Some(match text(&column["type"]) {
                "string" => display(value).into(),
                "integer" => value.as_i64().or(value.as_f64().map(|number| number as i64))?.into(),
                "number" => value.as_number()?.clone().into(),
                "boolean" => value.as_bool()?.into(),
                _ => Value::from(age(value, now_seconds)),
            })
        };
        let cells = self.printer_columns().iter().map(|column| cell(column).unwrap_or_default());
        [object["metadata"]["name"].clone()].into_iter().chain(cells).collect()
    }

    fn printer_columns(&self) -> &[Value] {
        static AGE: std::sync::LazyLock<Value> = std::sync::LazyLock::new(
            || json!({"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"}),
        );
        match items(&self.spec()["additionalPrinterColumns"]) {
            [] => std::slice::from_ref(&*AGE),
            columns => columns,
        }
    }

    /// Returns the fields that a field selector may name, besides the name and the namespace.
    pub fn selectable_names(&self) -> impl Iterator<Item = &str> {
        items(&self.spec()["selectableFields"])
            .iter()
            .map(|entry| text(&entry["jsonPath"]).trim_start_matches('.'))
    }

    /// Returns the selectable fields of an object, with their values.
    pub fn selectable_fields(&self, object: &Value) -> Vec<(String, String)> {
        let value = |name| match field(object, name) {
            Value::Null => String::new(),
            value => display(value),
        };
        self.selectable_names().map(|name| (name.to_owned(), value(name))).collect()
    }
}

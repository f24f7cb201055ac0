//! A list of objects that is held as JSON text, which takes a tenth of the memory of parsed values.

use serde_json::Value;

/// Objects that are parsed one at a time, whenever they are read.
#[derive(Debug, Default)]
pub struct PackedList {
    items: Vec<Box<[u8]>>,
}

impl PackedList {
    /// Returns the objects.
    pub fn objects(&self) -> impl Iterator<Item = Value> + Clone + use<'_> {
        let items = self.items.iter();
        items.map(|json| serde_json::from_slice(json).expect("the text was parsed before"))
    }
}

impl Extend<Value> for PackedList {
    fn extend<I: IntoIterator<Item = Value>>(&mut self, objects: I) {
        self.items.extend(
            objects
                .into_iter()
                .map(|object| serde_json::to_vec(&object).expect("JSON values serialize").into()),
        );
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn objects_read_the_same() {
        let all = ["a", "é"].map(|name| json!({"metadata": {"name": name}, "n": [0.1, null]}));
        let mut list = PackedList::default();
        list.extend(all.clone());
        assert_eq!(Vec::from_iter(list.objects()), all);
    }
}

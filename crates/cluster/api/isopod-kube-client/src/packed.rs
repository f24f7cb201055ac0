//! A list of objects that is held as JSON text, which takes a tenth of the memory of parsed values.

use serde_json::Value;

use crate::Object;

/// Objects that are parsed one at a time, whenever they are read.
#[derive(Debug, Default)]
pub struct PackedList {
    /// The time of creation in seconds, and the text.
    items: Vec<(Option<i64>, Box<[u8]>)>,
}

impl PackedList {
    /// Orders the objects by their creation, the oldest first.
    pub fn sort_by_age(&mut self) {
        self.items.sort_by_key(|(created, _)| *created);
    }

    /// Returns the objects.
    pub fn objects(&self) -> impl Iterator<Item = Value> + Clone + use<'_> {
        let items = self.items.iter();
        items.map(|(_, json)| serde_json::from_slice(json).expect("the text was parsed before"))
    }
}

impl Extend<Value> for PackedList {
    fn extend<I: IntoIterator<Item = Value>>(&mut self, objects: I) {
        self.items.extend(objects.into_iter().map(|object| {
            let json = serde_json::to_vec(&object).expect("JSON values serialize");
            (object["metadata"]["creationTimestamp"].seconds(), json.into())
        }));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn objects_read_the_same_and_keep_their_order_within_a_second() {
        let object = |name, second| {
            let time = format!("2026-01-01T00:00:0{second}Z");
            json!({"metadata": {"name": name, "creationTimestamp": time}, "n": [0.1, null]})
        };
        let all = [object("a", 2), object("é", 1), object("c", 2)];
        let mut list = PackedList::default();
        list.extend(all.clone());
        assert_eq!(Vec::from_iter(list.objects()), all);
        list.sort_by_age();
        assert_eq!(Vec::from_iter(list.objects()), [1, 0, 2].map(|index| all[index].clone()));
    }
}

//! The stage that each joined agent has stored, as it reports it.

use std::collections::BTreeSet;

use isopod_kube_apiserver::{NODE_EPOCHS, NODE_PASSWORDS};
use isopod_kube_storage::{Key, Storage, StorageError, Write};
use serde_json::json;

use crate::token_records::WRITER;

const REPORTS: &str = "isopod-node-trust";

/// Returns the names that have joined as nodes, unless their Node has been deleted since.
pub fn joined(storage: &Storage) -> BTreeSet<String> {
    let has = |collection, name: &str| storage.get(&Key::new(collection, "", name)).is_some();
    let passwords = storage.all(NODE_PASSWORDS, "");
    let names = passwords.iter().map(|record| record.name().to_owned());
    names.filter(|name| has("nodes", name) || !has(NODE_EPOCHS, name)).collect()
}

/// Returns the ID of an agent's [`super::Trust`]. One from before rotations reports none.
pub fn reported(storage: &Storage, name: &str) -> Option<String> {
    let record = storage.get(&Key::new(REPORTS, "", name))?;
    record.value()["id"].as_str().map(str::to_owned)
}

pub(crate) async fn report(storage: &Storage, name: &str, id: &str) -> Result<(), StorageError> {
    let key = Key::new(REPORTS, "", name);
    let stored = storage.get(&key);
    if stored.as_ref().is_some_and(|stored| stored.value()["id"] == id) {
        return Ok(());
    }
    let write = Write::new(&key, stored.map_or(0, |stored| stored.revision), WRITER);
    storage.put(write, &json!({"metadata": {"name": name}, "version": 1, "id": id})).await.map(drop)
}

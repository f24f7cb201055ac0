//! The cache against a model, and what survives a restart.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use isopod_kube_storage::{Embedded, EncryptionKey, Key, Range, Storage, StorageError, Write};
use isopod_testkit::temp_dir;
use serde_json::{Value, json};

async fn open(directory: &Path, key: u8) -> Result<Storage, StorageError> {
    // A dropped storage releases the directory once its task has been cancelled.
    for _ in 0..600 {
        match Embedded::open(directory).await {
            Ok(backend) => {
                return Storage::open(Box::new(backend), vec![EncryptionKey::new(&[key; 32])])
                    .await;
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
    Err(StorageError::Unavailable("the directory stays locked".into()))
}

fn object(data: impl Into<Value>) -> Value {
    json!({"apiVersion": "v1", "kind": "Thing", "metadata": {}, "data": data.into()})
}

#[tokio::test]
async fn every_past_revision_lists_and_watches_as_it_was_even_after_a_restart() -> Result<()> {
    let directory = temp_dir("cache")?;
    let mut storage = open(directory.path(), 1).await?;
    let start = storage.revision();
    let mut model = BTreeMap::new();
    let mut snapshots = Vec::new();
    let mut seed = 7u32;
    for step in 0..300 {
        seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        let key = Key::new(
            "things",
            ["a", "a-b", "b"][(seed >> 8) as usize % 3],
            ["x", "y", "z"][(seed >> 16) as usize % 3],
        );
        let write = Write::new(&key, model.get(&key.path).copied().unwrap_or(0), "tester");
        if write.expected > 0 && seed >> 30 == 0 {
            storage.delete(write).await?;
            model.remove(&key.path);
        } else {
            model.insert(key.path.clone(), storage.put(write, &object(step)).await?.revision);
        }
        snapshots.push((storage.revision(), model.clone()));
    }
    drop(storage);
    storage = open(directory.path(), 1).await?;
    for (revision, model) in &snapshots {
        for (namespace, prefix, after) in
            [("", "", ""), ("a", "a/", ""), ("", "", "a/y"), ("b", "b/", "b/x"), ("a", "a/", "b/x")]
        {
            let range = Range { collection: "things", namespace, after, revision: Some(*revision) };
            let page = storage.list(range)?;
            let listed: Vec<_> =
                page.objects.iter().map(|object| (object.path(), object.revision)).collect();
            let all = model.iter().map(|(path, revision)| (path.as_str(), *revision));
            assert_eq!(
                listed,
                all.filter(|(path, _)| path.starts_with(prefix) && *path > after)
                    .collect::<Vec<_>>()
            );

            for limit in [1, 2, 5] {
                let (first, remaining) = storage.list_first(range, limit)?;
                let first = first.objects.iter().map(|object| (object.path(), object.revision));
                assert_eq!(Vec::from_iter(first), listed[..limit.min(listed.len())]);
                assert_eq!(remaining, listed.len().saturating_sub(limit));
            }
        }
    }
    let mut watch = storage.watch("things", start);
    let mut seen = Vec::new();
    while seen.len() < snapshots.len() {
        seen.extend(watch.next().await?.iter().map(|event| event.object.revision));
    }
    assert_eq!(seen, snapshots.iter().map(|(revision, _)| *revision).collect::<Vec<_>>());

    storage.compact(seen[100]).await?;
    assert_eq!(storage.watch("things", seen[99]).poll().err(), Some(StorageError::Compacted));
    assert_eq!(storage.watch("things", seen[100]).poll()?[0].object.revision, seen[101]);
    // A list also expires in a collection that has not changed.
    for collection in ["things", "others"] {
        let list = |revision| storage.list(Range { collection, revision, ..Range::default() });
        assert_eq!(list(Some(seen[99])).err(), Some(StorageError::Compacted));
        assert!(list(Some(seen[100])).is_ok());
    }
    Ok(())
}

#[tokio::test]
async fn history_names_the_author_of_every_change_and_needs_the_right_key() -> Result<()> {
    let directory = temp_dir("history")?;
    let storage = open(directory.path(), 1).await?;
    let key = Key::new("secrets", "a", "s");
    let created = storage.put(Write::new(&key, 0, "ann"), &object("one")).await?;
    storage.delete(Write::new(&key, created.revision, "bob")).await?;
    storage.put(Write::new(&key, 0, "cy"), &object("two")).await?;
    let history = storage.history(&key, 10).await?;
    let changes: Vec<_> = history
        .versions
        .iter()
        .map(|version| (version.user.as_str(), version.object.clone()))
        .collect();
    assert_eq!(changes, [("cy", Some(object("two"))), ("bob", None), ("ann", Some(object("one")))]);
    assert!(history.starts_at_creation);
    drop(storage);
    assert!(matches!(open(directory.path(), 2).await, Err(StorageError::Unreadable { .. })));
    Ok(())
}

//! Two servers on one store, while the key of Secrets changes.

use anyhow::Result;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use isopod_kube_storage::{
    Backend, Batch, Embedded, EncryptionKey, Entry, Key, KeyRotation, KeyStage, Revision, Storage,
    StorageError, Transaction, Write,
};
use isopod_testkit::temp_dir;
use serde_json::json;
use tokio::sync::watch;

type Reply<'a, T> = BoxFuture<'a, Result<T, StorageError>>;

/// A store whose commits wait until the gate is open.
struct Gated {
    store: Embedded,
    is_open: watch::Receiver<bool>,
}

impl Backend for Gated {
    fn revision(&self) -> Reply<'_, Revision> {
        self.store.revision()
    }

    fn get(&self, key: Bytes, revision: Revision) -> Reply<'_, Option<Entry>> {
        self.store.get(key, revision)
    }

    fn range(&self, prefix: Bytes, revision: Revision) -> Reply<'_, Vec<Entry>> {
        self.store.range(prefix, revision)
    }

    fn commit(&self, transaction: Transaction) -> Reply<'_, Revision> {
        Box::pin(async move {
            self.is_open.clone().wait_for(|is_open| *is_open).await.ok();
            self.store.commit(transaction).await
        })
    }

    fn watch(
        &self,
        revision: Revision,
    ) -> Reply<'_, BoxStream<'static, Result<Batch, StorageError>>> {
        self.store.watch(revision)
    }

    fn compact(&self, revision: Revision) -> Reply<'_, ()> {
        self.store.compact(revision)
    }
}

#[tokio::test]
async fn a_write_that_outlasts_the_rotation_gets_the_new_key() -> Result<()> {
    let directory = temp_dir("keys")?;
    let store = Embedded::open(directory.path()).await?;
    let [old, new] = [1, 2].map(|byte| EncryptionKey::new(&[byte; 32]));
    let both = vec![old.clone(), new.clone()];
    let (gate, is_open) = watch::channel(false);
    let slow =
        Storage::open(Box::new(Gated { store: store.clone(), is_open }), both.clone()).await?;
    let rotating = Storage::open(Box::new(store.clone()), both).await?;
    let lacking = Storage::open(Box::new(store.clone()), vec![old]).await?;

    let key = Key::new("secrets", "a", "s");
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}});
    let rotate = async {
        let active = new.id().to_owned();
        let rotation = KeyRotation { stage: KeyStage::ReencryptActive, active, next: None };
        rotating.set_key_rotation(&rotation, 0, "me").await?;
        // A server that has missed the key writes nothing that the others cannot read.
        let refused = lacking.put(Write::new(&key, 0, "me"), &secret).await;
        assert!(refused.is_err_and(|error| error.to_string().contains("lacks the key")));
        assert_eq!(rotating.reencrypt(10).await?, 0);
        gate.send_replace(true);
        Ok(())
    };
    tokio::try_join!(biased; slow.put(Write::new(&key, 0, "me"), &secret), rotate)?;

    let conflict = slow.put(Write::new(&key, 0, "me"), &secret).await;
    assert_eq!(conflict.err(), Some(StorageError::Conflict));
    assert!(Storage::open(Box::new(store), vec![new]).await?.get(&key).is_some());
    Ok(())
}

/// A copy of the store from just before the rotation's compaction still has the old revisions.
#[tokio::test]
async fn a_start_needs_no_key_of_earlier_revisions() -> Result<()> {
    let directory = temp_dir("keys")?;
    let store = Embedded::open(directory.path()).await?;
    let [old, new] = [1, 2].map(|byte| EncryptionKey::new(&[byte; 32]));
    let rotating = Storage::open(Box::new(store.clone()), vec![old, new.clone()]).await?;

    let key = Key::new("secrets", "a", "s");
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}});
    let written = rotating.put(Write::new(&key, 0, "me"), &secret).await?;
    let active = new.id().to_owned();
    let rotation = KeyRotation { stage: KeyStage::ReencryptActive, active, next: None };
    rotating.set_key_rotation(&rotation, 0, "me").await?;
    assert_eq!(rotating.reencrypt(10).await?, 1);
    // The replay now begins at a revision that has the Secret under the old key.
    rotating.compact(written.revision).await?;

    assert!(Storage::open(Box::new(store), vec![new]).await?.get(&key).is_some());
    Ok(())
}

//! The file format, and a round trip through a real store.

use std::fs;

use isopod_kube_operations::rotation::key_file;
use isopod_kube_operations::snapshot::format::{self, Content, FormatError, Header};
use isopod_kube_operations::snapshot::{self, Error, Restore, Snapshots};
use isopod_kube_storage::{Embedded, Key, Storage, Write};
use isopod_kube_types::core::Secret;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Bytes, Json};
use serde_json::json;

type Result = std::result::Result<(), Box<dyn std::error::Error>>;

const TOKEN: &str = "K10abcdef::server:hunter2";

fn sample() -> (Header, Content) {
    let header = Header {
        created: "2026-01-02T03:04:05Z".into(),
        server: "a".into(),
        version: "0.1.0".into(),
        revision: 7,
        objects: 1,
        salt: "salt".into(),
    };
    let files = vec![("pki/ca.key".into(), "private".into())];
    (header, Content { files, keys: vec![("/k".into(), "value".into())] })
}

#[test]
fn version_1_stays_readable() -> Result {
    let stored = include_bytes!("version-1.snapshot");
    assert_eq!(format::read(&mut &stored[..], TOKEN)?, sample());
    assert_eq!(format::read(&mut &stored[..], "hunter2\n")?, sample());
    assert!(!stored.windows(7).any(|window| window == b"private"));
    Ok(())
}

#[test]
fn damage_is_refused() -> Result {
    let ((header, mut content), mut whole) = (sample(), Vec::new());
    content.keys.extend(["/a", "/b"].map(|key| (key.into(), vec![7; 1 << 20].into())));
    format::write(&mut whole, &header, &content, TOKEN)?;
    assert!(format::read(&mut &whole[..], TOKEN)?.1 == content);

    let failure = |bytes: &[u8], token| format::read(&mut &bytes[..], token).err();
    let changed = |index: usize, byte: u8| [&whole[..index], &[byte], &whole[index + 1..]].concat();
    assert!(matches!(failure(&whole, "other"), Some(FormatError::WrongToken)));
    assert!(matches!(failure(b"", TOKEN), Some(FormatError::Foreign)));
    assert!(matches!(failure(&changed(8, 2), TOKEN), Some(FormatError::Newer)));
    assert!(matches!(failure(&changed(9, 0xff), TOKEN), Some(FormatError::Damaged)));
    assert!(matches!(failure(&[&whole[..], b"x"].concat(), TOKEN), Some(FormatError::Damaged)));
    // The year in the header, and a byte of the last frame with data.
    assert!(failure(&changed(28, b'7'), TOKEN).is_some());
    assert!(failure(&changed(whole.len() - 35, !whole[whole.len() - 35]), TOKEN).is_some());
    // The final frame has 29 bytes, so this cut is between two frames.
    assert!(matches!(failure(&whole[..whole.len() - 29], TOKEN), Some(FormatError::Damaged)));
    Ok(())
}

#[tokio::test]
async fn a_restore_brings_back_objects_and_keys_at_higher_revisions() -> Result {
    let root = isopod_testkit::temp_dir("restore")?;
    let old = root.path().join("old");
    let new = root.path().join("new");
    let storage =
        Storage::open(Box::new(Embedded::open(&old.join("store")).await?), Vec::new()).await?;
    fs::write(old.join("token"), TOKEN)?;
    let put = async |name: &str| {
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}});
        storage.put(Write::new(&Key::new("configmaps", "default", name), 0, "me"), &object).await
    };
    put("before").await?;
    for name in ["isopod-accounts", "isopod-tokens"] {
        let object = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}});
        storage
            .put(Write::new(&Key::new("secrets", "kube-system", name), 0, "me"), &object)
            .await?;
    }
    let snapshots =
        Snapshots::new(old.join("snapshots"), old.clone(), "a".into(), &["token", "absent"]);
    let saved = snapshots.save(storage.backend(), "test").await?;
    let newest = put("after").await?.revision;

    assert!(matches!(Restore::prepare(&saved.path, TOKEN, &old), Err(Error::Running(_))));
    assert_eq!(Restore::prepare(&saved.path, TOKEN, &new)?.commit()?, None);
    assert_eq!(fs::read_to_string(new.join("token"))?, TOKEN);
    let restored =
        Storage::open(Box::new(Embedded::open(&new.join("store")).await?), Vec::new()).await?;
    let objects = restored.all("configmaps", "");
    assert_eq!(Vec::from_iter(objects.iter().map(|object| object.name())), ["before"]);
    assert!(objects[0].revision > newest);
    // A token may have been revoked since the snapshot.
    let secrets = restored.all("secrets", "");
    assert_eq!(Vec::from_iter(secrets.iter().map(|object| object.name())), ["isopod-accounts"]);
    assert!(restored.watch("configmaps", newest).poll().is_err());
    Ok(())
}

#[tokio::test]
async fn a_restored_record_of_replicated_volumes_waits_for_its_members() -> Result {
    const KEY: [u8; 32] = [7; 32];
    let root = isopod_testkit::temp_dir("replicas")?;
    let (old, new) = (root.path().join("old"), root.path().join("new"));
    let open = async |server: &std::path::Path| {
        let store = Box::new(Embedded::open(&server.join("store")).await?);
        Storage::open(store, key_file::ciphers(&[KEY])).await
    };
    let storage = open(&old).await?;
    fs::create_dir(old.join("cred"))?;
    fs::write(old.join(key_file::PATH), KEY)?;
    fs::write(old.join("token"), TOKEN)?;

    let record = json!({"version": 1, "namespace": "shop", "name": "", "port": 7700, "secret": "s",
        "roles": {"epoch": 3, "primary": {"node": "a", "seat": 0},
            "standby": {"node": "b", "seat": 0}, "state": "Current", "handover": null},
        "sizeBytes": 1, "desiredBytes": 1, "isFormatted": true, "isDeleted": false, "volumes": {},
        "reports": {}});
    let name = isopod_base::Digest::sha256(b"shop/").short().to_owned();
    let secret = Secret {
        metadata: ObjectMeta::named("isopod-replicas", &name),
        r#type: "isopod.io/replica-group".into(),
        data: [("record", Bytes(record.to_string().into_bytes()))].into(),
        ..Secret::default()
    }
    .to_json();
    storage
        .put(Write::new(&Key::new("secrets", "isopod-replicas", &name), 0, "me"), &secret)
        .await?;

    let files = &["token", key_file::PATH];
    let snapshots = Snapshots::new(old.join("snapshots"), old.clone(), "a".into(), files);
    let saved = snapshots.save(storage.backend(), "test").await?;
    Restore::prepare(&saved.path, TOKEN, &new)?.commit()?;

    let secret = Secret::from_json(&open(&new).await?.all("secrets", "")[0].parse())?;
    let Bytes(text) = secret.data.get("record").ok_or("the Secret has no record")?;
    let record: serde_json::Value = serde_json::from_slice(text)?;
    assert_eq!(record["roles"]["unconfirmed"], json!(["a", "b"]));
    Ok(())
}

#[test]
fn pruning_keeps_the_newest_and_the_snapshots_of_others() -> Result {
    let root = isopod_testkit::temp_dir("prune")?;
    for name in ["cron-a-1", "cron-a-2", "cron-a-3", "cron-a-b-1", "manual-a-1"] {
        fs::write(root.path().join(name), include_bytes!("version-1.snapshot"))?;
    }
    fs::write(root.path().join("cron-a-0"), "not a snapshot")?;
    Snapshots::new(root.path().into(), root.path().into(), "a".into(), &[]).prune("cron", 2)?;
    let names = Vec::from_iter(snapshot::list(root.path())?.into_iter().map(|it| it.name));
    assert_eq!(names, ["cron-a-2", "cron-a-3", "cron-a-b-1", "manual-a-1"]);
    assert!(root.path().join("cron-a-0").exists());
    assert!(matches!(snapshot::delete(root.path(), "../x"), Err(Error::Name(_))));
    Ok(())
}

#[test]
fn snapshots_from_the_future_displace_none() {
    let summary = |(name, year): (&str, u32)| snapshot::Summary {
        name: name.into(),
        path: name.into(),
        size_bytes: 1,
        created: format!("{year}-01-01T00:00:00Z"),
        server: "a".into(),
        objects: 1,
    };
    let all = [("cron-a-1", 2001), ("cron-a-2", 2002), ("cron-a-3", 2200)].map(summary);
    let surplus = snapshot::surplus(&all, "cron", "a", 1);
    assert_eq!(Vec::from_iter(surplus.iter().map(|it| &it.name)), ["cron-a-1"]);
    assert!(snapshot::surplus(&all, "cron", "a", 0).is_empty());
}

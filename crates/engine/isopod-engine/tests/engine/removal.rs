//! The objects that pruning and an engine's start delete, and those that they keep.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use isopod_engine::{
    CommitContainer, CreateVolume, Engine, Filters, Mount, MountKind, OpenOptions, RemoveContainer,
};

use crate::bench::{Bench, config, skip_unless_possible};

fn filters(pairs: &[(&str, &str)]) -> Filters {
    pairs.iter().map(|&(key, value)| (key.to_owned(), vec![value.to_owned()])).collect()
}

/// Creates a volume with a file of four bytes, and returns its name.
async fn volume(engine: &Engine, name: &str, label: &str) -> String {
    let labels = BTreeMap::from([(label.to_owned(), String::new())]);
    let request = CreateVolume { name: name.into(), labels, ..CreateVolume::default() };
    let volume = engine.volumes.create_volume(request).await.unwrap();
    fs::write(volume.mountpoint.join("rows"), "rows").unwrap();
    volume.name
}

/// Opens an engine again. The background jobs of the dropped one may hold its locks a little longer.
async fn reopen(root: &Path) -> Arc<Engine> {
    for _ in 0..2400 {
        if let Ok(engine) = Engine::open(config(root), OpenOptions::default()).await {
            return engine;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Engine::open(config(root), OpenOptions::default()).await.unwrap()
}

async fn existing(engine: &Engine, images: &[&'static str]) -> Vec<&'static str> {
    let mut found = Vec::new();
    for &name in images {
        found.extend(engine.images.inspect(name, None).await.is_ok().then_some(name));
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pruning_takes_only_the_unused_volumes_that_the_filters_select() {
    skip_unless_possible!("pruning_takes_only_the_unused_volumes_that_the_filters_select");
    let bench = Bench::new().await;
    let engine = &bench.engine;
    let anonymous = volume(engine, "", "scratch").await;
    for (name, label) in [("cache", "scratch"), ("data", "keep"), ("used", "scratch")] {
        volume(engine, name, label).await;
    }
    bench.create(&["true"], |it| it.host.binds.push("used:/v".into())).await;

    for (pairs, removed) in [
        (&[("label", "keep")][..], &[][..]),
        (&[("all", "false")], &[anonymous.as_str()]),
        (&[("all", "true"), ("label!", "keep")], &["cache"]),
        (&[("all", "true")], &["data"]),
    ] {
        let pruned = engine.prune_volumes(&filters(pairs)).await.unwrap();
        assert_eq!(pruned.removed, removed, "{pairs:?}");
        assert_eq!(pruned.reclaimed_bytes, 4 * removed.len() as u64, "{pairs:?}");
    }

    let volumes = bench.dir.path().join("data/volumes");
    assert!(volumes.join("used/_data/rows").exists());
    assert!(!volumes.join("data").exists());
    assert_eq!(fs::read_dir(volumes.join(".removed")).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn force_excuses_only_a_missing_volume() {
    skip_unless_possible!("force_excuses_only_a_missing_volume");
    let bench = Bench::new().await;
    let engine = &bench.engine;
    volume(engine, "data", "keep").await;
    let user = bench.create(&["true"], |it| it.host.binds.push("data:/v".into())).await;

    assert!(engine.remove_volume("absent", false).await.is_err());
    assert!(engine.remove_volume("absent", true).await.is_ok());
    assert!(engine.remove_volume("data", true).await.is_err());

    engine.containers.remove_container(&user, RemoveContainer::default()).await.unwrap();
    engine.remove_volume("data", true).await.unwrap();
    assert!(!bench.dir.path().join("data/volumes/data").exists());
    bench.assert_nothing_left();
    assert!(engine.images.store().snapshots().stat(&user).unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pruning_keeps_the_images_and_tags_that_containers_name() {
    skip_unless_possible!("pruning_keeps_the_images_and_tags_that_containers_name");
    let bench = Bench::new().await;
    let engine = &bench.engine;
    let container = bench.create(&["true"], |_| {}).await;
    for name in ["by-id", "mounted", "labelled", "unused"] {
        let changes = vec![format!("LABEL name={name}")];
        let commit = CommitContainer { reference: name.into(), changes, ..<_>::default() };
        engine.files.commit_container(&container, commit).await.unwrap();
    }
    for (name, tag) in [("box", "box:2"), ("by-id", "by-id:2"), ("mounted", "mounted:x")] {
        engine.images.tag_image(name, tag).await.unwrap();
    }

    let id = engine.images.inspect("by-id", None).await.unwrap().summary.id;
    bench.create(&["true"], |it| it.config.image = id.clone()).await;
    let mount = Mount {
        kind: MountKind::Image,
        source: "mounted".into(),
        target: "/m".into(),
        ..Mount::default()
    };
    bench.create(&["true"], |it| it.host.mounts.push(mount)).await;

    let all = ["box", "box:2", "by-id", "by-id:2", "mounted", "mounted:x", "labelled", "unused"];
    engine.prune_images(&Filters::default()).await.unwrap();
    assert_eq!(existing(engine, &all).await, all);

    let labelled = filters(&[("dangling", "false"), ("label", "name=labelled")]);
    engine.prune_images(&labelled).await.unwrap();
    let rest = ["box", "box:2", "by-id", "by-id:2", "mounted", "mounted:x", "unused"];
    assert_eq!(existing(engine, &all).await, rest);

    engine.prune_images(&filters(&[("dangling", "false")])).await.unwrap();
    assert_eq!(existing(engine, &all).await, ["box", "by-id", "mounted"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_clears_what_a_crash_left_and_nothing_else() {
    skip_unless_possible!("a_start_clears_what_a_crash_left_and_nothing_else");
    let bench = Bench::new().await;
    let container = bench.create(&["true"], |_| {}).await;
    for name in ["moved", "whole", "empty"] {
        volume(&bench.engine, name, "keep").await;
    }
    let orphan = "0".repeat(64);
    let store = bench.engine.images.store();
    let image = store.list().unwrap().remove(0);
    store.prepare(&orphan, &image).unwrap();
    let dir = bench.dir.clone();
    bench.engine.shutdown().await;
    drop(bench);

    let root = dir.path();
    let volumes = root.join("data/volumes");
    fs::remove_file(volumes.join("empty/_data/rows")).unwrap();
    fs::create_dir_all(volumes.join(".removed")).unwrap();
    fs::rename(volumes.join("moved"), volumes.join(".removed/moved")).unwrap();

    let not_hexadecimal = "g".repeat(64);
    let cases = [
        ("data/volumes/.removed/gone/_data/x".to_owned(), false),
        ("data/volumes/.new/whole/_data/x".to_owned(), false),
        ("data/volumes/unrecorded/_data".to_owned(), false),
        ("data/volumes/by-hand/_data/x".to_owned(), true),
        ("data/volumes/empty/_data".to_owned(), true),
        (format!("data/containers/{orphan}"), false),
        (format!("exec/containers/{orphan}"), false),
        (format!("data/containers/{container}/x"), true),
        (format!("data/containers/{not_hexadecimal}"), true),
        ("data/containers/abc".to_owned(), true),
        ("exec/containers/abc".to_owned(), true),
    ];
    for (path, _) in &cases {
        fs::create_dir_all(root.join(path)).unwrap();
    }

    let engine = reopen(root).await;
    for (path, is_kept) in &cases {
        assert_eq!(root.join(path).exists(), *is_kept, "{path}");
    }
    for name in ["moved", "whole"] {
        assert_eq!(fs::read(volumes.join(name).join("_data/rows")).unwrap(), b"rows");
    }
    let snapshots = engine.images.store().snapshots();
    assert!(snapshots.stat(&container).unwrap().is_some());
    assert!(snapshots.stat(&orphan).unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_container_that_removes_itself_takes_its_anonymous_volume() {
    skip_unless_possible!("a_container_that_removes_itself_takes_its_anonymous_volume");
    let bench = Bench::new().await;
    let engine = &bench.engine;
    let change = |request: &mut isopod_engine::CreateContainer| {
        request.host.auto_remove = true;
        request.host.binds = vec!["/anonymous".into(), "named:/named".into()];
    };
    let id = bench.create(&["true"], change).await;

    let wait =
        engine.tasks.wait_container(&id, isopod_engine::WaitCondition::Removed).await.unwrap();
    engine.tasks.start_container(&id).await.unwrap();
    wait.result().await;

    let (mut left, _) = engine.volumes.list(&Filters::default()).await.unwrap();
    left.retain(|volume| !volume.is_of_plugin());
    assert_eq!(Vec::from_iter(left.iter().map(|volume| &volume.name)), ["named"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_takes_only_the_snapshots_of_unrecorded_containers() {
    skip_unless_possible!("a_start_takes_only_the_snapshots_of_unrecorded_containers");
    let bench = Bench::new().await;
    let [view, committed] = ["1", "2"].map(|digit| digit.repeat(64));
    let snapshots = bench.engine.images.store().snapshots();
    snapshots.view(&view, None).unwrap();
    snapshots.prepare("layer", None).unwrap();
    snapshots.commit(&committed, "layer").unwrap();
    snapshots.prepare("of-another-user", None).unwrap();
    let dir = bench.dir.clone();
    bench.engine.shutdown().await;
    drop(bench);

    let engine = reopen(dir.path()).await;
    let exists = |key: &str| engine.images.store().snapshots().stat(key).unwrap().is_some();
    assert_eq!([&view, &committed, "of-another-user"].map(exists), [false, true, true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pruning_keeps_the_digest_by_which_a_container_names_its_image() {
    skip_unless_possible!("pruning_keeps_the_digest_by_which_a_container_names_its_image");
    let bench = Bench::new().await;
    let store = bench.engine.images.store();
    let image = store.list().unwrap().remove(0);
    let pinned = format!("docker.io/library/box@{}", image.target.digest);
    store.tag(image.id.hex(), &pinned).unwrap();
    bench.engine.images.tag_image("box", "other").await.unwrap();
    bench.create(&["true"], |it| it.config.image = pinned.clone()).await;
    bench.create(&["true"], |it| it.config.image = "other".into()).await;

    bench.engine.prune_images(&filters(&[("dangling", "false")])).await.unwrap();
    assert!(store.list().unwrap()[0].names.contains(&pinned));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_digest_finds_an_image_only_under_its_own_name() {
    skip_unless_possible!("a_digest_finds_an_image_only_under_its_own_name");
    let bench = Bench::new().await;
    let digest = bench.engine.images.store().list().unwrap().remove(0).target.digest;

    for (name, is_found) in [("box", true), ("box:other-tag", true), ("other", false)] {
        let found = bench.engine.images.inspect(&format!("{name}@{digest}"), None).await;
        assert_eq!(found.is_ok(), is_found, "{name}");
    }
}

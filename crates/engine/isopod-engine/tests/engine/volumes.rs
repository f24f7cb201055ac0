//! The actions that delete a volume or an image, and those that must not.

use std::os::unix::fs::MetadataExt;

use isopod_engine::{
    CreateContainer, CreateOptions, CreateVolume, Filters, Mount, MountKind, RemoveContainer,
};

use crate::bench::{Bench, request, skip_unless_possible};

async fn remove(bench: &Bench, id: &str, volumes: bool) {
    let options = RemoveContainer { volumes, ..RemoveContainer::default() };
    bench.engine.containers.remove_container(id, options).await.unwrap();
}

fn by_bind(request: &mut CreateContainer, volume: &str, _: &str) {
    request.host.binds.push(format!("{volume}:/old:ro"));
}

fn by_mount(request: &mut CreateContainer, volume: &str, _: &str) {
    let source = volume.to_owned();
    let target = "/old".to_owned();
    request.host.mounts.push(Mount { kind: MountKind::Volume, source, target, ..Mount::default() });
}

fn by_container(request: &mut CreateContainer, _: &str, container: &str) {
    request.host.volumes_from.push(format!("{container}:ro"));
}

fn by_both(request: &mut CreateContainer, volume: &str, container: &str) {
    by_bind(request, volume, container);
    by_container(request, volume, container);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_goes_only_with_a_container_that_never_named_it() {
    skip_unless_possible!("a_volume_goes_only_with_a_container_that_never_named_it");
    type Attach = fn(&mut CreateContainer, &str, &str);
    let bench = Bench::new().await;

    // Each container of a chain gets the volume from the one before, which is then removed.
    let chains: [(&str, &[Attach], bool); 8] = [
        ("its first container", &[], false),
        ("-v NAME", &[by_bind], true),
        ("--mount", &[by_mount], true),
        ("--volumes-from", &[by_container], false),
        ("--volumes-from twice", &[by_container, by_container], false),
        ("--volumes-from a container that named it", &[by_bind, by_container], true),
        ("-v NAME after --volumes-from", &[by_container, by_bind], true),
        ("-v NAME with --volumes-from", &[by_both], true),
    ];
    for (case, chain, is_kept) in chains {
        let mut last = bench.create(&["true"], |it| it.host.binds.push("/v".into())).await;
        let volume = bench.details(&last).await.mounts[0].name.clone();
        for attach in chain {
            let next = bench.create(&["true"], |it| attach(it, &volume, &last)).await;
            remove(&bench, &last, true).await;
            assert!(
                bench.engine.volumes.inspect(&volume).await.is_ok(),
                "{case}: removed while in use"
            );
            last = next;
        }

        remove(&bench, &last, true).await;
        assert_eq!(bench.engine.volumes.inspect(&volume).await.is_ok(), is_kept, "{case}");
    }

    let unnamed = bench.engine.volumes.create_volume(CreateVolume::default()).await.unwrap().name;
    let user = bench.create(&["true"], |it| by_bind(it, &unnamed, "")).await;
    remove(&bench, &user, true).await;
    assert!(bench.engine.volumes.inspect(&unnamed).await.is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_container_inherits_a_volume_that_is_being_removed() {
    skip_unless_possible!("no_container_inherits_a_volume_that_is_being_removed");
    let bench = Bench::new().await;

    for _ in 0..20 {
        let owner = bench.create(&["true"], |it| it.host.binds.push("/v".into())).await;
        let volume = bench.details(&owner).await.mounts[0].name.clone();
        let mut heir = request(&["true"]);
        by_container(&mut heir, &volume, &owner);

        let removal = remove(&bench, &owner, true);
        let ((), created) =
            tokio::join!(removal, bench.engine.creator.create(heir, CreateOptions::default()));
        if created.is_ok() {
            bench.engine.volumes.inspect(&volume).await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_creation_leaves_no_anonymous_volume() {
    skip_unless_possible!("a_failed_creation_leaves_no_anonymous_volume");
    let bench = Bench::new().await;

    // Mounts are resolved in the order of their targets.
    let mut request = request(&["true"]);
    request.host.binds = vec!["/a".into(), "named:/b".into()];
    let source = bench.dir.path().join("missing").to_string_lossy().into_owned();
    let target = "/c".to_owned();
    request.host.mounts.push(Mount { kind: MountKind::Bind, source, target, ..Mount::default() });
    let error = bench
        .engine
        .creator
        .create(request, CreateOptions::default())
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("bind source path does not exist"), "{error}");

    bench.engine.remove_volume("named", false).await.unwrap();
    let (left, _) = bench.engine.volumes.list(&Filters::default()).await.unwrap();
    assert!(left.iter().all(|volume| volume.driver != "local"), "{left:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_is_in_use_while_its_container_is_created() {
    skip_unless_possible!("a_volume_is_in_use_while_its_container_is_created");
    let bench = Bench::new().await;
    let engine = &bench.engine;
    let mut request = request(&["true"]);
    by_bind(&mut request, "named", "");

    // Advance the creation step by step, and suspend it once the volume exists.
    let mut creation = Box::pin(engine.creator.create(request, CreateOptions::default()));
    let mut created = None;
    while created.is_none() && engine.volumes.inspect("named").await.is_err() {
        tokio::task::yield_now().await;
        created = tokio::select! {
            biased;
            outcome = &mut creation => Some(outcome),
            () = std::future::ready(()) => None,
        };
    }
    let refusal = engine.remove_volume("named", false).await.unwrap_err().to_string();
    let all = Filters::from([("all".to_owned(), vec!["true".to_owned()])]);
    assert!(engine.prune_volumes(&all).await.unwrap().removed.is_empty());

    let id = match created {
        Some(outcome) => outcome.unwrap().id,
        None => creation.await.unwrap().id,
    };
    assert_eq!(refusal, format!("remove named: volume is in use - [{id}]"));
    remove(&bench, &id, false).await;
    engine.remove_volume("named", false).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sized_volume_has_its_space_or_is_not_created() {
    skip_unless_possible!("a_sized_volume_has_its_space_or_is_not_created");
    let bench = Bench::new().await;
    let sized = |size: &str| CreateVolume {
        name: "sized".into(),
        options: [("size".to_owned(), size.to_owned())].into(),
        ..CreateVolume::default()
    };

    let refusal =
        bench.engine.volumes.create_volume(sized("900t")).await.unwrap_err().full_message();
    assert!(refusal.contains("cannot reserve"), "{refusal}");

    let volume = bench.engine.volumes.create_volume(sized("16m")).await.unwrap();
    let image = volume.mountpoint.with_file_name("disk.img").metadata().unwrap();
    bench.engine.remove_volume("sized", false).await.unwrap();
    assert!(image.blocks() * 512 >= 16 << 20, "{} blocks", image.blocks());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pruning_keeps_the_only_copy_of_an_image_that_a_cluster_needs() {
    skip_unless_possible!("pruning_keeps_the_only_copy_of_an_image_that_a_cluster_needs");
    let bench = Bench::new().await;
    let directory = bench.dir.path().join("data/image-holds");
    std::fs::create_dir(&directory).unwrap();
    let all = Filters::from([("dangling".to_owned(), vec!["false".to_owned()])]);
    let hold = |images: &str| {
        format!(r#"{{"version": 1, "owner": {:?}, "images": {images}}}"#, bench.dir.path())
    };

    for (content, is_kept) in [
        (hold(r#"["box"]"#), true),
        (hold(r#"["other", "docker.io/library/box:latest"]"#), true),
        (hold("null"), true),
        ("damaged".to_owned(), true),
        (hold(r#"["box:2", "no name"]"#), false),
    ] {
        std::fs::write(directory.join("cluster.json"), &content).unwrap();
        bench.engine.prune_images(&all).await.unwrap();
        assert_eq!(bench.engine.images.inspect("box", None).await.is_ok(), is_kept, "{content}");
    }
}

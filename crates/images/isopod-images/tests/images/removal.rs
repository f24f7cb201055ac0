//! The images that a removal or a prune deletes, and those that it must keep.

use std::os::fd::AsRawFd;

use isopod_base::Digest;
use isopod_images::{ContainerUse, Image, Images, Removal, RemoveOptions};

use crate::support::{assert_clean, docker_archive, file, is_root, load_one, store, tar};

const FORCE: RemoveOptions = RemoveOptions { force: true, keep_unreferenced: false };

fn image(images: &Images, name: &str) -> Image {
    load_one(images, &docker_archive(name, &[tar(&[file("name", name)])]))
}

fn stopped_container(_: &Digest) -> Vec<ContainerUse> {
    vec![ContainerUse { id: "c".repeat(64), running: false }]
}

fn exists(images: &Images, image: &Image) -> bool {
    images.resolve(image.id.hex(), None).is_ok()
}

#[test]
fn an_id_needs_force_if_the_image_has_several_tags_or_a_container() {
    if !is_root("an_id_needs_force_if_the_image_has_several_tags_or_a_container") {
        return;
    }
    let digest = format!("@sha256:{}", "0".repeat(64));
    for (other_names, needs_force) in [
        (vec![], false),
        (vec![format!("a{digest}")], false),
        (vec![format!("b{digest}")], true),
        (vec!["a:2".to_owned()], true),
        (vec!["a:2".to_owned(), "a:3".to_owned()], true),
    ] {
        let store = store();
        let images = &store.images;
        let image = image(images, "a:1");
        other_names.iter().for_each(|name| images.tag("a:1", name).unwrap());

        let used = images.remove(image.id.hex(), RemoveOptions::default(), &stopped_container);
        assert!(used.unwrap_err().to_string().contains("must be forced"), "{other_names:?}");
        let unused = images.remove(image.id.hex(), RemoveOptions::default(), &|_| Vec::new());
        assert_eq!(unused.is_err(), needs_force, "{other_names:?}");
        assert_eq!(exists(images, &image), needs_force, "{other_names:?}");
    }
}

#[test]
fn a_containers_image_loses_at_most_its_names() {
    if !is_root("a_containers_image_loses_at_most_its_names") {
        return;
    }
    let store = store();
    let images = &store.images;
    let image = image(images, "a:1");
    images.tag("a:1", "a:2").unwrap();

    images.remove("a:2", RemoveOptions::default(), &stopped_container).unwrap();
    images.remove("a:1", RemoveOptions::default(), &stopped_container).unwrap_err();
    let removed = images.remove(image.id.hex(), FORCE, &stopped_container).unwrap();
    assert_eq!(removed, [Removal::Untagged("a:1".to_owned())]);
    assert!(exists(images, &image));
}

#[test]
fn a_prune_keeps_named_held_and_used_images() {
    if !is_root("a_prune_keeps_named_held_and_used_images") {
        return;
    }
    let store = store();
    let images = &store.images;
    let all = ["named:1", "dangling:1", "held:1", "used:1"].map(|name| image(images, name));
    let [named, dangling, held, used] = &all;
    for name in ["dangling:1", "held:1", "used:1"] {
        images.remove(name, FORCE, &stopped_container).unwrap();
    }

    let prune = |also_named| {
        let users = |id: &Digest| if *id == used.id { stopped_container(id) } else { Vec::new() };
        let (removed, bytes) = images.prune(also_named, &|it| it.id == held.id, &users).unwrap();
        assert!(bytes > 1);
        (removed, all.each_ref().map(|image| exists(images, image)))
    };

    let (removed, left) = prune(false);
    assert_eq!(left, [true, false, true, true]);
    assert_eq!(removed[0], Removal::Deleted(dangling.id.clone()));

    let (removed, left) = prune(true);
    assert_eq!(left, [false, false, true, true]);
    let untagged = Removal::Untagged("named:1".to_owned());
    assert_eq!(removed[..2], [untagged, Removal::Deleted(named.id.clone())]);
    assert_clean(images);
}

#[test]
fn a_name_takes_along_only_the_digests_of_the_repository_whose_last_tag_it_is() {
    if !is_root("a_name_takes_along_only_the_digests_of_the_repository_whose_last_tag_it_is") {
        return;
    }
    let store = store();
    let images = &store.images;
    let expand = |name: &str| name.replace('@', &format!("@sha256:{}", "0".repeat(63)));
    for (others, name, left) in [
        ("a@1 b@1", "a:1", "b@1"),
        ("a@1 b:1", "a:1", "b:1"),
        ("a@1 a@2", "a@1", "a:1 a@2"),
        ("b@1 b@2", "b@1", "a:1 b@2"),
        ("host:5000/b:1 host:5000/b@1 host:5000/c@1", "host:5000/b:1", "a:1 host:5000/c@1"),
    ] {
        let image = image(images, "a:1");
        others.split(' ').for_each(|other| images.tag("a:1", &expand(other)).unwrap());

        images.remove(&expand(name), RemoveOptions::default(), &|_| Vec::new()).unwrap();
        let mut names = images.resolve(image.id.hex(), None).unwrap().names;
        names.sort();
        assert_eq!(names.join(" "), expand(left), "{name} among {others}");
        images.remove(image.id.hex(), FORCE, &|_| Vec::new()).unwrap();
    }
}

#[test]
fn a_layer_without_an_image_stays_while_anything_stands_on_it() {
    if !is_root("a_layer_without_an_image_stays_while_anything_stands_on_it") {
        return;
    }
    let store = store();
    let images = &store.images;
    let snapshots = images.snapshots();
    let root = snapshots.prepare("step", None).unwrap().open(&Default::default()).unwrap();
    std::fs::write(format!("/proc/self/fd/{}/file", root.as_raw_fd()), "built").unwrap();
    drop(root);
    let step = images.begin("test").unwrap().commit_step("step", &[], "build").unwrap();
    let base = step.unwrap().chain.to_string();
    for (layer, parent) in [("middle", base.as_str()), ("top", "middle")] {
        snapshots.prepare("new", Some(parent)).unwrap();
        snapshots.commit(layer, "new").unwrap();
    }
    let collect = || images.collect().unwrap().snapshots;

    snapshots.view("reader", Some("top")).unwrap();
    assert_eq!(collect(), [""; 0]);
    snapshots.remove("reader").unwrap();

    // The step's lease holds the lowest layer.
    assert_eq!(collect(), ["top", "middle"]);
    images.leases().release("build").unwrap();
    assert_eq!(collect(), [base]);
    assert_clean(images);
}

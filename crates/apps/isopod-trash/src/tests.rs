//! Tests of entries, their expiry and their return.

use std::fs;

use super::*;

/// Returns a data root whose application `shop` has a record, and a model of its release 1.
fn data_root() -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir_all(root.path().join("apps/shop/models")).unwrap();
    fs::write(root.path().join("apps/shop/record.json"), "record").unwrap();
    fs::write(root.path().join("apps/shop/models/1.json"), "model").unwrap();
    root
}

/// Moves a new directory with one file into a new entry.
fn delete(root: &Path, data: &Path) -> OpenEntry {
    fs::create_dir_all(data).unwrap();
    fs::write(data.join("rows"), "orders").unwrap();
    let mut entry = Trash::of(root).create("shop", &Author::default()).unwrap();
    entry.add(Origin::Path(data.to_owned()), data).unwrap();
    entry
}

fn ids(trash: &Trash) -> Vec<String> {
    trash.list().unwrap().into_iter().map(|entry| entry.unwrap().id).collect()
}

#[test]
fn data_follows_only_the_links_that_it_has_left_through() {
    let root = data_root();
    let at = |path: &str| root.path().join(path);
    fs::create_dir_all(at("real")).unwrap();
    fs::create_dir_all(at("etc/ssh")).unwrap();
    std::os::unix::fs::symlink(at("real"), at("home")).unwrap();
    let data = at("home/data/ssh");
    let entry = delete(root.path(), &data);

    fs::remove_dir(at("real/data")).unwrap();
    std::os::unix::fs::symlink(at("etc"), at("real/data")).unwrap();
    assert!(entry.items[0].put_back(&data).is_err());
    assert!(!at("etc/ssh/rows").exists());

    fs::remove_file(at("real/data")).unwrap();
    entry.items[0].put_back(&data).unwrap();
    assert!(at("real/data/ssh/rows").exists());
}

#[test]
fn data_comes_back_from_any_file_system_and_leaves_nothing() {
    let (root, other) = (data_root(), tempfile::tempdir_in("/dev/shm").unwrap());
    let trash = Trash::of(root.path());
    for data in [root.path().join("volumes/rows"), other.path().join("rows")] {
        let id = delete(root.path(), &data).id.clone();
        assert!(!data.exists());

        let entry = trash.open("shop", &id).unwrap();
        assert_eq!(fs::read(entry.record_directory().join("models/1.json")).unwrap(), b"model");
        entry.items[0].put_back(&data).unwrap();
        assert!(!entry.items[0].is_present());
        entry.erase().unwrap();
        assert_eq!(fs::read(data.join("rows")).unwrap(), b"orders");

        delete(root.path(), &data).erase().unwrap();
        assert_eq!(data.parent().unwrap().read_dir().unwrap().count(), 0);
    }
    assert_eq!(trash.directory().read_dir().unwrap().count(), 0);
}

#[test]
fn an_entry_goes_after_a_week_or_for_space_but_not_while_it_is_open() {
    let root = data_root();
    let trash = Trash::of(root.path());
    let old = Entry::clone(&delete(root.path(), &root.path().join("a")));
    let new = delete(root.path(), &root.path().join("b"));
    let before_expiry = Timestamp::from_nanos(old.expires().nanos() - 1);

    trash.tidy_at(before_expiry, &|_| false).unwrap();
    assert_eq!(ids(&trash), [&*old.id, &new.id]);
    // Erasing the oldest entry frees enough.
    trash.tidy_at(before_expiry, &|_| old.items[0].is_present()).unwrap();
    assert_eq!(ids(&trash), [&*new.id]);

    let expiry = new.expires();
    trash.tidy_at(expiry, &|_| true).unwrap();
    assert_eq!(ids(&trash), [&*new.id]);
    drop(new);
    trash.tidy_at(expiry, &|_| false).unwrap();
    assert!(ids(&trash).is_empty());
}

#[test]
fn an_entry_is_only_its_applications_and_a_newer_one_is_left_alone() {
    let root = data_root();
    let trash = Trash::of(root.path());
    let id = delete(root.path(), &root.path().join("a")).id.clone();
    for (application, id) in [("blog", &*id), ("shop", "../../.."), ("shop", "00000000")] {
        assert!(matches!(trash.open(application, id), Err(Error::Unknown(_))), "{id}");
    }

    let path = trash.directory().join(&id).join("entry.json");
    let newer = fs::read_to_string(&path).unwrap().replace(r#""version":1"#, r#""version":2"#);
    fs::write(&path, newer).unwrap();
    trash.tidy_at(Timestamp::now(), &|_| true).unwrap();
    assert!(matches!(trash.list().unwrap()[..], [Err(Error::Unreadable(_))]));
}

#[test]
fn a_repeated_exchange_keeps_what_the_first_has_replaced() {
    let root = data_root();
    let trash = Trash::of(root.path());
    let data = root.path().join("data");
    let id = delete(root.path(), &data).id.clone();
    fs::create_dir(&data).unwrap();
    fs::write(data.join("rows"), "later orders").unwrap();

    for _ in 0..2 {
        trash.exchange("shop", &id, "0000beef", &Author::default()).unwrap();
    }
    assert_eq!(fs::read(data.join("rows")).unwrap(), b"orders");
    trash.exchange("shop", "0000beef", "0000cafe", &Author::default()).unwrap();
    assert_eq!(fs::read(data.join("rows")).unwrap(), b"later orders");
}

#[test]
fn data_that_was_only_noted_outlasts_its_entry() {
    let root = data_root();
    let data = root.path().join("apps/shop/models");
    let mut entry = Trash::of(root.path()).create("shop", &Author::default()).unwrap();
    entry.note(Origin::Path(data.clone()), &data).unwrap();

    entry.erase().unwrap();
    assert!(data.join("1.json").exists());
}

//! Confinement, the policies, and a round trip.

use std::fs;
use std::os::fd::AsFd;
use std::path::Path;

use crate::*;

fn extract(directory: &Path, resolve: Resolve, policy: Policy, entries: &[Entry]) -> Vec<Error> {
    let root = Root::new(fs::File::open(directory).unwrap().into(), resolve);
    let mut extractor = Extractor::new(root, policy);
    let mut errors: Vec<_> =
        entries.iter().filter_map(|entry| extractor.entry(entry, &mut &b"new"[..]).err()).collect();
    errors.extend(extractor.finish());
    errors
}

fn file(path: &str) -> Entry {
    Entry::plain(path.as_bytes(), Kind::File, 0o644)
}

fn link(kind: Kind, path: &str, target: &str) -> Entry {
    Entry { link: target.into(), ..Entry::plain(path.as_bytes(), kind, 0o777) }
}

#[test]
fn no_link_leads_out() {
    for resolve in [Resolve::InRoot, Resolve::InMount, Resolve::NoSymlinks] {
        for delay_symlinks in [false, true] {
            let outside = tempfile::tempdir().unwrap();
            let root = outside.path().join("root");
            let target = outside.path().to_str().unwrap();
            fs::create_dir(&root).unwrap();
            std::os::unix::fs::symlink(target, root.join("before")).unwrap();
            fs::write(outside.path().join("secret"), "s").unwrap();
            let entries = [
                file("before/a"),
                link(Kind::Symlink, "up", "../"),
                file("up/b"),
                link(Kind::Symlink, "abs", target),
                file("abs/c"),
                link(Kind::HardLink, "hard", &format!("{target}/secret")),
            ];
            extract(&root, resolve, Policy { delay_symlinks, ..Policy::default() }, &entries);
            assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 2, "{resolve:?}");
            assert!(!root.join("hard").exists());
        }
    }
}

#[test]
fn hard_links_to_delayed_symlinks_are_delayed() {
    let root = tempfile::tempdir().unwrap();
    let entries = [link(Kind::Symlink, "a", "/nowhere"), link(Kind::HardLink, "b", "a")];
    let policy = Policy { delay_symlinks: true, ..Policy::default() };
    assert!(extract(root.path(), Resolve::InRoot, policy, &entries).is_empty());
    assert_eq!(fs::read_link(root.path().join("b")).unwrap(), Path::new("/nowhere"));
}

#[test]
fn existing_files() {
    for (existing, content, errors) in [
        (Existing::Replace, "new", 0),
        (Existing::Overwrite, "new", 0),
        (Existing::Refuse, "older", 1),
        (Existing::Skip, "older", 0),
        (Existing::KeepNewer, "older", 0),
    ] {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("a"), "older").unwrap();
        let policy = Policy { existing, ..Policy::default() };
        assert_eq!(extract(root.path(), Resolve::InRoot, policy, &[file("a")]).len(), errors);
        assert_eq!(fs::read_to_string(root.path().join("a")).unwrap(), content, "{existing:?}");
    }
}

#[test]
fn files_over_directories() {
    for (type_conflict, replaced) in [
        (TypeConflict::Refuse, [false, false]),
        (TypeConflict::ReplaceEmpty, [true, false]),
        (TypeConflict::ReplaceTree, [true, true]),
    ] {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("empty")).unwrap();
        fs::create_dir_all(root.path().join("full/below")).unwrap();
        let policy = Policy { type_conflict, ..Policy::default() };
        let errors = extract(root.path(), Resolve::InRoot, policy, &[file("empty"), file("full")]);
        assert!(errors.iter().all(|error| error.type_conflict().is_some()), "{errors:?}");
        assert_eq!(["empty", "full"].map(|name| root.path().join(name).is_file()), replaced);
    }
}

#[test]
fn extracted_trees_are_packed_in_order() {
    let root = tempfile::tempdir().unwrap();
    let entries = [file("d/z"), link(Kind::HardLink, "d/y", "d/z"), link(Kind::Symlink, "a", "d")];
    assert!(extract(root.path(), Resolve::InRoot, Policy::default(), &entries).is_empty());
    let mut packed = Vec::new();
    let mut visit = |entry: Entry, _| {
        packed.push(format!("{} {:?} {}", entry.path.escape_ascii(), entry.kind, entry.size));
        Ok(())
    };
    let directory = fs::File::open(root.path()).unwrap();
    Packer::new(PackOptions::default(), &mut visit).tree(directory.as_fd(), c".", b"").unwrap();
    assert_eq!(packed, ["a Symlink 0", "d/ Directory 0", "d/y File 3", "d/z HardLink 0"]);
}

#[test]
fn paths() {
    for (input, normal, clean) in [
        ("/a//./b/", Some("a/b"), Some("a/b")),
        ("./", Some(""), Some("")),
        ("a/b/../../c", Some("c"), None),
        ("a/../../b", None, None),
        ("/../x", None, None),
    ] {
        assert_eq!(path::normalize(input.as_bytes()).as_deref(), normal.map(str::as_bytes));
        assert_eq!(path::clean(input.as_bytes()).as_deref(), clean.map(str::as_bytes));
    }
}

//! Files that share sections.

use std::io::Cursor;
use std::sync::{Arc, Mutex};

use isopod_base::lock;

use super::Fixture;
use crate::{Access, Content, Error, Part, Result, Section, Snapshot};

/// The names of the sections whose bodies were opened.
type Opened = Arc<Mutex<String>>;

/// Returns a body of several blobs for a capital letter, and a short one for any other.
fn body(name: char) -> Vec<u8> {
    let count = if name.is_uppercase() { 300_000 } else { 3 };
    (0..count).flat_map(|number| format!("{name}{number:x} of {count}\n").into_bytes()).collect()
}

fn section(name: char, opened: &Opened) -> Section {
    let opened = Arc::clone(opened);
    Section::Shared {
        head: format!("<{name}>").into(),
        body_bytes: body(name).len() as u64,
        body: Box::new(move || {
            lock(&opened).push(name);
            Ok(Box::new(Cursor::new(body(name))))
        }),
    }
}

/// Backs up files that have a section for each letter of their names, and checks their content.
/// Returns the sections that were read.
fn back_up(fixture: &Fixture, parent: &mut Option<Snapshot>, files: &[&str]) -> Result<String> {
    let opened = Opened::default();
    let guard = fixture.repository.lock(Access::Shared)?;
    let mut writer = fixture.repository.writer(&guard, parent.as_ref())?;
    for file in files {
        let mut sections = Vec::from_iter(file.chars().map(|name| section(name, &opened)));
        sections.push(Section::Stream(Box::new(|| Ok(Box::new(&b"end"[..])))));
        let content = Content::Immutable(Box::new(|| Ok(sections)));
        writer.add(vec![Part::new(format!("/images/{file}"), content)])?;
    }
    let snapshot = parent.insert(writer.commit("host", &[])?);

    for file in files {
        let sections = file.chars().flat_map(|name| [format!("<{name}>").into(), body(name)]);
        let expected = Vec::from_iter(sections.flatten().chain(*b"end"));
        let path = format!("/images/{file}");
        assert!(fixture.read(snapshot, &path) == expected, "{file} has another content");
        let node = fixture.repository.reader(snapshot)?.node(path.as_ref())?;
        assert_eq!(node.meta.size, expected.len() as u64, "{file}");
    }
    Ok(lock(&opened).clone())
}

#[test]
fn a_shared_section_is_read_once() -> Result<()> {
    let fixture = Fixture::new();
    let mut parent = None;

    assert_eq!(back_up(&fixture, &mut parent, &["Ba", "Bb", "bB"])?, "Bab");
    assert_eq!(back_up(&fixture, &mut parent, &["Ba", "Bc", "bBd"])?, "cd");
    // The file that had the section is gone in this backup.
    assert_eq!(back_up(&fixture, &mut parent, &["eB"])?, "e");
    assert_eq!(back_up(&fixture, &mut parent, &["Ba"])?, "a");
    fixture.assert_sound();
    Ok(())
}

#[test]
fn a_section_whose_blobs_are_lost_is_read_again() -> Result<()> {
    let fixture = Fixture::new();
    let mut parent = None;
    back_up(&fixture, &mut parent, &["Ba"])?;

    let folders = std::fs::read_dir(fixture.path("repository/data")).expect("list");
    let packs = folders.flat_map(|it| std::fs::read_dir(it.expect("entry").path()).expect("list"));
    let largest = packs.flatten().max_by_key(|it| it.metadata().expect("metadata").len());
    std::fs::remove_file(largest.expect("a pack").path()).expect("remove");

    assert_eq!(back_up(&fixture, &mut parent, &["Bb"])?, "Bb");
    Ok(())
}

#[test]
fn a_body_of_another_size_is_an_error() -> Result<()> {
    let fixture = Fixture::new();
    let guard = fixture.repository.lock(Access::Shared)?;
    let mut writer = fixture.repository.writer(&guard, None)?;
    let body = Box::new(|| Ok(Box::new(&b"short"[..]) as _));
    let section = Section::Shared { head: b"head".into(), body_bytes: 6, body };

    let result =
        writer.add(vec![Part::new("/a", Content::Immutable(Box::new(|| Ok(vec![section]))))]);
    assert!(matches!(result, Err(Error::File { .. })), "{result:?}");
    Ok(())
}

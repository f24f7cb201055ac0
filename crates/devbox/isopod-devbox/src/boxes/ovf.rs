//! The facts that booting needs from a VirtualBox box's `box.ovf` (DMTF DSP0243).

use regex_lite::Regex;

pub(super) struct Descriptor {
    /// The files of the disks, in the order of the `DiskSection`.
    pub(super) disks: Vec<String>,
    pub(super) uses_uefi: bool,
}

pub(super) fn parse(xml: &str) -> Descriptor {
    let xml = pattern(r"(?s)<!--.*?-->").replace_all(xml, "");
    let files = elements(&xml, "File");
    let file_of = |disk: &str| {
        let id = attribute(disk, "fileRef")?;
        attribute(files.iter().find(|file| attribute(file, "id").as_ref() == Some(&id))?, "href")
    };

    let is_uefi =
        |firmware: &str| attribute(firmware, "type").is_some_and(|kind| kind.starts_with("EFI"));
    Descriptor {
        disks: elements(&xml, "Disk").into_iter().filter_map(file_of).collect(),
        uses_uefi: elements(&xml, "Firmware").into_iter().any(is_uefi),
    }
}

/// Returns the start tags with this name, in any namespace.
fn elements<'a>(xml: &'a str, name: &str) -> Vec<&'a str> {
    pattern(&format!(r"<(?:\w+:)?{name}\s[^>]*>")).find_iter(xml).map(|tag| tag.as_str()).collect()
}

fn attribute(tag: &str, name: &str) -> Option<String> {
    let found = pattern(&format!(r#"[\s:]{name}\s*=\s*(?:"([^"]*)"|'([^']*)')"#)).captures(tag)?;
    Some(found.get(1).or(found.get(2))?.as_str().replace("&amp;", "&"))
}

fn pattern(source: &str) -> Regex {
    Regex::new(source).expect("the patterns are fixed")
}

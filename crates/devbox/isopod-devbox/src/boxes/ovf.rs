//! The facts that booting needs from a VirtualBox box's `box.ovf` (DMTF DSP0243).

use anyhow::Result;
use quick_xml::events::{BytesStart, Event};
use quick_xml::{Reader, XmlVersion};

pub(super) struct Descriptor {
    /// The files of the disks, in the order of the `DiskSection`.
    pub(super) disks: Vec<String>,
    pub(super) uses_uefi: bool,
}

pub(super) fn parse(xml: &str) -> Result<Descriptor> {
    let mut files = Vec::new();
    let mut references = Vec::new();
    let mut uses_uefi = false;

    let mut reader = Reader::from_str(xml);
    loop {
        let tag = match reader.read_event()? {
            Event::Start(tag) | Event::Empty(tag) => tag,
            Event::Eof => break,
            _ => continue,
        };
        match tag.local_name().into_inner() {
            "File" => files.extend(attribute(&tag, "id")?.zip(attribute(&tag, "href")?)),
            "Disk" => references.extend(attribute(&tag, "fileRef")?),
            "Firmware" => {
                uses_uefi |= attribute(&tag, "type")?.is_some_and(|it| it.starts_with("EFI"))
            }
            _ => {}
        }
    }

    let file_of = |reference: &String| files.iter().find(|(id, _)| id == reference);
    let disks = references.iter().filter_map(file_of).map(|(_, name)| name.clone()).collect();
    Ok(Descriptor { disks, uses_uefi })
}

/// Returns the attribute with this name, in any namespace.
fn attribute(tag: &BytesStart<'_>, name: &str) -> Result<Option<String>> {
    for attribute in tag.attributes() {
        let attribute = attribute?;
        if attribute.key.local_name().into_inner() == name {
            return Ok(Some(attribute.normalized_value(XmlVersion::Implicit1_0)?.into_owned()));
        }
    }
    Ok(None)
}

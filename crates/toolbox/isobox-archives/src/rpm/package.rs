//! The format of RPM packages: a lead, a signature, a header of tagged facts, and an archive.
//!
//! Signature and header are alike: an intro of 16 bytes, an index of so many entries of 16 bytes
//! (tag, type, place, count) and so many bytes of data, which the places are in.

use std::io::{self, BufRead, Read};

use isobox_applet::Input;

use crate::codec::{Codec, MAGIC_BYTES, corrupt};
use crate::stream::Stream;

/// More than any package has.
const HEADER_BYTES: usize = 64 << 20;

/// Numbers of facts.
pub(super) mod tag {
    pub(crate) const NAME: u32 = 1000;
    pub(crate) const VERSION: u32 = 1001;
    pub(crate) const RELEASE: u32 = 1002;
    pub(crate) const SUMMARY: u32 = 1004;
    pub(crate) const DESCRIPTION: u32 = 1005;
    pub(crate) const BUILD_TIME: u32 = 1006;
    pub(crate) const BUILD_HOST: u32 = 1007;
    pub(crate) const SIZE: u32 = 1009;
    pub(crate) const VENDOR: u32 = 1011;
    pub(crate) const LICENSE: u32 = 1014;
    pub(crate) const GROUP: u32 = 1016;
    pub(crate) const URL: u32 = 1020;
    pub(crate) const FILE_FLAGS: u32 = 1037;
    pub(crate) const USER: u32 = 1039;
    pub(crate) const GROUP_OF_FILE: u32 = 1040;
    pub(crate) const SOURCE: u32 = 1044;
    pub(crate) const PREFIXES: u32 = 1098;
    pub(crate) const DIRECTORY_OF_FILE: u32 = 1116;
    pub(crate) const BASE_NAMES: u32 = 1117;
    pub(crate) const DIRECTORIES: u32 = 1118;
}

/// Facts about a package.
pub(super) struct Header {
    index: Vec<u8>,
    data: Vec<u8>,
}

/// A file of a package.
pub(super) struct File<'a> {
    pub(super) path: Vec<u8>,
    pub(super) user: &'a [u8],
    pub(super) group: &'a [u8],
    flags: u32,
}

impl File<'_> {
    pub(super) fn is_config(&self) -> bool {
        self.flags & 1 != 0
    }

    pub(super) fn is_document(&self) -> bool {
        self.flags & 2 != 0
    }
}

/// Reads the header and opens the archive behind it, decompressed.
pub(super) fn open(mut input: Input<'_>) -> io::Result<(Header, Box<dyn Read + '_>)> {
    let mut stream = Stream::new(&mut input);
    let lead: [u8; 96] = stream.exact()?;
    if !lead.starts_with(&[0xed, 0xab, 0xee, 0xdb]) {
        return Err(corrupt("not an RPM package"));
    }
    section(&mut stream, "signature")?;
    stream.align(8)?;
    let header = section(&mut stream, "header")?;
    let codec = Codec::detect(input.peek(MAGIC_BYTES)?)
        .ok_or_else(|| corrupt("unknown payload compression"))?;
    Ok((header, codec.reader(input)?))
}

fn section(stream: &mut Stream<impl BufRead>, what: &str) -> io::Result<Header> {
    let intro: [u8; 16] = stream.exact()?;
    if !intro.starts_with(&[0x8e, 0xad, 0xe8, 1]) {
        return Err(corrupt(format!("missing {what}")));
    }
    let index = stream.bytes(u64::from(word(&intro, 2)) * 16, HEADER_BYTES, what)?;
    let data = stream.bytes(word(&intro, 3).into(), HEADER_BYTES, what)?;
    Ok(Header { index, data })
}

/// One of the numbers in `bytes`, or 0 behind their end.
fn word(bytes: &[u8], index: usize) -> u32 {
    bytes
        .chunks_exact(4)
        .nth(index)
        .map_or(0, |word| word.iter().fold(0, |number, &byte| number << 8 | u32::from(byte)))
}

impl Header {
    /// The data of a fact, up to the end of all, and how many values it has.
    fn find(&self, tag: u32) -> (&[u8], usize) {
        let entry = self.index.chunks_exact(16).find(|entry| word(entry, 0) == tag);
        let found = entry.and_then(|entry| {
            Some((self.data.get(word(entry, 2) as usize..)?, word(entry, 3) as usize))
        });
        found.unwrap_or_default()
    }

    pub(super) fn texts(&self, tag: u32) -> impl Iterator<Item = &[u8]> {
        let (data, count) = self.find(tag);
        data.split(|&byte| byte == 0).take(count)
    }

    pub(super) fn text(&self, tag: u32) -> Option<&[u8]> {
        self.texts(tag).next()
    }

    /// A number of a fact, by its place; 0 if there is none.
    pub(super) fn number(&self, tag: u32, index: usize) -> u32 {
        let (data, count) = self.find(tag);
        if index < count { word(data, index) } else { 0 }
    }

    /// All files, with absolute paths.
    pub(super) fn files(&self) -> Vec<File<'_>> {
        let directories: Vec<&[u8]> = self.texts(tag::DIRECTORIES).collect();
        let [users, groups] = [tag::USER, tag::GROUP_OF_FILE].map(|tag| self.texts(tag));
        let file = |(index, ((name, user), group)): (usize, _)| {
            let directory = self.number(tag::DIRECTORY_OF_FILE, index) as usize;
            let directory = directories.get(directory).copied().unwrap_or(b"/");
            let flags = self.number(tag::FILE_FLAGS, index);
            File { path: [directory, name].concat(), flags, user, group }
        };
        self.texts(tag::BASE_NAMES).zip(users).zip(groups).enumerate().map(file).collect()
    }
}

//! The v2 format: gzip streams for signatures, metadata and data that together form one tar archive.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::io::{self, BufRead, Read};

use flate2::bufread::{GzDecoder, MultiGzDecoder};
use flate2::write::GzEncoder;
use isopod_base::hex;
use isopod_tar::{Entry, Kind, Limits, Reader, Writer};

use crate::keys::Hash;
use crate::read::{Chunks, FILE_LIMIT, check_identity, checked_path, wrong_checksum};
use crate::{
    Checksum, Control, Data, Error, Hasher, Index, Keyring, METADATA_LIMIT_BYTES, Manifest,
    OpenFile, PackageFile, Script, SigningKey, Sink, Text, Trust, records,
};

const CHECKSUM_RECORD: &str = "APK-TOOLS.checksum.SHA1";

/// The keys of `.PKGINFO` with the letters of the same fields in an index.
const KEYS: [(&str, u8); 16] = [
    ("pkgname", b'P'),
    ("pkgver", b'V'),
    ("pkgdesc", b'T'),
    ("url", b'U'),
    ("builddate", b't'),
    ("size", b'I'),
    ("arch", b'A'),
    ("origin", b'o'),
    ("commit", b'c'),
    ("maintainer", b'm'),
    ("license", b'L'),
    ("provider_priority", b'k'),
    ("depend", b'D'),
    ("provides", b'p'),
    ("install_if", b'i'),
    ("replaces", b'r'),
];

/// The names and contents of the files in one gzip stream.
type Members = Vec<(String, Vec<u8>)>;

/// Passes the bytes that a decoder consumes to `observe`.
struct Observed<'a, F> {
    input: &'a mut dyn BufRead,
    observe: F,
}

impl<F: FnMut(&[u8])> Read for Observed<'_, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        (self.observe)(&buffer[..count]);
        Ok(count)
    }
}

impl<F: FnMut(&[u8])> BufRead for Observed<'_, F> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.input.fill_buf()
    }

    fn consume(&mut self, count: usize) {
        // The bytes are still buffered, so this reads nothing.
        if count > 0
            && let Ok(buffered) = self.input.fill_buf()
        {
            (self.observe)(&buffered[..count]);
        }
        self.input.consume(count);
    }
}

impl<R: Read> Chunks for Reader<R> {
    fn next_chunk(&mut self, limit: u64) -> io::Result<&[u8]> {
        self.data_up_to(limit).map_err(io::Error::other)
    }
}

pub(crate) fn read_package(
    input: &mut dyn BufRead,
    trust: Trust<'_>,
    sink: &mut dyn Sink,
) -> Result<Manifest, Error> {
    let (mut members, mut signed) = read_stream(input)?;
    let mut signatures = Vec::new();
    if is_signature_stream(&members) {
        signatures = members;
        (members, signed) = read_stream(input)?;
    }
    let id = Hasher::of(false, &signed);
    match trust {
        Trust::Identity(expected) => check_identity(&id, &expected)?,
        Trust::Keys(keyring) => verify(&signatures, &signed, keyring)?,
    }
    let (mut control, data_hash) = parse_control(members)?;
    control.info.id = id;
    if !sink.control(&control)? {
        return Ok(Manifest { control, files: Vec::new() });
    }
    let mut hasher = Hasher::new(true);
    let data =
        MultiGzDecoder::new(Observed { input, observe: |bytes: &[u8]| hasher.update(bytes) });
    let files =
        read_files(Reader::new(data, &Limits { entries: FILE_LIMIT, ..Limits::default() }), sink)?;
    if hasher.finish() != data_hash {
        return Err(Error::Integrity("the data differs from its checksum".to_owned()));
    }
    Ok(Manifest { control, files })
}

fn read_files(
    mut reader: Reader<impl Read>,
    sink: &mut dyn Sink,
) -> Result<Vec<PackageFile>, Error> {
    let mut files: Vec<PackageFile> = Vec::new();
    let mut checksums = HashMap::new();
    while let Some(mut entry) = reader.next_entry()? {
        entry.path = checked_path(&entry.path)?;
        if entry.kind == Kind::HardLink {
            entry.link = checked_path(&entry.link)?;
        }
        // Hidden files at the top are not content: abuild puts `.dummy` into empty packages.
        let is_hidden = entry.path.starts_with(b".") && !entry.path.contains(&b'/');
        if entry.path.is_empty() || (is_hidden && entry.kind != Kind::Directory) {
            continue;
        }
        let stated = reader
            .pax_record(CHECKSUM_RECORD)
            .and_then(|text| hex::decode(str::from_utf8(text).ok()?));
        let mut data = Data::new(&mut reader, false);
        sink.file(&entry, &mut data)?;
        let of_data = data.finish()?;
        let checksum = match entry.kind {
            Kind::File if stated.is_some_and(|stated| stated != of_data.bytes()) => {
                return Err(wrong_checksum(&entry.path));
            }
            Kind::File => of_data,
            Kind::Symlink => Hasher::of(false, &entry.link),
            Kind::HardLink => checksums.get(&entry.link).copied().unwrap_or_default(),
            _ => Checksum::default(),
        };
        checksums.insert(entry.path.clone(), checksum);
        files.push(PackageFile { entry, checksum });
    }
    reader.drain()?;
    Ok(files)
}

pub(crate) fn read_index(bytes: &[u8], keyring: &Keyring) -> Result<Index, Error> {
    let mut rest = bytes;
    let mut members = read_members(GzDecoder::new(&mut rest))?;
    if is_signature_stream(&members) {
        verify(&members, rest, keyring)?;
        members = read_members(MultiGzDecoder::new(rest))?;
    } else {
        verify(&Vec::new(), bytes, keyring)?;
    }
    let mut take = |wanted: &str| {
        members.iter_mut().find(|(name, _)| name == wanted).map(|(_, bytes)| std::mem::take(bytes))
    };
    let text = take("APKINDEX").ok_or_else(|| Error::invalid("the archive has no APKINDEX"))?;
    let description =
        String::from_utf8_lossy(&take("DESCRIPTION").unwrap_or_default()).into_owned();
    Ok(Index { description, ..records::parse(&Text::from_bytes(text))? })
}

/// Reads one gzip stream; returns its files and its compressed bytes.
fn read_stream(input: &mut dyn BufRead) -> Result<(Members, Vec<u8>), Error> {
    let mut compressed = Vec::new();
    let mut input = input.take(METADATA_LIMIT_BYTES);
    let observe = |bytes: &[u8]| compressed.extend_from_slice(bytes);
    let members = read_members(GzDecoder::new(Observed { input: &mut input, observe }))?;
    Ok((members, compressed))
}

fn read_members(input: impl Read) -> Result<Members, Error> {
    let mut reader = Reader::new(input.take(METADATA_LIMIT_BYTES), &Limits::default());
    let mut members = Vec::new();
    while let Some(entry) = reader.next_entry()? {
        members.push((
            String::from_utf8_lossy(&entry.path).into_owned(),
            read_member(&mut reader, &entry)?,
        ));
    }
    reader.drain()?;
    Ok(members)
}

/// Reads the data of the current entry into memory.
pub(crate) fn read_member(reader: &mut Reader<impl Read>, entry: &Entry) -> Result<Vec<u8>, Error> {
    if entry.stored > METADATA_LIMIT_BYTES {
        let what = String::from_utf8_lossy(&entry.path).into_owned();
        return Err(Error::TooLarge { what, limit: METADATA_LIMIT_BYTES });
    }
    let mut bytes = Vec::with_capacity(entry.stored as usize);
    while let chunk @ [_, ..] = reader.data()? {
        bytes.extend_from_slice(chunk);
    }
    Ok(bytes)
}

fn is_signature_stream(members: &Members) -> bool {
    !members.is_empty() && members.iter().all(|(name, _)| name.starts_with(".SIGN."))
}

fn verify(signatures: &Members, signed: &[u8], keyring: &Keyring) -> Result<(), Error> {
    keyring.decide(signatures.iter().filter_map(|(name, signature)| {
        let (hash, key_name) = match name.strip_prefix(".SIGN.")?.split_once('.')? {
            ("RSA", key_name) => (Hash::Sha1, key_name),
            ("RSA256", key_name) => (Hash::Sha256, key_name),
            ("RSA512", key_name) => (Hash::Sha512, key_name),
            _ => return None,
        };
        let (_, key) = keyring.keys.iter().find(|(name, _)| name == key_name)?;
        Some(key.verifies(hash, signed, signature))
    }))
}

/// Returns the metadata and the SHA-256 of the data stream.
fn parse_control(members: Members) -> Result<(Control, Checksum), Error> {
    let mut control = Control::default();
    let mut text = None;
    for (name, bytes) in members {
        if name == ".PKGINFO" {
            text = Some(Text::from_bytes(bytes));
        } else if let Some(script) = name.strip_prefix('.').and_then(Script::parse) {
            control.scripts.insert(script, bytes);
        }
    }
    let text = text.ok_or_else(|| Error::invalid("the package has no .PKGINFO"))?;
    let mut data_hash = None;
    for (key, value) in text.lines().filter_map(|line| line.split_once(" = ")) {
        match key {
            "datahash" => data_hash = hex::decode(value),
            "triggers" => control.triggers.extend(value.split_whitespace().map(String::from)),
            "replaces_priority" => control.replaces_priority = value.parse().unwrap_or(0),
            _ => {
                if let Some(&(_, letter)) = KEYS.iter().find(|(known, _)| *known == key) {
                    records::set_field(&mut control.info, letter, text.slice(value))
                        .map_err(|reason| Error::invalid(format!(".PKGINFO: {key}: {reason}")))?;
                }
            }
        }
    }
    control.info.check()?;
    let data_hash = data_hash.ok_or_else(|| Error::invalid(".PKGINFO has no datahash"))?;
    Ok((control, Checksum::new(&data_hash)))
}

/// Returns a package. The checksums of `files` are SHA-1; `open` yields a file's data by index.
pub fn write_package(
    manifest: &Manifest,
    open: &mut OpenFile<'_>,
    keys: &[SigningKey],
) -> Result<Vec<u8>, Error> {
    let mut writer = Writer::new(encoder());
    for (index, PackageFile { entry, checksum }) in manifest.files.iter().enumerate() {
        match entry.kind {
            Kind::File | Kind::Symlink => {
                writer.header_with(
                    entry,
                    &[(CHECKSUM_RECORD, hex::encode(checksum.bytes()).as_bytes())],
                )?;
            }
            Kind::HardLink => writer.header(&Entry { size: 0, ..entry.clone() })?,
            Kind::Directory if entry.path.is_empty() => {}
            Kind::Directory => {
                writer.header(&Entry { path: [&entry.path[..], b"/"].concat(), ..entry.clone() })?
            }
            _ => writer.header(entry)?,
        }
        if entry.kind == Kind::File {
            writer.data_by(|out| crate::copy_exactly(&mut open(index)?, out, entry.size))?;
            writer.end_data()?;
        }
    }
    let data = writer.finish()?.finish()?;
    let control = &manifest.control;
    let mut members = vec![(".PKGINFO".to_owned(), package_info(control, &data).into_bytes())];
    members.extend(
        control.scripts.iter().map(|(script, body)| (format!(".{}", script.name()), body.clone())),
    );
    Ok([sign(stream(&members, control.info.build_time)?.into_inner().finish()?, keys)?, data]
        .concat())
}

/// Returns an `APKINDEX.tar.gz` whose members have the modification time `time`.
pub fn write_index(index: &Index, time: u64, keys: &[SigningKey]) -> Result<Vec<u8>, Error> {
    let mut members = Vec::new();
    if !index.description.is_empty() {
        members.push(("DESCRIPTION".to_owned(), index.description.clone().into_bytes()));
    }
    members.push(("APKINDEX".to_owned(), records::to_text(&index.packages).into_bytes()));
    sign(stream(&members, time)?.finish()?.finish()?, keys)
}

fn package_info(control: &Control, data: &[u8]) -> String {
    let mut record = String::new();
    records::write(&mut record, &control.info);
    records::write_line(&mut record, 'r', &control.info.replaces);
    let mut text = String::new();
    for (key, letter) in KEYS {
        let line = record.lines().find(|line| line.as_bytes()[0] == letter);
        let value = line.map_or("", |line| &line[2..]);
        // These keys are repeated for each entry of their lists.
        let repeats = matches!(letter, b'D' | b'p' | b'r');
        for value in value.split(|c| repeats && c == ' ').filter(|value| !value.is_empty()) {
            let _ = writeln!(text, "{key} = {value}");
        }
    }
    if control.replaces_priority > 0 {
        let _ = writeln!(text, "replaces_priority = {}", control.replaces_priority);
    }
    if !control.triggers.is_empty() {
        let _ = writeln!(text, "triggers = {}", control.triggers.join(" "));
    }
    format!("{text}datahash = {}\n", hex::encode(Hasher::of(true, data).bytes()))
}

/// Puts a stream of signatures in front of `signed`.
fn sign(signed: Vec<u8>, keys: &[SigningKey]) -> Result<Vec<u8>, Error> {
    if keys.is_empty() {
        return Ok(signed);
    }
    let signatures = keys
        .iter()
        .map(|key| Ok((format!(".SIGN.RSA256.{}", key.name), key.sign(Hash::Sha256, &signed)?)))
        .collect::<Result<Members, Error>>()?;
    Ok([stream(&signatures, 0)?.into_inner().finish()?, signed].concat())
}

fn stream(members: &Members, time: u64) -> io::Result<Writer<GzEncoder<Vec<u8>>>> {
    let mut writer = Writer::new(encoder());
    for (name, bytes) in members {
        let mode = if name.get(1..).and_then(Script::parse).is_some() { 0o755 } else { 0o644 };
        let entry = root_entry(name, Kind::File, mode);
        writer.copy(
            &Entry { size: bytes.len() as u64, mtime: (time as i64, 0), ..entry },
            &mut &bytes[..],
        )?;
    }
    Ok(writer)
}

fn encoder() -> GzEncoder<Vec<u8>> {
    GzEncoder::new(Vec::new(), flate2::Compression::default())
}

/// Returns an entry that belongs to the user and group named `root`.
#[must_use]
pub fn root_entry(path: &str, kind: Kind, mode: u32) -> Entry {
    Entry {
        uname: b"root".to_vec(),
        gname: b"root".to_vec(),
        ..Entry::plain(path.as_bytes(), kind, mode)
    }
}

//! The v3 schemas of packages and indexes. The slots of each object are listed where it is written.

use std::collections::BTreeMap;
use std::io::{BufRead, Read, Write};

use isopod_base::hex;
use isopod_tar::{Entry, Kind};

use crate::adb::{self, Block, Builder, Compression, Container, Handle, Signature, Value};
use crate::read::{check_identity, checked_path, wrong_checksum};
use crate::{
    Checksum, Control, Data, Dependency, Error, Hasher, Index, Keyring, Manifest, OpenFile,
    Operator, PackageFile, PackageInfo, Script, SigningKey, Sink, Text, Trust,
};

/// The schema of a package.
pub const PACKAGE: [u8; 4] = *b"pckg";
/// The schema of an index.
pub const INDEX: [u8; 4] = *b"indx";

const CONFLICT: u64 = 16;

/// The `S_IFMT` values with which a file's target begins. A regular file is a hard link.
const TARGET_TYPES: [(u16, Kind); 5] = [
    (0o120_000, Kind::Symlink),
    (0o100_000, Kind::HardLink),
    (0o020_000, Kind::Char),
    (0o060_000, Kind::Block),
    (0o010_000, Kind::Fifo),
];

/// The numbers of a directory and of a file in it, from 1, as a data block names them.
type Position = [u32; 2];

pub(crate) fn read_package(
    input: &mut dyn BufRead,
    trust: Trust<'_>,
    sink: &mut dyn Sink,
) -> Result<Manifest, Error> {
    let mut container = open(input, PACKAGE)?;
    let id = Hasher::of(true, &container.metadata);
    match trust {
        Trust::Identity(expected) => check_identity(&id, &expected)?,
        Trust::Keys(keyring) => container.verify(keyring)?,
    }
    let mut control = Value::decode(&container.metadata, read_control)?;
    control.info.id = id;
    if !sink.control(&control)? {
        return Ok(Manifest { control, files: Vec::new() });
    }
    let mut files = Vec::new();
    for (position, file) in Value::decode(&container.metadata, |root| read_paths(root.slot(2)))? {
        let has_data = file.entry.kind == Kind::File && file.entry.size > 0;
        if !has_data {
            sink.file(&file.entry, &mut Data::new(&mut NoData, true))?;
            files.push(file);
            continue;
        }
        let length = container.next_data()?.ok_or(Error::Truncated)?;
        let mut stated = [0; 8];
        container.read_exact(&mut stated)?;
        if stated[..] != position.map(u32::to_le_bytes).concat() || length - 8 != file.entry.size {
            return Err(Error::invalid("a data block does not match its file"));
        }
        let mut data = Data::new(&mut container, true);
        sink.file(&file.entry, &mut data)?;
        if !data.finish()?.matches(&file.checksum) {
            return Err(wrong_checksum(&file.entry.path));
        }
        files.push(file);
    }
    match container.next_data()? {
        Some(_) => Err(Error::invalid("a data block belongs to no file")),
        None => Ok(Manifest { control, files }),
    }
}

struct NoData;

impl crate::read::Chunks for NoData {
    fn next_chunk(&mut self, _limit: u64) -> std::io::Result<&[u8]> {
        Ok(&[])
    }
}

pub(crate) fn read_index(input: &mut dyn BufRead, keyring: &Keyring) -> Result<Index, Error> {
    let container = open(input, INDEX)?;
    container.verify(keyring)?;
    Value::decode(&container.metadata, |root| {
        Ok(Index {
            description: root.slot(1).text().into_owned(),
            packages: root.slot(2).items().map(read_info).collect::<Result<_, _>>()?,
            name_template: root.slot(3).text().into_owned(),
            has_unknown_fields: false,
        })
    })
}

fn open(input: &mut dyn BufRead, schema: [u8; 4]) -> Result<Container<'_>, Error> {
    let container = Container::open(input)?;
    match container.schema == schema {
        true => Ok(container),
        false if schema == PACKAGE => Err(Error::invalid("not a package")),
        false => Err(Error::invalid("not an index")),
    }
}

/// Decodes the metadata of a package from the root of its block.
pub fn read_control(root: Value<'_>) -> Result<Control, Error> {
    let scripts = Script::ALL.into_iter().zip(root.slot(3).items());
    let triggers = root.slot(4).items().map(|glob| glob.text().into_owned());
    Ok(Control {
        info: read_info(root.slot(1))?,
        scripts: scripts
            .filter(|(_, body)| !body.is_null())
            .map(|(script, body)| (script, body.bytes().to_vec()))
            .collect(),
        triggers: triggers.filter(|glob| !glob.contains(char::is_whitespace)).collect(),
        replaces_priority: root.slot(5).number(),
        sha256: true,
    })
}

/// Decodes the part of the metadata that indexes have too.
pub fn read_info(object: Value<'_>) -> Result<PackageInfo, Error> {
    let text = |slot| Text::from(object.slot(slot).text().into_owned());
    let list = |slot, item: fn(Value<'_>) -> String| {
        Text::from(object.slot(slot).items().map(item).collect::<Vec<_>>().join(" "))
    };
    let info = PackageInfo {
        name: text(1),
        version: text(2),
        id: Checksum::new(object.slot(3).bytes()),
        description: text(4),
        arch: text(5),
        license: text(6),
        origin: text(7),
        maintainer: text(8),
        url: text(9),
        commit: hex::encode(object.slot(10).bytes()).into(),
        build_time: object.slot(11).number(),
        installed_size: object.slot(12).number(),
        file_size: object.slot(13).number(),
        provider_priority: object.slot(14).number(),
        depends: list(15, dependency_text),
        provides: list(16, dependency_text),
        replaces: list(17, dependency_text),
        install_if: list(18, dependency_text),
        recommends: list(19, dependency_text),
        layer: object.slot(20).number(),
        tags: list(21, |tag| tag.text().into_owned()),
    };
    info.check().map(|()| info)
}

/// Returns a dependency object in the usual notation.
#[must_use]
pub fn dependency_text(object: Value<'_>) -> String {
    let name = object.slot(1).text();
    let version = object.slot(2).text();
    let bits = object.slot(3).number();
    let operator = match bits as u8 & 15 {
        _ if version.is_empty() => Operator::ANY,
        0 => Operator::EQUAL,
        bits => Operator(bits),
    };
    Dependency { name: &name, tag: "", operator, version: &version, conflict: bits & CONFLICT != 0 }
        .to_string()
}

fn read_paths(paths: Value<'_>) -> Result<Vec<(Position, PackageFile)>, Error> {
    let mut files = Vec::new();
    for (directory, directory_number) in paths.items().zip(1..) {
        let path = checked_path(directory.slot(1).bytes())?;
        if !path.is_empty() {
            let entry = read_acl(directory.slot(2), &path, Kind::Directory);
            files.push((
                [directory_number, 0],
                PackageFile { entry, checksum: Checksum::default() },
            ));
        }
        for (file, file_number) in directory.slot(3).items().zip(1..) {
            files.push(([directory_number, file_number], read_file(file, &path)?));
        }
    }
    Ok(files)
}

fn read_file(file: Value<'_>, directory: &[u8]) -> Result<PackageFile, Error> {
    let name = file.slot(1).bytes();
    if matches!(name, b"" | b".") || name.contains(&b'/') {
        return Err(Error::invalid(format!("invalid file name {:?}", file.slot(1).text())));
    }
    let path =
        checked_path(&[directory, if directory.is_empty() { b"" } else { b"/" }, name].concat())?;
    let mut entry = read_acl(file.slot(2), &path, Kind::File);
    entry.mtime.0 = i64::try_from(file.slot(4).number()).unwrap_or(0);
    let mut checksum = Checksum::new(file.slot(5).bytes());
    let Some((mode, target)) = file.slot(6).bytes().split_first_chunk() else {
        (entry.size, entry.stored) = (file.slot(3).number(), file.slot(3).number());
        return Ok(PackageFile { entry, checksum });
    };
    let kind = TARGET_TYPES.iter().find(|(bits, _)| *bits == u16::from_le_bytes(*mode) & 0o170_000);
    entry.kind = kind.ok_or_else(|| Error::invalid("unknown file type"))?.1;
    match entry.kind {
        Kind::HardLink => entry.link = checked_path(target)?,
        Kind::Symlink => (entry.link, checksum) = (target.to_vec(), Hasher::of(true, target)),
        _ => {
            let device = target.try_into().map_or(0, u64::from_le_bytes);
            entry.device = (
                (device >> 8 & 0xfff | device >> 32 & 0xffff_f000) as u32,
                (device & 0xff | device >> 12 & 0xffff_ff00) as u32,
            );
        }
    }
    Ok(PackageFile { entry, checksum })
}

fn read_acl(acl: Value<'_>, path: &[u8], kind: Kind) -> Entry {
    let xattr = |item: Value<'_>| {
        let bytes = item.bytes();
        memchr::memchr(0, bytes).map(|nul| (bytes[..nul].to_vec(), bytes[nul + 1..].to_vec()))
    };
    // v3 has only names. One that the root does not know stands for nobody.
    let id = |name: Value<'_>| if matches!(name.bytes(), b"root" | b"") { 0 } else { 65534 };
    Entry {
        uid: id(acl.slot(2)),
        gid: id(acl.slot(3)),
        uname: acl.slot(2).bytes().to_vec(),
        gname: acl.slot(3).bytes().to_vec(),
        xattrs: acl.slot(4).items().filter_map(xattr).collect(),
        ..Entry::plain(path, kind, acl.slot(1).number() as u32 & 0o7777)
    }
}

/// Writes a package. The checksums of `files` are SHA-256; `open` yields a file's data by index.
/// A hard link's target precedes it when files are sorted by directory and then by name.
pub fn write_package(
    manifest: &Manifest,
    open: &mut OpenFile<'_>,
    compression: Compression,
    keys: &[SigningKey],
    out: &mut dyn Write,
) -> Result<(), Error> {
    let directories = by_directory(&manifest.files);
    let encode = |id| {
        let mut builder = Builder::default();
        let paths = builder.array(&directories, |builder, (path, listing)| {
            let acl = listing.own.map(|index| write_acl(builder, &manifest.files[index].entry));
            let files = builder.array(&listing.files, |builder, (name, &index)| {
                write_file(builder, name, &manifest.files[index])
            });
            let path = builder.bytes(path);
            builder.object(&[path, acl.unwrap_or_default(), files])
        });
        let info = PackageInfo { id, ..manifest.control.info.clone() };
        let root =
            write_control(&mut builder, &Control { info, ..manifest.control.clone() }, paths);
        builder.finish(root)
    };
    // The package states a hash of its own metadata, which is computed with zeros in its place.
    let metadata = encode(Hasher::of(true, &encode(Checksum::new(&[0; 20]))?).short())?;
    let signatures = sign(keys, PACKAGE, &metadata)?;
    compression.write(out, &mut |out| {
        adb::write_head(out, PACKAGE, &metadata, &signatures)?;
        for (listing, directory_number) in directories.values().zip(1u32..) {
            for (&index, file_number) in listing.files.values().zip(1u32..) {
                let entry = &manifest.files[index].entry;
                if entry.kind == Kind::File && entry.size > 0 {
                    let position = [directory_number, file_number].map(u32::to_le_bytes).concat();
                    adb::write_block(
                        out,
                        Block::Data,
                        entry.size + 8,
                        &mut position.chain(open(index)?),
                    )?;
                }
            }
        }
        Ok(())
    })
}

/// A directory's own entry and its files, as indexes into the list of files.
#[derive(Default)]
struct Listing<'a> {
    own: Option<usize>,
    files: BTreeMap<&'a [u8], usize>,
}

fn by_directory(files: &[PackageFile]) -> BTreeMap<&[u8], Listing<'_>> {
    let mut directories = BTreeMap::<_, Listing<'_>>::new();
    for (index, PackageFile { entry, .. }) in files.iter().enumerate() {
        let path = &entry.path[..];
        if entry.kind == Kind::Directory {
            directories.entry(path).or_default().own = Some(index);
        } else {
            let (parent, name) = memchr::memrchr(b'/', path)
                .map_or((&path[..0], path), |slash| (&path[..slash], &path[slash + 1..]));
            directories.entry(parent).or_default().files.insert(name, index);
        }
    }
    directories
}

/// Writes an index.
pub fn write_index(
    index: &Index,
    compression: Compression,
    keys: &[SigningKey],
    out: &mut dyn Write,
) -> Result<(), Error> {
    let mut builder = Builder::default();
    let slots = [
        builder.bytes(index.description.as_bytes()),
        builder.array(&index.packages, write_info),
        builder.bytes(index.name_template.as_bytes()),
    ];
    let root = builder.object(&slots);
    let metadata = builder.finish(root)?;
    let signatures = sign(keys, INDEX, &metadata)?;
    compression.write(out, &mut |out| Ok(adb::write_head(out, INDEX, &metadata, &signatures)?))
}

fn sign(keys: &[SigningKey], schema: [u8; 4], metadata: &[u8]) -> Result<Vec<Signature>, Error> {
    keys.iter().map(|key| Signature::new(key, schema, metadata)).collect()
}

/// Encodes the root object of a package.
pub fn write_control(builder: &mut Builder, control: &Control, paths: Handle) -> Handle {
    let slots = [
        write_info(builder, &control.info),
        paths,
        builder.array(Script::ALL, |builder, script| {
            builder.bytes(control.scripts.get(&script).map_or(&[], |body| body))
        }),
        builder.array(&control.triggers, |builder, glob| builder.bytes(glob.as_bytes())),
        builder.nonzero(control.replaces_priority),
    ];
    builder.object(&slots)
}

fn write_info(builder: &mut Builder, info: &PackageInfo) -> Handle {
    let slots = [
        builder.bytes(info.name.as_bytes()),
        builder.bytes(info.version.as_bytes()),
        builder.bytes(info.id.bytes()),
        builder.bytes(info.description.as_bytes()),
        builder.bytes(info.arch.as_bytes()),
        builder.bytes(info.license.as_bytes()),
        builder.bytes(info.origin.as_bytes()),
        builder.bytes(info.maintainer.as_bytes()),
        builder.bytes(info.url.as_bytes()),
        builder.bytes(&hex::decode(&info.commit).unwrap_or_default()),
        builder.nonzero(info.build_time),
        builder.number(info.installed_size),
        builder.nonzero(info.file_size),
        builder.nonzero(info.provider_priority),
        builder.array(Dependency::list(&info.depends), write_dependency),
        builder.array(Dependency::list(&info.provides), write_dependency),
        builder.array(Dependency::list(&info.replaces), write_dependency),
        builder.array(Dependency::list(&info.install_if), write_dependency),
        builder.array(Dependency::list(&info.recommends), write_dependency),
        builder.nonzero(info.layer),
        builder.array(info.tags.split_whitespace(), |builder, tag| builder.bytes(tag.as_bytes())),
    ];
    builder.object(&slots)
}

fn write_dependency(builder: &mut Builder, dependency: Dependency<'_>) -> Handle {
    let bits = match (dependency.conflict, dependency.operator) {
        (true, operator) => u64::from(operator.0) | CONFLICT,
        (false, Operator::ANY | Operator::EQUAL) => 0,
        (false, operator) => operator.0.into(),
    };
    let slots = [
        builder.bytes(dependency.name.as_bytes()),
        builder.bytes(dependency.version.as_bytes()),
        builder.nonzero(bits),
    ];
    builder.object(&slots)
}

fn write_file(
    builder: &mut Builder,
    name: &[u8],
    PackageFile { entry, checksum }: &PackageFile,
) -> Handle {
    let major = u64::from(entry.device.0);
    let minor = u64::from(entry.device.1);
    let device =
        (major & 0xfff) << 8 | (major & !0xfff) << 32 | minor & 0xff | (minor & !0xff) << 12;
    let device = device.to_le_bytes();
    let target = TARGET_TYPES.iter().find(|(_, kind)| *kind == entry.kind).map(|(bits, kind)| {
        let is_link = matches!(kind, Kind::Symlink | Kind::HardLink);
        [&bits.to_le_bytes()[..], if is_link { &entry.link } else { &device }].concat()
    });
    let is_symlink = entry.kind == Kind::Symlink;
    let slots = [
        builder.bytes(name),
        write_acl(builder, entry),
        builder.number(if is_symlink { entry.link.len() as u64 } else { entry.size }),
        builder.number(entry.mtime.0.max(0) as u64),
        builder.bytes(if is_symlink { &[] } else { checksum.bytes() }),
        builder.bytes(&target.unwrap_or_default()),
    ];
    builder.object(&slots)
}

fn write_acl(builder: &mut Builder, entry: &Entry) -> Handle {
    let slots = [
        builder.number(entry.mode.into()),
        builder.bytes(&entry.uname),
        builder.bytes(&entry.gname),
        builder.array(&entry.xattrs, |builder, (name, value)| {
            builder.bytes(&[name, &b"\0"[..], value].concat())
        }),
    ];
    builder.object(&slots)
}

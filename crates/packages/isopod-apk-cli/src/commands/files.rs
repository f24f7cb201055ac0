//! Commands on package files: `apk verify`, `apk manifest` and `apk extract`.

use std::fs::File;
use std::io;
use std::path::Path;

use isopod_apk_db::{Accounts, Chunks, Directory, Error};
use isopod_apk_format::{
    Checksum, Data, Discard, Error as FormatError, Keyring, Manifest, Sink, Trust, read_index,
    read_package,
};
use isopod_archive::{Entry, Existing, Extractor, Owner, Policy};
use isopod_base::hex;

use super::Command;
use crate::context::{Context, Status};
use crate::options::{flag, value};

pub(super) const VERIFY: Command = Command {
    name: "verify",
    operands: "FILE...",
    summary: "Check the signatures and checksums of packages and indexes",
    example: "apk verify curl-8.9.1-r2.apk",
    options: &[],
    run: verify,
};

pub(super) const MANIFEST: Command = Command {
    name: "manifest",
    operands: "(NAME | FILE.apk)...",
    summary: "Print the checksums of a package's files",
    example: "apk manifest curl",
    options: &[],
    run: manifest,
};

pub(super) const EXTRACT: Command = Command {
    name: "extract",
    operands: "FILE.apk...",
    summary: "Unpack packages without installing them",
    example: "apk extract --destination /tmp/curl curl-8.9.1-r2.apk",
    options: &[&[
        value("destination", "", "DIR", "Unpack into this directory"),
        flag("no-chown", "", "Do not set owners"),
    ]],
    run: extract,
};

fn read(path: &str, keyring: &Keyring, sink: &mut dyn Sink) -> Result<Manifest, FormatError> {
    read_package(&mut File::open(path)?, Trust::Keys(keyring), sink)
}

fn verify(context: &Context<'_>) -> Status {
    let keyring = context.keyring()?;
    let mut failures = 0;
    for path in context.operands() {
        // A file that is no package may be an index.
        let result = read(path, &keyring, &mut Discard).map(drop).or_else(|error| match error {
            FormatError::Invalid(_) => {
                read_index(&std::fs::read(path)?, &keyring).map(drop).map_err(|_| error)
            }
            _ => Err(error),
        });
        match &result {
            Ok(()) => context.console.info(format!("{path}: OK")),
            Err(_) if context.verbosity() <= 0 => context.console.line(path),
            Err(error) => context.console.line(format!("{path}: {error}")),
        }
        failures += i32::from(result.is_err());
    }
    Ok(failures)
}

fn manifest(context: &Context<'_>) -> Status {
    let database = context.open(context.installed_only()?)?;
    let mut failures = 0;
    for operand in context.operands() {
        let print = |checksum: &Checksum, sha256: bool, path: &[u8]| {
            let prefix =
                if context.verbosity() > 1 { format!("{operand}: ") } else { String::new() };
            let algorithm = match checksum.bytes().len() {
                0 => "none",
                16 => "md5",
                32 => "sha256",
                _ if sha256 => "sha256-160",
                _ => "sha1",
            };
            context.console.line(format!(
                "{prefix}{algorithm}:{}  {}",
                hex::encode(checksum.bytes()),
                String::from_utf8_lossy(path)
            ));
        };
        if let Some(package) = database.installed.get(operand) {
            package
                .files()
                .for_each(|(path, file)| print(&file.checksum, package.control.sha256, &path));
            continue;
        }
        match read(operand, &database.keyring, &mut Discard) {
            Ok(manifest) => {
                for file in manifest.files.iter().filter(|file| !file.checksum.is_empty()) {
                    print(&file.checksum, manifest.control.sha256, &file.entry.path);
                }
            }
            Err(error) => {
                context.console.error(format!("{operand}: {error}"));
                failures += 1;
            }
        }
    }
    Ok(failures)
}

struct Unpacker {
    extractor: Extractor,
    accounts: Accounts,
}

impl Sink for Unpacker {
    fn file(&mut self, entry: &Entry, data: &mut Data<'_>) -> Result<(), FormatError> {
        let (uid, gid) = self.accounts.owner(entry);
        let entry = Entry { uid, gid, ..entry.clone() };
        let result = self.extractor.entry(&entry, &mut Chunks(data));
        Ok(result.map_err(|error| {
            io::Error::other(format!("{error}: {}", isopod_apk_format::io_text(&error.source)))
        })?)
    }
}

fn extract(context: &Context<'_>) -> Status {
    let keyring = context.keyring()?;
    let destination = context.arguments.value("destination").unwrap_or(".");
    let directory = Directory::open(Path::new(destination)).map_err(Error::io(destination))?;
    let accounts = Accounts::read(
        &Directory::open(&context.options()?.root).map_err(Error::io("Unable to open root"))?,
    );
    let is_privileged = rustix::process::geteuid().is_root();
    let policy = Policy {
        existing: if context.on("force-overwrite") { Existing::Replace } else { Existing::Refuse },
        owner: if is_privileged && !context.on("no-chown") {
            Owner::Archive
        } else {
            Owner::Process
        },
        permissions: true,
        umask: 0o022,
        times: true,
        xattrs: is_privileged,
        keep_directories: true,
        keep_directory_symlinks: true,
        ..Policy::default()
    };
    for path in context.operands() {
        context.console.info(format!("Extracting {path}..."));
        // The first pass makes sure that a damaged package leaves nothing behind.
        read(path, &keyring, &mut Discard).map_err(Error::format(path))?;
        let extractor = Extractor::new(directory.root().map_err(Error::io(destination))?, policy);
        let mut unpacker = Unpacker { extractor, accounts: accounts.clone() };
        read(path, &keyring, &mut unpacker).map_err(Error::format(path))?;
        for error in unpacker.extractor.finish() {
            context
                .console
                .warning(format!("{error}: {}", isopod_apk_format::io_text(&error.source)));
        }
    }
    Ok(0)
}

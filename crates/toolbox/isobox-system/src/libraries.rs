//! `ldd`, `ldconfig`: shared libraries, for systems whose dynamic linker has no cache, like musl's.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};

/// The `ldd` applet, which lists a program's shared libraries.
pub(crate) const LDD: Applet =
    Applet::new("ldd", ldd, "FILE...\n\nList the shared libraries that programs need");

/// The `ldconfig` applet, which updates the links of shared libraries.
pub(crate) const LDCONFIG: Applet = Applet::new(
    "ldconfig",
    ldconfig,
    "[-nNvX] [DIR]...\n\n\
     Link the shared libraries in DIRs to their sonames. No cache is written\n\n\
     \t-X\tDo not create links\n\
     \t-v\tList the links",
)
.at(Place::Sbin);

const LDD_SPEC: Spec = Spec::new("", "");
const LDCONFIG_SPEC: Spec = Spec::new("nNvX", "");

const SHT_DYNAMIC: usize = 6;
const DT_SONAME: usize = 14;
/// Linkers put a program's `PT_INTERP` string within this many bytes.
const HEADER_BYTES: usize = 4096;

fn ldd(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&LDD_SPEC);
    arguments.skip_options()?;
    let files = arguments.operands_between(1, usize::MAX)?;

    // Only the system's own linkers are run, never one that a file names elsewhere.
    let entries = ["/lib", "/lib64"].into_iter().flat_map(fs::read_dir).flatten().flatten();
    let is_linker = |entry: &fs::DirEntry| entry.file_name().as_bytes().starts_with(b"ld-");
    let linkers: Vec<_> = entries.filter(is_linker).map(|entry| entry.path()).collect();

    let mut failed = false;
    for file in &files {
        let bytes = fs::read(file).map_err(|error| Error::path(file, error))?;
        let header = &bytes[..bytes.len().min(HEADER_BYTES)];
        let named = linkers
            .iter()
            .find(|linker| memchr::memmem::find(header, linker.as_os_str().as_bytes()).is_some());
        let Some(linker) = named.or(linkers.first()) else {
            return Err(Error::about("no dynamic linker is installed for", file));
        };
        if files.len() > 1 {
            writeln!(cx.stdout, "{}:", file.display())?;
            cx.stdout.flush()?;
        }
        let mut command = std::process::Command::new(linker);
        let status = command.arg("--list").arg(Path::new(".").join(file)).status();
        failed |= !status.map_err(|error| Error::path(linker, error))?.success();
    }
    Ok(Status::failed_if(failed))
}

fn ldconfig(cx: &mut Context<'_>) -> Result<Status> {
    let mut links = true;
    let mut verbose = false;
    let mut arguments = cx.parse(&LDCONFIG_SPEC);
    while let Some(option) = arguments.next()? {
        links &= option != 'X';
        verbose |= option == 'v';
    }

    for directory in arguments.operands() {
        let entries = fs::read_dir(&directory).map_err(|error| Error::path(&directory, error))?;
        for entry in
            entries.flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()))
        {
            let name = entry.file_name();
            if memchr::memmem::find(name.as_bytes(), b".so").is_none() {
                continue;
            }
            let bytes = fs::read(entry.path()).map_err(|error| Error::path(entry.path(), error))?;
            let Some(soname) = soname(&bytes).map(OsStr::from_bytes) else { continue };
            if verbose {
                writeln!(cx.stdout, "\t{} -> {}", soname.display(), name.display())?;
            }

            let link = Path::new(&directory).join(soname);
            if links && (link.is_symlink() || !link.exists()) {
                // Usually there is no old link. If one stays, creating the new one fails.
                fs::remove_file(&link).ok();
                std::os::unix::fs::symlink(&name, &link)
                    .map_err(|error| Error::path(&link, error))?;
            }
        }
    }
    Ok(Status::SUCCESS)
}

/// Returns the `DT_SONAME` of a 64-bit little-endian ELF file.
fn soname(file: &[u8]) -> Option<&[u8]> {
    let number = |bytes: &[u8], at: usize, width: usize| {
        let field = bytes.get(at..)?.get(..width)?;
        Some(field.iter().rev().fold(0, |number, &byte| number << 8 | usize::from(byte)))
    };
    let contents =
        |header: &[u8]| file.get(number(header, 24, 8)?..)?.get(..number(header, 32, 8)?);

    file.strip_prefix(b"\x7fELF\x02\x01")?;
    let sections = file.get(number(file, 40, 8)?..)?.chunks(64).take(number(file, 60, 2)?);
    let dynamic = sections.clone().find(|header| number(header, 4, 4) == Some(SHT_DYNAMIC))?;
    let strings = contents(sections.clone().nth(number(dynamic, 40, 4)?)?)?;

    let entry =
        contents(dynamic)?.chunks(16).find(|entry| number(entry, 0, 8) == Some(DT_SONAME))?;
    let name = strings.get(number(entry, 8, 8)?..)?.split(|&byte| byte == 0).next()?;
    (!name.is_empty() && !name.contains(&b'/')).then_some(name)
}

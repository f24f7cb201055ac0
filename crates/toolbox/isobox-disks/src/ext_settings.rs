//! `e2label`, `tune2fs`: what a superblock of the ext family says.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::fs::FileExt;

use isobox_applet::time::Civil;
use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};

use crate::ext_checksum::seal_superblock;
use crate::formatting::Record;
use crate::uuid;

/// The `e2label` applet, which prints or sets an ext file system's label.
pub(crate) const E2LABEL: Applet = Applet::new(
    "e2label",
    e2label,
    "DEVICE [LABEL]\n\nShow or set the label of an ext2, ext3 or ext4 file system",
)
.at(Place::Sbin);

/// The `tune2fs` applet, which adjusts an ext file system's settings.
pub(crate) const TUNE2FS: Applet = Applet::new(
    "tune2fs",
    tune2fs,
    "[-l] [-c MOUNTS] [-C COUNT] [-i DAYS] [-m PERCENT] [-L LABEL] DEVICE\n\n\
     Show or change parameters of an ext2, ext3 or ext4 file system\n\n\
     \t-l\tList the superblock\n\
     \t-c MOUNTS\tMaximum mount count between checks\n\
     \t-C COUNT\tSet the current mount count\n\
     \t-i DAYS\tMaximum interval between checks (suffix w: weeks, m: months)\n\
     \t-m PERCENT\tPercentage of blocks reserved for root\n\
     \t-L LABEL\tVolume label",
)
.at(Place::Sbin);

const NONE: Spec = Spec::new("", "");
const TUNE_SPEC: Spec = Spec::new("lfc:C:i:m:L:", "");

const AT: u64 = 1024;
/// The distance from the lower half of each count of blocks to its upper half.
const UPPER_HALVES: usize = 332;
const LABEL: usize = 120;
const LABEL_BYTES: usize = 16;

struct Superblock {
    file: File,
    record: Record,
}

impl Superblock {
    fn open(path: &OsStr, writable: bool) -> Result<Self> {
        let fail = |error| Error::path(path, error);
        let file = File::options().read(true).write(writable).open(path).map_err(fail)?;
        let mut record = Record::new(1024);
        let is_read = file.read_exact_at(&mut record.0, AT).is_ok();
        if !is_read || record.0[56..58] != [0x53, 0xef] {
            return Err(Error::message(format!(
                "{}: not an ext2, ext3 or ext4 file system",
                path.display()
            )));
        }
        Ok(Self { file, record })
    }

    fn number(&self, at: usize, length: usize) -> u64 {
        self.record.0[at..at + length].iter().rev().fold(0, |sum, &byte| sum << 8 | u64::from(byte))
    }

    /// Returns a count of blocks. Its upper half is zero without the feature `64bit`.
    fn blocks(&self, at: usize) -> u64 {
        self.number(at + UPPER_HALVES, 4) << 32 | self.number(at, 4)
    }

    fn set_label(&mut self, cx: &mut Context<'_>, label: &OsStr) {
        let bytes = label.as_encoded_bytes();
        if bytes.len() > LABEL_BYTES {
            cx.warn(&Error::message("label too long, truncating"));
        }
        let mut field = [0; LABEL_BYTES];
        for (to, from) in field.iter_mut().zip(bytes) {
            *to = *from;
        }
        self.record.put(LABEL, &field);
    }

    fn label(&self) -> String {
        let bytes = &self.record.0[LABEL..LABEL + LABEL_BYTES];
        String::from_utf8_lossy(bytes).trim_end_matches('\0').to_owned()
    }

    fn write(mut self, path: &OsStr) -> Result<()> {
        const HAS_CHECKSUMS: u64 = 0x400;
        if self.number(100, 4) & HAS_CHECKSUMS != 0 {
            seal_superblock(&mut self.record);
        }
        let outcome =
            self.file.write_all_at(&self.record.0, AT).and_then(|()| self.file.sync_all());
        outcome.map_err(|error| Error::path(path, error))
    }
}

fn e2label(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let words = arguments.operands_between(1, 2)?;
    let mut superblock = Superblock::open(&words[0], words.len() > 1)?;
    if let Some(label) = words.get(1) {
        superblock.set_label(cx, label);
        superblock.write(&words[0])?;
    } else {
        writeln!(cx.stdout, "{}", superblock.label())?;
    }
    Ok(Status::SUCCESS)
}

fn tune2fs(cx: &mut Context<'_>) -> Result<Status> {
    let mut show = false;
    let mut changes = Vec::new();
    let mut arguments = cx.parse(&TUNE_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'l' => show = true,
            'f' => {}
            option => changes.push((option, arguments.value())),
        }
    }
    let words = arguments.operands_between(1, 1)?;
    if !show && changes.is_empty() {
        return Err(Error::usage("nothing to do"));
    }
    let mut superblock = Superblock::open(&words[0], !changes.is_empty())?;
    for (option, value) in &changes {
        match option {
            'c' => {
                let mounts = number::signed(value)?;
                superblock
                    .record
                    .u16(54, if mounts <= 0 { 0xffff } else { mounts.cast_unsigned() });
            }
            'C' => superblock.record.u16(52, number::unsigned(value)?),
            'i' => {
                let units = [("d", 86_400), ("w", 604_800), ("m", 2_592_000)];
                let interval = number::with_suffix(value, &units)?;
                let has_unit = value.as_encoded_bytes().last().is_some_and(u8::is_ascii_alphabetic);
                superblock.record.u32(68, if has_unit { interval } else { interval * 86_400 });
            }
            'm' => {
                let percent = number::unsigned(value)?;
                if percent > 50 {
                    return Err(Error::message(format!(
                        "no more than 50% can be reserved, not {percent}%"
                    )));
                }
                let reserved = superblock.blocks(4).saturating_mul(percent) / 100;
                superblock.record.u32s(&[(8, reserved), (8 + UPPER_HALVES, reserved >> 32)]);
            }
            _ => superblock.set_label(cx, value),
        }
    }
    if show {
        put(cx, &superblock)?;
    }
    if changes.is_empty() {
        Ok(Status::SUCCESS)
    } else {
        superblock.write(&words[0]).map(|()| Status::SUCCESS)
    }
}

fn put(cx: &mut Context<'_>, superblock: &Superblock) -> Result<()> {
    let label = superblock.label();
    let time = |at| match superblock.number(at, 4) {
        0 => "n/a".to_owned(),
        seconds => Civil::local(seconds.cast_signed(), 0).format("%a %b %e %H:%M:%S %Y"),
    };
    let state = if superblock.number(58, 2) & 3 == 1 { "clean" } else { "not clean" };
    let mut line =
        |name: &str, value: String| writeln!(cx.stdout, "{:<26}{value}", format!("{name}:"));
    line("Filesystem volume name", if label.is_empty() { "<none>".to_owned() } else { label })?;
    line("Filesystem UUID", uuid::text(&superblock.record.0[104..120]))?;
    line("Filesystem state", state.to_owned())?;
    line("Inode count", superblock.number(0, 4).to_string())?;
    for (name, at) in [("Block count", 4), ("Reserved block count", 8), ("Free blocks", 12)] {
        line(name, superblock.blocks(at).to_string())?;
    }
    for (name, at, length) in [
        ("Free inodes", 16, 4),
        ("First block", 20, 4),
        ("Blocks per group", 32, 4),
        ("Inodes per group", 40, 4),
        ("Inode size", 88, 2),
        ("Mount count", 52, 2),
    ] {
        line(name, superblock.number(at, length).to_string())?;
    }
    line("Block size", (1024u64 << superblock.number(24, 4).min(6)).to_string())?;
    let most = superblock.number(54, 2) as u16;
    line("Maximum mount count", most.cast_signed().to_string())?;
    for (name, at) in [("Last mount time", 44), ("Last write time", 48), ("Last checked", 64)] {
        line(name, time(at))?;
    }
    Ok(())
}

//! `mkdosfs`, `mkfs.vfat`: new FAT file systems.

use std::ffi::OsString;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};

use crate::formatting::{Record, Target, operands};
use crate::uuid;

/// The `mkdosfs` applet, which creates a FAT file system.
pub(crate) const MKDOSFS: Applet = Applet::new(
    "mkdosfs",
    mkdosfs,
    "[-v] [-F 12|16|32] [-n LABEL] [-i VOLUME_ID] [-s SECTORS] DEVICE [KIB]\n\n\
     Create a FAT file system\n\n\
     \t-F BITS\tFAT size (default 32 if the device is large enough)\n\
     \t-n LABEL\tVolume label\n\
     \t-i HEX\tVolume ID\n\
     \t-s SECTORS\tSectors per cluster\n\
     \t-v\tVerbose",
)
.at(Place::Sbin);
/// The `mkfs.vfat` applet, which creates a FAT file system.
pub(crate) const MKFS_VFAT: Applet = MKDOSFS.named("mkfs.vfat");
/// The `mkfs.fat` applet, which creates a FAT file system.
pub(crate) const MKFS_FAT: Applet = MKDOSFS.named("mkfs.fat");

const SPEC: Spec = Spec::new("vIacF:n:i:s:S:f:R:r:m:h:D:M:b:C", "");

const SECTOR: u64 = 512;
const ROOT_ENTRIES: u64 = 512;
const TABLES: u64 = 2;
/// The reserved sectors before the tables: the boot sector alone, or with the two that FAT32 adds
/// and their copies.
const RESERVED: u64 = 1;
const RESERVED_32: u64 = 32;
/// Most clusters of 12 and of 16 bits.
const MOST_12: u64 = 4084;
const MOST_16: u64 = 65_524;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Layout {
    bits: u64,
    per_cluster: u64,
    sectors: u64,
    table_sectors: u64,
    clusters: u64,
}

impl Layout {
    /// How many clusters there are depends on the size of the tables, which depends on that.
    fn of(sectors: u64, bits: u64, per_cluster: u64) -> Self {
        let fixed = if bits == 32 { RESERVED_32 } else { RESERVED + ROOT_ENTRIES * 32 / SECTOR };
        let available = sectors.saturating_sub(fixed);
        let mut table_sectors = 1;
        loop {
            let clusters = available.saturating_sub(TABLES * table_sectors) / per_cluster;
            let needed = ((clusters + 2) * bits).div_ceil(8 * SECTOR);
            if needed <= table_sectors {
                return Self { bits, per_cluster, sectors, table_sectors, clusters };
            }
            table_sectors = needed;
        }
    }

    fn fits(&self) -> bool {
        match self.bits {
            12 => (1..=MOST_12).contains(&self.clusters),
            16 => (MOST_12 + 1..=MOST_16).contains(&self.clusters),
            _ => (MOST_16 + 1..=0x0fff_fff4).contains(&self.clusters),
        }
    }

    /// The widest entries that the disk is large enough for, and the usual cluster for them.
    fn choose(sectors: u64, bits: Option<u64>, per_cluster: Option<u64>) -> Option<Self> {
        let usual_32 = match sectors >> 11 {
            0..=260 => 1,
            261..=8192 => 8,
            8193..=16_384 => 16,
            16_385..=32_768 => 32,
            _ => 64,
        };
        let widths = bits.map_or_else(|| vec![32, 16, 12], |bits| vec![bits]);
        widths.into_iter().find_map(|bits| {
            let start = per_cluster.unwrap_or(if bits == 32 { usual_32 } else { 1 });
            let sizes = [1, 2, 4, 8, 16, 32, 64, 128];
            let mut sizes = sizes.into_iter().filter(|&size| match per_cluster {
                Some(given) => size == given,
                None => size >= start,
            });
            sizes.find_map(|size| Some(Self::of(sectors, bits, size)).filter(Self::fits))
        })
    }
}

fn mkdosfs(cx: &mut Context<'_>) -> Result<Status> {
    let mut verbose = false;
    let mut bits = None;
    let mut per_cluster = None;
    let mut label = OsString::new();
    let mut serial = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'v' => verbose = true,
            'F' => {
                let value = number::unsigned(&arguments.value())?;
                if ![12, 16, 32].contains(&value) {
                    return Err(Error::usage("-F must be 12, 16 or 32"));
                }
                bits = Some(value);
            }
            'n' => label = arguments.value(),
            'i' => {
                let text = arguments.text()?;
                let number = u32::from_str_radix(&text.replace('-', ""), 16);
                serial =
                    Some(number.map_err(|_| Error::message(format!("bad volume ID '{text}'")))?);
            }
            's' => per_cluster = Some(number::unsigned(&arguments.value())?),
            'I' | 'a' | 'c' => {}
            other => return Err(Error::message(format!("option -{other} is not supported"))),
        }
    }
    let (path, kib) = operands(arguments)?;
    let target = Target::open(&path, kib.as_deref(), false)?;
    if target.sector_bytes != SECTOR {
        return Err(Error::message("only sectors of 512 bytes are supported"));
    }
    let sectors = (target.bytes / SECTOR).min(u64::from(u32::MAX));
    let layout =
        Layout::choose(sectors, bits, per_cluster).ok_or_else(|| match (bits, per_cluster) {
            (None, None) => target.too_small(),
            _ => Error::message("the cluster count is out of range for this FAT size"),
        })?;
    let random = uuid::random_bytes();
    let serial =
        serial.unwrap_or_else(|| u32::from_le_bytes([random[0], random[1], random[2], random[3]]));
    let label = padded(&label);
    if verbose {
        writeln!(
            cx.stdout,
            "Device '{}':\nmedia descriptor:f8\n\
             total sectors:{sectors}, clusters:{}, sectors/cluster:{}\nFATs:2, sectors/FAT:{}\n\
             volumeID:{serial:08x}, label:'{}'",
            path.display(),
            layout.clusters,
            layout.per_cluster,
            layout.table_sectors,
            String::from_utf8_lossy(&label).trim_end(),
        )?;
    }
    write(&target, layout, serial, label)?;
    Ok(Status::SUCCESS)
}

/// Eleven capital letters, blanks behind.
fn padded(label: &std::ffi::OsStr) -> [u8; 11] {
    let mut field = [b' '; 11];
    let label = if label.is_empty() { b"NO NAME" } else { label.as_encoded_bytes() };
    for (to, from) in field.iter_mut().zip(label) {
        *to = from.to_ascii_uppercase();
    }
    field
}

fn write(target: &Target<'_>, layout: Layout, serial: u32, label: [u8; 11]) -> Result<()> {
    let wide = layout.bits == 32;
    let reserved = if wide { RESERVED_32 } else { RESERVED };
    let tables = reserved + TABLES * layout.table_sectors;
    let root_sectors = if wide { layout.per_cluster } else { ROOT_ENTRIES * 32 / SECTOR };
    target.zero(0, (tables + root_sectors) * SECTOR)?;
    let boot = boot_sector(target, layout, serial, label);
    let end = 0x0fff_ffff_u32;
    let media = 0x0fff_fff8_u32;
    // The first entry repeats the medium, the second marks a clean disk; FAT32's root directory is
    // a chain of one cluster.
    let first_entries: Vec<u8> = match layout.bits {
        12 => vec![0xf8, 0xff, 0xff],
        16 => vec![0xf8, 0xff, 0xff, 0xff],
        _ => [media, end, media].iter().flat_map(|entry| entry.to_le_bytes()).collect(),
    };
    for table in 0..TABLES {
        target.write((reserved + table * layout.table_sectors) * SECTOR, &first_entries)?;
    }
    if &label != b"NO NAME    " {
        let mut entry = Record::new(32);
        entry.put(0, &label);
        entry.put(11, &[8]);
        let now = isobox_applet::time::Civil::local(isobox_applet::time::now().0, 0);
        let year = u64::try_from(now.year - 1980).unwrap_or(0);
        entry.u16(22, u64::from(now.hour << 11 | now.minute << 5 | (now.second / 2)));
        entry.u16(24, year << 9 | u64::from(now.month << 5 | now.day));
        target.write(tables * SECTOR, &entry.0)?;
    }
    if wide {
        let mut info = Record::new(SECTOR as usize);
        info.put(0, b"RRaA");
        info.put(484, b"rrAa");
        info.u32s(&[(488, layout.clusters - 1), (492, 2), (508, 0xaa55_0000)]);
        let mut last = Record::new(SECTOR as usize);
        last.u16(510, 0xaa55);
        for copy in [6, 0] {
            target.write((copy + 2) * SECTOR, &last.0)?;
            target.write((copy + 1) * SECTOR, &info.0)?;
            target.write(copy * SECTOR, &boot.0)?;
        }
    } else {
        target.write(0, &boot.0)?;
    }
    target.finish()
}

fn boot_sector(target: &Target<'_>, layout: Layout, serial: u32, label: [u8; 11]) -> Record {
    let wide = layout.bits == 32;
    let mut boot = Record::new(SECTOR as usize);
    // A jump over the fields to code that lets the firmware try the next disk.
    let code = if wide { 90 } else { 62 };
    boot.put(0, &[0xeb, code - 2, 0x90]);
    boot.put(3, b"isobox  ");
    boot.put(code.into(), &[0xcd, 0x18, 0xf4, 0xeb, 0xfd]);
    boot.u16(11, SECTOR);
    boot.put(13, &[layout.per_cluster as u8]);
    boot.u16(14, if wide { RESERVED_32 } else { RESERVED });
    boot.put(16, &[TABLES as u8]);
    boot.u16(17, if wide { 0 } else { ROOT_ENTRIES });
    if !wide && layout.sectors < 1 << 16 {
        boot.u16(19, layout.sectors);
    } else {
        boot.u32(32, layout.sectors);
    }
    boot.put(21, &[0xf8]);
    boot.u16(22, if wide { 0 } else { layout.table_sectors });
    boot.u16(24, 63);
    boot.u16(26, 255);
    boot.u32(28, target.start_on_disk());
    // Drive number, the mark that three fields follow, and those.
    let at = if wide { 64 } else { 36 };
    boot.put(at, &[0x80, 0, 0x29]);
    boot.put(at + 3, &serial.to_le_bytes());
    boot.put(at + 7, &label);
    boot.put(
        at + 18,
        match layout.bits {
            12 => b"FAT12   ",
            16 => b"FAT16   ",
            _ => b"FAT32   ",
        },
    );
    if wide {
        // The root directory's cluster, the sector with counts, the copy of this one.
        boot.u32s(&[(36, layout.table_sectors), (44, 2)]);
        boot.u16(48, 1);
        boot.u16(50, 6);
    }
    boot.u16(510, 0xaa55);
    boot
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_width_follows_from_the_size() {
        for (mib, bits, per_cluster) in
            [(1, 12, 1), (16, 16, 1), (40, 32, 1), (600, 32, 8), (100_000, 32, 64)]
        {
            let layout = Layout::choose(mib * 2048, None, None).unwrap();
            assert_eq!((layout.bits, layout.per_cluster), (bits, per_cluster), "{mib} MiB");
            let used = layout.table_sectors * TABLES + layout.clusters * layout.per_cluster;
            assert!(used < layout.sectors && layout.fits());
        }
        assert!(Layout::choose(2048, Some(32), None).is_none());
        assert!(Layout::choose(1 << 20, Some(16), Some(3)).is_none());
        assert_eq!(Layout::choose(1 << 20, Some(16), None).unwrap().per_cluster, 16);
        assert!(Layout::choose(10, None, None).is_none());
    }
}

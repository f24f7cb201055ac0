//! `mkfs.minix`: file systems small enough for a boot disk. All times and owners are 0, so that the
//! same size always gives the same image.

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};

use crate::formatting::{Record, Target, operands};

/// The `mkfs.minix` applet, which creates a Minix file system.
pub(crate) const MKFS_MINIX: Applet = Applet::new(
    "mkfs.minix",
    mkfs,
    "[-v] [-n 14|30] [-i INODES] DEVICE [KIB]\n\n\
     Create a MINIX file system\n\n\
     \t-n LENGTH\tMaximum file name length (default 30)\n\
     \t-i INODES\tNumber of inodes\n\
     \t-v\tVersion 2",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("vn:i:", "");

const BLOCK: u64 = 1024;
const BITS: u64 = 8 * BLOCK;
const ROOT: u64 = 1;

/// The parameters that differ between versions.
struct Version {
    inode_bytes: u64,
    /// By the length of names.
    magic: [u64; 2],
    largest_file: u64,
}

const FIRST: Version = Version {
    inode_bytes: 32,
    magic: [0x137f, 0x138f],
    largest_file: (7 + 512 + 512 * 512) * BLOCK,
};
const SECOND: Version =
    Version { inode_bytes: 64, magic: [0x2468, 0x2478], largest_file: 0x7fff_ffff };

fn mkfs(cx: &mut Context<'_>) -> Result<Status> {
    let mut second = false;
    let mut name_length = 30;
    let mut inodes = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'v' => second = true,
            'n' => name_length = number::unsigned(&arguments.value())? as usize,
            'i' => inodes = Some(number::unsigned(&arguments.value())?),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    if ![14, 30].contains(&name_length) {
        return Err(Error::usage("-n must be 14 or 30"));
    }
    let (path, kib) = operands(arguments)?;
    let target = Target::open(&path, kib.as_deref(), false)?;
    let version = if second { &SECOND } else { &FIRST };
    // Only the second version counts further.
    let blocks = (target.bytes / BLOCK).min(if second { u64::from(u32::MAX) } else { 65_535 });
    if blocks < 10 {
        return Err(target.too_small());
    }
    let per_block = BLOCK / version.inode_bytes;
    let inodes = inodes.unwrap_or(blocks / 3).max(1).next_multiple_of(per_block).min(65_535);
    let inode_map = (inodes + 1).div_ceil(BITS);
    let inode_blocks = inodes.div_ceil(per_block);
    // More blocks of bits leave fewer blocks to count.
    let mut zone_map = 0;
    let first = loop {
        let first = 2 + inode_map + zone_map + inode_blocks;
        if first >= blocks {
            return Err(Error::message("too many inodes for this file system size"));
        }
        let needed = (blocks - first + 1).div_ceil(BITS);
        if needed <= zone_map {
            break first;
        }
        zone_map = needed;
    };
    write!(
        cx.stdout,
        "{inodes} inodes\n{blocks} blocks\nFirstdatazone={first} ({first})\nZonesize={BLOCK}\nMaxsize={}\n",
        version.largest_file
    )?;

    let mut superblock = Record::new(BLOCK as usize);
    let magic = version.magic[usize::from(name_length == 30)];
    for (at, value) in [
        (0, inodes),
        (2, if second { 0 } else { blocks }),
        (4, inode_map),
        (6, zone_map),
        (8, first),
        (16, magic),
        // Clean.
        (18, 1),
    ] {
        superblock.u16(at, value);
    }
    superblock.u32(12, version.largest_file);
    superblock.u32(20, if second { blocks } else { 0 });

    let mut root = Record::new(BLOCK as usize);
    for (index, name) in ["..", "."].iter().enumerate() {
        let at = (1 - index) * (name_length + 2);
        root.u16(at, ROOT);
        root.put(at + 2, name.as_bytes());
    }
    // An entry that is free, but has the name that others leave in it.
    root.put(2 * (name_length + 2) + 2, b".badblocks");

    let mut table = Record::new((inode_blocks * BLOCK) as usize);
    let size = 2 * (name_length as u64 + 2);
    table.u16(0, 0o40_755);
    if second {
        table.u16(2, 2);
        table.u32(8, size);
        table.u32(24, first);
    } else {
        table.u32(4, size);
        table.put(13, &[2]);
        table.u16(14, first);
    }
    target.zero(0, 1024)?;
    let mut at = 2 * BLOCK;
    for (map, valid) in [(inode_map, inodes), (zone_map, blocks - first)] {
        // Bit 0 stands for nothing, and bit 1 for the root directory.
        target.write(at, &crate::ext::taken_bits(map * BLOCK, 2, valid + 1))?;
        at += map * BLOCK;
    }
    target.write(at, &table.0)?;
    target.write(first * BLOCK, &root.0)?;
    target.write(BLOCK, &superblock.0)?;
    target.finish()?;
    Ok(Status::SUCCESS)
}

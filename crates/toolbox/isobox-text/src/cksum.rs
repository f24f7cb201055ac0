//! `cksum`, `crc32` and `sum`: checksums that are not cryptographic.

use isobox_applet::{Applet, Context, Error, Input, Result, Spec, Status};
use std::os::unix::ffi::OsStrExt;

/// The `cksum` applet, which prints the CRC that POSIX defines.
pub(crate) const CKSUM: Applet = Applet::new(
    "cksum",
    cksum,
    "[FILE]...\n\n\
     Print the POSIX CRC and size of FILEs",
);

/// The `crc32` applet, which prints the CRC-32 of zip and gzip.
pub(crate) const CRC32: Applet = Applet::new(
    "crc32",
    crc32,
    "[FILE]...\n\n\
     Print the CRC-32 of FILEs, as used by zip and gzip",
);

/// The `sum` applet, which prints the BSD or System V checksum.
pub(crate) const SUM: Applet = Applet::new(
    "sum",
    sum,
    "[-rs] [FILE]...\n\n\
     Print a checksum and the number of blocks of FILEs\n\n\
     \t-r\tBSD algorithm, 1024-byte blocks (default)\n\
     \t-s\tSystem V algorithm, 512-byte blocks",
);

const NONE: Spec = Spec::new("", "");
const OPTIONS: Spec = Spec::new("rs", "sysv:s");

/// Slicing-by-8 tables for the polynomial 0x04C11DB7, most significant bit first. They are computed
/// on use, which is faster than reading them from the disk.
type Tables = [[u32; 256]; 8];

fn tables() -> Box<Tables> {
    let mut tables = Box::new([[0; 256]; 8]);
    for byte in 0..256 {
        let mut value = (byte as u32) << 24;
        for table in 0..8 {
            for _ in 0..8 {
                value = if value >> 31 == 1 { value << 1 ^ 0x04c1_1db7 } else { value << 1 };
            }
            tables[table][byte] = value;
        }
    }
    tables
}

fn posix_update(tables: &Tables, mut crc: u32, bytes: &[u8]) -> u32 {
    let mut groups = bytes.chunks_exact(8);
    for group in &mut groups {
        let head = crc ^ u32::from_be_bytes([group[0], group[1], group[2], group[3]]);
        crc = tables[7][(head >> 24) as usize]
            ^ tables[6][(head >> 16 & 255) as usize]
            ^ tables[5][(head >> 8 & 255) as usize]
            ^ tables[4][(head & 255) as usize]
            ^ tables[3][usize::from(group[4])]
            ^ tables[2][usize::from(group[5])]
            ^ tables[1][usize::from(group[6])]
            ^ tables[0][usize::from(group[7])];
    }
    groups
        .remainder()
        .iter()
        .fold(crc, |crc, byte| crc << 8 ^ tables[0][((crc >> 24) as u8 ^ byte) as usize])
}

/// Feeds a file to `update` and returns its size.
pub(crate) fn feed(input: &mut Input<'_>, mut update: impl FnMut(&[u8])) -> Result<u64> {
    let mut size = 0;
    loop {
        let chunk = input.chunk().map_err(Error::read)?;
        if chunk.is_empty() {
            return Ok(size);
        }
        update(chunk);
        let length = chunk.len();
        size += length as u64;
        input.consume(length);
    }
}

fn cksum(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let operands = arguments.operands();
    let unnamed = operands.is_empty();
    let tables = tables();

    cx.each_input(&operands, |cx, input, name| {
        let mut crc = 0;
        let size = feed(input, |bytes| crc = posix_update(&tables, crc, bytes))
            .map_err(|error| error.on(name))?;

        // POSIX appends the size to the data, least significant byte first.
        let mut rest = size;
        while rest > 0 {
            crc = posix_update(&tables, crc, &rest.to_le_bytes()[..1]);
            rest >>= 8;
        }

        write!(cx.stdout, "{} {size}", !crc)?;
        finish(cx, name, unnamed)
    })?;
    Ok(cx.status())
}

fn finish(cx: &mut Context<'_>, name: &std::ffi::OsStr, unnamed: bool) -> Result<()> {
    if !unnamed {
        cx.stdout.put(b" ")?;
        cx.stdout.put(name.as_bytes())?;
    }
    cx.stdout.put(b"\n")
}

fn crc32(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let operands = arguments.operands();
    let unnamed = operands.is_empty();
    cx.each_input(&operands, |cx, input, name| {
        let mut hasher = flate2::Crc::new();
        feed(input, |bytes| hasher.update(bytes)).map_err(|error| error.on(name))?;
        write!(cx.stdout, "{:08x}", hasher.sum())?;
        finish(cx, name, unnamed)
    })?;
    Ok(cx.status())
}

fn sum(cx: &mut Context<'_>) -> Result<Status> {
    let mut system_v = false;
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        system_v = option == 's';
    }

    let operands = arguments.operands();
    let unnamed = operands.len() < if system_v { 1 } else { 2 };
    cx.each_input(&operands, |cx, input, name| {
        if system_v {
            let mut total = 0_u32;
            let size = feed(input, |bytes| {
                total =
                    bytes.iter().fold(total, |total, &byte| total.wrapping_add(u32::from(byte)));
            })
            .map_err(|error| error.on(name))?;
            let folded = (total & 0xffff) + (total >> 16);
            let folded = (folded & 0xffff) + (folded >> 16);
            write!(cx.stdout, "{folded} {}", size.div_ceil(512))?;
            return finish(cx, name, unnamed);
        }

        let mut sum = 0_u16;
        let size = feed(input, |bytes| {
            sum = bytes
                .iter()
                .fold(sum, |sum, &byte| sum.rotate_right(1).wrapping_add(u16::from(byte)));
        })
        .map_err(|error| error.on(name))?;
        write!(cx.stdout, "{sum:05} {:5}", size.div_ceil(1024))?;
        finish(cx, name, unnamed)
    })?;
    Ok(cx.status())
}

//! `gzip`, `gunzip`, `zcat` and `uncompress`: their options, and the listing of `-l`.

use std::ffi::OsString;

use isobox_applet::{Applet, Context, Input, Place, Result, Spec, Status};

use super::options::{self, Job, Task, Tool};
use super::{CountingReader, pump, saved};
use crate::codec::{Codec, GzipReader};

const USAGE: &str = "[-cdfklnNqrtv1-9] [-S SUFFIX] [FILE]...\n\n\
    Compress FILEs (or standard input) with gzip, or decompress them\n\n\
    \t-d\tDecompress\n\
    \t-t\tTest integrity\n\
    \t-l\tList sizes and names\n\
    \t-c\tWrite to standard output, keep FILEs\n\
    \t-k\tKeep FILEs\n\
    \t-f\tForce: overwrite files, follow symlinks, write to a terminal;\n\
    \t\twith -dc, pass uncompressed input through\n\
    \t-n\tDo not save or restore the original name and timestamp\n\
    \t-N\tSave (default) and restore them\n\
    \t-r\tRecurse into directories\n\
    \t-S SUFX\tUse this suffix instead of .gz\n\
    \t-1..-9\tCompression level (default 6)\n\
    \t-v\tVerbose\n\
    \t-q\tSuppress warnings";
/// The `gzip` applet, which compresses with gzip.
pub(crate) const GZIP: Applet = Applet::new("gzip", gzip, USAGE).at(Place::Bin);
/// The `gunzip` applet, which decompresses gzip files.
pub(crate) const GUNZIP: Applet = Applet::new("gunzip", gzip, USAGE).at(Place::Bin);
/// The `zcat` applet, which decompresses to standard output.
pub(crate) const ZCAT: Applet = Applet::new("zcat", gzip, USAGE).at(Place::Bin);
/// The `uncompress` applet, which decompresses `.Z` files.
pub(crate) const UNCOMPRESS: Applet = Applet::new("uncompress", gzip, USAGE);

const TOOL: Tool = Tool {
    codec: Codec::Gzip,
    suffix: ".gz",
    known: &[
        (".gz", ""),
        ("-gz", ""),
        (".tgz", ".tar"),
        (".taz", ".tar"),
        (".z", ""),
        ("-z", ""),
        (".Z", ""),
        (".taZ", ".tar"),
    ],
    spec: &Spec::new(
        "cdfklnNqrtvS:123456789",
        "stdout:c to-stdout:c decompress:d uncompress:d force:f keep:k list:l no-name:n name:N \
         quiet:q recursive:r suffix=:S test:t verbose:v fast:1 best:9",
    ),
};

fn gzip(cx: &mut Context<'_>) -> Result<Status> {
    let name = cx.applet.name;
    let task = if name == "gzip" { Task::Compress } else { Task::Decompress };
    let cat = name == "zcat";
    options::run(cx, &TOOL, Job { task, stdout: cat, any_format: cat, ..Job::default() })
}

/// Prints the table of `-l`. Sizes are found by decompressing, since the trailer has only 32 bits
/// of one member's.
pub(super) fn list(cx: &mut Context<'_>, tool: &Tool, operands: &[OsString]) -> Result<()> {
    writeln!(cx.stdout, "         compressed        uncompressed  ratio uncompressed_name")?;

    let mut totals = (0, 0);
    cx.each_input(operands, |cx, input, name| {
        let (packed, plain) = sizes(input).map_err(|error| error.on(name))?;
        totals = (totals.0 + packed, totals.1 + plain);

        let shown = super::decompressed_name(name, tool, tool.suffix);
        let shown =
            shown.unwrap_or_else(|| if name == "-" { "stdout".into() } else { name.into() });
        write!(cx.stdout, "{packed:>19} {plain:>19} {:>6} ", saved(plain, packed))?;
        cx.stdout.put(shown.as_encoded_bytes())?;
        cx.stdout.put(b"\n")
    })?;

    if operands.len() > 1 {
        let (packed, plain) = totals;
        let ratio = saved(plain, packed);
        writeln!(cx.stdout, "{packed:>19} {plain:>19} {ratio:>6} (totals)")?;
    }
    Ok(())
}

/// Returns a stream's compressed and uncompressed size.
fn sizes(input: &mut Input<'_>) -> Result<(u64, u64)> {
    let mut source = CountingReader { input, count: 0 };
    let counting = Job { task: Task::Test, ..Job::default() };
    let mut reader = GzipReader::new(Box::new(&mut source));
    let plain = pump(&mut reader, &mut std::io::sink(), &counting)?;
    drop(reader);
    Ok((source.count, plain))
}

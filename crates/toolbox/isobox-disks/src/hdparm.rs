//! `hdparm`: settings and speed of a disk.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};
use isopod_sys::requests::{self, command, exchange};

/// The `hdparm` applet, which queries a disk.
pub(crate) const HDPARM: Applet = Applet::new(
    "hdparm",
    hdparm,
    "[-agrfztTiI] [-aN] [-rN] DISK...\n\n\
     Get or set disk parameters (default -agr), or measure read speed\n\n\
     \t-a\tGet readahead in sectors, or set it to N\n\
     \t-r\tGet the read-only flag, or set it to N (0 or 1)\n\
     \t-g\tShow the geometry\n\
     \t-f\tFlush buffers\n\
     \t-z\tReread the partition table\n\
     \t-t, -T\tTime device reads, cache reads\n\
     \t-i, -I\tShow ATA identification data",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("a::r::gfztTiI", "");

/// The duration of the read timing.
const TIME: Duration = Duration::from_secs(3);
const BLOCK_BYTES: usize = 2 << 20;

fn hdparm(cx: &mut Context<'_>) -> Result<Status> {
    let mut actions = Vec::new();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        let value = arguments.optional_value().map(|text| number::unsigned(&text)).transpose()?;
        actions.push((option, value));
    }
    if actions.is_empty() {
        actions = vec![('r', None), ('a', None), ('g', None)];
    }
    for disk in arguments.operands_between(1, usize::MAX)? {
        let file = File::open(&disk).map_err(|error| Error::path(&disk, error));
        let Some(file) = cx.attempt(file)? else { continue };
        writeln!(cx.stdout, "\n{}:", disk.display())?;
        for (action, value) in &actions {
            let outcome = act(cx, &disk, &file, *action, *value);
            cx.attempt(outcome)?;
        }
    }
    Ok(cx.status())
}

fn act(
    cx: &mut Context<'_>,
    disk: &OsStr,
    file: &File,
    action: char,
    value: Option<u64>,
) -> Result<()> {
    let fail = |error| Error::path(disk, error);
    match (action, value) {
        ('a', Some(sectors)) => {
            writeln!(cx.stdout, " setting fs readahead to {sectors}")?;
            command(file, &requests::SET_READ_AHEAD, sectors as usize).map_err(fail)?;
            act(cx, disk, file, 'a', None)
        }
        ('r', Some(flag)) => {
            writeln!(cx.stdout, " setting readonly to {flag} ({})", on(flag))?;
            let flag = i32::from(flag != 0);
            exchange(file, &requests::SET_READ_ONLY, flag).map_err(fail)?;
            act(cx, disk, file, 'r', None)
        }
        ('a', None) => {
            let sectors = exchange(file, &requests::READ_AHEAD, 0).map_err(fail)?;
            writeln!(cx.stdout, " readahead     = {sectors} ({})", on(sectors))
        }
        ('r', None) => {
            let flag = exchange(file, &requests::IS_READ_ONLY, 0).map_err(fail)?;
            writeln!(cx.stdout, " readonly      = {flag:2} ({})", on(u64::from(flag != 0)))
        }
        ('g', _) => {
            let sectors = exchange(file, &requests::DISK_BYTES, 0).map_err(fail)? / 512;
            // Disks of today have none, and are shown as others show them.
            let form = exchange(file, &requests::GEOMETRY, [0; 2]).unwrap_or([0; 2]);
            let heads = form[0] & 0xff;
            let per_track = form[0] >> 8 & 0xff;
            let (heads, per_track) =
                if heads * per_track == 0 { (255, 63) } else { (heads, per_track) };
            let cylinders = sectors / (heads * per_track);
            let start = form[1];
            writeln!(
                cx.stdout,
                " geometry      = {cylinders}/{heads}/{per_track}, sectors = {sectors}, start = {start}"
            )
        }
        ('f', _) => command(file, &requests::FLUSH_BUFFERS, 0).map(|_| ()).map_err(fail),
        ('z', _) => command(file, &requests::READ_PARTITIONS, 0).map(|_| ()).map_err(fail),
        ('t' | 'T', _) => time_reads(cx, disk, file, action == 'T'),
        _ => put_identity(cx, disk, file),
    }
}

fn on(value: u64) -> &'static str {
    if value == 0 { "off" } else { "on" }
}

fn time_reads(cx: &mut Context<'_>, disk: &OsStr, file: &File, cached: bool) -> Result<()> {
    let fail = |error| Error::path(disk, error);
    let what = if cached { "cached reads:  " } else { "buffered disk reads:" };
    write!(cx.stdout, " Timing {what} ")?;
    cx.stdout.flush()?;
    let mut block = vec![0; BLOCK_BYTES];
    if cached {
        file.read_at(&mut block, 0).map_err(fail)?;
    } else {
        command(file, &requests::FLUSH_BUFFERS, 0).map_err(fail)?;
    }
    let started = Instant::now();
    let mut bytes = 0;
    while started.elapsed() < TIME {
        let count = file.read_at(&mut block, if cached { 0 } else { bytes }).map_err(fail)? as u64;
        if count == 0 {
            break;
        }
        bytes += count;
    }
    let seconds = started.elapsed().as_secs_f64().max(0.001);
    let mib = bytes as f64 / f64::from(1 << 20);
    writeln!(cx.stdout, "{mib:.0} MB in {seconds:5.2} seconds = {:.2} MB/sec", mib / seconds)
}

fn put_identity(cx: &mut Context<'_>, disk: &OsStr, file: &File) -> Result<()> {
    let words =
        exchange(file, &requests::IDENTITY, [0; 512]).map_err(|error| Error::path(disk, error))?;
    // Pairs of letters are stored the other way round.
    let text = |from: usize, to: usize| {
        let letters: Vec<u8> =
            words[from..to].chunks(2).flat_map(|pair| [pair[1], pair[0]]).collect();
        String::from_utf8_lossy(&letters).trim().to_owned()
    };
    writeln!(
        cx.stdout,
        "\n Model={}, FwRev={}, SerialNo={}",
        text(54, 94),
        text(46, 54),
        text(20, 40)
    )
}

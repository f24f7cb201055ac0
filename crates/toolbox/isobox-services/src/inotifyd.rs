//! `inotifyd`: runs a program when files change.

use std::ffi::{OsStr, OsString};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};
use rustix::fs::inotify::{CreateFlags, Reader, WatchFlags, add_watch, init};

use crate::daemon::{self, Events};

/// The `inotifyd` applet, which runs a program on file events.
pub(crate) const INOTIFYD: Applet = Applet::new(
    "inotifyd",
    inotifyd,
    "PROG FILE1[:MASK]...\n\nRun PROG on filesystem changes.\n\
    Each event on FILEn that MASK selects runs\n\
    PROG EVENTS FILEn [SUBFILE].\nWith - as PROG, events are printed instead.\n\
    Events:\n\
    \ta\tFile is accessed\n\tc\tFile is modified\n\te\tMetadata changed\n\
    \tw\tWritable file is closed\n\t0\tUnwritable file is closed\n\tr\tFile is opened\n\
    \tD\tFile is deleted\n\tM\tFile is moved\n\tu\tBacking fs is unmounted\n\
    \to\tEvent queue overflowed\n\tx\tFile can't be watched anymore\n\
    If watching a directory:\n\
    \ty\tEntry moved in\n\tm\tEntry moved out\n\
    \tn\tEntry created\n\td\tEntry deleted\n\n\
    Only one PROG runs at a time.\ninotifyd ends once every FILE has reported x.",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("+", "");
/// The letter of each bit.
const LETTERS: &[u8; 16] = b"acew0rmyndDM?uox";
const GONE: u32 = 0x8000;

fn inotifyd(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&SPEC);
    arguments.skip_options()?;
    let mut words = arguments.operands_between(2, usize::MAX)?;
    let program = words.remove(0);
    let fail = |errno| Error::doing("can't watch", "files", errno);
    let queue = init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).map_err(fail)?;
    let mut watched: Vec<(i32, OsString)> = Vec::new();
    for word in words {
        let bytes = word.as_bytes();
        let (path, letters) = match memchr::memchr(b':', bytes) {
            Some(at) => (&bytes[..at], Some(&bytes[at + 1..])),
            None => (bytes, None),
        };
        let path = OsStr::from_bytes(path);
        let bit = |letter: &u8| LETTERS.iter().position(|known| known == letter);
        let mask = letters.map_or(0xfff, |letters| {
            letters.iter().filter_map(bit).fold(0, |mask, bit| mask | 1 << bit)
        });
        let number = add_watch(&queue, path, WatchFlags::from_bits_retain(mask))
            .map_err(|errno| Error::doing("can't watch", path, errno))?;
        watched.push((number, path.to_owned()));
    }
    let events = Events::new()?;
    let mut buffer = [MaybeUninit::uninit(); 4096];
    loop {
        let (signal, _) = events.wait(&[queue.as_fd()], None)?;
        if let Some(signal @ (daemon::TERM | daemon::INT | daemon::QUIT | daemon::HUP)) = signal {
            return Ok(Status::new(signal as u8));
        }
        let mut reader = Reader::new(&queue, &mut buffer);
        while let Ok(event) = reader.next() {
            let mask = event.events().bits();
            let letters: String = (0..16)
                .filter(|bit| mask >> bit & 1 == 1)
                .map(|bit| char::from(LETTERS[bit]))
                .collect();
            let at = watched.iter().position(|(number, _)| *number == event.wd());
            let path = at.map_or(OsString::new(), |at| watched[at].1.clone());
            let name = event.file_name().map(|name| OsStr::from_bytes(name.to_bytes()).to_owned());
            let mut command = vec![program.clone(), letters.into(), path];
            command.extend(name);
            if program == "-" {
                let words: Vec<&[u8]> = command[1..].iter().map(|word| word.as_bytes()).collect();
                cx.stdout.put(&words.join(&b'\t'))?;
                cx.stdout.put(b"\n")?;
                cx.stdout.flush()?;
            } else {
                let pid = daemon::start(cx, &command, None, &mut |_| Ok(()))?;
                daemon::reap(Some(pid), true);
            }
            if mask & GONE != 0
                && let Some(at) = at
            {
                watched.remove(at);
            }
        }
        if watched.is_empty() {
            return Ok(Status::SUCCESS);
        }
    }
}

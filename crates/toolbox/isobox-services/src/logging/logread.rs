//! `logread`: shows what `syslogd -C` keeps in shared memory.

use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};
use isopod_sys::shared_log::SharedLog;

/// The `logread` applet, which prints the buffer of `syslogd`.
pub(crate) const LOGREAD: Applet = Applet::new(
    "logread",
    logread,
    "[-fF]\n\nPrint the in-memory log of syslogd\n\n\
    \t-f\tOutput data as log grows\n\t-F\tPrint the existing messages, then follow",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("fF", "follow:f");

fn logread(cx: &mut Context<'_>) -> Result<Status> {
    let mut follow = false;
    let mut dump = true;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        follow = true;
        dump = option == 'F';
    }
    arguments.operands_between(0, 0)?;
    let fail = |error| Error::doing("can't access", "syslogd buffer", error);
    let log = SharedLog::open().map_err(fail)?;
    let mut at = log.tail();
    if dump {
        let (data, tail) = log.copy().map_err(fail)?;
        show(cx, &data, oldest(&data, tail), tail)?;
        at = tail;
    }
    if !follow {
        return Ok(Status::SUCCESS);
    }
    loop {
        cx.stdout.flush()?;
        std::thread::sleep(Duration::from_millis(200));
        if log.tail() != at {
            let (data, tail) = log.copy().map_err(fail)?;
            show(cx, &data, at, tail)?;
            at = tail;
        }
    }
}

/// The offset of the oldest whole message: after the first terminator that follows the newest
/// one's.
fn oldest(data: &[u8], tail: usize) -> usize {
    if let Some(end) = memchr::memchr(0, &data[tail..])
        && data[tail + end..].iter().any(|&byte| byte != 0)
    {
        return tail + end + 1;
    }
    // Nothing behind it: the buffer was never full, or its oldest message begins at its start.
    let is_cut = tail > 0 && data[data.len() - 1] != 0;
    match memchr::memchr(0, &data[..tail]) {
        Some(end) if is_cut => end + 1,
        _ => 0,
    }
}

/// Writes the messages from `at` to `tail`, around the end of the buffer.
fn show(cx: &mut Context<'_>, data: &[u8], at: usize, tail: usize) -> Result<()> {
    let pieces = if at <= tail { [&data[at..tail], &[][..]] } else { [&data[at..], &data[..tail]] };
    for part in pieces.iter().flat_map(|piece| piece.split(|&byte| byte == 0)) {
        cx.stdout.put(part)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_whole_message_is_found() {
        // Never full.
        assert_eq!(oldest(b"a\n\0b\n\0\0\0\0\0", 6), 0);
        assert_eq!(oldest(b"\0\0\0\0", 0), 0);
        // The newest ends at 3, what it has cut is `d\n`.
        assert_eq!(oldest(b"x\n\0d\n\0e\n\0", 3), 6);
        // The oldest goes over the end, and its start is cut.
        assert_eq!(oldest(b"e\n\0f\n\0x\n\0de", 9), 3);
        // It ends with the buffer.
        assert_eq!(oldest(b"e\n\0x\n\0de\n\0", 6), 0);
    }
}

//! `klogd`: hands the kernel's messages to `syslogd`.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number, syslog};
use rustix::fs::OFlags;

use crate::daemon::{self, Events, PidFile};

/// The `klogd` applet, which forwards the kernel's log to syslog.
pub(crate) const KLOGD: Applet = Applet::new(
    "klogd",
    klogd,
    "[-c N] [-n]\n\nLog kernel messages to syslog\n\n\
    \t-c N\tConsole log level (1-8): show priorities below N\n\t-n\tRun in foreground",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("c:n", "");
/// The device that returns one message for each read: `PRIORITY,NUMBER,TIME,FLAGS[,...];TEXT`, then
/// more about it.
const SOURCE: &str = "/dev/kmsg";

fn klogd(cx: &mut Context<'_>) -> Result<Status> {
    let mut level = None;
    let mut foreground = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'c' => {
                let value = arguments.value();
                let given = number::unsigned(&value)?;
                let allowed = Some(given).filter(|given| (1..=8).contains(given));
                level = Some(allowed.ok_or_else(|| number::invalid(&value))?);
            }
            'n' => foreground = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    let mut source = OpenOptions::new()
        .read(true)
        .custom_flags(OFlags::NONBLOCK.bits() as i32)
        .open(SOURCE)
        .map_err(|error| Error::path(SOURCE, error))?;
    if let Some(level) = level {
        console_level(level)?;
    }
    daemon::run(cx, foreground, &mut |_| {
        let events = Events::new()?;
        let _pid = PidFile::of_service("klogd");
        let say = |text: &str| syslog::send(syslog::NOTICE, "kernel", text.as_bytes());
        // Both are often started at once, and the kernel's first messages matter.
        let started = format!("klogd started: isobox v{}", isobox_applet::VERSION);
        for _ in 0..50 {
            if say(&started) {
                break;
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        let mut buffer = vec![0; 8192];
        loop {
            match source.read(&mut buffer) {
                Ok(0) => return Ok(Status::FAILURE),
                Ok(length) => {
                    let (priority, text) = parse(&buffer[..length]);
                    syslog::send(priority, "kernel", text);
                }
                // Messages were overwritten before they were read.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    let (signal, _) = events.wait(&[source.as_fd()], None)?;
                    if let Some(signal @ (daemon::TERM | daemon::INT | daemon::QUIT)) = signal {
                        if level.is_some() {
                            console_level(7)?;
                        }
                        say("klogd: exiting");
                        return Ok(Status::new(128 + signal as u8));
                    }
                }
                Err(error) => return Err(Error::path(SOURCE, error)),
            }
        }
    })
}

/// Keeps less urgent messages off the console.
fn console_level(level: u64) -> Result<()> {
    const PATH: &str = "/proc/sys/kernel/printk";
    std::fs::write(PATH, level.to_string()).map_err(|error| Error::path(PATH, error))
}

fn parse(record: &[u8]) -> (u32, &[u8]) {
    let start = memchr::memchr(b';', record).map_or(0, |at| at + 1);
    let end = memchr::memchr(b'\n', record).unwrap_or(record.len()).max(start);
    let number = std::str::from_utf8(&record[..start]).ok().and_then(|head| head.split(',').next());
    (number.and_then(|text| text.parse().ok()).unwrap_or(syslog::INFO), &record[start..end])
}

#[cfg(test)]
mod tests {
    #[test]
    fn records_have_a_priority_and_a_text() {
        let record = b"4,339,5140900,-;NET: a; b\n SUBSYSTEM=net\n";
        assert_eq!(super::parse(record), (4, &b"NET: a; b"[..]));
        assert_eq!(super::parse(b"text"), (6, &b"text"[..]));
    }
}

//! `watchdog`: tells a device again and again that the machine is alive.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::fd::AsFd;
use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};
use isopod_sys::device::{self, Record};

use crate::daemon::{self, Events, PidFile};

/// The `watchdog` applet, which feeds a watchdog device.
pub(crate) const WATCHDOG: Applet = Applet::new(
    "watchdog",
    watchdog,
    "[-t N[ms]] [-T N[ms]] [-F] DEV\n\nSend keepalives to the watchdog timer DEV\n\n\
    \t-T N\tTimeout in seconds until a reboot (default 60)\n\
    \t-t N\tReset every N seconds (default: half of -T)\n\t-F\tRun in foreground\n\n\
    N takes the suffix ms for milliseconds: 500ms",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("Ft:T:", "");

fn period(text: &std::ffi::OsStr) -> Result<Duration> {
    let text = text.to_string_lossy();
    let (digits, unit) = match text.strip_suffix("ms") {
        Some(digits) => (digits, 1),
        None => (&*text, 1000),
    };
    Ok(Duration::from_millis(number::unsigned(digits.as_ref())?.saturating_mul(unit)))
}

fn open(path: &std::path::Path) -> Result<File> {
    OpenOptions::new().write(true).open(path).map_err(|error| Error::path(path, error))
}

fn watchdog(cx: &mut Context<'_>) -> Result<Status> {
    let mut foreground = false;
    let mut limit = Duration::from_secs(60);
    let mut pause = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'F' => foreground = true,
            'T' => limit = period(&arguments.value())?,
            't' => pause = Some(period(&arguments.value())?),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let name = arguments.operands_between(1, 1)?.remove(0);
    let path = std::path::absolute(&name).map_err(|error| Error::path(&name, error))?;
    let pause = pause.unwrap_or(limit / 2);
    // Opened by the process that goes on: many drivers let one only.
    daemon::run(cx, foreground, &mut |cx| {
        let events = Events::new()?;
        // One that was not stopped properly may not start properly.
        open(&path)?.write_all(b"V").ok();
        let mut device = open(&path)?;
        let seconds = i32::try_from(limit.as_secs()).unwrap_or(i32::MAX);
        for (request, value) in
            [(Record::WatchdogOptions, 2_i32), (Record::WatchdogTimeout, seconds)]
        {
            if let Err(error) = device::exchange(device.as_fd(), request, &mut value.to_ne_bytes())
            {
                cx.warn(&Error::doing("can't set up", &path, error));
            }
        }
        let _pid = PidFile::of_service("watchdog");
        loop {
            device.write_all(&[0]).map_err(|error| Error::path(&path, error))?;
            let (signal, _) = events.wait(&[], Some(pause))?;
            if matches!(signal, Some(daemon::TERM | daemon::INT | daemon::QUIT | daemon::HUP)) {
                // This letter says that the end is meant.
                device.write_all(b"V").map_err(|error| Error::path(&path, error))?;
                return Ok(Status::SUCCESS);
            }
        }
    })
}

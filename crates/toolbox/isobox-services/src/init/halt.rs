//! `halt`, `poweroff`, `reboot`: ask init to stop the machine, or stop it at once.

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number, utmp};
use isopod_sys::caught;
use rustix::system::{RebootCommand, reboot};

use crate::daemon;

const USAGE: &str = "[-d DELAY] [-nfw]\n\nStop the system\n\n\
    \t-d SEC\tDelay interval\n\t-n\tDo not sync\n\t-f\tForce (don't go through init)\n\
    \t-w\tOnly write a wtmp record";

/// The `halt` applet, which halts the machine.
pub(crate) const HALT: Applet = Applet::new("halt", halt, USAGE).at(Place::Sbin);
/// The `poweroff` applet, which powers the machine off.
pub(crate) const POWEROFF: Applet = HALT.named("poweroff");
/// The `reboot` applet, which restarts the machine.
pub(crate) const REBOOT: Applet = HALT.named("reboot");

const SPEC: Spec = Spec::new("d:nfwi", "no-sync:n force:f wtmp-only:w");

fn halt(cx: &mut Context<'_>) -> Result<Status> {
    let mut delay = None;
    let mut sync = true;
    let mut force = false;
    let mut only_record = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'd' => delay = Some(number::seconds(&arguments.value())?),
            'n' => sync = false,
            'f' => force = true,
            'w' => only_record = true,
            // Taking network interfaces down is up to scripts.
            'i' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    if let Some(delay) = delay {
        std::thread::sleep(delay);
    }
    utmp::remember(&utmp::Record {
        kind: utmp::RUN_LEVEL,
        line: "~~".into(),
        id: "~~".into(),
        user: "shutdown".into(),
        host: rustix::system::uname().release().to_string_lossy().into_owned(),
        seconds: isobox_applet::time::now().0,
        ..utmp::Record::default()
    });
    if only_record {
        return Ok(Status::SUCCESS);
    }
    if sync {
        rustix::fs::sync();
    }
    let (signal, command) = match cx.applet.name {
        "halt" => (daemon::USR1, RebootCommand::Halt),
        "poweroff" => (daemon::USR2, RebootCommand::PowerOff),
        _ => (daemon::TERM, RebootCommand::Restart),
    };
    if force {
        reboot(command).map_err(|errno| Error::doing("can't halt", "the system", errno))?;
    } else {
        caught::kill(1, signal).map_err(|error| Error::doing("can't signal", "init", error))?;
    }
    Ok(Status::SUCCESS)
}

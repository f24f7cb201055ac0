//! `rdate`: the time of another machine (RFC 868).

use std::io::Read;
use std::time::Duration;

use isobox_applet::time::{Civil, now};
use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};

use crate::connection::{dial, failed, port};

/// The `rdate` applet, which gets the time from an RFC 868 server.
pub(crate) const RDATE: Applet = Applet::new(
    "rdate",
    rdate,
    "[-s/-p] HOST[:PORT]\n\nGet the time from HOST (RFC 868), print it and set the clock\n\n\
    \t-s\tOnly set system time\n\t-p\tOnly print time",
)
.at(Place::UsrSbin);

const SPEC: Spec = Spec::new("sp", "");
/// From 1900 to 1970.
const EPOCHS: i64 = 2_208_988_800;

fn rdate(cx: &mut Context<'_>) -> Result<Status> {
    let mut set = true;
    let mut print = true;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            's' => print = false,
            'p' => set = false,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let place = arguments.operands_between(1, 1)?.remove(0).to_string_lossy().into_owned();
    let (host, number) = crate::connection::split_port(&place);
    let number = number.map_or(Ok(37), |number| port(number, "tcp"))?;
    let mut seconds = [0; 4];
    dial(host, number, Duration::from_secs(10))?
        .read_exact(&mut seconds)
        .map_err(|_| Error::message(format!("{host} did not send the complete time")))?;
    let seconds = i64::from(u32::from_be_bytes(seconds)) - EPOCHS;
    // The count wraps around in 2036.
    let seconds = if seconds < 0 { seconds + (1 << 32) } else { seconds };
    if set {
        if seconds == now().0 {
            cx.warn(&Error::message("current time matches remote time"));
        } else {
            let time = rustix::time::Timespec { tv_sec: seconds, tv_nsec: 0 };
            rustix::time::clock_settime(rustix::time::ClockId::Realtime, time)
                .map_err(|errno| failed("set the time of day", &errno.into()))?;
        }
    }
    if print {
        let time = Civil::local(seconds, 0).format("%a %b %e %H:%M:%S %Y");
        writeln!(cx.stdout, "{time}")?;
    }
    Ok(Status::SUCCESS)
}

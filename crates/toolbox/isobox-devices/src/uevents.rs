//! The kernel's device events, and `uevent`, which starts a program for each.

use std::ffi::OsString;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStringExt;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, program};
use rustix::io::Errno;
use rustix::net::netlink::{KOBJECT_UEVENT, SocketAddrNetlink};
use rustix::net::{
    AddressFamily, RecvFlags, SocketFlags, SocketType, bind, recv, socket_with, sockopt,
};

/// Variables of an event, as a program's environment.
pub(crate) type Event = Vec<(OsString, OsString)>;

/// Longer than this no event is.
const EVENT_BYTES: usize = 16 << 10;
/// Many come at once when a machine starts.
const QUEUE_BYTES: usize = 2 << 20;
/// The group that the kernel itself sends to.
const FROM_KERNEL: u32 = 1;

/// A socket that receives events.
pub(crate) fn listen() -> Result<OwnedFd> {
    let open = || -> Result<OwnedFd, Errno> {
        let kind = SocketType::DGRAM;
        let socket =
            socket_with(AddressFamily::NETLINK, kind, SocketFlags::CLOEXEC, Some(KOBJECT_UEVENT))?;
        // Not everybody may have more than is usual.
        let _ = sockopt::set_socket_recv_buffer_size_force(&socket, QUEUE_BYTES)
            .or_else(|_| sockopt::set_socket_recv_buffer_size(&socket, QUEUE_BYTES));
        bind(&socket, &SocketAddrNetlink::new(0, FROM_KERNEL))?;
        Ok(socket)
    };
    open().map_err(|errno| Error::path("can't open the uevent socket", errno))
}

/// Waits for the next one.
pub(crate) fn next(socket: &OwnedFd) -> Result<Event> {
    let mut buffer = vec![0; EVENT_BYTES];
    loop {
        match recv(socket, &mut buffer[..], RecvFlags::empty()) {
            Ok((length, _)) => {
                let event = parse(&buffer[..length]);
                if !event.is_empty() {
                    return Ok(event);
                }
            }
            // More came than the queue holds: what is lost is lost, what comes now counts.
            Err(Errno::INTR | Errno::NOBUFS) => {}
            Err(errno) => return Err(Error::path("can't read uevents", errno)),
        }
    }
}

/// `add@/devices/…`, and then variables, each with a zero byte after it.
fn parse(message: &[u8]) -> Event {
    message
        .split(|&byte| byte == 0)
        .skip(1)
        .filter_map(|word| {
            let at = memchr::memchr(b'=', word)?;
            let text = |bytes: &[u8]| OsString::from_vec(bytes.to_vec());
            Some((text(&word[..at]), text(&word[at + 1..])))
        })
        .collect()
}

/// The `uevent` applet, which listens for the kernel's device events.
pub(crate) const UEVENT: Applet = Applet::new(
    "uevent",
    uevent,
    "[PROGRAM [ARGUMENT]...]\n\n\
     Run PROGRAM for each kernel uevent, with the event's variables in the environment.\n\
     Without PROGRAM, print the events.",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("+", "");

fn uevent(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&SPEC);
    arguments.skip_options()?;
    let words = arguments.operands();
    let socket = listen()?;
    loop {
        let event = next(&socket)?;
        if words.is_empty() {
            // The kernel's own first line is made of the first two variables.
            if let [(_, action), (_, path), ..] = &event[..] {
                writeln!(cx.stdout, "{}@{}", action.display(), path.display())?;
            }
            for (name, value) in &event {
                writeln!(cx.stdout, "{}={}", name.display(), value.display())?;
            }
            cx.stdout.put(b"\n")?;
            cx.stdout.flush()?;
            continue;
        }
        let mut environment = cx.variables.all();
        environment.extend(event);
        // One after the other: a device's events have an order.
        if let Err(error) = program::command(cx, &words, Some(environment)).status() {
            return Err(program::failed(&words[0], &error));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_a_list_of_variables() {
        let event = parse(b"add@/devices/x\0ACTION=add\0DEVPATH=/devices/x\0MODALIAS=a=b\0junk\0");
        assert_eq!(event.len(), 3);
        assert_eq!(event[2], ("MODALIAS".into(), "a=b".into()));
        assert!(parse(b"libudev\0").is_empty() && parse(b"").is_empty());
    }
}

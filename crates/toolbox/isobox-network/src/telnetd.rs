//! `telnetd`: a login on a pseudo-terminal for each connection (RFC 854). Nothing is encrypted.

use std::ffi::OsString;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, program, write_all};
use isopod_sys::clone::exit_now;
use isopod_sys::spawn::{Fork, fork, set_descriptors};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use crate::background;
use crate::connection::failed;
use crate::telnet::{DO, DONT, ECHO, IAC, NO_GO_AHEAD, SB, SE, WILL, WINDOW, WONT};

/// The `telnetd` applet, which serves Telnet.
pub(crate) const TELNETD: Applet = Applet::new(
    "telnetd",
    telnetd,
    "[OPTIONS]\n\n\
     Telnet server\n\n\
     \t-l LOGIN\tExec LOGIN on connect\n\
     \t-f ISSUE_FILE\tDisplay ISSUE_FILE instead of /etc/issue\n\
     \t-K\tDisconnect when the login program ends\n\
     \t-p PORT\tTCP port (default 23)\n\
     \t-b ADDR[:PORT]\tAddress to bind to\n\
     \t-F\tRun in foreground\n\
     \t-i\tInetd mode",
)
.at(Place::UsrSbin);

const SPEC: Spec = Spec::new("f:l:KiSp:b:Fw:", "");
/// SIGCHLD.
const CHILD_ENDED: i32 = 17;

fn telnetd(cx: &mut Context<'_>) -> Result<Status> {
    let mut login = OsString::from("/bin/login");
    let mut issue = OsString::from("/etc/issue.net");
    let mut number = 23;
    let mut address = None;
    let mut foreground = false;
    let mut inetd = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'f' => issue = arguments.value(),
            'l' => login = arguments.value(),
            'p' => number = crate::connection::port(&arguments.text()?, "tcp")?,
            'b' => address = Some(arguments.text()?),
            'F' => foreground = true,
            'i' => inetd = true,
            // Accepted for compatibility; no effect.
            'K' | 'S' | 'w' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    let session = Session { login, issue };
    if inetd {
        let socket: OwnedFd =
            cx.stdin.try_clone_to_owned().map_err(|error| failed("use standard input", &error))?;
        session.run(cx, &TcpStream::from(socket))?;
        return Ok(Status::SUCCESS);
    }
    let place = address.unwrap_or_else(|| number.to_string());
    let listener: TcpListener = background::listen(&place, number)?;
    background::run(cx, foreground, |cx| {
        isopod_sys::signals::ignore(CHILD_ENDED);
        loop {
            let (socket, _): (TcpStream, SocketAddr) = match listener.accept() {
                Ok(accepted) => accepted,
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(failed("accept a connection", &error)),
            };
            let outcome = background::child(|| {
                isopod_sys::signals::default_action(CHILD_ENDED);
                match session.run(cx, &socket) {
                    Ok(()) => 0,
                    Err(error) => {
                        cx.warn(&error);
                        1
                    }
                }
            });
            if let Err(error) = outcome {
                cx.warn(&failed("start a process", &error));
            }
        }
    })
}

struct Session {
    login: OsString,
    issue: OsString,
}

impl Session {
    fn run(&self, cx: &mut Context<'_>, socket: &TcpStream) -> Result<()> {
        let broken = |errno: Errno| failed("allocate a pseudoterminal", &errno.into());
        let terminal = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)
            .map_err(broken)?;
        grantpt(&terminal).and_then(|()| unlockpt(&terminal)).map_err(broken)?;
        let name = ptsname(&terminal, Vec::new()).map_err(broken)?;
        write_all(
            socket.as_fd(),
            &[IAC, DO, ECHO, IAC, DO, WINDOW, IAC, WILL, ECHO, IAC, WILL, NO_GO_AHEAD],
        )
        .map_err(|error| failed("send", &error))?;
        match fork().map_err(|error| failed("start the login", &error))? {
            Fork::Child(_guard) => {
                // The first terminal that the leader of a session opens is its own.
                rustix::process::setsid().ok();
                let error = match rustix::fs::open(&name, OFlags::RDWR, Mode::empty()) {
                    Ok(own) => {
                        let own = own.as_raw_fd();

                        // Duplicating a descriptor that was just opened does not fail.
                        set_descriptors(&[(own, 0), (own, 1), (own, 2)]).ok();
                        let text = std::fs::read(&self.issue).unwrap_or_default();
                        // The banner is not worth refusing the login for.
                        write_all(rustix::stdio::stdout(), &text).ok();
                        cx.stdin = rustix::stdio::stdin();
                        cx.stdout = isobox_applet::Output::new(rustix::stdio::stdout());
                        cx.stderr = rustix::stdio::stderr();
                        program::execute(cx, std::slice::from_ref(&self.login), None)
                    }
                    Err(errno) => Error::path(name.to_string_lossy().as_ref(), errno),
                };
                cx.warn(&error);
                exit_now(127)
            }
            Fork::Parent(_) => carry(socket, &terminal),
        }
    }
}

/// Both ways until either side is gone.
fn carry(socket: &TcpStream, terminal: &OwnedFd) -> Result<()> {
    let mut commands = Commands::default();
    let mut buffer = [0; 4096];
    loop {
        let mut waiting =
            [PollFd::new(socket, PollFlags::IN), PollFd::new(terminal, PollFlags::IN)];
        match poll(&mut waiting, None) {
            Ok(_) => {}
            Err(Errno::INTR) => continue,
            Err(errno) => return Err(failed("wait", &errno.into())),
        }
        let [from_client, from_terminal] = waiting.map(|fd| !fd.revents().is_empty());
        if from_terminal {
            // The error is what a terminal says when its last program has ended.
            let count = isobox_applet::read(terminal.as_fd(), &mut buffer).unwrap_or(0);
            if count == 0 {
                return Ok(());
            }
            let mut text = Vec::with_capacity(count);
            for &byte in &buffer[..count] {
                text.push(byte);
                if byte == IAC {
                    text.push(IAC);
                }
            }
            write_all(socket.as_fd(), &text).map_err(|error| failed("send", &error))?;
        }
        if from_client {
            let count = isobox_applet::read(socket.as_fd(), &mut buffer).unwrap_or(0);
            if count == 0 {
                return Ok(());
            }
            let (text, size) = commands.filter(&buffer[..count]);
            if let Some(size) = size {
                // The session also works with a wrong window size.
                tcsetwinsize(terminal, size).ok();
            }
            write_all(terminal.as_fd(), &text)
                .map_err(|error| failed("write to the terminal", &error))?;
        }
    }
}

/// Takes what is not typed out of what a client sends.
#[derive(Default)]
struct Commands {
    /// One that is not complete yet.
    open: Vec<u8>,
    after_return: bool,
}

impl Commands {
    fn filter(&mut self, bytes: &[u8]) -> (Vec<u8>, Option<Winsize>) {
        let mut text = Vec::new();
        let mut size = None;
        for &byte in bytes {
            if self.open.is_empty() {
                let after_return = std::mem::replace(&mut self.after_return, byte == b'\r');
                match byte {
                    IAC => self.open.push(byte),
                    // A return is followed by a zero or a line end, which nobody typed.
                    0 | b'\n' if after_return => {}
                    byte => text.push(byte),
                }
                continue;
            }
            self.open.push(byte);
            let complete = match self.open[..] {
                [IAC, IAC] => {
                    text.push(IAC);
                    true
                }
                [IAC, DO | DONT | WILL | WONT] | [IAC, SB] => false,
                [IAC, SB, WINDOW, a, b, c, d, IAC, SE] => {
                    size = Some(Winsize {
                        ws_col: u16::from_be_bytes([a, b]),
                        ws_row: u16::from_be_bytes([c, d]),
                        ws_xpixel: 0,
                        ws_ypixel: 0,
                    });
                    true
                }
                [IAC, SB, ..] => self.open.len() > 256 || self.open.ends_with(&[IAC, SE]),
                _ => true,
            };
            if complete {
                self.open.clear();
            }
        }
        (text, size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_typed_is_told_from_commands() {
        let mut commands = Commands::default();
        let (text, size) = commands.filter(&[b'a', b'\r', 0, IAC, SB, WINDOW, 0, 80, 0]);
        assert_eq!((text.as_slice(), size.is_none()), (&b"a\r"[..], true));
        let (text, size) = commands.filter(&[24, IAC, SE, IAC, WILL, ECHO, IAC, IAC, b'\n']);
        assert_eq!(text, [IAC, b'\n']);
        assert_eq!(size.map(|size| (size.ws_col, size.ws_row)), Some((80, 24)));
    }
}

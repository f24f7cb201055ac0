//! FTP's client side (RFC 959, 2428), and `ftpget` and `ftpput`.

use std::ffi::OsString;
use std::io::{BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Input, Result, Spec, Status};
use rustix::fs::{Mode, OFlags, SeekFrom};

use crate::connection;
use crate::tls::{Stream, Trust};
use crate::wire;

/// A control connection to a server.
pub(crate) struct Session {
    control: BufReader<Stream>,
    address: IpAddr,
    timeout: Duration,
    /// The host name and trust for TLS, if data connections are encrypted too.
    secure: Option<(String, Trust)>,
    /// The callback for each line of the replies.
    log: Option<Log>,
}

/// A callback for each line of the replies.
pub(crate) type Log = Box<dyn FnMut(&str)>;

/// A reply's code and last line.
pub(crate) type Reply = (u16, String);

impl Session {
    pub(crate) fn new(control: Stream, timeout: Duration) -> Result<Self> {
        let peer = control.socket().peer_addr();
        let address = peer.map_err(|error| connection::failed("find the server", &error))?.ip();
        Ok(Self { control: BufReader::new(control), address, timeout, secure: None, log: None })
    }

    /// Encrypts the data connections too.
    pub(crate) fn secure(&mut self, host: &str, trust: &Trust) {
        self.secure = Some((host.to_owned(), trust.clone()));
    }

    pub(crate) fn log(&mut self, log: Log) {
        self.log = Some(log);
    }

    /// Reads a reply. Its last line is the one with a space after the code.
    pub(crate) fn reply(&mut self) -> Result<Reply> {
        loop {
            let line = wire::line(&mut self.control)?;
            let line = line.ok_or_else(|| Error::message("connection closed prematurely"))?;
            if let Some(log) = &mut self.log {
                log(&line);
            }
            if let Some(code) = line.get(..3).and_then(|code| code.parse().ok())
                && line.as_bytes().get(3).is_none_or(|&byte| byte == b' ')
            {
                return Ok((code, line));
            }
        }
    }

    /// Sends a command, and returns the reply.
    pub(crate) fn command(&mut self, command: &str, argument: &str) -> Result<Reply> {
        // A line break would let a file name inject commands.
        if argument.contains(['\r', '\n']) {
            return Err(Error::message(format!("a name with a line end: '{argument}'")));
        }

        let line = format!("{command} {argument}");
        let stream = self.control.get_mut();
        stream
            .write_all(format!("{}\r\n", line.trim_end()).as_bytes())
            .and_then(|()| stream.flush())
            .map_err(|error| connection::failed("send to the server", &error))?;
        self.reply()
    }

    /// Sends a command, and fails unless the reply has one of the `good` codes.
    pub(crate) fn expect(&mut self, command: &str, argument: &str, good: &[u16]) -> Result<Reply> {
        let reply = self.command(command, argument)?;
        if good.contains(&reply.0) { Ok(reply) } else { Err(unexpected(command, &reply)) }
    }

    /// Reads the greeting, logs in, and selects binary mode.
    pub(crate) fn log_in(&mut self, user: &str, password: &str) -> Result<()> {
        let greeting = self.reply()?;
        if greeting.0 != 220 {
            return Err(unexpected("connecting", &greeting));
        }
        if self.expect("USER", user, &[230, 331])?.0 == 331 {
            self.expect("PASS", password, &[230])?;
        }
        self.expect("TYPE", "I", &[200])?;
        Ok(())
    }

    /// Returns a file's size, if the server supports `SIZE`.
    pub(crate) fn size(&mut self, path: &str) -> Result<Option<u64>> {
        let (code, line) = self.command("SIZE", path)?;
        Ok((code == 213).then(|| line.get(4..).and_then(|size| size.trim().parse().ok())).flatten())
    }

    /// Opens a passive data connection. Only the port is taken from the reply, since its address
    /// could direct the client to any host.
    pub(crate) fn data(&mut self) -> Result<Stream> {
        let (code, line) = self.command("EPSV", "")?;
        let port = if code == 229 {
            line.rsplit('|').nth(1).and_then(|port| port.parse().ok())
        } else {
            let (_, line) = self.expect("PASV", "", &[227])?;
            passive_port(&line)
        };

        let bad = || Error::message(format!("bad response to PASV: {line}"));
        let target = SocketAddr::new(self.address, port.ok_or_else(bad)?);
        let socket = connection::connect(&[target.ip()], target.port(), self.timeout)?;
        connection::set_timeout(&socket, self.timeout)?;

        match self.secure.clone() {
            Some((host, trust)) => {
                self.expect("PBSZ", "0", &[200])?;
                self.expect("PROT", "P", &[200])?;
                Stream::secure(socket, &host, &trust)
            }
            None => Ok(Stream::Plain(socket)),
        }
    }
}

fn unexpected(command: &str, reply: &Reply) -> Error {
    Error::message(format!("unexpected server response to {command}: {}", reply.1))
}

/// Parses the port in `227 ... (h1,h2,h3,h4,p1,p2)`.
fn passive_port(line: &str) -> Option<u16> {
    let numbers = line.trim_end_matches(|c: char| !c.is_ascii_digit());
    let mut parts = numbers.rsplit(',');
    let low = parts.next()?.parse::<u8>().ok()?;
    let high = parts.next()?.parse::<u8>().ok()?;
    Some(u16::from_be_bytes([high, low]))
}

/// The `ftpget` applet, which downloads a file over FTP.
pub(crate) const FTPGET: Applet = Applet::new(
    "ftpget",
    ftpget,
    "[-cv] [-u USER] [-p PASSWORD] [-P PORT] HOST [LOCAL_FILE] REMOTE_FILE\n\n\
     Download a file over FTP\n\n\
     \t-c\tResume a partial transfer\n\
     \t-v\tVerbose\n\
     \t-u USER\tLog in as USER\n\
     \t-p PASSWORD\n\
     \t-P PORT\tServer port (default 21)",
);
/// The `ftpput` applet, which uploads a file over FTP.
pub(crate) const FTPPUT: Applet = Applet::new(
    "ftpput",
    ftpput,
    "[-v] [-u USER] [-p PASSWORD] [-P PORT] HOST [REMOTE_FILE] LOCAL_FILE\n\n\
     Upload a file over FTP\n\n\
     \t-v\tVerbose\n\
     \t-u USER\tLog in as USER\n\
     \t-p PASSWORD\n\
     \t-P PORT\tServer port (default 21)",
);

const SPEC: Spec = Spec::new("cvu:p:P:", "continue:c verbose:v username=:u password=:p port=:P");

/// A logged-in session, and the operands of `ftpget` or `ftpput`.
struct Transfer {
    session: Session,
    resume: bool,
    /// The destination and the source, as they were given.
    first: OsString,
    second: OsString,
}

/// Parses the command line, connects and logs in.
fn open(cx: &mut Context<'_>) -> Result<Transfer> {
    let mut resume = false;
    let mut verbose = false;
    let mut port = 21;
    let mut user = "anonymous".to_owned();
    let mut password = "busybox".to_owned();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'c' => resume = true,
            'v' => verbose = true,
            'u' => user = arguments.text()?,
            'p' => password = arguments.text()?,
            'P' => port = connection::port(&arguments.text()?, "tcp")?,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let mut words = arguments.operands_between(2, 3)?.into_iter();
    let host = words.next().unwrap_or_default().to_string_lossy().into_owned();
    let first = words.next().unwrap_or_default();
    let second = words.next().unwrap_or_else(|| first.clone());

    let timeout = Duration::from_secs(900);
    let mut session =
        Session::new(Stream::Plain(connection::dial(&host, port, timeout)?), timeout)?;
    if verbose {
        session.log(Box::new(|line| {
            // A failure on standard error has nowhere to be reported.
            isobox_applet::write_all(rustix::stdio::stderr(), format!("{line}\n").as_bytes()).ok();
        }));
    }
    session.log_in(&user, &password)?;
    Ok(Transfer { session, resume, first, second })
}

fn ftpget(cx: &mut Context<'_>) -> Result<Status> {
    let Transfer { mut session, resume, first: local, second: remote } = open(cx)?;
    let remote = remote.to_string_lossy();
    let mut data = session.data()?;

    let standard = local == "-";
    let existing = if resume && !standard {
        cx.open_with(&local, OFlags::WRONLY, Mode::empty()).ok()
    } else {
        None
    };
    let mut can_resume = true;
    if let Some(file) = &existing {
        let end = rustix::fs::seek(file, SeekFrom::End(0));
        let end = end.map_err(|errno| Error::path(&local, errno))?;
        can_resume = end == 0 || session.command("REST", &end.to_string())?.0 == 350;
    }
    session.expect("RETR", &remote, &[125, 150])?;

    // If the server refused `REST`, it sends the whole file, which replaces the partial one.
    let file = match existing.filter(|_| can_resume) {
        Some(file) => Some(file),
        None if standard => None,
        None => Some(cx.create(&local)?),
    };

    let mut buffer = vec![0; 64 << 10];
    loop {
        let count = data.read(&mut buffer).map_err(|error| wire::received(&error))?;
        if count == 0 {
            break;
        }
        match &file {
            None => cx.stdout.put(&buffer[..count])?,
            Some(file) => isobox_applet::write_all(file.as_fd(), &buffer[..count])
                .map_err(|error| Error::path(&local, error))?,
        }
    }

    drop(data);
    finish(&mut session)
}

fn ftpput(cx: &mut Context<'_>) -> Result<Status> {
    let Transfer { mut session, first: remote, second: local, .. } = open(cx)?;
    let mut input: Input<'_> = cx.open(&local)?;
    let mut data = session.data()?;
    session.expect("STOR", &remote.to_string_lossy(), &[125, 150])?;

    loop {
        let chunk = input.chunk().map_err(|error| Error::path(&local, error))?;
        if chunk.is_empty() {
            break;
        }
        data.write_all(chunk).map_err(|error| connection::failed("send the file", &error))?;
        let count = chunk.len();
        input.consume(count);
    }

    // Closing the data connection marks the end of the file.
    drop(data);
    finish(&mut session)
}

/// Checks that the server confirms the transfer, and ends the session.
fn finish(session: &mut Session) -> Result<Status> {
    let reply = session.reply()?;
    if reply.0 != 226 && reply.0 != 250 {
        return Err(unexpected("the transfer", &reply));
    }
    session.command("QUIT", "")?;
    Ok(Status::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_of_passive_replies() {
        let line = "227 Entering Passive Mode (127,0,0,1,4,1).";
        assert_eq!(passive_port(line), Some(1025));
        assert_eq!(passive_port("227 ok"), None);
    }
}

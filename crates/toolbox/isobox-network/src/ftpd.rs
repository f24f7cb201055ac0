//! `ftpd` (RFC 959, 2428, 3659): an anonymous FTP server. It serves one control connection, which
//! is its standard input and output.

use std::ffi::{OsStr, OsString};
use std::io::BufReader;
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use isobox_applet::time::Civil;
use isobox_applet::{
    Applet, Context, Error, Place, Reason, Result, Spec, Status, copy, inner, number, write_all,
};
use isopod_sys::rooted::openat2;
use rustix::fs::{AtFlags, FileType, Mode, OFlags, ResolveFlags, SeekFrom, Stat};
use rustix::io::Errno;
use rustix::net::sockopt::{Timeout, set_socket_timeout};

use crate::background::{become_user, plain};
use crate::connection::failed;
use crate::wire;

/// The `ftpd` applet, which serves FTP.
pub(crate) const FTPD: Applet = Applet::new(
    "ftpd",
    ftpd,
    "[-wv] [-a USER] [-t SEC] [DIR]\n\n\
     Anonymous FTP server for DIR, without authentication.\n\
     Run it from inetd:\n\
     \t21 stream tcp nowait root ftpd ftpd /srv/ftp\n\
     or from tcpsvd:\n\
     \ttcpsvd -vE 0.0.0.0 21 ftpd /srv/ftp\n\n\
     \t-w\tAllow upload\n\
     \t-a USER\tAccess files as USER\n\
     \t-v\tLog errors to stderr\n\
     \t-t SEC\tIdle timeout (120)",
)
.at(Place::UsrSbin);

const SPEC: Spec = Spec::new("AwvSa:t:T:", "");

/// The number of connections from other addresses after which a transfer is given up.
const MAX_FOREIGN_CONNECTIONS: usize = 8;
const COMMAND_OK: &str = "200 Operation successful";
const NO_DATA_CONNECTION: &str = "425 Use PASV first";

fn ftpd(cx: &mut Context<'_>) -> Result<Status> {
    let mut writable = false;
    let mut verbose = false;
    let mut user = None;
    let mut idle = Duration::from_secs(120);
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'w' => writable = true,
            'v' => verbose = true,
            'a' => user = Some(arguments.text()?),
            't' => idle = number::seconds(&arguments.value())?,
            // Accepted for compatibility; no effect.
            'A' | 'S' | 'T' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let directories = arguments.operands_between(0, 1)?;
    let directory = directories.first().map_or(OsStr::new("."), |directory| directory);

    let broken = |error: std::io::Error| failed("use standard input", &error);
    let control: TcpStream = cx.stdin.try_clone_to_owned().map_err(broken)?.into();
    let own = control.local_addr().map_err(broken)?;
    let client = control.peer_addr().map_err(broken)?.ip();
    let timeout = if idle.is_zero() { None } else { Some(idle) };
    control.set_read_timeout(timeout).map_err(broken)?;
    let root = cx.open_with(directory, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty())?;
    if let Some(user) = user {
        become_user(&user)?;
    }

    let mut session = Session {
        cx,
        root,
        own,
        client,
        writable,
        verbose,
        timeout,
        cwd: "/".to_owned(),
        passive: None,
        restart_offset: 0,
        rename_from: None,
        logged_in: false,
    };
    session.serve(control)?;
    Ok(Status::SUCCESS)
}

/// The state of one control connection.
struct Session<'s, 'a> {
    cx: &'s mut Context<'a>,
    root: OwnedFd,
    /// The server's end of the control connection.
    own: SocketAddr,
    client: IpAddr,
    writable: bool,
    verbose: bool,
    timeout: Option<Duration>,
    /// The working directory, as an absolute path below `root`.
    cwd: String,
    /// The listener for the client's passive data connection.
    passive: Option<TcpListener>,
    /// The start offset of the next transfer, set by `REST`.
    restart_offset: u64,
    /// The path that `RNFR` named.
    rename_from: Option<String>,
    logged_in: bool,
}

impl Session<'_, '_> {
    /// Answers commands until the client quits or disconnects.
    fn serve(&mut self, control: TcpStream) -> Result<()> {
        self.reply("220 Operation successful")?;
        let mut reader = BufReader::new(control);
        while let Some(line) = wire::line(&mut reader)? {
            let (verb, argument) = line.split_once(' ').unwrap_or((&line, ""));
            // Telnet control codes may precede a command, as they do `ABOR` (RFC 959, 4.1.3).
            let verb =
                verb.trim_start_matches(|c: char| !c.is_ascii_alphabetic()).to_ascii_uppercase();
            if verb == "QUIT" {
                return self.reply("221 Goodbye");
            }
            let answer = match self.command(&verb, argument) {
                Ok(answer) => answer,
                Err(error) => self.refusal(error)?,
            };
            self.reply(&answer)?;
        }
        Ok(())
    }

    /// Turns a file's error into a 550 reply. Any other error ends the session.
    fn refusal(&mut self, error: Error) -> Result<String> {
        match error.into_reason() {
            Reason::Path { path, source } => {
                if self.verbose {
                    self.cx.warn(&Error::path(path, std::io::Error::from(source.kind())));
                }
                Ok(format!("550 {}", isobox_applet::errno_text(&source)))
            }
            other => Err(other.into()),
        }
    }

    fn reply(&mut self, text: &str) -> Result<()> {
        write_all(self.cx.stdout.fd(), format!("{text}\r\n").as_bytes()).map_err(Error::output)
    }

    /// Carries out a command, and returns its reply.
    fn command(&mut self, verb: &str, argument: &str) -> Result<String> {
        match verb {
            "USER" => Ok("331 Specify password".to_owned()),
            "PASS" => {
                self.logged_in = true;
                Ok("230 Operation successful".to_owned())
            }
            "SYST" => Ok("215 UNIX Type: L8".to_owned()),
            "NOOP" | "OPTS" => Ok(COMMAND_OK.to_owned()),
            "FEAT" => {
                let list = " EPSV\r\n PASV\r\n REST STREAM\r\n MDTM\r\n SIZE";
                Ok(format!("211-Features:\r\n{list}\r\n211 Ok"))
            }
            _ if !self.logged_in => Ok("530 Login with USER+PASS".to_owned()),
            _ => self.command_after_login(verb, argument),
        }
    }

    fn command_after_login(&mut self, verb: &str, argument: &str) -> Result<String> {
        let path = self.path(argument);
        match verb {
            "TYPE" | "MODE" | "STRU" | "ALLO" => Ok(COMMAND_OK.to_owned()),
            "PWD" | "XPWD" => Ok(format!("257 \"{}\"", self.cwd.replace('"', "\"\""))),
            "CWD" | "CDUP" | "XCWD" => {
                let path = if verb == "CDUP" { self.path("..") } else { path };
                self.open(&path, OFlags::RDONLY | OFlags::DIRECTORY)?;
                self.cwd = path;
                Ok("250 Operation successful".to_owned())
            }
            "PASV" | "EPSV" => self.listen(verb == "EPSV"),
            "PORT" | "EPRT" => Ok("502 Use PASV or EPSV".to_owned()),
            "REST" => {
                // An invalid offset must not count as 0: the next upload would truncate the file.
                let Ok(offset) = argument.trim().parse::<u64>() else {
                    return Ok("501 Invalid offset".to_owned());
                };
                self.restart_offset = offset;
                Ok("350 Operation successful".to_owned())
            }
            "SIZE" => Ok(format!("213 {}", self.stat_file(&path)?.st_size)),
            "MDTM" => {
                let modified = Civil::utc(self.stat_file(&path)?.st_mtime, 0);
                Ok(format!("213 {}", modified.format("%Y%m%d%H%M%S")))
            }
            "LIST" | "NLST" => self.list(argument, verb == "LIST"),
            "RETR" => self.retrieve(&path),
            "STOR" | "APPE" | "DELE" | "MKD" | "XMKD" | "RMD" | "XRMD" | "RNFR" | "RNTO"
                if !self.writable =>
            {
                Ok("550 Permission denied".to_owned())
            }
            "STOR" | "APPE" => self.store(&path, verb == "APPE"),
            "RNFR" => {
                self.rename_from = Some(path);
                Ok("350 Operation successful".to_owned())
            }
            "DELE" | "MKD" | "XMKD" | "RMD" | "XRMD" | "RNTO" => self.change(verb, &path),
            _ => Ok("500 Unknown command".to_owned()),
        }
    }

    /// Returns the absolute path of `name`, without `.` and `..`. It never leads above the root.
    fn path(&self, name: &str) -> String {
        isopod_base::path::resolve(&self.cwd, name)
    }

    /// Opens a path below the root. Symbolic links cannot lead out of it.
    fn open(&self, path: &str, flags: OFlags) -> Result<OwnedFd> {
        let mode = if flags.contains(OFlags::CREATE) { 0o666 } else { 0 };
        let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
        openat2(&self.root, path, flags | OFlags::CLOEXEC, Mode::from_raw_mode(mode), resolve)
            .map_err(|errno| Error::path(path, errno))
    }

    fn listen(&mut self, extended: bool) -> Result<String> {
        let own = plain(self.own);
        let listener = TcpListener::bind(SocketAddr::new(self.own.ip(), 0));
        let listener = listener.map_err(|error| failed("listen", &error))?;
        let port = listener.local_addr().map_err(|error| failed("listen", &error))?.port();
        self.passive = Some(listener);
        Ok(match own.ip() {
            IpAddr::V4(address) if !extended => {
                let [a, b, c, d] = address.octets();
                let [high, low] = port.to_be_bytes();
                format!("227 PASV ok ({a},{b},{c},{d},{high},{low})")
            }
            _ => format!("229 EPSV ok (|||{port}|)"),
        })
    }

    /// Accepts the data connection, which must come from the client's address. Returns `None` if
    /// no `PASV` or `EPSV` has come before, or if too many others have connected instead.
    fn accept_data(&mut self) -> Result<Option<TcpStream>> {
        let Some(listener) = self.passive.take() else { return Ok(None) };
        self.reply("150 Opening data connection")?;
        // On Linux, the receive timeout also limits `accept`.
        set_socket_timeout(&listener, Timeout::Recv, self.timeout)
            .map_err(|errno| failed("accept a connection", &std::io::Error::from(errno)))?;
        for _ in 0..MAX_FOREIGN_CONNECTIONS {
            let (stream, peer) =
                listener.accept().map_err(|error| failed("accept a connection", &error))?;
            if peer.ip() == self.client {
                // The timeouts are only a safeguard.
                stream.set_read_timeout(self.timeout).ok();
                stream.set_write_timeout(self.timeout).ok();
                return Ok(Some(stream));
            }
        }
        Ok(None)
    }

    /// Returns the status of a regular file.
    fn stat_file(&self, path: &str) -> Result<Stat> {
        let file = self.open(path, OFlags::PATH)?;
        let status = rustix::fs::fstat(&file).map_err(|errno| Error::path(path, errno))?;
        if !FileType::from_raw_mode(status.st_mode).is_file() {
            return Err(Error::path(path, Errno::ISDIR));
        }
        Ok(status)
    }

    fn list(&mut self, argument: &str, long: bool) -> Result<String> {
        let path = self.path(without_options(argument));
        let mut arguments: Vec<OsString> = vec![if long { "-lA" } else { "-1A" }.into()];
        let mut directory = path.as_str();
        // A file is listed from its parent. `open` reports the error of any other path.
        if self.stat_file(&path).is_ok()
            && let Some(slash) = path.rfind('/')
        {
            let (parent, name) = path.split_at(slash + 1);
            directory = parent;
            // With -d, `ls` follows no link, which could lead out of the root.
            arguments.extend(["-d", "--", name].map(OsString::from));
        }
        let directory = self.open(directory, OFlags::RDONLY | OFlags::DIRECTORY)?;
        let Some(data) = self.accept_data()? else { return Ok(NO_DATA_CONNECTION.to_owned()) };
        // The listing is the output of the `ls` applet, with CRLF line endings. Its status is
        // ignored: if `ls` fails on some entries, the client still gets the others.
        let (text, _) = inner::output_of(self.cx, "ls", arguments, directory.as_fd())?;
        let text = String::from_utf8_lossy(&text).replace('\n', "\r\n");
        let sent = write_all(data.as_fd(), text.as_bytes());
        Ok(transfer_reply(sent.is_ok()))
    }

    fn retrieve(&mut self, path: &str) -> Result<String> {
        // A transfer that fails uses the offset up too, or the next file would lose its start.
        let from = std::mem::take(&mut self.restart_offset);
        let file = self.open(path, OFlags::RDONLY)?;
        rustix::fs::seek(&file, SeekFrom::Start(from)).map_err(|errno| Error::path(path, errno))?;
        let Some(data) = self.accept_data()? else { return Ok(NO_DATA_CONNECTION.to_owned()) };
        Ok(transfer_reply(copy::copy(file.as_fd(), data.as_fd(), u64::MAX).is_ok()))
    }

    fn store(&mut self, path: &str, append: bool) -> Result<String> {
        let from = std::mem::take(&mut self.restart_offset);
        // Checked before the file is opened, which creates or truncates it.
        if self.passive.is_none() {
            return Ok(NO_DATA_CONNECTION.to_owned());
        }
        let write_mode = match (append, from) {
            (true, _) => OFlags::APPEND,
            (false, 0) => OFlags::TRUNC,
            _ => OFlags::empty(),
        };
        let file = self.open(path, OFlags::WRONLY | OFlags::CREATE | write_mode)?;
        if !append {
            rustix::fs::seek(&file, SeekFrom::Start(from))
                .map_err(|errno| Error::path(path, errno))?;
        }
        let Some(data) = self.accept_data()? else { return Ok(NO_DATA_CONNECTION.to_owned()) };
        Ok(transfer_reply(copy::copy(data.as_fd(), file.as_fd(), u64::MAX).is_ok()))
    }

    /// Runs a command that deletes, renames or creates a directory entry.
    fn change(&mut self, verb: &str, path: &str) -> Result<String> {
        // The parent is opened below the root; the last component is neither `.` nor `..`.
        let split = |path: &str| {
            let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
            (format!("{parent}/"), name.to_owned())
        };
        let (parent, name) = split(path);
        let directory = self.open(&parent, OFlags::RDONLY | OFlags::DIRECTORY)?;
        let outcome = match verb {
            "DELE" => rustix::fs::unlinkat(&directory, &name, AtFlags::empty()),
            "RMD" | "XRMD" => rustix::fs::unlinkat(&directory, &name, AtFlags::REMOVEDIR),
            "RNTO" => {
                let Some(old) = self.rename_from.take() else {
                    return Ok("503 Use RNFR first".to_owned());
                };
                let (old_parent, old_name) = split(&old);
                let from = self.open(&old_parent, OFlags::RDONLY | OFlags::DIRECTORY)?;
                rustix::fs::renameat(&from, &old_name, &directory, &name)
            }
            _ => rustix::fs::mkdirat(&directory, &name, Mode::from_raw_mode(0o777)),
        };
        outcome.map_err(|errno| Error::path(path, errno))?;
        let code = if verb.ends_with("MKD") { 257 } else { 250 };
        Ok(format!("{code} Operation successful"))
    }
}

/// Returns the path in an argument such as `-la my files`. Clients pass options as if to `ls`.
fn without_options(argument: &str) -> &str {
    let mut rest = argument.trim();
    while rest.starts_with('-') {
        rest = rest.split_once(' ').map_or("", |(_, after)| after.trim_start());
    }
    rest
}

fn transfer_reply(is_complete: bool) -> String {
    if is_complete { "226 Operation successful" } else { "426 Transfer aborted" }.to_owned()
}

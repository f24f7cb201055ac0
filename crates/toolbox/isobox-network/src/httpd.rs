//! `httpd`: files, scripts and other servers by HTTP. A process of its own serves each connection.

mod config;
mod request;
mod response;
mod script;

use std::ffi::OsString;
use std::io::{BufReader, Read};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, inner};

use crate::background::{self, plain};
use crate::connection::failed;
use crate::wire;
use config::Config;
use request::Request;
use response::{Head, send_error, send_file};
use script::{CHILD_ENDED, Client, Script};

/// The `httpd` applet, which serves HTTP.
pub(crate) const HTTPD: Applet = Applet::new(
    "httpd",
    httpd,
    "[-ifv[v]] [-c CONFFILE] [-p [IP:]PORT] [-u USER[:GRP]] [-r REALM] [-h HOME]\n\
     or httpd -d/-e/-m STRING\n\n\
     HTTP server for static files and CGI\n\n\
     \t-i\tInetd mode\n\
     \t-f\tRun in the foreground\n\
     \t-v[v]\tVerbose\n\
     \t-p [IP:]PORT\tBind to IP:PORT (*:80)\n\
     \t-u USER[:GRP]\tSet uid and gid after binding to the port\n\
     \t-r REALM\tRealm for basic authentication\n\
     \t-h HOME\tHome directory (.)\n\
     \t-c FILE\tConfiguration file ({/etc,HOME}/httpd.conf)\n\
     \t-e STRING\tHTML-encode STRING\n\
     \t-d STRING\tURL-decode STRING\n\
     \t-m STRING\tPrint the MD5 crypt hash of STRING, for httpd.conf",
)
.at(Place::UsrSbin);

const SPEC: Spec = Spec::new("c:d:h:e:m:r:u:p:ifv", "foreground:f");

/// The timeout for a client's request, and for an idle connection.
const REQUEST_TIME: Duration = Duration::from_secs(60);
const IDLE_TIME: Duration = Duration::from_secs(15);

struct Server {
    config: Config,
    home: PathBuf,
    realm: String,
    verbose: u8,
}

fn httpd(cx: &mut Context<'_>) -> Result<Status> {
    let mut home = PathBuf::from(".");
    let mut file = None;
    let mut place = "80".to_owned();
    let mut user = None;
    let mut foreground = false;
    let mut inetd = false;
    let mut verbose = 0;
    let mut realm = "Web Server Authentication".to_owned();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'c' => file = Some(PathBuf::from(arguments.value())),
            'h' => home = arguments.value().into(),
            'r' => realm = arguments.text()?,
            'u' => user = Some(arguments.text()?),
            'p' => place = arguments.text()?,
            'i' => inetd = true,
            'f' => foreground = true,
            'v' => verbose += 1,
            'm' => {
                let password = arguments.value();
                let mut text = hashed(cx, "md5", None, password)?;
                text.push(b'\n');
                cx.stdout.put(&text)?;
                return Ok(Status::SUCCESS);
            }
            'd' => {
                let text = arguments.value().into_encoded_bytes();
                let spaced: Vec<u8> =
                    text.iter().map(|&byte| if byte == b'+' { b' ' } else { byte }).collect();
                cx.stdout.put(&wire::percent_decoded(&spaced).unwrap_or(text))?;
                return Ok(Status::SUCCESS);
            }
            'e' => {
                for byte in arguments.value().into_encoded_bytes() {
                    match byte {
                        byte if byte.is_ascii_alphanumeric() => cx.stdout.put_byte(byte)?,
                        byte => write!(cx.stdout, "&#{byte};")?,
                    }
                }
                return Ok(Status::SUCCESS);
            }
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    let file = file.map(|file| std::path::absolute(&file).unwrap_or(file));
    enter(&home)?;
    let mut config = read_config(cx, file.as_deref())?;
    if let Some(home) = config.home.take() {
        enter(&home)?;
    }
    let home = std::env::current_dir().map_err(|error| Error::path(&home, error))?;
    let server = Server { config, home, realm, verbose };
    if inetd {
        let socket: OwnedFd =
            cx.stdin.try_clone_to_owned().map_err(|error| failed("use standard input", &error))?;
        let stream = TcpStream::from(socket);
        let peer = stream.peer_addr().map_or(([0, 0, 0, 0], 0).into(), plain);
        server.serve(cx, stream, peer);
        return Ok(Status::SUCCESS);
    }
    let listener = background::listen(&place, 80)?;
    if let Some(user) = user {
        background::become_user(&user)?;
    }
    background::run(cx, foreground, |cx| {
        // The kernel takes note of children that end.
        isopod_sys::signals::ignore(CHILD_ENDED);
        loop {
            let (stream, peer) = match listener.accept() {
                Ok(accepted) => accepted,
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionAborted => continue,
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
                Err(error) => {
                    cx.warn(&failed("accept a connection", &error));
                    std::thread::sleep(Duration::from_millis(100));
                    continue;
                }
            };
            let outcome = background::child(|| {
                server.serve(cx, stream, plain(peer));
                0
            });
            if let Err(error) = outcome {
                cx.warn(&failed("start a process", &error));
            }
        }
    })
}

fn enter(home: &Path) -> Result<()> {
    std::env::set_current_dir(home)
        .map_err(|error| Error::doing("can't change directory to", home, error))
}

/// The file that was named, which must exist, or one of those that usually do.
fn read_config(cx: &mut Context<'_>, file: Option<&Path>) -> Result<Config> {
    let mut config = Config::default();
    let text = match file {
        Some(file) => std::fs::read_to_string(file).map_err(|error| Error::path(file, error))?,
        None => {
            let usual = ["/etc/httpd.conf", "httpd.conf"];
            usual.iter().find_map(|file| std::fs::read_to_string(file).ok()).unwrap_or_default()
        }
    };
    for line in config.add(&text, None) {
        cx.warn(&Error::message(format!("config error '{line}'")));
    }
    Ok(config)
}

/// Whether the connection can be used again.
type Again = bool;

impl Server {
    fn log(&self, cx: &Context<'_>, peer: SocketAddr, level: u8, text: &str) {
        if self.verbose >= level {
            cx.write_stderr(format!("{peer}: {text}\n").as_bytes());
        }
    }

    /// All requests of a connection.
    fn serve(&self, cx: &Context<'_>, stream: TcpStream, peer: SocketAddr) {
        let Ok(mut writer) = stream.try_clone() else { return };
        // The timeouts are only a safeguard. Errors on the connection mean that the client has
        // gone.
        stream.set_read_timeout(Some(REQUEST_TIME)).ok();
        stream.set_write_timeout(Some(REQUEST_TIME)).ok();
        let mut reader = BufReader::new(stream);
        loop {
            let request = match Request::read(&mut reader) {
                Ok(Some(Ok(request))) => request,
                Ok(Some(Err(status))) => {
                    self.log(cx, peer, 1, &format!("response:{status}"));

                    // The connection is closed next, whether or not the client gets this.
                    self.refuse(&mut writer, Head::new(status, false), true).ok();
                    break;
                }
                // Closed, or nothing came for too long.
                Ok(None) | Err(_) => break,
            };
            self.log(cx, peer, 2, &format!("url:{}", request.path));
            match self.answer(cx, &mut reader, &mut writer, &request, peer) {
                Ok(true) if request.persistent => {}
                Ok(_) => break,
                Err(error) => {
                    self.log(cx, peer, 2, &format!("error: {}", isobox_applet::errno_text(&error)));
                    break;
                }
            }

            // If this fails, the earlier timeout still applies.
            reader.get_ref().set_read_timeout(Some(IDLE_TIME)).ok();
        }
        // The client may have closed the connection already.
        rustix::net::shutdown(&writer, rustix::net::Shutdown::Write).ok();
    }

    fn refuse(&self, stream: &mut TcpStream, head: Head, body: bool) -> std::io::Result<()> {
        let pages = &self.config.error_pages;
        let page = pages.iter().find(|(status, _)| *status == head.status);
        send_error(stream, head, page.map(|(_, page)| page.as_str()), body)
    }

    fn answer(
        &self,
        cx: &Context<'_>,
        reader: &mut BufReader<TcpStream>,
        writer: &mut TcpStream,
        request: &Request,
        peer: SocketAddr,
    ) -> std::io::Result<Again> {
        let config = self.config_of(&request.path);
        let with_body = request.method != "HEAD";
        let refuse = |writer: &mut TcpStream, status, extra: Option<(&str, &str)>| {
            self.log(cx, peer, 1, &format!("response:{status}"));
            let mut head = Head::new(status, request.persistent);
            if let Some((name, value)) = extra {
                head.add(name, value);
            }
            self.refuse(writer, head, with_body)?;
            Ok(request.length() == Ok(0))
        };
        if !config.admits(peer.ip()) || !self.config.admits(peer.ip()) {
            return refuse(writer, 403, None);
        }
        let begun = reader.buffer().to_vec();
        if let Some(proxy) =
            config.proxies.iter().find(|proxy| request.target.starts_with(&proxy.from))
        {
            if script::pass_on(reader.get_ref(), &begun, request, proxy).is_err() {
                return refuse(writer, 500, None);
            }
            return Ok(false);
        }
        let user = match authorized(cx, &config, request) {
            Access::Granted(user) => user,
            Access::Refused => {
                let realm = format!("Basic realm=\"{}\"", self.realm);
                return refuse(writer, 401, Some(("WWW-Authenticate", &realm)));
            }
        };
        let client = Client { address: peer, user: user.as_deref() };
        let found = match self.find(&config, &request.path) {
            Ok(found) => found,
            Err(status) => return refuse(writer, status, None),
        };
        match found {
            Resource::Directory => {
                let query = request.query.as_ref().map(|q| format!("?{q}")).unwrap_or_default();
                refuse(writer, 302, Some(("Location", &format!("{}/{query}", request.path))))
            }
            Resource::File(path) if !matches!(request.method.as_str(), "GET" | "HEAD") => {
                drop(path);
                refuse(writer, 501, None)
            }
            Resource::File(path) => match send_file(writer, request, &path, &config.types) {
                Ok(status) => {
                    self.log(cx, peer, 1, &format!("response:{status}"));
                    // A body that nobody asked for is passed over.
                    let length = request.length().unwrap_or(u64::MAX);
                    let passed =
                        std::io::copy(&mut reader.take(length.min(1 << 20)), &mut std::io::sink())?;
                    Ok(passed == length)
                }
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                    refuse(writer, 404, None)
                }
                Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
                    refuse(writer, 403, None)
                }
                Err(error) => Err(error),
            },
            Resource::Script { file, path_info, interpreter } => {
                let script = Script {
                    file: &file,
                    path_info: &path_info,
                    interpreter: interpreter.as_deref(),
                    home: &self.home,
                };
                let outcome = script::run(cx, reader.get_ref(), &begun, request, &script, &client);
                match outcome {
                    Err(error)
                        if matches!(
                            error.kind(),
                            std::io::ErrorKind::NotFound | std::io::ErrorKind::PermissionDenied
                        ) =>
                    {
                        refuse(writer, 404, None)
                    }
                    outcome => outcome.map(|()| false),
                }
            }
        }
    }

    /// The settings below a path: directories on the way may have files of their own.
    fn config_of(&self, path: &str) -> Config {
        let mut config = self.config.clone();
        for (at, _) in path.match_indices('/').skip(1) {
            let directory = &path[1..=at];
            if let Ok(text) = std::fs::read_to_string(format!("{directory}httpd.conf")) {
                config.add(&text, Some(directory));
            }
        }
        config
    }

    fn find(&self, config: &Config, path: &str) -> Result<Resource, u16> {
        let relative = &path[1..];
        if let Some(script) = relative.strip_prefix("cgi-bin/") {
            if script.is_empty() {
                return Err(403);
            }
            let (file, path_info) = script::split(relative);
            return Ok(Resource::Script {
                file: file.to_owned(),
                path_info: path_info.to_owned(),
                interpreter: interpreter(config, file),
            });
        }
        let mut file = relative.to_owned();
        if path.ends_with('/') {
            file.push_str(&config.index);
        }
        match std::fs::metadata(&file) {
            Ok(metadata) if metadata.is_dir() => Ok(Resource::Directory),
            Ok(_) => Ok(match interpreter(config, &file) {
                Some(interpreter) => Resource::Script {
                    file,
                    path_info: String::new(),
                    interpreter: Some(interpreter),
                },
                None => Resource::File(file),
            }),
            // A script may make pages of directories that have none.
            Err(_) if path.ends_with('/') && Path::new("cgi-bin/index.cgi").exists() => {
                Ok(Resource::Script {
                    file: "cgi-bin/index.cgi".to_owned(),
                    path_info: path.to_owned(),
                    interpreter: None,
                })
            }
            Err(_) => Err(404),
        }
    }
}

fn interpreter(config: &Config, file: &str) -> Option<String> {
    let found = config.interpreters.iter().find(|(suffix, _)| file.ends_with(suffix.as_str()));
    found.map(|(_, interpreter)| interpreter.clone())
}

/// The resource that a path resolves to.
enum Resource {
    File(String),
    /// One that was asked for without the slash at its end.
    Directory,
    Script {
        file: String,
        path_info: String,
        interpreter: Option<String>,
    },
}

enum Access {
    /// As this user, if one was asked for.
    Granted(Option<String>),
    Refused,
}

/// Checks user and password against the lines for the longest path that fits.
fn authorized(cx: &Context<'_>, config: &Config, request: &Request) -> Access {
    let below = |path: &str| {
        request.path.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let Some(first) = config.protected.iter().find(|entry| below(&entry.path)) else {
        return Access::Granted(None);
    };
    let given = request.header("authorization").and_then(|value| {
        let text = value.strip_prefix("Basic ").or_else(|| value.strip_prefix("basic "))?;
        String::from_utf8(BASE64_STANDARD_NO_PAD.decode(text.trim().trim_end_matches('=')).ok()?)
            .ok()
    });
    let Some((user, password)) = given.as_deref().and_then(|given| given.split_once(':')) else {
        return Access::Refused;
    };
    let right = config
        .protected
        .iter()
        .filter(|entry| entry.path == first.path)
        .filter(|entry| entry.user == "*" || entry.user == user)
        .any(|entry| is_password(cx, user, password, &entry.password));
    if right { Access::Granted(Some(user.to_owned())) } else { Access::Refused }
}

/// Whether a password is the one that is kept: as it is, by its hash, or (`*`) where the system
/// keeps that of the user.
fn is_password(cx: &Context<'_>, user: &str, password: &str, kept: &str) -> bool {
    let of_system = || {
        ["/etc/shadow", "/etc/passwd"].iter().find_map(|file| {
            let text = std::fs::read_to_string(file).ok()?;
            let line = text.lines().find_map(|line| line.strip_prefix(user)?.strip_prefix(':'))?;
            line.split(':').next().filter(|hash| hash.len() > 1).map(str::to_owned)
        })
    };
    let hash = if kept == "*" {
        let Some(hash) = of_system() else { return false };
        hash
    } else if METHODS.iter().any(|(mark, _)| kept.starts_with(mark)) {
        kept.to_owned()
    } else {
        return same(password.as_bytes(), kept.as_bytes());
    };
    let found = METHODS.iter().find_map(|(mark, name)| Some((name, hash.strip_prefix(mark)?)));
    let (method, salt) = found.unwrap_or((&"des", &hash));
    match hashed(cx, method, Some(salt), password.into()) {
        Ok(made) => same(&made, hash.as_bytes()),
        Err(error) => {
            cx.write_stderr(format!("httpd: {error}\n").as_bytes());
            false
        }
    }
}

const METHODS: [(&str, &str); 3] = [("$1$", "md5"), ("$5$", "sha256"), ("$6$", "sha512")];

/// Returns a password's hash, as it would be stored.
fn hashed(
    cx: &Context<'_>,
    method: &str,
    salt: Option<&str>,
    password: OsString,
) -> Result<Vec<u8>> {
    let mut arguments: Vec<OsString> = vec!["-m".into(), method.into()];
    if let Some(salt) = salt {
        arguments.extend(["-S".into(), salt.into()]);
    }
    arguments.extend(["--".into(), password]);
    let (mut text, status) = inner::output_of(cx, "cryptpw", arguments, cx.dir)?;
    if status != 0 {
        return Err(Error::silent(status));
    }
    text.truncate(text.trim_ascii_end().len());
    Ok(text)
}

/// Compares without telling by the time how much was right.
fn same(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.iter().zip(b).fold(0, |sum, (a, b)| sum | (a ^ b)) == 0
}

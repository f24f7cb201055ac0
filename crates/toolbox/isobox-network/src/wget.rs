//! `wget`: downloads files over HTTP, HTTPS and FTP.

mod http;
pub(crate) mod progress;
mod url;

use std::ffi::{OsStr, OsString};
use std::io::Read;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use isobox_applet::{Applet, Context, Error, Reason, Result, Spec, Status, write_all};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, SeekFrom};

use crate::connection;
use crate::ftp::Session;
use crate::tls::{Stream, Trust};
use crate::wire;
use progress::Progress;
use url::{Scheme, Url};

/// The `wget` applet, which downloads files over HTTP, HTTPS or FTP.
pub(crate) const WGET: Applet = Applet::new(
    "wget",
    wget,
    "[-cqS] [--spider] [-O FILE] [-o LOGFILE] [--header STR]\n\
     \t[--post-data STR | --post-file FILE] [-Y on/off]\n\
     \t[--no-check-certificate] [--ca-certificate FILE]\n\
     \t[-P DIR] [-U AGENT] [-T SEC] URL...\n\n\
     Download files over HTTP, HTTPS or FTP\n\n\
     \t--spider\tOnly check that the URL exists\n\
     \t--header STR\tAdd the header STR ('Name: value')\n\
     \t--post-data STR\tSend STR in a POST request\n\
     \t--post-file FILE\tSend FILE in a POST request\n\
     \t--method NAME\tHTTP method\n\
     \t--no-check-certificate\tDo not verify the server's certificate\n\
     \t--ca-certificate FILE\tTrust the CA certificates in FILE\n\
     \t--max-redirect N\tFollow at most N redirects (default 16)\n\
     \t-c\tResume a partial download\n\
     \t-nc\tSkip files that exist already\n\
     \t-q\tQuiet\n\
     \t-P DIR\tSave to DIR (.)\n\
     \t-S\tPrint the server's response headers\n\
     \t-T SEC\tNetwork timeout in seconds (default 900)\n\
     \t-O FILE\tSave to FILE ('-': standard output)\n\
     \t-o LOGFILE\tLog messages to LOGFILE\n\
     \t-U STR\tUse STR for the User-Agent header\n\
     \t-Y on/off\tUse the proxies in http_proxy, https_proxy, ftp_proxy",
);

const SPEC: Spec = Spec::new(
    "cqSO:o:P:Y:U:T:t:n::",
    "continue:c quiet:q server-response:S output-document=:O output-file=:o directory-prefix=:P \
     proxy=:Y no-proxy user-agent=:U timeout=:T tries=:t header= post-data|body-data= \
     post-file|body-file= method= spider no-check-certificate ca-certificate= max-redirect= user= \
     password= passive-ftp:n no-cache:n no-verbose:n no-clobber no-host-directories:n \
     no-parent:n",
);
const OPT_NO_CLOBBER: char = SPEC.long_only("no-clobber");
const OPT_NO_PROXY: char = SPEC.long_only("no-proxy");
const OPT_HEADER: char = SPEC.long_only("header");
const OPT_POST_DATA: char = SPEC.long_only("post-data");
const OPT_POST_FILE: char = SPEC.long_only("post-file");
const OPT_METHOD: char = SPEC.long_only("method");
const OPT_SPIDER: char = SPEC.long_only("spider");
const OPT_NO_CHECK_CERTIFICATE: char = SPEC.long_only("no-check-certificate");
const OPT_CA_CERTIFICATE: char = SPEC.long_only("ca-certificate");
const OPT_MAX_REDIRECT: char = SPEC.long_only("max-redirect");
const OPT_USER: char = SPEC.long_only("user");
const OPT_PASSWORD: char = SPEC.long_only("password");

/// The options of `wget`.
#[derive(Default)]
struct Options {
    resume: bool,
    no_clobber: bool,
    quiet: bool,
    show_response: bool,
    spider: bool,
    no_proxy: bool,
    output: Option<OsString>,
    log: Option<OsString>,
    directory: Option<PathBuf>,
    agent: String,
    timeout: Duration,
    headers: Vec<(String, String)>,
    method: Option<String>,
    body: Option<Vec<u8>>,
    trust: Trust,
    redirections: u64,
    user: Option<String>,
    password: String,
}

fn wget(cx: &mut Context<'_>) -> Result<Status> {
    let mut options = Options {
        agent: "Wget".to_owned(),
        timeout: Duration::from_secs(900),
        trust: Trust::of_system(cx),
        redirections: 16,
        ..Options::default()
    };
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        let value = arguments.value();
        let text = || value.to_string_lossy().into_owned();
        match option {
            'c' => options.resume = true,
            'q' => options.quiet = true,
            'S' => options.show_response = true,
            OPT_SPIDER => options.spider = true,
            'O' => options.output = Some(value),
            'o' => options.log = Some(value).filter(|name| name != "-"),
            'P' => options.directory = Some(value.into()),
            'Y' => options.no_proxy = value == "off",
            OPT_NO_PROXY => options.no_proxy = true,
            'U' => options.agent = text(),
            'T' => options.timeout = isobox_applet::number::seconds(&value)?,
            OPT_HEADER => options.headers.push(header(&text())?),
            OPT_POST_DATA => options.body = Some(value.into_encoded_bytes()),
            OPT_POST_FILE => {
                let mut bytes = Vec::new();
                let outcome = cx.open(&value)?.read_to_end(&mut bytes);
                outcome.map_err(|error| Error::path(&value, error))?;
                options.body = Some(bytes);
            }
            OPT_METHOD => options.method = Some(text()),
            OPT_NO_CHECK_CERTIFICATE => options.trust.all = true,
            OPT_CA_CERTIFICATE => options.trust.authorities = Some(value.into()),
            OPT_MAX_REDIRECT => options.redirections = isobox_applet::number::unsigned(&value)?,
            OPT_USER => options.user = Some(text()),
            OPT_PASSWORD => options.password = text(),
            OPT_NO_CLOBBER => options.no_clobber = true,
            // GNU reads `-nc` and `-nv` as `-n` with a list of letters.
            'n' if text().contains('c') => options.no_clobber = true,
            // There is one try, nothing is cached, and no links are followed.
            't' | 'n' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let urls = arguments.operands_between(1, usize::MAX)?;
    let log = options.log.as_ref().map(|name| cx.create(name)).transpose()?;
    let log_fd = log.as_ref().map_or(cx.stderr, OwnedFd::as_fd);

    let mut output = None;
    for url in urls {
        let outcome = Download { cx, options: &options, log: log_fd, output: &mut output }
            .run(&url.to_string_lossy());
        match outcome {
            // With `-o`, the fatal error goes to the log too.
            Err(error)
                if log.is_some()
                    && matches!(error.reason(), Reason::Message(_) | Reason::Path { .. }) =>
            {
                let text = [&b"wget: "[..], &error.text(), b"\n"].concat();
                // A failure of the log has nowhere to be reported.
                write_all(log_fd, &text).ok();
                return Err(Error::silent(1));
            }
            outcome => outcome?,
        }
    }
    Ok(Status::SUCCESS)
}

/// Parses the argument of `--header`. A line break would let it inject further headers.
fn header(text: &str) -> Result<(String, String)> {
    let (name, value) = text.split_once(':').unwrap_or((text, ""));
    if name.is_empty() || text.contains(['\r', '\n']) {
        return Err(Error::message(format!("bad header '{text}': expected 'name: value'")));
    }
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

/// The download of one URL.
struct Download<'d, 'a> {
    cx: &'d mut Context<'a>,
    options: &'d Options,
    log: BorrowedFd<'d>,
    /// The file that `-O` opened. All downloads go there in turn.
    output: &'d mut Option<OwnedFd>,
}

impl Download<'_, '_> {
    /// Writes to the log, unless `-q` is given.
    fn say(&self, text: &str) {
        if !self.options.quiet {
            // A failure of the log has nowhere to be reported.
            write_all(self.log, text.as_bytes()).ok();
        }
    }

    /// Downloads `address`.
    fn run(&mut self, address: &str) -> Result<()> {
        let mut url = Url::parse(address)?;
        if let Some(user) = &self.options.user {
            url.user = Some(format!("{user}:{}", self.options.password).into_bytes());
        }

        let name = match (&self.options.output, &self.options.directory) {
            (Some(output), _) => output.clone(),
            (None, Some(directory)) => directory.join(url.file_name()).into_os_string(),
            (None, None) => url.file_name().into(),
        };
        let to_stdout = self.options.output.as_deref() == Some(OsStr::new("-"));
        if self.options.no_clobber && !to_stdout && self.is_already_there(&name) {
            self.say(&format!("File '{}' already there; not retrieving.\n", name.display()));
            return Ok(());
        }

        // `-c` continues at the end of an existing file.
        let mut partial = None;
        let mut from = 0;
        if self.options.resume && !to_stdout && self.output.is_none() {
            partial = self.cx.open_with(&name, OFlags::WRONLY, Mode::empty()).ok();
            if let Some(file) = &partial {
                let end = rustix::fs::seek(file, SeekFrom::End(0));
                from = end.map_err(|errno| Error::path(&name, errno))?;
            }
        }

        let proxy = self.proxy(&url)?;
        if url.scheme.is_ftp() && proxy.is_none() {
            let (mut session, mut data, size) = self.ftp(&url, &mut from)?;
            if self.options.spider {
                self.say("remote file exists\n");
                return Ok(());
            }

            let read =
                |buffer: &mut [u8]| data.read(buffer).map_err(|error| wire::received(&error));
            self.save(&name, to_stdout, partial, from, size, read)?;
            drop(data);
            let reply = session.reply()?;
            return match reply.0 {
                226 | 250 => Ok(()),
                _ => Err(Error::message(format!("ftp error: {}", reply.1))),
            };
        }

        let Some(mut response) = self.http(url, proxy, &mut from)? else {
            self.say("the file is already fully retrieved\n");
            return Ok(());
        };
        if self.options.spider {
            self.say("remote file exists\n");
            return Ok(());
        }
        let length = response.body.length();
        self.save(&name, to_stdout, partial, from, length, |buffer| response.body.read(buffer))
    }

    /// Returns whether saving to `name` would overwrite a file from before this run of `-O`.
    fn is_already_there(&self, name: &OsStr) -> bool {
        let is_file = rustix::fs::statat(self.cx.dir, name, AtFlags::empty())
            .is_ok_and(|status| FileType::from_raw_mode(status.st_mode).is_file());
        is_file && self.output.is_none() && !self.options.spider
    }

    /// Returns the proxy that the environment names for a URL.
    fn proxy(&self, url: &Url) -> Result<Option<Url>> {
        if self.options.no_proxy {
            return Ok(None);
        }
        let variable = |name: &str| {
            let lower = self.cx.variables.get(name).filter(|value| !value.is_empty());
            // `HTTP_PROXY` is not read, because a CGI client can set it with a `Proxy` header
            // (httpoxy).
            lower.or_else(|| match name {
                "http_proxy" => None,
                _ => self
                    .cx
                    .variables
                    .get(&name.to_ascii_uppercase())
                    .filter(|value| !value.is_empty()),
            })
        };

        let exceptions = variable("no_proxy").unwrap_or_default();
        let exceptions = exceptions.to_string_lossy();
        let excepted = exceptions.split([',', ' ']).map(str::trim).any(|domain| {
            let bare = domain.trim_start_matches("*.").trim_start_matches('.');
            domain == "*"
                || !bare.is_empty()
                    && url
                        .host
                        .strip_suffix(bare)
                        .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        });

        let name = match url.scheme {
            Scheme::Http => "http_proxy",
            Scheme::Https => "https_proxy",
            Scheme::Ftp | Scheme::Ftps => "ftp_proxy",
        };
        match variable(name) {
            Some(proxy) if !excepted => Url::parse(&proxy.to_string_lossy()).map(Some),
            _ => Ok(None),
        }
    }

    fn connect(&self, server: &Url) -> Result<Stream> {
        let addresses = connection::resolve(&server.host)?;
        let shown =
            addresses.first().map(|a| connection::host_and_port(&a.to_string(), Some(server.port)));
        self.say(&format!("Connecting to {} ({})\n", server.authority, shown.unwrap_or_default()));
        let socket = connection::connect(&addresses, server.port, self.options.timeout)?;
        connection::set_timeout(&socket, self.options.timeout)?;
        Ok(Stream::Plain(socket))
    }

    /// Starts TLS on a plain stream, if the URL's scheme needs it.
    fn secured(&self, stream: Stream, url: &Url) -> Result<Stream> {
        match stream {
            Stream::Plain(socket) if url.scheme.is_secure() => {
                Stream::secure(socket, &url.host, &self.options.trust)
            }
            stream => Ok(stream),
        }
    }

    /// Sends the request, and follows redirects. Returns `None` if a resumed file is complete
    /// already, and resets `from` if the server cannot resume.
    fn http(
        &mut self,
        mut url: Url,
        proxy: Option<Url>,
        from: &mut u64,
    ) -> Result<Option<http::Response>> {
        let options = self.options;
        let mut method = match (&options.method, &options.body) {
            (Some(method), _) => method.as_str(),
            (None, Some(_)) => "POST",
            (None, None) => "GET",
        };
        let mut body = options.body.as_deref();

        for _ in 0..=options.redirections {
            let mut stream = self.secured(
                self.connect(proxy.as_ref().unwrap_or(&url))?,
                proxy.as_ref().unwrap_or(&url),
            )?;
            let authorization = |url: &Url| {
                url.user.as_ref().map(|user| format!("Basic {}", BASE64_STANDARD.encode(user)))
            };
            let proxy_authorization = proxy.as_ref().and_then(authorization);

            // Through a proxy, HTTPS needs a `CONNECT` tunnel, and other requests name the whole
            // URL.
            let mut target = format!("/{}", url.path);
            let mut headers = Vec::new();
            if proxy.is_some() && url.scheme == Scheme::Https {
                let server = connection::host_and_port(&url.host, Some(url.port));
                http::tunnel(&mut stream, &server, proxy_authorization.as_deref())?;
                stream = self.secured(stream, &url)?;
            } else if proxy.is_some() {
                target = format!("{}://{}{target}", url.scheme.name(), url.authority);
                headers.extend(proxy_authorization.map(|a| ("Proxy-Authorization".to_owned(), a)));
            }

            self.headers(&mut headers, &url, authorization(&url), *from, body);
            let request = http::Request { method, target: &target, headers: &headers, body };
            let shown = options.show_response.then_some(self.log);
            let response = http::exchange(stream, &request, |line| {
                if let Some(log) = shown {
                    // A failure of the log has nowhere to be reported.
                    write_all(log, format!("  {line}\n").as_bytes()).ok();
                }
            })?;

            match response.status {
                200..=204 => {
                    if *from != 0 {
                        self.say("wget: restart failed\n");
                        *from = 0;
                    }
                    return Ok(Some(response));
                }
                206 if *from != 0 => return Ok(Some(response)),
                416 if *from != 0 => return Ok(None),
                300..=399 => {
                    let Some(location) = &response.location else {
                        return Err(refusal(&response));
                    };
                    // Only 307 and 308 repeat a POST; other redirects turn it into a GET.
                    if !matches!(response.status, 307 | 308) && method == "POST" {
                        (method, body) = ("GET", None);
                    }

                    let next = url.join(location)?;
                    // Credentials are not passed on to another server.
                    let user = url.user.take().filter(|_| url.same_server(&next));
                    url = Url { user: next.user.clone().or(user), ..next };
                    if url.scheme.is_ftp() {
                        return Err(Error::message("refusing a redirect from HTTP to FTP"));
                    }
                }
                _ => return Err(refusal(&response)),
            }
        }
        Err(Error::message("too many redirections"))
    }

    /// Adds a request's headers. One from `--header` replaces the default, and an empty one removes
    /// it.
    fn headers(
        &self,
        headers: &mut Vec<(String, String)>,
        url: &Url,
        authorization: Option<String>,
        from: u64,
        body: Option<&[u8]>,
    ) {
        let given = &self.options.headers;
        let mut add = |name: &str, value: String| {
            if !given.iter().any(|(given, _)| given.eq_ignore_ascii_case(name)) {
                headers.push((name.to_owned(), value));
            }
        };

        add("Host", url.authority.clone());
        add("User-Agent", self.options.agent.clone());
        add("Connection", "close".to_owned());
        if let Some(authorization) = authorization {
            add("Authorization", authorization);
        }
        if from != 0 {
            add("Range", format!("bytes={from}-"));
        }
        if let Some(body) = body {
            add("Content-Type", "application/x-www-form-urlencoded".to_owned());
            add("Content-Length", body.len().to_string());
        }
        headers.extend(given.iter().filter(|(_, value)| !value.is_empty()).cloned());
    }

    /// Starts an FTP transfer, and returns the session, the data stream and the remaining size.
    fn ftp(&mut self, url: &Url, from: &mut u64) -> Result<(Session, Stream, Option<u64>)> {
        let control = self.secured(self.connect(url)?, url)?;
        let mut session = Session::new(control, self.options.timeout)?;
        if url.scheme.is_secure() {
            session.secure(&url.host, &self.options.trust);
        }

        let user = url.user.as_deref().map_or("anonymous:busybox@".into(), String::from_utf8_lossy);
        let (user, password) = user.split_once(':').unwrap_or((&user, ""));
        session.log_in(user, password)?;

        let plain = wire::percent_decoded(url.path.as_bytes());
        let path = plain.map_or(url.path.clone(), |p| String::from_utf8_lossy(&p).into_owned());
        let mut size = session.size(&path)?;
        let data = session.data()?;
        if *from > 0 {
            if session.command("REST", &from.to_string())?.0 == 350 {
                size = size.map(|size| size.saturating_sub(*from));
            } else {
                *from = 0;
            }
        }
        session.expect("RETR", &path, &[125, 150])?;
        Ok((session, data, size))
    }

    /// Writes what `read` delivers to the output, from offset `from` on.
    fn save(
        &mut self,
        name: &OsStr,
        to_stdout: bool,
        partial: Option<OwnedFd>,
        from: u64,
        length: Option<u64>,
        mut read: impl FnMut(&mut [u8]) -> Result<usize>,
    ) -> Result<()> {
        let file = match (partial, self.output.take()) {
            (Some(file), _) => {
                let at = rustix::fs::seek(&file, SeekFrom::Start(from));
                at.map_err(|errno| Error::path(name, errno))?;
                Some(file)
            }
            (None, Some(file)) => Some(file),
            (None, None) if to_stdout => None,
            (None, None) => {
                // Only a file named by `-O` may be overwritten.
                let new = if self.options.output.is_none() { OFlags::EXCL } else { OFlags::TRUNC };
                let flags = OFlags::WRONLY | OFlags::CREATE | new;
                let opened = self.cx.open_with(name, flags, Mode::from_raw_mode(0o666));
                Some(opened.map_err(|error| match error.into_reason() {
                    Reason::Path { source, .. } => Error::doing("can't open", name, source),
                    other => other.into(),
                })?)
            }
        };

        let shown = Path::new(name).display().to_string();
        self.say(&match file {
            None => "writing to stdout\n".to_owned(),
            Some(_) => format!("saving to '{shown}'\n"),
        });
        let with_progress = !self.options.quiet && self.options.log.is_none();
        let total = length.map(|length| from + length);
        let mut progress = with_progress.then(|| Progress::new(self.log, &shown, from, total));

        let mut received = 0;
        let mut buffer = vec![0; 64 << 10];
        loop {
            let count = read(&mut buffer)?;
            if count == 0 {
                break;
            }
            match &file {
                None => self.cx.stdout.put(&buffer[..count])?,
                Some(file) => write_all(file.as_fd(), &buffer[..count])
                    .map_err(|error| Error::path(name, error))?,
            }
            received += count as u64;
            if let Some(progress) = &mut progress {
                progress.update(received)?;
            }
        }
        self.cx.stdout.flush()?;
        if let Some(progress) = &mut progress {
            progress.end(received)?;
        }

        if let Some(file) = file {
            // Cut off the rest of an earlier, longer attempt. A device or pipe gives `EINVAL`.
            if self.options.resume {
                match rustix::fs::ftruncate(&file, from + received) {
                    Ok(()) | Err(rustix::io::Errno::INVAL) => {}
                    Err(errno) => return Err(Error::path(name, errno)),
                }
            }
            if self.options.output.is_some() {
                *self.output = Some(file);
            }
            self.say(&format!("'{shown}' saved\n"));
        } else {
            self.say("written to stdout\n");
        }
        Ok(())
    }
}

fn refusal(response: &http::Response) -> Error {
    Error::message(format!("server returned error: {}", response.status_line))
}

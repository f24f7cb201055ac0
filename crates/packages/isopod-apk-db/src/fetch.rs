//! Opens URLs and paths, and repeats downloads that fail for a passing reason.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

use isopod_apk_format::Error;
use isopod_http::blocking::{Client, Response};
use isopod_http::{Method, Request, StatusCode, TlsSupport};

use crate::{Options, credentials};

/// The pauses between the attempts at one download.
const RETRY_PAUSES: [Duration; 3] =
    [Duration::from_millis(200), Duration::from_secs(1), Duration::from_secs(3)];

/// Opens the files of repositories. The HTTP client is created on first use.
#[derive(Debug)]
pub(crate) struct Fetcher {
    client: OnceLock<Result<Client, String>>,
    timeout: Duration,
    check_certificate: bool,
    tls: TlsSupport,
}

/// A download whose failures are marked as worth another attempt.
struct Download(Response);

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| io::Error::new(io::ErrorKind::ConnectionAborted, error))
    }
}

/// Returns the path that a URL stands for, if it is no HTTP URL. `test:` URLs are read from the
/// file system but otherwise count as remote.
#[must_use]
pub fn local_path(url: &str) -> Option<&Path> {
    let path =
        url.strip_prefix("file://").or(url.strip_prefix("file:")).or(url.strip_prefix("test:"));
    path.or((!url.contains("://")).then_some(url)).map(Path::new)
}

/// Returns whether a URL needs the network and is cached.
pub(crate) fn is_remote(url: &str) -> bool {
    url.starts_with("test:") || local_path(url).is_none()
}

/// Returns a URL with its password hidden.
#[must_use]
pub fn printable(url: &str) -> String {
    let hidden = url.split_once("://").and_then(|(scheme, rest)| {
        let at = rest.split('/').next()?.rfind('@')?;
        let user = rest[..at].split_once(':')?.0;
        Some(format!("{scheme}://{user}:*{}", &rest[at..]))
    });
    hidden.unwrap_or_else(|| url.to_owned())
}

impl Fetcher {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            client: OnceLock::new(),
            timeout: options.timeout,
            check_certificate: options.check_certificate,
            tls: options.tls,
        }
    }

    /// Passes the content of the first URL that works to `consume`. All mirrors are tried before
    /// any is tried again.
    pub(crate) fn fetch<T>(
        &self,
        urls: &[String],
        consume: &mut dyn FnMut(&mut dyn Read) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut failure = Error::Io(io::Error::other("no repository has the package"));
        let mut urls: Vec<&String> = urls.iter().collect();
        for pause in [Duration::ZERO].into_iter().chain(RETRY_PAUSES) {
            if urls.is_empty() {
                break;
            }
            std::thread::sleep(pause);
            for url in std::mem::take(&mut urls) {
                match self.open(url).map_err(Error::Io).and_then(|mut input| consume(&mut input)) {
                    Ok(result) => return Ok(result),
                    Err(error) => failure = error,
                }
                if matches!(&failure, Error::Io(error) if error.kind() == io::ErrorKind::ConnectionAborted)
                {
                    urls.push(url);
                }
            }
        }
        Err(failure)
    }

    fn open(&self, url: &str) -> io::Result<Box<dyn Read>> {
        if let Some(path) = local_path(url) {
            return Ok(Box::new(File::open(path)?));
        }
        let client = self
            .client
            .get_or_init(|| self.new_client())
            .as_ref()
            .map_err(|text| io::Error::other(text.clone()))?;
        let response = self.get(client, url).and_then(Response::error_for_status);
        response.map(|response| Box::new(Download(response)) as Box<dyn Read>).map_err(|error| {
            let kind = if error.is_transient() {
                io::ErrorKind::ConnectionAborted
            } else {
                io::ErrorKind::Other
            };
            io::Error::new(kind, isopod_base::chain(&error).to_string())
        })
    }

    /// Sends a request, and repeats it with a login if the server asks for one.
    fn get(&self, client: &Client, url: &str) -> Result<Response, isopod_http::Error> {
        let send = |mut request: Request| {
            if let Ok(referer) = std::env::var("HTTP_REFERER") {
                request = request.header("referer", &referer)?;
            }
            client.send(request.insecure(!self.check_certificate))
        };

        let response = send(request(url)?)?;
        if response.status() != StatusCode::UNAUTHORIZED || has_login(url) {
            return Ok(response);
        }
        // After a redirect, the server that asks is not the one in `url`.
        let challenger = response.url().clone();
        match credentials::login_for(challenger.host()) {
            Some((user, password)) => {
                send(Request::to(Method::GET, challenger).basic_auth(&user, &password))
            }
            None => Ok(response),
        }
    }

    fn new_client(&self) -> Result<Client, String> {
        let mut options = isopod_http::Options::from_environment();
        options.proxies = credentials::proxies();
        options.timeouts = isopod_http::Timeouts {
            connect: self.timeout,
            response: self.timeout,
            idle: self.timeout,
        };
        if let Ok(agent) = std::env::var("HTTP_USER_AGENT") {
            options.user_agent = agent;
        }
        let file = |variable, default: &str| {
            Some(
                std::env::var_os(variable).map_or_else(|| default.into(), std::path::PathBuf::from),
            )
            .filter(|path| path.exists())
        };
        options.authority_files.extend(file("SSL_CERT_FILE", "/etc/apk/ca.pem"));
        options.client_certificate = file("SSL_CLIENT_CERT_FILE", "/etc/apk/cert.pem")
            .zip(file("SSL_CLIENT_KEY_FILE", "/etc/apk/cert.key"));
        Client::with_tls(&options, self.tls).map_err(|error| isopod_base::chain(&error).to_string())
    }
}

fn has_login(url: &str) -> bool {
    url.split('/').nth(2).is_some_and(|authority| authority.contains('@'))
}

/// Returns a request with the credentials that are in the URL.
fn request(url: &str) -> Result<Request, isopod_http::Error> {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    if let Some(at) = rest.split('/').next().and_then(|authority| authority.rfind('@')) {
        let (user, password) = rest[..at].split_once(':').unwrap_or((&rest[..at], ""));
        let request = Request::get(&format!("{scheme}://{}", &rest[at + 1..]))?;
        let decode = |text| percent_encoding::percent_decode_str(text).decode_utf8_lossy();
        return Ok(request.basic_auth(&decode(user), &decode(password)));
    }
    Request::get(url)
}

/// Applies `work` to all items on up to `threads` threads. After a failure no new item is begun,
/// and the error of the earliest item is returned.
pub fn in_parallel<T: Sync, R: Send, E: Send>(
    items: &[T],
    threads: usize,
    work: impl Fn(usize, &T) -> Result<R, E> + Sync,
) -> Result<Vec<R>, E> {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    let next = AtomicUsize::new(0);
    let worker = || {
        let mut results = Vec::new();
        loop {
            let index = next.fetch_add(1, Relaxed);
            let Some(item) = items.get(index) else {
                return results;
            };
            let result = work(index, item);
            if result.is_err() {
                next.store(items.len(), Relaxed);
            }
            results.push((index, result));
        }
    };
    let mut results = std::thread::scope(|scope| {
        let spawn = |_| std::thread::Builder::new().spawn_scoped(scope, worker).ok();
        let others: Vec<_> = (1..threads.min(items.len())).filter_map(spawn).collect();
        let mut results = worker();
        for thread in others {
            results.extend(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
        results
    });
    isopod_sort::sort_by_key(&mut results, |(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

/// Returns the content of a URL or a path, with the default timeouts and retries.
pub fn download(url: &str, limit_bytes: u64) -> Result<Vec<u8>, crate::Error> {
    Fetcher::new(&Options::default())
        .fetch(&[url.to_owned()], &mut |input| read_limited(input, limit_bytes))
        .map_err(crate::Error::format(printable(url)))
}

pub(crate) fn read_limited(input: &mut dyn Read, limit_bytes: u64) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    if input.take(limit_bytes + 1).read_to_end(&mut bytes)? as u64 > limit_bytes {
        return Err(Error::TooLarge { what: "the file".to_owned(), limit: limit_bytes });
    }
    Ok(bytes)
}

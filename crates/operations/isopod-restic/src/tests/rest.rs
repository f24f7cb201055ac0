//! The REST store, against a small server that follows restic's `doc/REST_backend.rst`.
//! To a signed request, the server plays an S3 bucket.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};

use super::{Fixture, check_store};
use crate::{Access, Error, Location, Repository, Result, store};

/// `me:secret`.
const AUTHORIZATION: &str = "Basic bWU6c2VjcmV0";

pub(super) struct Server {
    files: BTreeMap<String, Vec<u8>>,
    is_append_only: bool,
}

impl Server {
    fn start(is_append_only: bool, password: &str) -> Location {
        let address = Self::listen(is_append_only);
        format!("rest:http://me:{password}@{address}/repo").parse().expect("a location")
    }

    /// Serves on loopback until the test ends, one request for each connection.
    pub(super) fn listen(is_append_only: bool) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let mut server = Self { files: BTreeMap::new(), is_append_only };
        std::thread::spawn(move || {
            listener.incoming().flatten().for_each(|it| drop(server.serve(it)))
        });
        address
    }

    fn serve(&mut self, stream: TcpStream) -> io::Result<()> {
        isopod_testkit::mock::answer_one(stream, |mut request| {
            let body = std::mem::take(&mut request.body);
            let path = request.target.trim_start_matches("/repo/");
            let range = Some(request.header("range")).filter(|range| !range.is_empty());
            match request.header("authorization") {
                AUTHORIZATION => self.answer(&request.method, path, range, body),
                signed if signed.starts_with("AWS4") => {
                    self.answer_as_s3(&request.method, path, range, body)
                }
                _ => (401, Vec::new()),
            }
        })
    }

    fn answer_as_s3(
        &mut self,
        method: &str,
        path: &str,
        range: Option<&str>,
        body: Vec<u8>,
    ) -> (u16, Vec<u8>) {
        let Some(query) = path.strip_prefix("/repo?") else {
            // The REST server has no deeper paths, so the slashes are hidden from it.
            let key = path.replace('/', "%2F");
            if method == "PUT" {
                self.files.insert(key, body);
                return (200, Vec::new());
            }
            return self.answer(method, &key, range, body);
        };

        let prefix = query.split('&').find_map(|pair| pair.strip_prefix("prefix="));
        let prefix = prefix.expect("a prefix");
        let mut page = String::new();
        for (key, content) in self.files.iter().filter(|(key, _)| key.starts_with(prefix)) {
            let (key, size) = (key.replace("%2F", "/"), content.len());
            page += &format!("<Contents><Key>{key}</Key><Size>{size}</Size></Contents>");
        }
        (200, format!("<ListBucketResult>{page}</ListBucketResult>").into())
    }

    fn answer(
        &mut self,
        method: &str,
        path: &str,
        range: Option<&str>,
        body: Vec<u8>,
    ) -> (u16, Vec<u8>) {
        let status = match (method, self.files.get(path)) {
            _ if path.matches('/').count() > 1 => 404,
            ("POST", _) if path == "?create=true" => 200,
            ("POST", Some(_)) => 403,
            ("POST", None) => self.files.insert(path.to_owned(), body).map_or(200, |_| 500),
            ("DELETE", _) if self.is_append_only && !path.starts_with("locks/") => 403,
            ("DELETE", _) => self.files.remove(path).map_or(404, |_| 200),
            ("GET", _) if path.ends_with('/') => {
                let entry = |(name, content): (&String, &Vec<u8>)| {
                    Some(
                        serde_json::json!({"name": name.strip_prefix(path)?, "size": content.len()}),
                    )
                };
                let listing = serde_json::Value::from_iter(self.files.iter().filter_map(entry));
                return (200, listing.to_string().into());
            }
            ("GET", Some(content)) => {
                let bounds = range.and_then(|it| it.strip_prefix("bytes=")?.split_once('-'));
                let Some((first, last)) = bounds else { return (200, content.clone()) };
                let [first, last] = [first, last].map(|it| it.parse::<usize>().expect("a number"));
                return (206, content[first..content.len().min(last + 1)].to_vec());
            }
            _ => 404,
        };
        (status, Vec::new())
    }
}

#[test]
fn a_rest_server_is_a_store() -> io::Result<()> {
    check_store(&*store::open(&Server::start(false, "secret")).expect("a store"))?;

    let refused = store::open(&Server::start(false, "wrong")).expect("a store").list("keys");
    assert!(refused.is_err_and(|error| error.to_string().contains("401")));
    Ok(())
}

#[test]
fn an_append_only_server_takes_backups_and_refuses_prunes() -> Result<()> {
    for is_append_only in [false, true] {
        let fixture = Fixture::new();
        let store = store::open(&Server::start(is_append_only, "secret"))?;
        let repository = Repository::init_on(store, "rest".into(), &fixture.credentials)?;
        let first = fixture.back_up(&repository)?;
        fixture.write("source/file", "second");
        let second = fixture.back_up(&repository)?;

        let pruned = repository.prune(&repository.lock(Access::Exclusive)?, &[first]);
        assert_eq!(matches!(pruned, Err(Error::AppendOnly(_))), is_append_only, "{pruned:?}");
        assert_eq!(repository.snapshots()?.len(), 1 + usize::from(is_append_only));
        assert_eq!(repository.reader(&second)?.read("/volumes/data/file".as_ref())?, b"second");
        assert_eq!(repository.check(true)?, [""; 0]);
    }
    Ok(())
}

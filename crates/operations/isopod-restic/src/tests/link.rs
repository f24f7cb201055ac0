//! The life of a repository behind a link that draws its faults from a seed.

use std::net::{SocketAddr, TcpListener};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use isopod_aws::{Arguments, Aws, Bucket};
use isopod_http::RetryPolicy;
use isopod_testkit::link::{FaultyLink, LOOPBACK, for_seeds};
use isopod_testkit::{peer, skip};
use rustic_core::FileType;

use super::rest::Server;
use super::{Fixture, SFTP_SERVER, noise, shell};
use crate::location::Login;
use crate::store::{Rest, S3, Sftp, Store, TEMPORARY_MARK};
use crate::{Access, Repository, Result};

const WAIT: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Protocol {
    Rest,
    S3,
    Sftp,
}

struct Keys;

impl Arguments for Keys {
    fn text(&mut self, name: &str, _: &[&str]) -> Option<String> {
        ["region", "access_key", "secret_key"].contains(&name).then(|| "test".into())
    }
}

fn rest(address: SocketAddr) -> Arc<dyn Store> {
    let login = Login { user: "me".into(), password: "secret".into() };
    let mut store =
        Rest::new(&format!("http://{address}/repo/"), Some(&login), &Default::default())
            .expect("a client");
    store.http.min_wait = WAIT;
    Arc::new(store)
}

fn s3(address: SocketAddr) -> Arc<dyn Store> {
    let mut http = isopod_aws::http::Http::new(None, None, false).expect("a client");
    http.min_wait = WAIT;
    // Parallel listings share a name on the link, so one of them may fail more than twice.
    http.retries = 6;
    let aws = Aws::new(&mut Keys).expect("settings").with_http(http);
    Arc::new(S3::of_bucket(Bucket::new(aws, format!("http://{address}/repo"), "")))
}

/// socat stands in for `ssh`.
fn sftp(address: SocketAddr) -> Arc<dyn Store> {
    let retry = RetryPolicy { first_wait: WAIT, ..RetryPolicy::USUAL };
    let connect = || {
        let client = shell(format!("exec socat -t 0 - TCP:{address},nodelay 2>/dev/null"));
        Sftp::connect(client, "sftp", retry.clone())
    };
    // The first login is left to the user to repeat.
    Arc::new(connect().or_else(|_| connect()).or_else(|_| connect()).expect("a login"))
}

/// Runs OpenSSH's SFTP server in a directory for each connection.
fn sftp_server(directory: &Path) -> SocketAddr {
    let listener = TcpListener::bind(LOOPBACK).expect("a port");
    let address = listener.local_addr().expect("an address");
    let directory = directory.to_owned();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            client.set_nodelay(true).expect("a socket");
            let mut server = Command::new(SFTP_SERVER);
            server.stdin(OwnedFd::from(client.try_clone().expect("a copy")));
            server.stdout(OwnedFd::from(client)).current_dir(&directory);
            std::thread::spawn(move || server.status());
        }
    });
    address
}

impl Protocol {
    /// Returns those that this machine has the programs for.
    fn available() -> Vec<Self> {
        if peer("socat").is_some() && Path::new(SFTP_SERVER).exists() {
            return vec![Self::Rest, Self::S3, Self::Sftp];
        }
        skip("SFTP behind a link", "needs socat and OpenSSH's sftp-server");
        vec![Self::Rest, Self::S3]
    }

    fn serve(self, fixture: &Fixture) -> SocketAddr {
        match self {
            Self::Rest | Self::S3 => Server::listen(false),
            Self::Sftp => sftp_server(fixture.directory.path()),
        }
    }

    fn connect(self, address: SocketAddr) -> Arc<dyn Store> {
        match self {
            Self::Rest => rest(address),
            Self::S3 => s3(address),
            Self::Sftp => sftp(address),
        }
    }
}

/// Backs up, prunes and restores through the link, and judges the result without it.
fn live(protocol: Protocol, seed: u64) -> Result<FaultyLink> {
    let fixture = Fixture::new();
    let server = protocol.serve(&fixture);
    let start = if protocol == Protocol::Sftp { FaultyLink::of_sftp } else { FaultyLink::start };
    let link = start(server, seed).expect("a link");
    let store = protocol.connect(link.address());
    let repository = Repository::init_on(store, "link".into(), &fixture.credentials)?;

    fixture.write("source/file", noise(1, 9000));
    let old = fixture.back_up(&repository)?;
    fixture.write("source/file", noise(2, 9001));
    let new = fixture.back_up(&repository)?;
    repository.prune(&repository.lock(Access::Exclusive)?, &[old])?;
    assert_eq!(repository.reader(&new)?.read("/volumes/data/file".as_ref())?, noise(2, 9001));

    let direct =
        Repository::open_on(protocol.connect(server), "direct".into(), &fixture.credentials)?;
    assert_eq!(direct.check(true)?, [""; 0]);
    assert_eq!(Vec::from_iter(direct.files.list(FileType::Snapshot)?.into_keys()), [*new.0.id]);

    // Now an operation may fail, but the newest backup that has succeeded must restore.
    link.draw_empty_answers();
    let backup = direct.lock(Access::Shared)?;
    assert!(repository.lock(Access::Exclusive).is_err(), "a prune may run beside a backup");
    drop(backup);

    fixture.write("source/file", noise(3, 9002));
    let (kept, content, forget) = match fixture.back_up(&repository) {
        Ok(newest) => (newest, noise(3, 9002), vec![new]),
        Err(_) => (new, noise(2, 9001), Vec::new()),
    };
    repository.lock(Access::Exclusive).and_then(|lock| repository.prune(&lock, &forget)).ok();
    assert_eq!(direct.reader(&kept)?.read("/volumes/data/file".as_ref())?, content);
    assert_eq!(direct.check(true)?, [""; 0]);

    // The server of a lost connection may create its temporary file late.
    let locks = direct.files.store.list("locks").expect("a listing");
    assert!(locks.iter().all(|(path, _)| path.contains(TEMPORARY_MARK)), "{locks:?}");
    Ok(link)
}

fn run(seeds: Range<u64>) {
    for protocol in Protocol::available() {
        for_seeds(seeds.clone(), |seed| {
            live(protocol, seed).unwrap_or_else(|error| panic!("{protocol:?}: {error:?}"))
        });
    }
}

#[test]
fn a_repository_works_behind_a_faulty_link() {
    run(0..2);
}

mod long {
    use super::*;

    #[test]
    fn repositories_work_behind_200_faulty_links() {
        run(0..200);
    }

    /// The pack needs more than the minute for which a silent server is waited for.
    fn back_up_slowly(protocol: Protocol) -> Result<()> {
        let fixture = Fixture::new();
        let link = FaultyLink::slow(LOOPBACK, protocol.serve(&fixture)).expect("a link");
        let store = protocol.connect(link.address());
        let repository = Repository::init_on(store, "link".into(), &fixture.credentials)?;

        let content = noise(1, 10_000_000);
        fixture.write("source/file", &content);
        let snapshot = fixture.back_up(&repository)?;
        assert!(repository.reader(&snapshot)?.read("/volumes/data/file".as_ref())? == content);
        Ok(())
    }

    #[test]
    fn a_backup_crosses_a_slow_link() {
        std::thread::scope(|scope| {
            for protocol in Protocol::available() {
                scope.spawn(move || {
                    back_up_slowly(protocol)
                        .unwrap_or_else(|error| panic!("{protocol:?}: {error:?}"));
                });
            }
        });
    }
}

//! The life of a repository behind a link that draws its faults from a seed.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use isopod_aws::{Arguments, Aws, Bucket};
use isopod_testkit::link::FaultyLink;
use rustic_core::FileType;

use super::rest::Server;
use super::{Fixture, noise};
use crate::location::Login;
use crate::store::{Rest, S3, Store};
use crate::{Access, Repository, Result};

const WAIT: Duration = Duration::from_millis(1);

type Connect = fn(SocketAddr) -> Arc<dyn Store>;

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

/// Backs up twice, prunes and restores through the link, and judges the result without it.
fn live(connect: Connect, seed: u64) -> Result<()> {
    let server = Server::listen(false);
    let link = FaultyLink::start(server, seed).expect("a link");
    let fixture = Fixture::new();
    let repository =
        Repository::init_on(connect(link.address()), "link".into(), &fixture.credentials)?;

    fixture.write("source/file", noise(1, 9000));
    let old = fixture.back_up(&repository)?;
    fixture.write("source/file", noise(2, 9001));
    let new = fixture.back_up(&repository)?;
    repository.prune(&repository.lock(Access::Exclusive)?, &[old])?;
    assert_eq!(repository.reader(&new)?.read("/volumes/data/file".as_ref())?, noise(2, 9001));
    assert!(link.failure_count() > 0);

    let direct = Repository::open_on(connect(server), "direct".into(), &fixture.credentials)?;
    assert_eq!(direct.check(true)?, [""; 0]);
    assert_eq!(Vec::from_iter(direct.files.list(FileType::Snapshot)?.into_keys()), [*new.0.id]);
    assert_eq!(direct.files.store.list("locks").expect("a listing"), []);
    Ok(())
}

fn run(seeds: Range<u64>) {
    for seed in seeds {
        for (name, connect) in [("REST", rest as Connect), ("S3", s3)] {
            let result = live(connect, seed);
            assert!(result.is_ok(), "{name}, seed {seed}: {result:?}");
        }
    }
}

#[test]
fn a_repository_works_behind_a_faulty_link() {
    run(0..2);
}

mod long {
    #[test]
    fn repositories_work_behind_200_faulty_links() {
        super::run(0..200);
    }
}

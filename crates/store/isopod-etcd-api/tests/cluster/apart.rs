//! Members on networks of their own, killed and cut off in turn while clients write, read and watch.
//! Whatever they were told must fit one single machine on which nothing went wrong.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use isopod_etcd_client::proto::etcdserverpb::watch_request::RequestUnion;
use isopod_etcd_client::proto::etcdserverpb::{
    PutRequest, RangeRequest, WatchCreateRequest, WatchRequest,
};
use isopod_etcd_client::{Client, Error, Options};
use isopod_testkit::register::{self, NEVER, Operation};
use isopod_testkit::{HANG, Limited, pauses, skip};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;

use crate::cluster::Cluster;
use crate::rounds;

const KEYS: u64 = 5;
/// After so many rounds another cluster begins: what was written makes each start take longer.
const ROUNDS: usize = 25;
/// A client's response timeout; after it, nobody knows whether the write took effect.
const PATIENCE: Duration = Duration::from_secs(3);

/// A key and its value, both numbers.
type Written = (u64, u64);

#[derive(Default)]
struct Seen {
    /// By key.
    operations: BTreeMap<u64, Vec<Operation>>,
    /// The acknowledged writes, by the revision in their response.
    acknowledged: BTreeMap<i64, Written>,
}

struct World {
    began: Instant,
    next: AtomicU64,
    over: AtomicBool,
    /// The last revision, once it is known.
    end: AtomicI64,
    seen: Mutex<Seen>,
}

fn now(world: &World) -> u64 {
    u64::try_from(world.began.elapsed().as_nanos()).unwrap()
}

async fn connect(url: &str, call_timeout: Option<Duration>) -> Client {
    Client::connect(Options { call_timeout, ..Options::new([url]) }).await.unwrap()
}

/// Writes and reads through one member, each time another key; the values are unique.
async fn write_and_read(world: Arc<World>, url: String) {
    let client = connect(&url, Some(PATIENCE)).await;
    while !world.over.load(Ordering::Relaxed) {
        let value = world.next.fetch_add(1, Ordering::Relaxed);
        let key = value % KEYS;
        let is_write = value.is_multiple_of(2);
        let called = now(&world);
        let outcome = if is_write {
            put(&client, key, value).await.map(|revision| (value, Some(revision)))
        } else {
            get(&client, key).await.map(|found| (found, None))
        };
        let returned = now(&world);
        let failed = outcome.is_err();
        {
            let mut seen = world.seen.lock().unwrap();
            let operation = match outcome {
                Ok((value, revision)) => {
                    if let Some(revision) = revision {
                        seen.acknowledged.insert(revision, (key, value));
                    }
                    Some(Operation { is_write, value, called, returned })
                }
                Err(_) => {
                    is_write.then_some(Operation { is_write, value, called, returned: NEVER })
                }
            };
            seen.operations.entry(key).or_default().extend(operation);
        }
        if failed {
            sleep(Duration::from_millis(20)).await;
        }
    }
}

async fn put(client: &Client, key: u64, value: u64) -> Result<i64, Error> {
    let key = key.to_string().into();
    let value = value.to_string().into();
    let answer = client.put(PutRequest { key, value, ..PutRequest::default() }).await?;
    Ok(answer.header.unwrap().revision)
}

async fn get(client: &Client, key: u64) -> Result<u64, Error> {
    let key = key.to_string().into();
    let answer = client.range(RangeRequest { key, ..RangeRequest::default() }).await?;
    Ok(answer.kvs.first().map_or(0, |kv| number(&kv.value)))
}

fn number(bytes: &[u8]) -> u64 {
    std::str::from_utf8(bytes).unwrap().parse().unwrap()
}

/// Watches all keys through one member from the first revision to the last. Each revision is one
/// write, so none may be missing or come twice, however often the watch has to begin anew.
async fn watch(world: Arc<World>, url: String) -> Vec<Written> {
    let client = connect(&url, None).await;
    let mut events = Vec::new();
    // The first write makes revision 2.
    let next = |events: &Vec<Written>| i64::try_from(events.len()).unwrap() + 2;
    while next(&events) <= world.end.load(Ordering::Relaxed) {
        let create = WatchCreateRequest {
            key: "0".into(),
            range_end: ":".into(),
            start_revision: next(&events),
            ..WatchCreateRequest::default()
        };
        let (requests, sent) = mpsc::channel(1);
        let union = Some(RequestUnion::CreateRequest(create));
        requests.send(WatchRequest { request_union: union }).await.unwrap();
        let Ok(mut answers) = client.watch(ReceiverStream::new(sent)).await else {
            sleep(Duration::from_millis(50)).await;
            continue;
        };
        while let Ok(Ok(Some(answer))) = timeout(PATIENCE, answers.message()).await {
            for event in answer.events {
                let kv = event.kv.unwrap();
                assert_eq!(kv.mod_revision, next(&events), "{url} lost or repeated an event");
                events.push((number(&kv.key), number(&kv.value)));
            }
            if next(&events) > world.end.load(Ordering::Relaxed) {
                break;
            }
        }
    }
    events
}

#[test]
fn members_killed_and_cut_off_are_one_machine_to_their_clients() {
    for begin in (0..rounds()).step_by(ROUNDS) {
        match Cluster::apart(3) {
            Ok(cluster) => kill_and_cut_off(cluster, begin..rounds().min(begin + ROUNDS)),
            Err(error) => return skip("a store on three networks", &format!("{error:#}")),
        }
    }
}

fn kill_and_cut_off(mut cluster: Cluster, rounds: Range<usize>) {
    let flags = ["--heartbeat-interval=50", "--election-timeout=500"];
    (0..3).for_each(|number| cluster.start(number, &flags));
    cluster.await_health();
    let world = Arc::new(World {
        began: Instant::now(),
        next: AtomicU64::new(1),
        over: AtomicBool::new(false),
        end: AtomicI64::new(i64::MAX),
        seen: Mutex::default(),
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let urls = cluster.addresses();
    let clients: Vec<_> = urls
        .iter()
        .chain(&urls)
        .map(|url| runtime.spawn(write_and_read(Arc::clone(&world), url.clone())))
        .collect();
    let watchers: Vec<_> =
        urls.iter().map(|url| runtime.spawn(watch(Arc::clone(&world), url.clone()))).collect();

    // The other two go on, which takes an election if it was the leader.
    let go_on = || {
        let count = || world.seen.lock().unwrap().acknowledged.len();
        let before = count();
        Limited::HANG.until("writes go on", || count() >= before + 100).unwrap();
    };
    for round in rounds {
        for number in 0..3 {
            cluster.kill(number);
            go_on();
            cluster.start(number, &flags);
            cluster.await_health();
        }
        cluster.cut_off(round % 3);
        go_on();
        // Long enough for a leader without followers to notice, and for clients to lose patience.
        std::thread::sleep(Duration::from_millis(500 * (round as u64 % 5)));
        cluster.join_again(round % 3);
        cluster.await_health();
        eprintln!("round {round}: three members were killed and one was cut off");
    }

    world.over.store(true, Ordering::Relaxed);
    runtime.block_on(async {
        for client in clients {
            client.await.unwrap();
        }
        let last = connect(&urls[0], Some(PATIENCE)).await;
        // An election may still be under way.
        let mut pauses = pauses();
        let end = loop {
            match put(&last, 0, world.next.fetch_add(1, Ordering::Relaxed)).await {
                Ok(revision) => break revision,
                Err(_) => sleep(pauses.next().expect("a last write is acknowledged")).await,
            }
        };
        world.end.store(end, Ordering::Relaxed);
        let seen = std::mem::take(&mut *world.seen.lock().unwrap());
        for watcher in watchers {
            let events = timeout(HANG, watcher).await.expect("all events").unwrap();
            for (revision, written) in &seen.acknowledged {
                assert_eq!(events[usize::try_from(revision - 2).unwrap()], *written, "{revision}");
            }
        }
        for (key, operations) in &seen.operations {
            let outcome = register::check(operations, &[]);
            assert_eq!(outcome, Ok(()), "key {key}");
        }
        let operations: usize = seen.operations.values().map(Vec::len).sum();
        eprintln!("{operations} operations, {} acknowledged writes", seen.acknowledged.len());
    });
}

//! Clusters of real processes on the loopback interface, started by etcd's documented flags.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::print_stderr, reason = "what a test went through is for whoever reads its output")]

mod apart;
mod auth_status;
mod cluster;
mod range_stream;
mod set_ups;
mod time_travel;

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use cluster::Cluster;
use isopod_testkit::{Limited, eventually, peer, skip};
use serde_json::json;

/// The number of times each member is killed.
fn rounds() -> usize {
    std::env::var("ISOPOD_TEST_KILLS").map_or(2, |text| text.parse().unwrap())
}

/// etcd's default, for tests that wait for many elections.
const ELECTION_TIMEOUT: &str = "--election-timeout=1000";

#[test]
fn killing_members_in_turn_loses_nothing_acknowledged() {
    kill_in_turn([&[ELECTION_TIMEOUT], &[ELECTION_TIMEOUT], &[ELECTION_TIMEOUT]]);
}

#[test]
fn two_members_and_a_witness_lose_nothing_when_one_is_killed() {
    kill_in_turn([&[ELECTION_TIMEOUT], &[ELECTION_TIMEOUT], &[ELECTION_TIMEOUT, "--witness"]]);
}

/// Members are started with these flags, and clients write to those that hold data.
fn kill_in_turn(flags: [&[&str]; 3]) {
    let mut cluster = Cluster::new(3);
    (0..3).for_each(|number| cluster.start(number, flags[number]));
    cluster.await_health();
    let mut addresses = cluster.addresses();
    addresses.truncate(flags.iter().filter(|flags| !flags.contains(&"--witness")).count());
    let over = AtomicBool::new(false);
    let next = AtomicUsize::new(0);
    let acknowledged = Mutex::new(BTreeSet::new());
    std::thread::scope(|scope| {
        for client in 0..4 {
            let addresses = &addresses;
            let over = &over;
            let next = &next;
            let acknowledged = &acknowledged;
            scope.spawn(move || {
                while !over.load(Ordering::Relaxed) {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    let address = &addresses[(client + number) % addresses.len()];
                    let key = format!("key {number:08}");
                    if cluster::put(address, &key, "value").is_ok() {
                        acknowledged.lock().unwrap().insert(key.clone());
                        // What one member acknowledged, another one has.
                        let other = &addresses[(client + number + 1) % addresses.len()];
                        if let Ok(found) = cluster::get(other, &key) {
                            assert_eq!(found.as_deref(), Some("value"), "{key}");
                        }
                    }
                }
            });
        }
        for round in 0..rounds() {
            for (number, flags) in flags.iter().enumerate() {
                let before = acknowledged.lock().unwrap().len();
                cluster.kill(number);
                // The others go on without it.
                while acknowledged.lock().unwrap().len() < before + 50 {
                    std::thread::sleep(Duration::from_millis(10));
                }
                cluster.start(number, flags);
                cluster.await_health();
                eprintln!("round {round}: member {number} is back");
            }
        }
        over.store(true, Ordering::Relaxed);
    });
    let acknowledged = acknowledged.into_inner().unwrap();
    eprintln!("{} writes were acknowledged", acknowledged.len());
    for address in &addresses {
        let keys = cluster::keys(address, "key ");
        let lost: Vec<&String> = acknowledged.difference(&keys).collect();
        assert!(lost.is_empty(), "{address} lost {lost:?}");
    }
    let revision = cluster::call(&addresses[0], "/v3/kv/range", &json!({"key": "AA=="})).unwrap();
    let revision = revision["header"]["revision"].clone();
    let hashes = addresses.iter().map(|address| {
        let asked = json!({ "revision": revision });
        cluster::call(address, "/v3/maintenance/hashkv", &asked).unwrap()["hash"].clone()
    });
    assert_eq!(hashes.map(|hash| hash.to_string()).collect::<BTreeSet<_>>().len(), 1);
}

#[test]
fn a_killed_member_loses_nothing_whatever_the_durability() {
    let prefixes = ["fsync/", "batched/", "memory/"];
    let flags = ["--durability=batched/=batched,memory/=memory"];
    let mut cluster = Cluster::new(1);
    cluster.start(0, &flags);
    cluster.await_health();
    let address = cluster.addresses()[0].clone();
    let over = AtomicBool::new(false);
    let acknowledged = prefixes.map(|_| Mutex::new(BTreeSet::new()));
    std::thread::scope(|scope| {
        for (prefix, acknowledged) in prefixes.iter().zip(&acknowledged) {
            let address = &address;
            let over = &over;
            scope.spawn(move || {
                for number in 0.. {
                    let key = format!("{prefix}{number:08}");
                    if cluster::put(address, &key, "value").is_ok() {
                        acknowledged.lock().unwrap().insert(key);
                    }
                    if over.load(Ordering::Relaxed) {
                        return;
                    }
                }
            });
        }
        for _ in 0..3 * rounds() {
            let count = || acknowledged.each_ref().map(|keys| keys.lock().unwrap().len());
            let before = count();
            while count().iter().zip(before).any(|(now, before)| *now < before + 50) {
                std::thread::sleep(Duration::from_millis(10));
            }
            cluster.kill(0);
            cluster.start(0, &flags);
            cluster.await_health();
        }
        over.store(true, Ordering::Relaxed);
    });
    for (prefix, acknowledged) in prefixes.iter().zip(acknowledged) {
        let acknowledged = acknowledged.into_inner().unwrap();
        eprintln!("{prefix}: {} writes were acknowledged", acknowledged.len());
        let keys = cluster::keys(&address, prefix);
        let lost: Vec<&String> = acknowledged.difference(&keys).collect();
        assert!(lost.is_empty(), "lost {lost:?}");
    }
}

#[test]
fn debians_etcdctl_manages_a_cluster() {
    let Some(etcdctl) = peer("etcdctl") else {
        return skip("etcdctl with a cluster", "etcdctl is not installed");
    };
    let mut cluster = Cluster::new(3);
    (0..3).for_each(|number| cluster.start(number, &[]));
    cluster.await_health();
    let run = |endpoints: &[String], arguments: &[&str]| {
        let mut command = std::process::Command::new(&etcdctl);
        command.env("ETCDCTL_API", "3").arg("--endpoints").arg(endpoints.join(","));
        command.args(cluster::CLIENT_TIMEOUTS);
        let output = Limited::HANG.output(command.args(arguments)).unwrap();
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8(text).unwrap())
    };
    let endpoints = cluster.addresses();
    // A member is healthy before it has published its URLs, and each member lists its own view.
    let await_listed = |url: &str| {
        for endpoint in &endpoints {
            eventually("the member is listed", || {
                let list = cluster::call(endpoint, "/v3/cluster/member/list", &json!({}));
                list.is_ok_and(|list| list.to_string().contains(url))
            });
        }
    };
    for endpoint in &endpoints {
        await_listed(endpoint);
    }
    for (number, endpoint) in endpoints.iter().enumerate() {
        let one = std::slice::from_ref(endpoint);
        let key = number.to_string();
        assert_eq!(run(one, &["put", &key, "value"]), (true, "OK\n".to_owned()));
        for other in &endpoints {
            let found = run(std::slice::from_ref(other), &["get", &key]);
            assert_eq!(found, (true, format!("{key}\nvalue\n")));
        }
    }
    let (done, members) = run(&endpoints, &["member", "list"]);
    assert!(done && members.lines().count() == 3, "{members}");
    for (number, endpoint) in endpoints.iter().enumerate() {
        assert!(members.contains(&format!(", started, m{number}, ")), "{members}");
        assert!(members.contains(endpoint), "{members}");
    }
    assert!(run(&endpoints, &["endpoint", "health"]).0);

    // A fourth one joins as etcd's guide has it, and leaves.
    let number = cluster.add();
    let url = cluster.peer_url(number);
    let (done, told) = run(&endpoints, &["member", "add", "m3", "--peer-urls", &url]);
    assert!(done && told.contains("ETCD_INITIAL_CLUSTER_STATE=\"existing\""), "{told}");
    await_listed(&url);
    cluster.start(number, &["--initial-cluster-state", "existing"]);
    cluster.await_health();
    let joined = cluster.addresses()[number].clone();
    await_listed(&joined);
    let found = run(std::slice::from_ref(&joined), &["get", "1"]);
    assert_eq!(found, (true, "1\nvalue\n".to_owned()));
    let (_, members) = run(&endpoints, &["member", "list"]);
    let line = members.lines().find(|line| line.contains(", m3, ")).expect("it is listed");
    let id = line.split(',').next().unwrap().to_owned();
    let (done, told) = run(&endpoints, &["member", "remove", &id]);
    // One id in sixteen is short, which etcdctl pads here and not in its list.
    assert!(done && told.contains(&format!("Member {id:>16} removed from cluster")), "{told}");
    assert_eq!(cluster.await_end(number), Some(0));
}

#[test]
fn a_witness_joins_a_cluster_and_says_what_it_is() {
    let mut cluster = Cluster::new(2);
    (0..2).for_each(|number| cluster.start(number, &[]));
    cluster.await_health();
    let [first, second] = <[String; 2]>::try_from(cluster.addresses()).unwrap();
    cluster::put(&first, "key", "value").unwrap();
    // A third member is refused until both have published their URLs, which follows their health.
    eventually("both members are listed", || {
        let list = cluster::call(&first, "/v3/cluster/member/list", &json!({}));
        let list = list.unwrap_or_default().to_string();
        list.contains(&first) && list.contains(&second)
    });
    let number = cluster.add();
    let added = json!({ "peerURLs": [cluster.peer_url(number)] });
    cluster::call(&first, "/v3/cluster/member/add", &added).unwrap();
    cluster.start(number, &["--initial-cluster-state", "existing", "--witness"]);
    cluster.await_health();
    let witness = cluster.addresses()[number].clone();
    let refused = cluster::get(&witness, "key").unwrap_err().to_string();
    assert!(refused.contains("503") && refused.contains("this member is a witness"), "{refused}");
    // It says so once it is up.
    let own = loop {
        let found = cluster::call(&witness, "/v3/cluster/member/list", &json!({})).unwrap();
        let mut members = found["members"].as_array().unwrap().iter();
        if let Some(own) = members.find(|member| member["isWitness"] == true) {
            break own.clone();
        }
        std::thread::sleep(Duration::from_millis(50));
    };
    assert_eq!((&own["name"], own.get("clientURLs")), (&json!("m2"), None));

    // With it, either of the others is enough.
    cluster.kill(0);
    eventually("a write is acknowledged", || cluster::put(&second, "key", "newer").is_ok());
    cluster.start(0, &[]);
    cluster.await_health();
    assert_eq!(cluster::get(&first, "key").unwrap().as_deref(), Some("newer"));

    // What a member is stays as it was.
    cluster.kill(number);
    cluster.start(number, &[]);
    assert_eq!(cluster.await_end(number), Some(1));
    cluster.kill(0);
    cluster.start(0, &["--witness"]);
    assert_eq!(cluster.await_end(0), Some(1));
}

//! The suite against etcd, to know that the suite is right, and against isopod; and moving from
//! each to the other.

mod programs;

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use isopod_store_suite::{Kind, Options, migrate, run};
use isopod_testkit::suite::{Exceptions, Selection};
use isopod_testkit::{isopod, peer, skip};
use programs::{newer_etcd, own_etcdctl};

/// One run at a time: each starts many servers and waits for them.
static ALONE: Mutex<()> = Mutex::new(());

/// What etcd itself does by chance.
const ETCD_BY_CHANCE: &str =
    "gateway/members: sometimes etcd answers late while it waits for a member that was just added";

fn options(etcdctl: Option<PathBuf>) -> Options {
    Options {
        program: PathBuf::from(env!("CARGO_BIN_EXE_isopod-store-suite")),
        etcdctl,
        ..Options::default()
    }
}

fn judge(name: &str, kind: &Kind, etcdctl: Option<PathBuf>, exceptions: &str) {
    if let Some(missing) = ["etcdctl", "jq"].into_iter().find(|tool| peer(tool).is_none()) {
        return skip(name, &format!("{missing} is not installed"));
    }
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let exceptions = Exceptions::parse(exceptions).expect("a list of exceptions");
    let selection = Selection { exceptions, ..Selection::default() };
    let report = run(kind, &Options { selection, ..options(etcdctl) }).expect("the suite runs");
    report.verdict(name).expect("no case fails");
}

#[test]
fn etcd_passes() {
    match peer("etcd") {
        Some(program) => judge("store suite on etcd", &Kind::Etcd(program), None, ETCD_BY_CHANCE),
        None => skip("store suite on etcd", "etcd is not installed"),
    }
}

/// A version that Debian 12 does not have, with the etcdctl beside it.
#[test]
fn a_newer_etcd_passes() {
    let name = "store suite on a newer etcd";
    match newer_etcd() {
        Some(program) => {
            let etcdctl = program.with_file_name("etcdctl");
            judge(name, &Kind::Etcd(program), Some(etcdctl), ETCD_BY_CHANCE);
        }
        None => skip(name, "the etcd of Debian 13 could not be had"),
    }
}

#[test]
fn isopod_passes() {
    let name = "store suite on isopod";
    judge(name, &Kind::Isopod(isopod()), None, include_str!("../../exceptions-isopod.txt"));
}

/// The command line is isopod's too, under the names of etcd's.
#[test]
fn isopod_passes_with_its_own_command_line() {
    let name = "store suite on isopod with its own command line";
    let tools = own_etcdctl(&isopod());
    let etcdctl = Some(tools.path().join("etcdctl"));
    judge(name, &Kind::Isopod(isopod()), etcdctl, include_str!("../../exceptions-isopod.txt"));
}

/// With Debian's etcd, and with a newer one where it can be had.
#[test]
fn a_snapshot_moves_a_store_from_etcd_and_back() {
    let name = "moving between etcd and isopod";
    let isopod = Kind::Isopod(isopod());
    let peers = [peer("etcd"), newer_etcd()];
    if peers.iter().all(Option::is_none) || peer("etcdctl").is_none() {
        return skip(name, "etcd or etcdctl is not installed");
    }
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    for etcd in peers.into_iter().flatten().map(Kind::Etcd) {
        migrate(&etcd, &isopod, &options(None)).expect("from etcd to isopod");
        migrate(&isopod, &etcd, &options(None)).expect("from isopod to etcd");
    }
}

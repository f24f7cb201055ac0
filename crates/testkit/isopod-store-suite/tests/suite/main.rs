//! The suite against etcd, to know that the suite is right, and against isopod; and moving from
//! each to the other.

mod peers;
mod programs;

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use isopod_store_suite::{Kind, Options, migrate, run};
use isopod_testkit::suite::{Exceptions, Selection};
use isopod_testkit::{isopod, peer, skip};
use programs::own_etcdctl;

/// One run at a time: each starts many servers and waits for them.
static ALONE: Mutex<()> = Mutex::new(());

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

#[test]
fn a_snapshot_moves_a_store_from_etcd_and_back() {
    move_there_and_back(peer("etcd"));
}

fn move_there_and_back(etcd: Option<PathBuf>) {
    let Some(etcd) = etcd.filter(|_| peer("etcdctl").is_some()).map(Kind::Etcd) else {
        return skip("moving between etcd and isopod", "etcd or etcdctl is not installed");
    };
    let isopod = Kind::Isopod(isopod());
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    migrate(&etcd, &isopod, &options(None)).expect("from etcd to isopod");
    migrate(&isopod, &etcd, &options(None)).expect("from isopod to etcd");
}

//! Checks the recorded answers against a real kube-apiserver. `UPDATE_EXPECT=1` rewrites them.

use isopod_testkit::{peer, skip};

use crate::live::Live;
use crate::script;

#[test]
fn kube_apiserver_gives_the_recorded_answers() {
    let (Some(server), Some(etcd)) = (peer("kube-apiserver"), peer("etcd")) else {
        return skip(
            "kube_apiserver_gives_the_recorded_answers",
            "it needs kube-apiserver and etcd on PATH",
        );
    };
    let live = Live::kubernetes(&server, &etcd);
    if std::env::var_os("UPDATE_EXPECT").is_none() {
        return crate::compare(&live, "");
    }
    for suite in crate::SUITES {
        let answers = script::run(&crate::read(&format!("cases/{suite}.txt")), &live);
        let entries: Vec<String> =
            answers.iter().map(|(id, text)| format!("{id}\n{text}\n")).collect();
        std::fs::write(crate::path(&format!("answers/{suite}.txt")), entries.join("\n"))
            .expect("written");
    }
}

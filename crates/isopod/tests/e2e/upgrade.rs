//! The program is replaced and the engine started anew while somebody speaks with a container:
//! the connection stays, new ones are taken all the time, and no line of a log is lost.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use isopod_testkit::{Limited, ProcessGuard, skip};

use super::machine::Machine;

/// Answers each line by the same.
const ECHO: [&str; 7] = ["demo", "nc", "-ll", "-p", "7", "-e", "cat"];

const UPGRADES: usize = 3;

/// A connection to the published port, over which lines go there and back.
struct Conversation {
    process: ProcessGuard,
    answers: BufReader<std::process::ChildStdout>,
}

impl Conversation {
    fn begin(machine: &Machine) -> Self {
        let mut command = machine.network.command("busybox");
        command.args(["nc", "127.0.0.1", "21500"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = ProcessGuard::spawn(&mut command).expect("nc runs");
        let answers = BufReader::new(process.child().stdout.take().expect("it is piped"));
        Self { process, answers }
    }

    /// Whether a line came back.
    fn say(&mut self, line: &str) -> bool {
        let stdin = self.process.child().stdin.as_mut().expect("it is piped");
        let mut answer = String::new();
        writeln!(stdin, "{line}").is_ok()
            && self.answers.read_line(&mut answer).is_ok()
            && answer.trim_end() == line
    }
}

/// Puts another file into the program's place, as a package manager does.
fn replace(program: &Path) {
    let new = program.with_extension("new");
    std::fs::copy(super::isopod(), &new).expect("copies");
    std::fs::rename(&new, program).expect("replaces");
}

#[test]
fn an_upgrade_drops_no_connection() {
    let name = "an_upgrade_drops_no_connection";
    let Some(machine) = Machine::new() else { return skip(name, "needs root and busybox") };
    machine.isopod(&["system", "shutdown"]);
    let program = machine.path("upgraded");
    replace(&program);
    let here = machine.path("");
    let isopod = |arguments: &[&str]| machine.ok(&program, arguments, &here);
    let flags = ["run", "-d", "--name", "echo", "-p", "127.0.0.1:21500:7"];
    isopod(&[&flags[..], &ECHO[..]].concat());
    let counter = "i=0; while :; do echo $i; i=$((i + 1)); usleep 10000; done";
    isopod(&["run", "-d", "--name", "counter", "demo", "sh", "-c", counter]);
    let facts = |name: &str| {
        isopod(&["inspect", "-f", "{{.State.Pid}} {{.State.StartedAt}} {{.RestartCount}}", name])
    };
    let engine = || isopod(&["system", "info", "--format", "{{.EnginePid}}"]).trim().to_owned();
    let before = [facts("echo"), facts("counter")];

    let mut first = None;
    Limited::HANG
        .until("the port answers", || {
            let mut conversation = Conversation::begin(&machine);
            let answers = conversation.say("hello");
            first = Some(conversation);
            answers
        })
        .expect("it is published");
    let mut conversation = first.expect("it answered");
    let (over, said) = (AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        let talk = scope.spawn(|| {
            while !over.load(Ordering::Relaxed) {
                let number = said.load(Ordering::Relaxed);
                if !conversation.say(&number.to_string()) {
                    return false;
                }
                said.store(number + 1, Ordering::Relaxed);
            }
            true
        });
        for _ in 0..UPGRADES {
            let old = engine();
            replace(&program);
            isopod(&["system", "shutdown"]);
            // Nobody is there to ask, and the port is served all the same.
            assert!(Conversation::begin(&machine).say("nobody"), "a new connection meanwhile");
            let new = engine();
            assert_ne!(old, new, "another engine");
            let running = std::fs::read_link(format!("/proc/{new}/exe")).expect("it runs");
            assert_eq!(running, program, "it is the new file");
            let reached = said.load(Ordering::Relaxed) + 10;
            let talked = Limited::HANG.until("the conversation goes on", || {
                said.load(Ordering::Relaxed) > reached || talk.is_finished()
            });
            over.store(talked.is_err(), Ordering::Relaxed);
            talked.expect("lines come back");
        }
        over.store(true, Ordering::Relaxed);
        assert!(talk.join().expect("no panic"), "the connection was dropped");
    });
    assert_eq!([facts("echo"), facts("counter")], before, "the containers did not notice");
    let log = isopod(&["logs", "counter"]);
    for (expected, line) in log.lines().enumerate() {
        assert_eq!(line, expected.to_string(), "the log has a gap");
    }
}

#[test]
fn a_lookup_waits_for_the_next_engine() {
    let name = "a_lookup_waits_for_the_next_engine";
    let Some(machine) = Machine::new() else { return skip(name, "needs root and busybox") };
    let shared = machine.path("shared");
    std::fs::create_dir(&shared).expect("a directory");
    let isopod = |arguments: &[&str]| machine.ok(&super::isopod(), arguments, &shared);
    // A query that waits shows as the receive queue of the socket on 127.0.0.11.
    let script = "until [ -e /shared/go ]; do usleep 10000; done
        { ping -c 1 asker >/dev/null; echo $? >/shared/status; } &
        while grep -q ' 0B00007F:.* 00000000:0000 07 00000000:00000000 ' /proc/net/udp; do usleep 10000; done
        touch /shared/asked; wait; cat /shared/status";
    let volume = format!("--volume={}:/shared", shared.display());
    isopod(&["network", "create", "own"]);
    isopod(&["run", "-d", "--name=asker", "--network=own", &volume, "demo", "sh", "-c", script]);

    isopod(&["system", "shutdown"]);
    std::fs::write(shared.join("go"), "").expect("writes");
    Limited::HANG.until("the query", || shared.join("asked").exists()).expect("it is sent");
    assert!(!shared.join("status").exists(), "the lookup has ended without an engine");

    isopod(&["wait", "asker"]);
    assert_eq!(isopod(&["logs", "asker"]).trim(), "0");
}

//! The log of a running process. A process has one logger, so this is one test.

use std::path::Path;
use std::process::Command;

use isopod_daemon::log::{self, Format, LevelFilter, Output, request};
use serde_json::{Value, json};

const TEST: &str = "a_running_process_follows_requests_and_logs_its_spans";

#[test]
fn a_running_process_follows_requests_and_logs_its_spans() {
    // Only a new process can be given the variable that names the request's file.
    let Some(file) = std::env::var_os(request::FILE_VARIABLE) else {
        let directory = tempfile::tempdir().unwrap();
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", TEST]).env(request::FILE_VARIABLE, directory.path().join("level"));
        let output = child.output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && said.contains("1 passed"), "{said}");
        return;
    };
    let file = Path::new(&file);
    let path = file.with_file_name("log");
    let level = log::start(LevelFilter::WARN, Format::Json, &[Output::File(path.clone(), None)]);
    level.unwrap().follow_requests();

    let log_all = |round: u64| {
        let _pod = tracing::info_span!(target: "isopod_test", "pod", pod = "a/b").entered();
        tracing::debug!(target: "isopod_test", round, "ours");
        tracing::debug!(target: "h2", round, "a library's");
        tracing::warn!(target: "isopod_test", round, level = 7, "a warning");
    };
    log_all(1);
    request::write(file, LevelFilter::DEBUG).unwrap();
    await_level(LevelFilter::DEBUG);
    log_all(2);
    request::remove(file).unwrap();
    await_level(LevelFilter::WARN);
    log_all(3);

    let mut lines = Vec::new();
    for line in std::fs::read_to_string(path).unwrap().lines() {
        let mut line: Value = serde_json::from_str(line).unwrap();
        assert!(line.as_object_mut().unwrap().remove("ts").is_some());
        lines.push(line);
    }
    let (changes, lines): (Vec<_>, Vec<_>) =
        lines.into_iter().partition(|line| line["msg"] == "the log level has changed");
    let warning = |round| json!({"level": "warn", "msg": "a warning", "pod": "a/b", "round": round, "field-level": 7});
    let ours = json!({"level": "debug", "msg": "ours", "pod": "a/b", "round": 2});
    assert_eq!(lines, [warning(1), ours, warning(2), warning(3)]);
    assert_eq!(changes.last().map(|line| &line["to"]), Some(&json!("warn")));
}

fn await_level(expected: LevelFilter) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    runtime.expect("a runtime").block_on(async {
        let mut levels = log::watch_levels();
        let changed = levels.wait_for(|levels| levels.effective() == expected);
        let hang = std::time::Duration::from_secs(120);
        assert!(tokio::time::timeout(hang, changed).await.is_ok(), "the level is not {expected}");
    });
}

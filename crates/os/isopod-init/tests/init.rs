//! Init as process 1 of a pid and mount namespace.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::process::Command;

use isopod_testkit::{Limited, is_root, isobox, skip, temp_dir};

/// Generates units during the boot, and drives them through the control socket.
const SCRIPT: &str = r#"
cd /run/isopod/units
echo '{"name":"hello","kind":"oneshot","enabled":false,"user":"7","environment":{"A":"b"},"output":"console",
  "start":[{"args":["/bin/isobox","sh","-c","echo user $(/bin/isobox id -u) $A"]}]}' >hello.json
echo '{"name":"stubborn","stopTimeoutMs":100,"stopSignal":18,"start":[{"args":["/bin/isobox","sleep","600"]}]}' >stubborn.json
echo '{"name":"absent","kind":"oneshot","conditions":[{"path-exists":"/absent"}]}' >absent.json
echo '{"name":"broken","enabled":false,"start":[{"args":["/missing"]}]}' >broken.json
echo '{"name":"data","kind":"mount","mount":{"source":"tmpfs","fsType":"tmpfs","target":"/var/data"}}' >data.json
echo '{' >bad.json
/init reload; /init start hello; /init start broken; /init start data
/bin/isobox grep -c /var/data /proc/mounts | /bin/isobox sed 's/^/mounts: /'
/init restart stubborn; /init stop stubborn; /init status; /init poweroff
"#;

#[test]
fn generated_units_run_and_stop() {
    if !is_root() {
        return skip("generated_units_run_and_stop", "needs root");
    }
    let directory = temp_dir("init").unwrap();
    let root = directory.path();
    fs::set_permissions(root, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    for path in ["bin", "dev", "proc", "etc/isopod/units"] {
        fs::create_dir_all(root.join(path)).unwrap();
    }
    fs::copy(env!("CARGO_BIN_EXE_isopod-init"), root.join("init")).unwrap();
    fs::copy(isobox(), root.join("bin/isobox")).unwrap();
    let unit = serde_json::json!({"name": "driver", "kind": "oneshot", "output": "console",
        "start": [{"args": ["/bin/isobox", "sh", "-c", SCRIPT]}]});
    fs::write(root.join("etc/isopod/units/driver.json"), unit.to_string()).unwrap();
    let enter = ": >dev/null; mount --bind /dev/null dev/null; mount -t proc proc proc; exec chroot . /init";
    let mut command = Command::new("unshare");
    command
        .args(["-mnp", "--kill-child", "sh", "-ec", enter])
        .current_dir(root)
        .env("container", "test");
    let output = Limited::seconds(120).output(&mut command).unwrap();
    let console =
        String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
    for expected in [
        "user 7 b",
        "bad.json: EOF",
        "broken failed: cannot execute /missing",
        "absent skipped",
        "mounts: 1",
        "stubborn inactive",
        "shutting down",
        "data finished",
    ] {
        assert!(console.contains(expected), "no {expected:?} in: {console}");
    }
    assert!(output.status.success(), "{console}");
}

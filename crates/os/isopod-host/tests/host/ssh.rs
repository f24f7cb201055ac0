//! The SSH server, judged by OpenSSH's client.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::{Context, Result};
use isopod_testkit::Limited;

use crate::Scratch;

#[test]
fn only_an_authorized_key_logs_in_as_its_user() -> Result<()> {
    if !isopod_testkit::is_root() {
        isopod_testkit::skip("sshd", "it needs root");
        return Ok(());
    }
    let scratch = Scratch::new()?;
    scratch.write("root/etc/passwd", "core:x:4242:4242::/home/core:/bin/sh\n")?;
    scratch.write("root/etc/group", "docker:x:4243:core\n")?;
    for (key, kind) in [("good", "ed25519"), ("second", "ecdsa"), ("other", "ed25519")] {
        Command::new("ssh-keygen")
            .args(["-q", "-N", "", "-t", kind, "-f"])
            .arg(scratch.path(key))
            .status()?;
    }
    let keys = "root/home/core/.ssh/authorized_keys.d/ignition";
    let [good, second, other] =
        ["good.pub", "second.pub", "other.pub"].map(|key| scratch.read(key));
    scratch.write(keys, format!("{}{}command=\"true\" {}", good?, second?, other?))?;
    let (_server, address) = scratch.serve("host sshd --root root")?;
    let port = address.rsplit(':').next().context("no port")?;
    let ssh = |arguments: &str| {
        let options = "-F none -o BatchMode=yes -o IdentitiesOnly=yes -o IdentityAgent=none -o StrictHostKeyChecking=accept-new -o UserKnownHostsFile=known -o LogLevel=error";
        let script = format!("ssh() {{ command ssh {options} -p {port} \"$@\"; }}; {arguments}");
        let output = Limited::seconds(120)
            .output(Command::new("sh").args(["-c", &script]).current_dir(scratch.path("")))?;
        Ok::<_, anyhow::Error>((
            output.status.code(),
            String::from_utf8(output.stdout)?,
            String::from_utf8(output.stderr)?,
        ))
    };
    let identity = ssh("ssh -i good core@127.0.0.1 'id -u; id -G; echo oops >&2; exit 7'")?;
    assert_eq!(identity, (Some(7), "4242\n4242 4243\n".into(), "oops\n".into()));
    assert_eq!(
        ssh("head -c 5000000 /dev/zero | ssh -i second core@127.0.0.1 cat | wc -c")?.1,
        "5000000\n"
    );
    assert!(ssh("echo 'tty; exit' | ssh -tt -i good core@127.0.0.1")?.1.contains("/dev/pts/"));
    assert_eq!(ssh("ssh -i other core@127.0.0.1 true")?.0, Some(255));
    assert_eq!(ssh("ssh -i good root@127.0.0.1 true")?.0, Some(255));
    std::fs::set_permissions(scratch.path(keys), std::fs::Permissions::from_mode(0o666))?;
    assert_eq!(ssh("ssh -i good core@127.0.0.1 true")?.0, Some(255));
    Ok(())
}

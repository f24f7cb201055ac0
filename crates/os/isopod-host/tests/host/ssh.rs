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
    scratch.write(keys, format!("{}{}from=\"192.0.2.0/24\" {}", good?, second?, other?))?;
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

#[test]
fn a_password_logs_in_only_where_it_is_turned_on() -> Result<()> {
    /// The SHA-512 hash of `Hello world!`, from the test vectors of that method.
    const HASH: &str = "$6$saltstring$svn8UoSVapNtMuq1ukKS4tPQd8iKwSMHWjl/O817G3uBnIFNjnQJue\
                        sI68u4OTLiBFdcbYEdFCoEOfaS35inz1";
    const ON: &str = "PasswordAuthentication yes\nPermitRootLogin yes";

    if !isopod_testkit::is_root() {
        isopod_testkit::skip("sshd", "it needs root");
        return Ok(());
    }
    for (config, stored, typed, expected) in [
        (ON, HASH, "Hello world!", "in\n"),
        (ON, HASH, "Hello", "refused\n"),
        (ON, "", "", "refused\n"),
        ("PasswordAuthentication yes", HASH, "Hello world!", "refused\n"),
        ("PermitRootLogin yes", HASH, "Hello world!", "refused\n"),
    ] {
        let script = format!(
            "echo 'root:{stored}:::::::' >root/etc/shadow
            printf '#!/bin/sh\\necho \"{typed}\"\\n' >ask; chmod +x ask
            export SSH_ASKPASS=$PWD/ask SSH_ASKPASS_REQUIRE=force
            ssh -o BatchMode=no -o PubkeyAuthentication=no -o NumberOfPasswordPrompts=1 \
                host echo in </dev/null || echo refused"
        );
        assert_eq!(session(config, "", &script)?, expected, "{config} {stored} {typed}");
    }
    Ok(())
}

/// Starts a server with a configuration and a key for root, and returns the output of a script.
/// In it, `ssh`, `scp` and `sftp` use that key, and `$PORT` is the server's.
fn session(config: &str, key_options: &str, script: &str) -> Result<String> {
    let scratch = Scratch::new()?;
    Command::new("ssh-keygen")
        .args(["-q", "-N", "", "-t", "ed25519", "-f"])
        .arg(scratch.path("key"))
        .status()?;
    scratch.write(
        "root/root/.ssh/authorized_keys",
        format!("{key_options} {}", scratch.read("key.pub")?),
    )?;
    scratch.write("root/etc/ssh/sshd_config.d/a.conf", config)?;
    let (_server, address) = scratch.serve("host sshd --root root")?;
    let port = address.rsplit(':').next().context("no port")?;
    scratch.write(
        "config",
        format!(
            "HostName 127.0.0.1\nPort {port}\nUser root\nIdentityFile key\nIdentitiesOnly yes\n\
             IdentityAgent none\nBatchMode yes\nStrictHostKeyChecking no\nUserKnownHostsFile known\n\
             LogLevel quiet\n"
        ),
    )?;

    let wrappers =
        ["ssh", "scp", "sftp"].map(|it| format!("{it}() {{ command {it} -F config \"$@\"; }}\n"));
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &(wrappers.concat() + script)])
        .current_dir(scratch.path(""))
        .env("PORT", port);
    Ok(String::from_utf8(Limited::seconds(120).output(&mut shell)?.stdout)?)
}

#[test]
fn the_configuration_and_key_options_restrict_sessions() -> Result<()> {
    if !isopod_testkit::is_root() {
        isopod_testkit::skip("sshd", "it needs root");
        return Ok(());
    }
    let forward = "ssh -W 127.0.0.1:$PORT host </dev/null | head -c 4";
    let forced = r#"restrict,command="echo forced $SSH_ORIGINAL_COMMAND""#;
    for (config, options, script, expected) in [
        ("PermitRootLogin no", "", "ssh host echo in || echo refused", "refused\n"),
        ("PermitRootLogin forced-commands-only", forced, "ssh host id", "forced id\n"),
        ("PermitTTY no", "", "ssh -tt host tty </dev/null | grep -c pts", "0\n"),
        ("Ciphers aes256-ctr", "", "ssh -c aes128-ctr host true || ssh host echo in", "in\n"),
        ("ForceCommand internal-sftp", "", "ssh host echo in || echo refused", "refused\n"),
        ("", "", forward, "SSH-"),
        ("AllowTcpForwarding no", "", forward, ""),
        ("", forced, forward, ""),
    ] {
        assert_eq!(session(config, options, script)?, expected, "{config} {options} {script}");
    }
    Ok(())
}

#[test]
fn scp_and_sftp_copy_files() -> Result<()> {
    if !isopod_testkit::is_root() {
        isopod_testkit::skip("sshd", "it needs root");
        return Ok(());
    }
    let script = "mkdir -p out/sub; head -c 1000000 /dev/urandom >out/sub/a; chmod 640 out/sub/a
        touch -d @86400 out/sub/a; scp -s -rp out host:there; scp -s -rp host:there back
        cmp out/sub/a back/sub/a && stat -c '%a %Y' back/sub/a
        printf '%s\\n' 'rename there/sub/a b' 'ln -s b c' 'rmdir there/sub' 'ls -l' >batch
        sftp -b batch host | grep -c '^-rw-r-----.* 1000000 .* b$'; readlink root/root/c; ls root/root/there";
    assert_eq!(session("", "", script)?, "640 86400\n1\nb\n");
    Ok(())
}

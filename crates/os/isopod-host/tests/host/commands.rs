//! `podman` against a stand-in for `docker`, and `journalctl` on prepared files.

use anyhow::Result;

use crate::Scratch;

/// Prints its arguments, and knows only objects named `old`. It notes `stop` and `rm` in `calls`.
const DOCKER: &str = r#"#!/bin/sh
case $* in *inspect*old | version) exit ;; *inspect*) exit 1 ;; stop* | rm*) echo "$1" >>calls; exit ;; esac
echo "$*${PASSWORD:+ with $PASSWORD}"
"#;

/// Runs shell commands in order on one root, and compares the output of each.
fn check_podman(cases: &[(&str, &str)]) -> Result<()> {
    let scratch = Scratch::new()?;
    scratch.write("root/usr/bin/docker", DOCKER)?;
    let prepare = "chmod +x root/usr/bin/docker; mkdir -p root/etc
        ln -s ../usr/share/zoneinfo/Asia/Tokyo root/etc/localtime";
    assert_eq!(scratch.script(prepare)?, "");

    let podman = r#"podman() { isopod host podman --root root -- "$@"; }"#;
    for (command, expected) in cases {
        let output = scratch.script(&format!("{podman}\n{command}"))?;
        assert_eq!(output.trim_end(), *expected, "{command}");
    }
    Ok(())
}

#[test]
fn podman_adds_its_own_flags_to_docker() -> Result<()> {
    check_podman(&[
        ("podman ps --all", "ps --all"),
        ("podman volume exists old; echo $?", "0"),
        ("podman volume exists new; echo $?", "1"),
        ("podman network create --ignore old", ""),
        ("podman volume create old --ignore", ""),
        ("podman network create --ignore --internal new", "network create --internal new"),
        ("podman run --replace --name old --name new web", "run --name=old --name=new web"),
        (
            "podman run -itv a:b --replace --name old --cgroups=split --tz local -p80:80 web --replace --secret x",
            "run -itv a:b --name=old --env=TZ=Asia/Tokyo -p80:80 web --replace --secret x",
        ),
        ("cat calls", "stop\nrm"),
    ])
}

#[test]
fn podman_adds_secrets_to_docker() -> Result<()> {
    check_podman(&[
        ("printf one | podman secret create db -", "db"),
        ("printf two | podman secret create db -", "isopod: the secret db exists: use --replace"),
        ("printf two | podman secret create --replace db -", "db"),
        (
            "printf two | podman secret create ../db -",
            r#"isopod: a secret's name has letters, digits, dots, dashes and underscores: "../db""#,
        ),
        ("podman secret ls", "NAME\ndb"),
        ("stat -c %a root/var/lib/isopod-host/secrets/db", "700"),
        ("podman run --secret db,type=env,target=PASSWORD web", "run --env=PASSWORD web with two"),
        (
            "podman run --secret=db,target=key,mode=0400,uid=$(id -u),gid=$(id -g) web | sed 's/=root.*-400:/=COPY:/'",
            "run --volume=COPY:/run/secrets/key:ro web",
        ),
        ("cat root/var/lib/isopod-host/secrets/db/*-400", "two"),
        (
            "podman run --secret db,colour=red web",
            "isopod: --secret db,colour=red: colour=red is not valid",
        ),
        ("podman secret rm db", "db"),
        ("podman secret exists db; echo $?", "1"),
        (
            "podman run --secret db web",
            "isopod: there is no secret db: run podman secret create db FILE",
        ),
    ])
}

#[test]
fn journalctl_merges_and_filters_the_logs() -> Result<()> {
    let scratch = Scratch::new()?;
    scratch.write("root/var/log/a.service.log.1", "untimed\n2025-01-01T10:00:00.000Z first\n")?;
    scratch.write("root/var/log/a.service.log", "2025-01-03T10:00:00.000Z third\x1b\n")?;
    scratch.write("root/var/log/b.timer.log", "2025-01-02T10:00:00.500Z second\n")?;

    for (flags, expected) in [
        ("-o cat", "untimed\nfirst\nsecond\nthird \n"),
        ("-o cat -u a -n 2 -r", "third \nfirst\n"),
        ("-o cat --since 2025-01-02 --until 2025-01-03", "second\n"),
        ("-u *.timer", "2025-01-02T10:00:00Z b.timer: second\n"),
        ("-b", ""),
    ] {
        assert_eq!(
            scratch.run(&format!("host journalctl --root root {flags}"))?,
            expected,
            "{flags}"
        );
    }
    scratch.refuses("host journalctl --root root --since soon", "is no time")
}

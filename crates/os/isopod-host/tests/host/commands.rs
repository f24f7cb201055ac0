//! `podman` against a stand-in for `docker`, and `journalctl` on prepared files.

use anyhow::Result;

use crate::Scratch;

/// The stand-in prints its arguments, and knows only objects named `old`.
const PODMAN: &str = r#"
mkdir -p root/usr/bin; cat >root/usr/bin/docker <<'END'
#!/bin/sh
case $* in *inspect*old | version) exit ;; *inspect*) exit 1 ;; stop* | rm*) echo "$1" >>calls; exit ;; esac
echo "$*${PASSWORD:+ with $PASSWORD}"
END
chmod +x root/usr/bin/docker; podman() { isopod host podman --root root -- "$@"; }
ln -s ../usr/share/zoneinfo/Asia/Tokyo root/etc/localtime
podman ps --all; podman volume exists old; echo $?; podman volume exists new; echo $?
podman network create --ignore old; podman volume create old --ignore; podman network create --ignore --internal new
podman run --replace --name old --name new web
podman run -itv a:b --replace --name old --cgroups=split --tz local -p80:80 web --replace --secret x; cat calls

printf one | podman secret create db -; printf two | podman secret create db -; printf two | podman secret create --replace db -
podman secret create ../db calls; podman secret ls; stat -c %a root/var/lib/isopod-host/secrets/db
podman run --secret db,type=env,target=PASSWORD web
podman run --secret=db,target=key,mode=0400,uid=$(id -u),gid=$(id -g) web | sed 's/=root.*-400:/=COPY:/'
cat root/var/lib/isopod-host/secrets/db/*-400; echo; podman run --secret db,colour=red web
podman secret rm db; podman secret exists db; echo $?; podman run --secret db web
"#;

const PODMAN_OUTPUT: &str = r#"ps --all
0
1
network create --internal new
run --name=old --name=new web
run -itv a:b --name=old --env=TZ=Asia/Tokyo -p80:80 web --replace --secret x
stop
rm
db
isopod: the secret db exists: use --replace
db
isopod: a secret's name has letters, digits, dots, dashes and underscores: "../db"
NAME
db
700
run --env=PASSWORD web with two
run --volume=COPY:/run/secrets/key:ro web
two
isopod: --secret db,colour=red: colour=red is not valid
db
1
isopod: there is no secret db: run podman secret create db FILE
"#;

#[test]
fn podman_adds_its_own_flags_and_secrets_to_docker() -> Result<()> {
    let output = Scratch::new()?.script(PODMAN)?;
    assert!(output == PODMAN_OUTPUT, "{output}");
    Ok(())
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

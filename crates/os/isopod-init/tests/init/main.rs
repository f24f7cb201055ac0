//! Init as process 1 of a pid and mount namespace, as the `network` unit, and as `sudo`.
#![allow(clippy::unwrap_used, reason = "tests")]

mod linkage;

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
    let console = boot(SCRIPT);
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
}

/// Runs a script as a unit, and returns the console's text with single spaces.
fn boot(script: &str) -> String {
    let directory = temp_dir("init").unwrap();
    let root = directory.path();
    fs::set_permissions(root, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    for path in ["bin", "dev", "proc", "etc/isopod/units"] {
        fs::create_dir_all(root.join(path)).unwrap();
    }
    fs::copy(env!("CARGO_BIN_EXE_isopod-init"), root.join("init")).unwrap();
    fs::copy(isobox(), root.join("bin/isobox")).unwrap();
    let unit = serde_json::json!({"name": "driver", "kind": "oneshot", "output": "console",
        "start": [{"args": ["/bin/isobox", "sh", "-c", script]}]});
    fs::write(root.join("etc/isopod/units/driver.json"), unit.to_string()).unwrap();
    // The root is a mount point, as on a machine, so that units can have mount namespaces.
    let enter = "mount --bind . .; cd \"$PWD\"; : >dev/null; mount --bind /dev/null dev/null; mount -t proc proc proc; exec chroot . /init";
    let mut command = Command::new("unshare");
    command
        .args(["-mnp", "--kill-child", "sh", "-ec", enter])
        .current_dir(root)
        .env("container", "test");
    let output = Limited::seconds(120).output(&mut command).unwrap();
    let console =
        String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(output.status.success(), "{console}");
    console
}

/// The engine has been stopped, and has left its containers running. Nothing orders it after the mount.
const SHUTDOWN: &str = r#"
/bin/isobox --install -s /bin; cd /run/isopod/units
cat >/tmp/engine <<'END'
trap 'test -e /run/isopod/shutting-down || exit; sleep 1; echo "flushed to $(grep -c /var/data /proc/mounts) disk"; exit' TERM
: >/tmp/up; while :; do sleep 0.1; done
END
echo '{"name":"docker.service","output":"console","killMode":"process","start":[{"args":["sh","/tmp/engine"]}],
  "startPre":[{"args":["rm","-f","/tmp/up"]}],"startPost":[{"args":["sh","-c","until [ -e /tmp/up ]; do sleep 0.1; done"]}]}' >docker.service.json
echo '{"name":"data","kind":"mount","mount":{"source":"tmpfs","fsType":"tmpfs","target":"/var/data"}}' >data.json
echo '{"name":"job","kind":"oneshot","enabled":false,"start":[{"args":["sh","-c","echo one; printf two; exit 3"]}]}' >job.json
echo '{"name":"held","enabled":false,"requires":["absent"],"start":[{"args":["true"]}]}' >held.json
/init reload; /init start data; /init start docker.service; /init stop docker.service; /init start job; /init start held
sed -E 's/^[0-9-]{10}T[0-9:.]{12}Z /TIME /' /var/log/job.log /var/log/held.log; stat -c 'mode %a' /var/log/job.log
/init reboot
"#;

#[test]
fn logs_have_times_and_the_engine_stops_before_the_disks() {
    if !is_root() {
        return skip("logs_have_times_and_the_engine_stops_before_the_disks", "needs root");
    }
    let console = boot(SHUTDOWN);
    for expected in [
        "TIME one TIME two TIME init: job failed: sh: exit status 3",
        "TIME init: held failed: it requires absent, which does not exist",
        "mode 640",
        "flushed to 1 disk",
    ] {
        assert!(console.contains(expected), "no {expected:?} in: {console}");
    }
}

const GUARDED: &str = r#"
cd /run/isopod/units
unit() {
  echo '{"version":2,"name":"'$1'","kind":"oneshot","enabled":false,"output":"console",'$4'"extensions":'$2',
    "start":[{"args":["/bin/isobox","sh","-c","'"$3"'"]}]}' >$1.json
  /init reload; /init start $1
}
exits() { echo '{"execConditions":[{"args":["/bin/isobox","sh","-c","exit '$1'"]}]}'; }
unit zero "$(exits 0)" 'echo zero ran'
unit one "$(exits 1)" 'echo WRONG'
unit high "$(exits 255)" 'echo WRONG'
unit absent '{"conditions":[{"path-exists-glob":"/absen*"}]}' 'echo WRONG'
unit asserted '{"assertions":[{"not":{"virtualization":"container"}}]}' 'echo WRONG'
mkdir /var/open /var/secret; : >/var/secret/key; echo secret >/var/file; : >/tmp/shared
unit strict '{"sandbox":{"privateTmp":true,"privateDevices":true,"paths":[["/","read-only"],["/var/open","read-write"],
  ["/var/secret","inaccessible"],["/var/file","inaccessible"],["-/absent","read-only"]]}}' \
  'for path in /x /var/x /var/open/x /tmp/own; do touch $path 2>/dev/null && echo wrote $path; done; echo sees /tmp/* /var/secret/* $(cat /var/file) /dev/n*'
echo outside /tmp/* /run/isopod/private-tmp/*
unit limited '{"process":{"umask":63,"nice":19,"limits":[{"resource":"NOFILE","soft":77,"hard":88}]},
  "sandbox":{"noNewPrivileges":true,"ambientCapabilities":1024,"droppedCapabilities":18446744073709550591,
  "supplementaryGroups":["9"]}}' \
  'echo limits $(umask) $(ulimit -n) $(id -G) $(grep -e CapEff -e CapBnd -e NoNew /proc/self/status)' '"user":"7",'
/init poweroff
"#;

#[test]
fn guards_keep_units_from_running_and_sandboxes_confine_them() {
    if !is_root() {
        return skip("guards_keep_units_from_running_and_sandboxes_confine_them", "needs root");
    }
    let console = boot(GUARDED);
    for expected in [
        "zero ran",
        "one skipped",
        "high failed: /bin/isobox: exit status 255",
        "absent skipped",
        "asserted failed: assertion",
        "wrote /var/open/x",
        "sees /tmp/own /var/secret/* /dev/null",
        "outside /tmp/shared /run/isopod/private-tmp/*",
        "limits 0077 77 7 9 CapEff: 0000000000000400 CapBnd: 0000000000000400 NoNewPrivs: 1",
    ] {
        assert!(console.contains(expected), "no {expected:?} in: {console}");
    }
    for unexpected in ["WRONG", "wrote /x", "wrote /var/x"] {
        assert!(!console.contains(unexpected), "{unexpected:?} in: {console}");
    }
}

const SOCKETS: &str = r#"
/bin/isobox --install -s /bin; ip link set lo up; cd /run/isopod/units
pair() {
  socket=$(echo '{"name":"'$1'.socket","service":"'$1'",'$2'}' | sed 's/"/\\"/g')
  printf %s '{"name":"'$1'.socket","start":[{"args":["/init","listen","'"$socket"'"]}],
    "health":{"probe":{"path":"/run/isopod/sockets/'$1/$1'.socket"},"intervalMs":9000,"timeoutMs":9000,"retries":3}}' >$1.socket.json
  echo '{"name":"'$1'","enabled":false,"user":"7","output":"console","start":[{"args":["/bin/sh","-c","'"$3"'"]}],
    "startPre":[{"args":["/bin/sh","-c","[ -z \"$LISTEN_FDS\" ]"]}]}' >$1.json
  /init reload; /init start $1.socket
}
pair log '"listen":[["stream",{"port":80}],["datagram",{"path":"/dev/log"}]],"mode":432,"user":"7","group":"9"' \
  'echo $LISTEN_FDS $LISTEN_FDNAMES $((LISTEN_PID - $$)) $(dd count=1 <&4 2>/dev/null | grep -o word.) >>/tmp/read'
stat -c 'socket %a %u %g' /dev/log; /init status | grep '^log '
for word in word1 word2; do logger $word; until grep -qs $word /tmp/read; do sleep 0.1; done; done
cat /tmp/read
pair taken '"listen":[["stream",{"inet":"127.0.0.1:80"}]]' true
pair deaf '"listen":[["stream",{"inet":"127.0.0.1:81"}]]' true
nc 127.0.0.1 81 </dev/null &
until /init status | grep -q '^deaf.socket *failed'; do sleep 0.1; done
/init poweroff
"#;

#[test]
fn a_client_starts_the_service_of_a_socket() {
    if !is_root() {
        return skip("a_client_starts_the_service_of_a_socket", "needs root");
    }
    let console = boot(SOCKETS);
    for expected in [
        "socket 660 7 9",
        "log inactive",
        "2 log.socket:log.socket 0 word1 2 log.socket:log.socket 0 word2",
        "cannot listen on 127.0.0.1:80: Address",
        "deaf keeps ending while a client waits",
    ] {
        assert!(console.contains(expected), "no {expected:?} in: {console}");
    }
}

/// `logger` stands in for sd_notify(3) and for the engine, by way of a link at `/dev/log`.
const MESSAGES: &str = r#"
/bin/isobox --install -s /bin; chmod 777 /dev; cd /run/isopod/units
printf '%s\n' 'ln -sf $NOTIFY_SOCKET /dev/log; exec logger "$(printf "\n$1\n.")"' >/tmp/send
unit() {
  echo '{"version":2,"name":"'$1'","enabled":false,"user":"7","output":"console","startTimeoutMs":'$3',
    "extensions":{"notify":"'$2'"},"start":[{"args":["/bin/sh","-c","'"$4"'"]}]}' >$1.json
  /init reload; /init start $1; echo "start $1: $?"
}
unit main main 100000 'exec sh /tmp/send READY=1'
unit child main 100000 'sh /tmp/send READY=1; exit 0'
unit status all 100000 'sh /tmp/send STATUS=READY=1; exit 0'
unit quiet main 100 'sleep 600'
unit all all 100000 ': >/tmp/before; for n in $(seq 20); do sh /tmp/send READY=1; done; : >/tmp/after; sleep 600'
ls /tmp/before; until [ -e /tmp/after ]; do sleep 0.1; done

/init journal >/tmp/journal &
until [ -e /run/systemd/journal/socket ]; do sleep 0.1; done; ln -sf /run/systemd/journal/socket /dev/log
logger -t A= "$(printf '\nMESSAGE=a\033b\nCONTAINER_NAME=web\n.')"
until grep web /tmp/journal; do sleep 0.1; done

# A pipe stands in for an input device. The events are the key A, a release of the power key, and a press.
key() { printf '%016d\001\000'$1'\000'$2'\000\000\000' 0 >/dev/input/event3; }
/init power-button &
until [ -d /dev/input ]; do sleep 0.1; done; mkfifo /dev/input/event3; exec 7<>/dev/input/event3
key '\036' '\001'; key '\164' '\000'; sleep 0.5; echo pressing; sleep 0.1; key '\164' '\001'; sleep 600
"#;

#[test]
fn readiness_log_lines_and_the_power_key_reach_init() {
    if !is_root() {
        return skip("readiness_log_lines_and_the_power_key_reach_init", "needs root");
    }
    let console = boot(MESSAGES);
    for expected in [
        "start main: 0",
        "child failed: exited before it sent READY=1",
        "status failed: exited before it sent READY=1",
        "quiet failed: did not send READY=1 in time",
        "start all: 0 /tmp/before",
        "web: a b",
        "pressing",
        "shutting down",
    ] {
        assert!(console.contains(expected), "no {expected:?} in: {console}");
    }
}

/// Runs a script in mount and network namespaces, in a tmpfs that holds `init` and `isobox`.
/// Returns its output.
fn isolated(script: &str) -> String {
    let directory = temp_dir("init").unwrap();
    let enter =
        r#"exec 2>&1; mount -t tmpfs -o mode=755 tmpfs .; cd "$PWD"; cp "$0" init; cp "$1" isobox"#;
    let mut command = Command::new("unshare");
    command.args(["-mnpf", "--kill-child", "sh", "-c", &format!("{enter}\n{script}")]);
    command.arg(env!("CARGO_BIN_EXE_isopod-init")).arg(isobox()).current_dir(directory.path());
    String::from_utf8(Limited::seconds(120).output(&mut command).unwrap().stdout).unwrap()
}

/// `as UID SCRIPT` runs a script as a user, in a root with a set-user-ID `sudo`.
const SUDO: &str = r#"
mkdir -p bin dev etc/sudoers.d proc root var/log; mkdir -m 1777 tmp; mount -t proc proc proc
mv isobox bin; for name in cat env id ls sh; do ln -s isobox bin/$name; done
install -m 4755 init bin/sudo; ln -s sudo bin/other; cp init bin/plain; ln -s /bin/plain tmp/sudo
printf '%s\n' root:x:0:0::/root:/bin/sh al:x:1:1::/:/bin/sh bo:x:2:2::/: cy:x:3:3::/: odd:x:4294967295:0::/: >etc/passwd
printf '%s\n' root:x:0: al:x:1: ops:x:9:al web:x:8:cy >etc/group
printf '%s\n' '%ops ALL=(ALL) NOPASSWD: ALL' '@includedir /etc/sudoers.d' >etc/sudoers
printf '# M\374ller\nbo ALL=NOPASSWD: /bin/id -u, /bin/env ""\n' >etc/sudoers.d/bo; mkdir etc/sudoers.d/old
as() { env -i PATH=/tmp:/bin "$(command -v chroot)" --userspec=$1:$1 --groups=$1 . /bin/sh -c "PATH=/bin; $2"; }

as 1 'sudo cat /proc/self/status | while read -r key rest; do case $key in [UG]id:|Groups:) echo $key $rest; esac; done'
as 1 'sudo -H -S -n -p "" --user=cy -- id; sudo -u odd id; sudo -u#0 id; sudo -g ops id; sudo absent'
as 1 'sudo -i echo "a  b" "" \$PWD; A=1 sudo -E B=2 sh -c "echo \$A\$B"; umask 0; sudo sh -c umask'
as 1 'sudo sh -c "[ -e /proc/self/fd/7 ] || echo closed; exit 3" 7</etc/group; echo status $?'
as 2 'echo "echo WRONG" >/tmp/id; PATH=/tmp:$PATH; /bin/sudo id -u; /bin/sudo /tmp/id -u; /bin/sudo id; /bin/sudo -s'
as 2 'ENV=/tmp/id TERM=vt100 LANG=../a sudo env; sudo -E env; sudo A=1 env; sudo -u al env'
as 1 'export IFS=, PYTHONPATH=/tmp F="() { :; }" LANG=/a A=1 B=2; sudo -E cat /proc/self/environ >/tmp/all'
tr '\0' '\n' <tmp/all | grep -E '^(IFS|PYTHONPATH|F|LANG|A)='
as 1 'A=1 B=2 sudo --preserve-env=B,C sh -c "echo only \$A\$B"; sudo -is; sudo -iE'; as 2 'sudo LANG=C id -u'
as 3 'sudo -v; other poweroff; /tmp/sudo id'; as 4 'sudo id'; as 1 'sudo -l'
chmod 646 etc/sudoers.d/bo; as 1 'sudo id'; as 0 'sudo -u al id -u'
stat -c %a var/log/sudo.log; grep -c refused var/log/sudo.log
cut -d' ' -f2- var/log/sudo.log var/log/sudo-refused.log | grep -e /tmp/id -e '"-E B"'
"#;

const SUDO_OUTPUT: &str = r#"Uid: 0 0 0 0
Gid: 0 0 0 0
Groups: 0
uid=3(cy) gid=3 groups=3,8(web)
sudo: unknown user odd
sudo: unknown user #0
sudo: the option -g is not supported; see sudo --help
sudo: absent: command not found
a  b  /root
12
0022
closed
status 3
0
sudo: bo may not run /tmp/id as root: no rule in /etc/sudoers allows it
sudo: bo may not run /bin/id as root: no rule in /etc/sudoers allows it
sudo: bo may not run /bin/sh as root: no rule in /etc/sudoers allows it
HOME=/root
LOGNAME=root
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
SHELL=/bin/sh
SUDO_COMMAND=/bin/env
SUDO_GID=2
SUDO_UID=2
SUDO_USER=bo
TERM=vt100
USER=root
sudo: bo may not run /bin/env as root: the rule needs SETENV: to allow -E or variables
sudo: bo may not run /bin/env as root: the rule needs SETENV: to allow -E or variables
sudo: bo may not run /bin/env as al: no rule in /etc/sudoers allows it
A=1
only 2
sudo: -i and -s exclude each other
sudo: -i and -E exclude each other
0
sudo: no rule in /etc/sudoers allows it
sudo: poweroff: command not found
sudo: cannot become root: no new privileges are allowed here, or sudo is not set-user-ID root
sudo: the user 4 is not in /etc/passwd
%ops ALL=(ALL) NOPASSWD: ALL
sudo: al may not run /bin/id as root: /etc/sudoers.d/bo must belong to root, and nobody else may be able to write it
1
600
0
allowed al as root: "/bin/sh -c echo $A$B" in "/" with "-E B"
refused bo as root: "/tmp/id -u" in "/"
"#;

#[test]
fn sudo_runs_what_the_rules_allow_and_nothing_else() {
    if !is_root() {
        return skip("sudo_runs_what_the_rules_allow_and_nothing_else", "needs root");
    }
    let output = isolated(SUDO);
    assert!(output == SUDO_OUTPUT, "{output}");
}

/// A veth stands in for hardware, by way of a copy of `/sys/class/net` in which it has a `device`.
const BRIDGE: &str = r#"
ip link add eth0 type veth peer name peer; ip address add 10.1.0.1/24 dev eth0
mount -t sysfs sysfs /sys; mount -t tmpfs tmpfs /sys/class/net; mount -t tmpfs tmpfs /run
real=/sys/devices/virtual/net; mkdir -p /run/isopod /sys/class/net/eth0/device
ln -s $real/eth0/address $real/eth0/ifindex $real/eth0/master /sys/class/net/eth0; ln -s $real/br0 /sys/class/net
cat >/run/isopod/network.json <<END
{"devices": [{"source": "a", "name": "br0", "kind": {"bridge": {"priority": 7, "forwardDelayMs": 4000}},
  "macAddress": [2, 0, 0, 0, 0, 1]}],
 "profiles": [{"interface": {"names": ["*"]}, "controller": "br0"},
  {"interface": {"names": ["br0"], "addresses": [["10.2.0.1", 24]]}}]}
END
for run in first again; do
  ./init dhcp 2>>log & until [ -e /run/isopod/network-ready ]; do sleep 0.1; done; kill $!; rm /run/isopod/network-ready
  echo $(cd $real/br0; ls brif; cat address bridge/priority bridge/forward_delay) $(ip -o -4 address | awk '{print $2, $4}')
done
grep -v 'has address' log
"#;

#[test]
fn a_bridge_takes_over_its_port() {
    if !is_root() {
        return skip("a_bridge_takes_over_its_port", "needs root");
    }
    assert_eq!(isolated(BRIDGE), "eth0 02:00:00:00:00:01 7 400 br0 10.2.0.1/24\n".repeat(2));
}

/// Two devices ask dnsmasq, which listens on the other ends of their veth pairs.
const DHCP6: &str = r#"
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t tmpfs tmpfs /sys/class/net; mount -t tmpfs tmpfs /run
echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad; mkdir /run/isopod /run/resolvconf; ln -s isobox udhcpc6
unshare -n sleep 600 & server=$!
until [ "$(readlink /proc/$server/ns/net)" != "$(readlink /proc/self/ns/net)" ]; do sleep 0.1; done
there() { nsenter -n -t $server "$@"; }
there sh -c 'echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad'
for n in 0 1; do
  ip link add eth$n type veth peer name peer$n netns $server; ip link set eth$n up
  there ip address add fd00:$n::1/64 dev peer$n nodad; there ip link set peer$n up
  mkdir -p /sys/class/net/eth$n/device; ln -s /sys/devices/virtual/net/eth$n/address /sys/devices/virtual/net/eth$n/ifindex /sys/class/net/eth$n
done
there dnsmasq -C /dev/null --port=0 --user=root --pid-file= --leasefile-ro --log-facility=/dev/null \
  --dhcp-range=fd00::7,fd00::7,64 --dhcp-range=fd00:1::8,fd00:1::8,64 --dhcp-option=option6:dns-server,[::]
echo '{"profiles": [{"interface": {"dhcp6": true, "names": ["eth0"], "nameServers": ["fd00::53"]}}, {"interface": {"dhcp6": true}}]}' >/run/isopod/network.json
PATH=$PWD:$PATH ./init dhcp 2>log &
until [ -e /run/isopod/network-ready ] && [ "$(grep -c . /run/resolvconf/resolv.conf)" = 3 ]; do sleep 0.1; done
ip -o -6 address show scope global | awk '{print $2, $4, $7}'; cat /run/resolvconf/resolv.conf
"#;

#[test]
fn each_device_gets_an_address_by_dhcpv6() {
    if !is_root() {
        return skip("each_device_gets_an_address_by_dhcpv6", "needs root");
    }
    let expected = "eth0 fd00::7/128 dynamic\neth1 fd00:1::8/128 dynamic\n\
        nameserver fd00::53\nnameserver fd00::1\nnameserver fd00:1::1\n";
    assert_eq!(isolated(DHCP6), expected);
}

/// The lease has a router and classless routes. The machine gets its name after the first lease.
const DHCP: &str = r#"
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t tmpfs tmpfs /sys/class/net; mount -t tmpfs tmpfs /run
mkdir -p /run/isopod /run/resolvconf /sys/class/net/eth0/device
unshare -n sleep 600 & server=$!
until [ "$(readlink /proc/$server/ns/net)" != "$(readlink /proc/self/ns/net)" ]; do sleep 0.1; done
there() { nsenter -n -t $server "$@"; }
ip link add eth0 type veth peer name peer netns $server; there ip address add 10.7.0.1/24 dev peer; there ip link set peer up
ln -s /sys/devices/virtual/net/eth0/address /sys/devices/virtual/net/eth0/ifindex /sys/class/net/eth0
there dnsmasq -C /dev/null --port=0 --no-ping --user=root --pid-file= -l "$PWD/leases" --log-facility=/dev/null \
  --dhcp-range=10.7.0.2,10.7.0.2,1h -O 1,255.255.255.255 -O 3,10.7.0.9 -O 121,10.8.0.0/14,10.7.0.1,10.7.0.1/32,0.0.0.0,0.0.0.0/0,10.7.0.1
unshare -u sh -c 'hostname isopod; ./init dhcp 2>log &
  until [ -e /run/isopod/network-ready ] && [ -s leases ]; do sleep 0.1; done; cut -d" " -f4 leases
  hostname web1; until grep -o web1 leases; do sleep 0.1; done'
ip route | sed 's/ proto.*//'
"#;

#[test]
fn dhcp_sets_classless_routes_and_sends_the_host_name() {
    if !is_root() {
        return skip("dhcp_sets_classless_routes_and_sends_the_host_name", "needs root");
    }
    let routes =
        "default via 10.7.0.1 dev eth0\n10.7.0.1 dev eth0\n10.8.0.0/14 via 10.7.0.1 dev eth0\n";
    assert_eq!(isolated(DHCP), format!("*\nweb1\n{routes}"));
}

/// Loads a file with init and with nft, whose listings must then be equal.
const FIREWALL: &str = r#"
mount -t tmpfs tmpfs /run; mkdir /run/isopod; cp /etc/protocols .; mount -t tmpfs tmpfs /etc; cp protocols /etc
cat >/etc/nftables.conf <<'END'
#!/usr/sbin/nft -f
flush ruleset
define OFFICE = 192.0.2.0/25
table inet filter {
  chain input {
    type filter hook input priority filter + 10; policy drop;
    iifname "lo" accept
    iifname != "br-*" ct state invalid drop
    ct state established,related counter accept
    ip saddr $OFFICE tcp dport 22 ct state new limit rate 5/minute burst 9 packets accept
    ip6 daddr != 2001:db8::/33 udp sport 1000-2000 jump later
    ip daddr 10.0.0.5-10.0.0.9 th dport != 80-90 goto later
    icmp type echo-request accept
    icmpv6 type nd-neighbor-solicit accept
    ip protocol gre ct status dnat accept
    meta l4proto sctp log prefix "other: " \
      reject with icmpx type admin-prohibited
    reject with tcp reset
    reject
  }
  chain later { limit rate over 3/second return; }
}
table ip6 six { chain output { type filter hook output priority -5; oifname "a" ip6 nexthdr esp reject; }; }
table four { chain forward { type filter hook forward priority raw; icmp type 3 reject; }; }
END
nft -f /etc/nftables.conf; nft list ruleset >expected; nft flush ruleset
./init firewall; ./init firewall; nft list ruleset | diff expected -; grep -c reject expected

# A file that the kernel refuses changes nothing. A good one replaces our tables, and no others.
nft add table ip other
echo 'table ip a { chain a { jump a; }; chain b { type filter hook input priority 0; jump a; }; }' >/etc/nftables.conf
./init firewall 2>&1 | grep -o 'the kernel refuses'; nft list tables | wc -l
echo 'flush ruleset; table ip a' >/etc/nftables.conf; ./init firewall; nft list tables
"#;

#[test]
fn the_firewall_is_the_one_that_nft_loads() {
    if !is_root() {
        return skip("the_firewall_is_the_one_that_nft_loads", "needs root");
    }
    assert_eq!(isolated(FIREWALL), "5\nthe kernel refuses\n4\ntable ip other\ntable ip a\n");
}

//! The package on a stock Debian in a virtual machine: systemd, shared mounts, cgroup v2, AppArmor,
//! a distribution's kernel and a firewall.

mod repository;

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use isopod_testkit::vm::Debian;
use isopod_testkit::{Limited, peer, skip, temp_dir};

/// An account that runs the project, and the port that it publishes.
#[derive(Clone, Copy)]
struct Account {
    user: &'static str,
    port: u16,
}

const ROOT: Account = Account { user: "root", port: 8080 };
const ANN: Account = Account { user: "ann", port: 8081 };
/// More than a first release build takes.
const BUILD_SECONDS: u64 = 5400;
/// Rootless ports are ordinary sockets of the host, so ufw has to allow them.
const ENABLE_UFW: &str = "ufw allow 22,8081/tcp; ufw --force enable; loginctl enable-linger ann";
const REBOOT: &str =
    "systemd-run --quiet --on-active=2 --timer-property=AccuracySec=1 systemctl reboot";

#[test]
fn debian_12_runs_a_project_and_a_pod_with_ufw() -> Result<()> {
    let Some(host) = Host::boot("bookworm", &["e2fsprogs", "ufw"])? else { return Ok(()) };
    host.run(ROOT, ENABLE_UFW)?;
    host.record_state_and_install()?;
    host.bring_up(ROOT)?;
    host.check_confinement()?;
    host.check_mounts()?;
    // The pod's Service publishes the same port.
    host.run(ROOT, "isopod down /srv/shop")?;
    host.start_pod()?;
    host.run(ROOT, "isopod run -d --stop-timeout 0 -p 8082:80 -v data:/data base httpd -f")?;
    host.check_uninstall("")
}

mod long {
    use super::*;

    /// The log of a pod that got its preStop hook and its whole grace period.
    const SLOW_STOP: &str = "start hook term clean";

    #[test]
    fn debian_12_runs_a_project_across_a_reboot_as_root_and_rootless_with_ufw() -> Result<()> {
        let Some(host) = Host::install("bookworm", &["ufw"])? else { return Ok(()) };
        host.bring_up(ROOT)?;
        host.check_confinement()?;
        host.check_mounts()?;
        host.run(ROOT, ENABLE_UFW)?;
        host.bring_up(ANN)?;
        host.reboot(&[ROOT, ANN])?;
        assert_eq!(host.run(ROOT, "iptables -S FORWARD | head -n 1")?, "-P FORWARD DROP");
        for account in [ROOT, ANN] {
            assert_eq!(host.get(account, "signals").as_deref(), Some("USR1"));
            host.check_neighbours(account)?;
        }
        Ok(())
    }

    #[test]
    fn debian_12_keeps_a_project_through_a_new_firewall_an_upgrade_and_removal() -> Result<()> {
        let Some(host) = Host::install("bookworm", &["ufw"])? else { return Ok(()) };
        host.bring_up(ROOT)?;
        host.reboot(&[ROOT])?;
        assert_eq!(host.get(ROOT, "signals").as_deref(), Some("USR1"));

        host.run(ROOT, ENABLE_UFW)?;
        host.bring_up(ANN)?;
        host.check_upgrade(&[ROOT, ANN])?;
        host.reboot(&[ROOT, ANN])?;
        assert_eq!(host.get(ROOT, "signals").as_deref(), Some("USR1\nUSR1"));
        assert_eq!(host.get(ANN, "signals").as_deref(), Some("USR1"));
        host.check_neighbours(ROOT)?;
        host.check_neighbours(ANN)?;
        host.check_start_without_units()
    }

    #[test]
    fn a_sudo_user_deploys_to_a_server_without_isopod() -> Result<()> {
        if let Some(reason) = Debian::missing_prerequisite() {
            skip("a deployment to Debian", &reason);
            return Ok(());
        }
        let work = temp_dir("laptop")?;
        let nothing = temp_dir("files")?;
        let server = Debian::boot("bookworm", &["sudo"], &[443], nothing.path())?;
        let prepare = "echo 'ann ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ann
             test ! -e /usr/bin/isopod";
        server.run("root", prepare)?;

        let on_laptop = |script: &str| {
            let mut shell = server.network().command("sh");
            shell.args(["-ec", script]).current_dir(work.path());
            shell.env("ISOPOD", super::super::isopod());
            let output = Limited::seconds(BUILD_SECONDS).output(&mut shell)?;
            ensure!(output.status.success(), "{}", super::super::users::text(&output));
            Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
        };
        let key = on_laptop("ssh-keygen -q -t ed25519 -N '' -f key; cat key.pub")?;
        server.run("ann", &format!("mkdir -p .ssh; echo '{key}' >>.ssh/authorized_keys"))?;
        on_laptop(include_str!("stock_host/first-deployment.sh"))?;

        let visit = "curl -fsS -m 60 --noproxy '*' --cacert ca.pem --connect-to ::127.0.0.1: https://shop.test/";
        let is_served = || on_laptop(visit).is_ok_and(|page| page == "open");
        let has_left = "test ! -e /run/user/$(id -u ann); test ! -e /home/ann/.local/share/isopod";
        server.wait_for("the end of her session", || server.run("root", has_left).is_ok())?;
        assert_eq!(on_laptop(visit)?, "open");

        let boot_id = "cat /proc/sys/kernel/random/boot_id";
        let old_boot = server.run("root", &format!("{boot_id}; {REBOOT}"))?;
        server
            .wait_for("a reboot", || server.run("root", boot_id).is_ok_and(|it| it != old_boot))?;
        server.wait_for("the site", is_served)
    }

    #[test]
    fn debian_13_runs_a_project_beside_docker_and_firewalld() -> Result<()> {
        let packages = ["firewalld", "docker.io", "docker-cli"];
        let Some(host) = Host::install("trixie", &packages)? else { return Ok(()) };
        let docker = Account { user: "root", port: 8082 };
        host.run(
            ROOT,
            "firewall-cmd --add-port 8081/tcp; firewall-cmd --permanent --add-port 8081/tcp
             loginctl enable-linger ann
             docker import /srv/base.tar base
             docker run -d --init --restart always -p 8082:80 base /bin/httpd -f -h /etc",
        )?;
        host.bring_up(ROOT)?;
        host.bring_up(ANN)?;
        host.check_confinement()?;
        host.reboot(&[ROOT, ANN])?;
        for account in [ROOT, ANN] {
            assert_eq!(host.get(account, "signals").as_deref(), Some("USR1"));
            host.check_neighbours(account)?;
        }
        host.0.wait_for("Docker's published port", || host.get(docker, "hostname").is_some())
    }

    #[test]
    fn debian_12_runs_pods_with_ufw() -> Result<()> {
        let Some(host) = Host::boot("bookworm", &["e2fsprogs", "ufw"])? else { return Ok(()) };
        host.run(ROOT, ENABLE_UFW)?;
        host.record_state_and_install()?;
        check_pods(&host)?;

        // Root stops a user's engine with the package, and keeps her data.
        host.bring_up(ANN)?;
        host.check_uninstall("test -d /home/ann/.local/share/isopod/volumes/shop_data")?;
        assert_eq!(host.run(ROOT, "xargs </srv/slow-stop/log")?, [SLOW_STOP; 2].join(" "));
        Ok(())
    }

    #[test]
    fn debian_13_runs_pods_beside_docker_and_firewalld() -> Result<()> {
        let host = Host::install("trixie", &["e2fsprogs", "firewalld", "docker.io", "docker-cli"])?;
        host.as_ref().map_or(Ok(()), check_pods)
    }

    #[test]
    fn debian_12_upgrades_the_package_of_de186f59_under_traffic() -> Result<()> {
        let Some(host) = Host::boot_released()? else { return Ok(()) };
        let container = Account { user: "root", port: 8082 };
        host.record_state_and_install()?;
        host.start_pod()?;
        let serve = "isopod run -d --restart always --stop-timeout 0 -p 8082:80 -v data:/data base \
             sh -c 'echo root >/data/owner; exec httpd -f -h /data'";
        host.run(ROOT, serve)?;
        host.0.wait_for("the container", || host.get(container, "owner").is_some())?;
        // Without the children that answer requests.
        let processes =
            "comm -23 <(pgrep httpd | sort) <(pgrep --parent $(pgrep -d, httpd) | sort)";
        let before = host.run(ROOT, processes)?;

        // The upgrade notes send 0.1 through 0.3.0.
        let upgrade = "for package in /srv/between/isopod.deb /srv/new/isopod_*.deb; do
                 dpkg --install $package
                 for unit in isopod isopod-server; do
                     until test /proc/$(systemctl show -P MainPID $unit)/exe -ef /usr/bin/isopod; do sleep 1; done
                 done
                 until isopod cluster status --check; do sleep 1; done
             done
             isopod kubectl create job later --image base -- true
             isopod kubectl wait job/later --for condition=Complete --timeout 600s";
        let failures = std::thread::scope(|scope| {
            let upgrade = scope.spawn(|| host.run(ROOT, upgrade));
            let mut failures = 0;
            while !upgrade.is_finished() {
                let answers = [ROOT, container].map(|account| host.get(account, "owner"));
                failures += answers.iter().filter(|it| it.as_deref() != Some("root")).count();
            }
            upgrade.join().expect("no panic").map(|_| failures)
        })?;
        assert_eq!(failures, 0);
        assert_eq!(host.run(ROOT, processes)?, before);
        assert_eq!(host.in_pod("timeout 120 wget -qO- http://web:8080/owner")?, "root");

        host.reboot(&[ROOT])?;
        host.0.wait_for("the container", || host.get(container, "owner").is_some())
    }

    #[test]
    fn the_arm64_package_runs_a_project_with_seccomp_and_a_pod() -> Result<()> {
        let Some(host) = Host::boot_arm64()? else { return Ok(()) };
        host.record_state_and_install()?;
        assert_eq!(
            host.run(ROOT, "uname -m; isopod version -f '{{.Server.Arch}}'")?,
            "aarch64\narm64"
        );
        host.bring_up(ROOT)?;
        host.check_confinement()?;

        let seccomp = r#"isopod exec shop-web-1 awk '/^Seccomp:/ {print $2}' /proc/1/status
             isopod exec shop-web-1 unshare -U true || echo denied
             isopod run --rm --security-opt seccomp=unconfined --security-opt apparmor=unconfined base unshare -U true"#;
        assert_eq!(host.run(ROOT, seccomp)?, "2\ndenied");
        let toolbox = "isopod package base --ca-bundle /dev/null >&2
             isopod run --rm isopod/base sh -c 'apk --print-arch; seq 100 | gzip | zcat | sort -n | tail -n 1'";
        assert_eq!(host.run(ROOT, toolbox)?, "aarch64\n100");

        host.run(ROOT, "isopod down /srv/shop")?;
        host.start_pod()?;
        assert_eq!(host.in_pod("timeout 120 wget -qO- http://web:8080/owner")?, "root");
        host.check_uninstall("")
    }

    /// A pod with limits and a volume is reachable, and survives the server's restart and a reboot.
    fn check_pods(host: &Host) -> Result<()> {
        host.start_pod()?;
        // DNS and the API are on the host, so these pass its firewall.
        assert_eq!(host.in_pod("timeout 120 wget -qO- http://web:8080/owner")?, "root");
        host.in_pod("echo | nc -w 60 kubernetes 443")?;
        host.0.wait_for("metrics", || {
            host.run(ROOT, "isopod kubectl top pods").is_ok_and(|table| table.contains("web-"))
        })?;

        let slow_stop = "isopod kubectl apply -f /srv/shop/slow-stop.yaml
             until test -s /srv/slow-stop/log; do sleep 1; done";
        host.run(ROOT, slow_stop)?;

        let before = host.run(ROOT, "pidof httpd")?;
        assert_eq!(host.run(ROOT, "systemctl restart isopod-server isopod; pidof httpd")?, before);
        host.reboot(&[ROOT])?;

        let log = "until test $(grep -c start /srv/slow-stop/log) = 2; do sleep 1; done
             xargs </srv/slow-stop/log";
        assert_eq!(host.run(ROOT, log)?, format!("{SLOW_STOP} start"));
        Ok(())
    }
}

/// A machine with the package installed and the project in `/srv/shop`.
struct Host(Debian);

impl Host {
    fn install(suite: &str, packages: &[&str]) -> Result<Option<Self>> {
        let host = Self::boot(suite, packages)?;
        host.iter().try_for_each(Self::record_state_and_install)?;
        Ok(host)
    }

    /// Boots a machine that has the package in `/srv`.
    fn boot(suite: &str, packages: &[&str]) -> Result<Option<Self>> {
        if let Some(reason) = Debian::missing_prerequisite() {
            skip(&format!("the package on Debian {suite}"), &reason);
            return Ok(None);
        }
        let files = temp_dir("files")?;
        package(files.path())?;
        copy_project(files.path())?;
        Ok(Some(Self(Debian::boot(suite, packages, &[8080, 8081, 8082], files.path())?)))
    }

    /// Boots a machine that has the package of `ISOPOD_RELEASED` in `/srv`, that of 0.3.0 in
    /// `/srv/between`, and ours in `/srv/new`.
    fn boot_released() -> Result<Option<Self>> {
        if let Some(reason) = Debian::missing_prerequisite() {
            skip("the upgrade of the package", &reason);
            return Ok(None);
        }
        let released = std::env::var_os("ISOPOD_RELEASED")
            .context("ISOPOD_RELEASED is not set: scripts/test --long builds that release")?;
        let files = temp_dir("files")?;
        let name = "isopod_0.1.0_amd64.deb";
        std::fs::copy(Path::new(&released).join(name), files.path().join(name))?;
        let between = files.path().join("between");
        std::fs::create_dir(&between)?;
        repository::copy_package(repository::RELEASE_622EE6E9, &between.join("isopod.deb"))?;
        package(&files.path().join("new"))?;
        copy_project(files.path())?;
        let packages = ["e2fsprogs", "ufw"];
        Ok(Some(Self(Debian::boot("bookworm", &packages, &[8080, 8082], files.path())?)))
    }

    /// Boots an arm64 machine that has a cross-built package in `/srv`. `ISOPOD_ARM64_BINARIES`
    /// names a folder with programs that are built already.
    fn boot_arm64() -> Result<Option<Self>> {
        let emulator =
            peer("qemu-system-aarch64").is_none().then(|| "needs qemu-system-arm".into());
        if let Some(reason) = Debian::missing_prerequisite().or(emulator) {
            skip("the package on arm64", &reason);
            return Ok(None);
        }
        let files = temp_dir("files")?;
        let mut script = package_script();
        if let Some(binaries) = std::env::var_os("ISOPOD_ARM64_BINARIES") {
            script.arg("--binaries").arg(binaries);
        }
        succeed_within(BUILD_SECONDS, script.args(["--arch", "arm64"]).arg(files.path()))?;
        copy_project(files.path())?;
        Ok(Some(Self(Debian::boot_arm64("bookworm", &["e2fsprogs"], &[8080], files.path())?)))
    }

    fn record_state_and_install(&self) -> Result<()> {
        self.run(
            ROOT,
            "bash /srv/shop/host-state >/srv/state
             dpkg --install /srv/isopod_*.deb
             systemctl is-active isopod.socket isopod.service
             ls /usr/share/man/man1/isopod.1.gz /usr/share/bash-completion/completions/isopod
             isobox true
             mkdir -p /srv/base/bin /srv/base/tmp
             cp /bin/busybox /srv/base/bin
             chroot /srv/base /bin/busybox --install -s /bin
             tar -C /srv/base -cf /srv/base.tar .
             chmod -R a+rX /srv",
        )?;
        Ok(())
    }

    /// After `uninstall --purge` the host is as before the installation, and passes `check`.
    fn check_uninstall(&self, check: &str) -> Result<()> {
        // systemd takes a moment to remove the cgroups of units that have stopped.
        let script = format!(
            "isopod uninstall --purge --dry-run >&2
             isopod uninstall --purge --yes >&2
             for attempt in $(seq 10); do
                 bash /srv/shop/host-state >/srv/state.now
                 ! cmp -s /srv/state /srv/state.now || break
                 sleep $attempt
             done
             diff /srv/state /srv/state.now >&2
             test -z \"$(systemctl list-units --all --state=active,failed --no-legend 'isopod*')\"
             {check}"
        );
        self.run(ROOT, &script).map(drop)
    }

    fn run(&self, account: Account, script: &str) -> Result<String> {
        self.0.run(account.user, script)
    }

    /// Fetches a file of the volume from outside the machine, by the published port.
    fn get(&self, account: Account, file: &str) -> Option<String> {
        let mut curl = self.0.network().command("curl");
        curl.args(["--fail", "--silent", "--noproxy", "*", "--max-time", "20"]);
        curl.arg(format!("http://127.0.0.1:{}/{file}", account.port));
        let output = Limited::HANG.output(&mut curl).ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Brings the project up, and stores the user's name in its volume.
    fn bring_up(&self, account: Account) -> Result<()> {
        let Account { user, port } = account;
        let script = format!(
            "isopod import /srv/base.tar base >&2
             PORT={port} isopod up -d /srv/shop >&2
             isopod exec shop-web-1 sh -c 'echo {user} >/data/owner; cat /sys/fs/cgroup/memory.max'
             isopod info -f '{{{{.Driver}}}}'
             basename \"$(cat /proc/$(isopod info -f '{{{{.EnginePid}}}}')/cgroup)\""
        );
        assert_eq!(self.run(account, &script)?, "67108864\noverlay\nisopod.service");
        let report = self.run(account, "isopod doctor")?;
        assert!(report.lines().all(|line| line.starts_with("ok ")), "{report}");
        self.0.wait_for("the project", || self.get(account, "owner").as_deref() == Some(user))
    }

    /// Starts the cluster, and a pod with limits and a claim behind a load balancer.
    fn start_pod(&self) -> Result<()> {
        let start = "isopod import /srv/base.tar base
             systemctl enable --now isopod-server
             isopod kubectl apply -f /srv/shop/pods.yaml
             isopod kubectl rollout status deployment/web --timeout 800s ||
                 { isopod explain deployment/web; journalctl -n 60 -u isopod-server; exit 1; } >&2";
        self.run(ROOT, start)?;

        let script = "echo root >/data/owner; cd /sys/fs/cgroup; cat memory.max cpu.max";
        assert_eq!(self.in_pod(script)?, "67108864\n50000 100000");
        assert_eq!(self.run(ROOT, "isopod kubectl logs deployment/web")?, "started");
        self.0.wait_for("the load balancer", || self.get(ROOT, "owner").is_some())
    }

    fn in_pod(&self, script: &str) -> Result<String> {
        self.run(ROOT, &format!("isopod kubectl exec deployment/web -- sh -ec '{script}'"))
    }

    /// Reboots, and waits without logging in until each project serves its data again.
    fn reboot(&self, accounts: &[Account]) -> Result<()> {
        let old_boot = self.run(ROOT, &format!("cat /proc/sys/kernel/random/boot_id; {REBOOT}"))?;
        for &account in accounts {
            let is_back = || self.get(account, "boot").is_some_and(|boot| boot != old_boot);
            self.0.wait_for(&format!("{}'s project after a reboot", account.user), is_back)?;
            assert_eq!(self.get(account, "owner").as_deref(), Some(account.user));
        }
        Ok(())
    }

    /// The sidecar is back in the network namespace of `web`, and the bridge carries traffic.
    fn check_neighbours(&self, account: Account) -> Result<()> {
        let script = "until isopod exec shop-sidecar-1 true; do sleep 1; done
             isopod exec shop-sidecar-1 wget -qO- http://127.0.0.1/owner
             isopod run --rm --network shop_default base timeout 120 wget -qO- http://web/owner";
        assert_eq!(self.run(account, script)?, [account.user; 2].join("\n"));
        Ok(())
    }

    /// Containers run in the default AppArmor profile, which profiles of the host do not replace.
    fn check_confinement(&self) -> Result<()> {
        let script = "echo 'profile of-the-host /bin/busybox { /bin/busybox mr, }' >/tmp/profile
             apparmor_parser --replace /tmp/profile
             isopod exec shop-web-1 cat /proc/1/attr/current /proc/self/attr/current
             apparmor_parser --remove /tmp/profile
             isopod inspect -f '{{.AppArmorProfile}}' shop-web-1
             run='isopod run --rm --network none'
             $run --cap-add SYS_ADMIN base mount -t tmpfs none /tmp || echo denied
             $run --cap-add SYS_ADMIN --security-opt apparmor=unconfined base mount -t tmpfs none /tmp
             $run --privileged base cat /proc/self/attr/current";
        let expected = "isopod-default (enforce)\nisopod-default (enforce)\nisopod-default\ndenied\nunconfined";
        assert_eq!(self.run(ROOT, script)?, expected);
        Ok(())
    }

    /// A container's mounts reach the host only through a bind that asks for it.
    fn check_mounts(&self) -> Result<()> {
        let script = "mkdir -p /srv/private/in /srv/shared/in
             before=$(wc -l </proc/self/mountinfo)
             isopod run --rm --network none --privileged -v /srv/private:/p -v /srv/shared:/s:rshared \
                 base sh -c 'for path in /p/in /s/in /tmp; do mount -t tmpfs inner $path; done'
             findmnt --noheadings --output TARGET --source inner
             umount /srv/shared/in
             test $before = $(wc -l </proc/self/mountinfo)";
        assert_eq!(self.run(ROOT, script)?, "/srv/shared/in");
        Ok(())
    }

    /// Installing the package again replaces the engines and touches no container.
    fn check_upgrade(&self, accounts: &[Account]) -> Result<()> {
        let script = "isopod info -f '{{.EnginePid}}'
                      isopod inspect -f '{{.State.Status}} {{.State.Pid}}' shop-web-1 shop-sidecar-1";
        let states = || -> Result<Vec<_>> {
            accounts.iter().map(|&account| self.run(account, script)).collect()
        };
        let before = states()?;
        self.run(ROOT, "dpkg --install /srv/isopod_*.deb")?;
        for ((before, after), &account) in before.iter().zip(states()?).zip(accounts) {
            let [before, after] =
                [before, &after].map(|text| text.split_once('\n').expect("lines"));
            assert_ne!(before.0, after.0, "the engine of {} was restarted", account.user);
            assert_eq!(before.1, after.1, "the containers of {} were not", account.user);
            assert_eq!(self.get(account, "owner").as_deref(), Some(account.user));
        }
        Ok(())
    }

    /// Removing the package stops the containers, and keeps their data and their restart policies.
    /// Without the units, as after `cargo install`, the engine leaves the login session's cgroup.
    fn check_start_without_units(&self) -> Result<()> {
        let script = "isopod system shutdown
             ln /usr/bin/isopod /usr/local/bin
             dpkg --remove isopod >&2
             hash -r
             test -z \"$(pidof httpd)\"
             until isopod exec shop-web-1 true; do sleep 1; done
             isopod exec shop-web-1 cat /data/owner
             cat /proc/$(isopod info -f '{{.EnginePid}}')/cgroup";
        let output = self.run(ROOT, script)?;
        assert!(output.contains("root\n0::/system.slice/isopod-engine-"), "{output}");
        Ok(())
    }
}

/// Packages the binaries under test into `directory`.
fn package(directory: &Path) -> Result<()> {
    let binaries = temp_dir("binaries")?;
    for (name, path) in [("isopod", super::isopod()), ("isobox", isopod_testkit::isobox())] {
        std::os::unix::fs::symlink(path.canonicalize()?, binaries.path().join(name))?;
    }
    succeed(package_script().arg("--binaries").args([binaries.path(), directory]))
}

fn package_script() -> Command {
    let mut script =
        Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/package"));
    script.args(["--fast", "--format", "deb"]);
    script
}

fn copy_project(directory: &Path) -> Result<()> {
    let project = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/e2e/stock_host");
    succeed(Command::new("cp").arg("-r").arg(project).arg(directory.join("shop")))
}

fn succeed(command: &mut Command) -> Result<()> {
    succeed_within(600, command)
}

fn succeed_within(seconds: u64, command: &mut Command) -> Result<()> {
    let output = Limited::seconds(seconds).output(command)?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

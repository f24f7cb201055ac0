//! Validation, judged by the recorded answers of `ignition-validate`.

use std::collections::BTreeSet;

use anyhow::Result;
use isopod_ignition_config::{NoLocalFiles, Severity, parse, parse_ignition};

use crate::Scratch;

fn cases() -> impl Iterator<Item = (&'static str, &'static str)> {
    include_str!("validation.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.rsplit_once(" => "))
}

fn summarize(findings: BTreeSet<String>) -> String {
    if findings.is_empty() { "ok".into() } else { Vec::from_iter(findings).join(", ") }
}

#[test]
fn findings_are_those_of_ignition_validate() {
    let mut differences = Vec::new();
    for (config, expected) in cases() {
        let (document, report) = parse_ignition(config.as_bytes());
        let findings = report.entries.iter().map(|entry| {
            format!(
                "{} {}",
                if entry.severity == Severity::Error { "error" } else { "warning" },
                entry.path
            )
        });
        let found = summarize(findings.collect());
        if found != expected && !(expected == "invalid" && document.is_none()) {
            differences.push(format!("{config}\n  expected {expected}\n  found    {found}"));
        }
    }
    assert!(cases().count() > 100);
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn butane_mistakes_have_their_line_and_cause() {
    for (body, expected) in [
        (
            "storage:\n  files:\n    - path: /a\n      mode: 644",
            "6:13: warning: $.storage.files.0.mode: 644 is decimal",
        ),
        ("passwd:\n  users:\n    - sshAuthorizedKeys: []", "write \"ssh_authorized_keys\""),
        (
            "storage:\n  files:\n    - path: /a\n      contents: {inline: a, source: 'data:,'}",
            "only one of",
        ),
        (
            "storage:\n  filesystems:\n    - {device: /dev/a, format: ext4, with_mount_unit: true}",
            "needs a path",
        ),
        ("storage:\n  trees:\n    - local: a", "--files-dir"),
        ("boot_device:\n  luks: {tpm2: true}", "$.boot_device: an encrypted"),
        ("boot_device:\n  mirror: {devices: [/dev/a]}", "must name two disks"),
        ("storage: [", "invalid YAML"),
    ] {
        let (_, report) =
            parse(format!("variant: fcos\nversion: 1.5.0\n{body}\n").as_bytes(), &NoLocalFiles);
        assert!(report.entries[0].to_string().contains(expected), "{body}: {report:?}");
    }
}

#[test]
fn butane_may_be_a_flow_mapping() {
    let (document, report) = parse(b" { variant: fcos, version: 1.5.0 }", &NoLocalFiles);
    assert!(document.is_some(), "{:?}", report.entries);
}

#[test]
fn validate_names_what_the_host_cannot_honour() -> Result<()> {
    let scratch = Scratch::new()?;
    scratch.write("example.bu", include_str!("../../../../../examples/os/host.bu"))?;
    assert_eq!(scratch.run("host validate --strict example.bu")?, "");
    let units = r#"systemd: {units: [{name: a.service, contents: "[Service]\nExecStart=/a\nCPUQuota=1%"}]}"#;
    scratch.write("a.bu", format!("variant: fcos\nversion: 1.5.0\n{units}"))?;
    assert!(scratch.run("host validate a.bu")?.contains("a.service: CPUQuota= is not supported"));
    scratch.write(
        "b.bu",
        "variant: fcos\nversion: 1.5.0\nstorage: {luks: [{name: a, device: /dev/a, clevis: {tpm2: true}}]}",
    )?;
    scratch.run("host validate --spec-only b.bu")?;
    scratch.refuses("host plan b.bu", "b.bu:3:18: error: $.storage.luks.0: Clevis")
}

#[test]
fn validate_names_inert_files_and_missing_programs() -> Result<()> {
    let config = r##"variant: fcos
version: 1.5.0
passwd: {users: [{name: core, ssh_authorized_keys: ["cert-authority ssh-ed25519 AAAA"]}]}
storage:
  files:
    - {path: /etc/locale.conf, contents: {inline: "LANG=C"}}
    - {path: /etc/app/app.conf, contents: {inline: "a"}}
    - {path: /etc/sysctl.d/a.conf, contents: {inline: "a.b = 1"}}
    - {path: /etc/ssh/sshd_config.d/a.conf, contents: {inline: "X11Forwarding yes"}}
    - {path: /etc/systemd/network/a.network, contents: {inline: "[Match]\nName=wlan0"}}
    - {path: /var/opt/run, contents: {inline: "#!/bin/zsh\nif timedatectl a; then echo curl; fi"}}
    - {path: /home/core/.config/systemd/user/a.service}
    - {path: /etc/systemd/system/b.service, contents: {inline: "[Service]\nExecStart=crictl ps"}}
systemd:
  units:
    - name: a.service
      contents: |
        [Service]
        ExecStartPre=/usr/bin/wget -O /opt/tool https://example.org/tool
        ExecStartPre=/opt/tool
        ExecStartPre=/opt/run
        ExecStart=docker run -v /etc/app:/app app
"##;
    let scratch = Scratch::new()?;
    scratch.write("a.bu", config)?;

    let report = scratch.run("host validate a.bu")?;
    let expected = [
        "units.0: a.service: it calls /bin/zsh,",
        "units.0: a.service: it calls timedatectl,",
        "files.7: b.service: it calls crictl,",
        "files.4: /etc/systemd/network/a.network: it matches no device",
        "files.3: /etc/ssh/sshd_config.d/a.conf: X11Forwarding yes",
        "files.0: /etc/locale.conf: nothing on this host reads it",
        "files.6: /home/core/.config/systemd/user/a.service: this host does not act on it",
        "the option cert-authority is not supported",
    ];
    assert!(expected.iter().all(|text| report.contains(text)), "{report}");
    assert_eq!(report.lines().count(), expected.len(), "{report}");

    scratch.write("a.bu", config.replace("X11Forwarding yes", "ChrootDirectory /a"))?;
    scratch.refuses("host plan a.bu", "the SSH server would not start")
}

#[test]
fn validate_reads_sudoers_devices_and_the_watchdog() -> Result<()> {
    let config = r#"variant: fcos
version: 1.5.0
storage:
  files:
    - {path: /etc/sudoers, append: [{inline: "%wheel ALL=(ALL) NOPASSWD: ALL"}]}
    - {path: /etc/sudoers.d/good, contents: {inline: "al ALL=(ALL) NOPASSWD:ALL"}}
    - {path: /etc/sudoers.d/bad, contents: {inline: "bo ALL=ALL\ncy ALL=NOPASSWD: ALL, !/bin/su"}}
    - {path: /etc/sudoers.d/skipped.conf, contents: {inline: "al ALL=ALL"}}
    - {path: /etc/sudoers.d/open, mode: 0666}
    - {path: /etc/systemd/system.conf.d/a.conf, contents: {inline: "[Manager]\nRuntimeWatchdogSec=9\nA=b"}}
    - {path: /etc/systemd/network/a.netdev, contents: {inline: "[NetDev]\nName=br0\nKind=bridge"}}
    - {path: /etc/systemd/network/a.network, contents: {inline: "[Match]\nName=br0"}}
    - {path: /etc/systemd/network/b.network, contents: {inline: "[Match]\nName=eth0\n[Network]\nBond=b"}}
systemd: {units: [{name: a.service, contents: "[Service]\nExecStart=/usr/bin/sudo -u al id"}]}
"#;
    let scratch = Scratch::new()?;
    scratch.write("a.bu", config)?;

    let report = scratch.run("host validate a.bu")?;
    let expected = [
        "files.2: /etc/sudoers.d/bad: line 1: sudo asks for no password",
        "files.2: /etc/sudoers.d/bad: line 2: the command \"!/bin/su\" is not supported",
        "files.3: /etc/sudoers.d/skipped.conf: this host does not act on it",
        "files.4: /etc/sudoers.d/open: others than root can write it",
        "files.5: /etc/systemd/system.conf.d/a.conf: A= is ignored",
        "files.8: /etc/systemd/network/b.network: no file creates the bond or bridge b",
    ];
    assert!(expected.iter().all(|text| report.contains(text)), "{report}");
    assert_eq!(report.lines().count(), expected.len(), "{report}");
    Ok(())
}

#[test]
fn validate_names_what_only_other_hosts_have() -> Result<()> {
    let unit = |name: &str, lines: &str| {
        format!("systemd: {{units: [{{name: '{name}', contents: {lines:?}}}]}}")
    };
    let mount =
        |lines: &str| unit("a.mount", &format!("[Mount]\nWhat=/dev/vdb\nWhere=/mnt/a\n{lines}"));
    let drop_in = |name: &str, line: &str| {
        format!(
            "systemd: {{units: [{{name: '{name}', dropins: [{{name: a.conf, contents: \"[Service]\\n{line}\"}}]}}]}}"
        )
    };
    let file = |path: &str, text: &str| {
        format!("storage: {{files: [{{path: {path}, contents: {{inline: {text:?}}}}}]}}\n")
    };
    let firewall = "systemd: {units: [{name: nftables.service, enabled: true}]}";
    let scratch = Scratch::new()?;
    for (body, expected) in [
        ("passwd: {users: [{name: a, password_hash: $y$j9T$a$b}]}".into(), ""),
        ("passwd: {users: [{name: a, password_hash: $2b$a}]}".into(), "cannot check this hash"),
        ("passwd: {users: [{name: a, shell: /bin/zsh}]}".into(), "cannot log in"),
        ("passwd: {users: [{name: a, groups: [docker, plugdev]}]}".into(), "no group plugdev"),
        ("passwd: {users: [{name: a, groups: [docker], shell: /sbin/nologin}]}".into(), ""),
        ("passwd: {users: [{name: a, uid: 1000}]}".into(), ""),
        (
            "passwd: {users: [{name: core, uid: 1000}, {name: a, uid: 1000}]}".into(),
            "core has the ID 1000",
        ),
        ("passwd: {groups: [{name: a, gid: 7}, {name: b, gid: 7}]}".into(), "a has the ID 7"),
        ("passwd: {users: [{name: core, should_exist: false}, {name: a, uid: 1000}]}".into(), ""),
        ("storage: {files: [{path: /var/a, user: {name: b}}]}".into(), "no user b"),
        ("kernel_arguments: {should_exist: [quiet, flatcar.autologin]}".into(), "reads flatcar"),
        ("ignition: {config: {replace: {source: 's3://a/b'}}}".into(), "error: $.ignition.config"),
        ("storage: {disks: [{device: /dev/disk/by-id/coreos-boot-disk}]}".into(), "no room"),
        ("storage: {disks: [{device: /dev/disk/by-id/ata-1}]}".into(), "use a label"),
        ("storage: {filesystems: [{device: /dev/disk/by-label/ROOT}]}".into(), "no partition ROOT"),
        (
            "storage: {links: [{path: /etc/resolv.conf, target: /run/systemd/a}]}".into(),
            "never exists",
        ),
        (mount(""), ""),
        (mount("Type=zfs"), "cannot mount zfs"),
        (mount("Type=xfs"), ""),
        (mount("Type=nfs4"), "Options=addr="),
        (mount("Where=/data"), "read-only"),
        (mount("Where=/var/lib/docker"), "/var/lib/isopod"),
        (unit("a.service", "[Service]\nExecStart=/bin/true\nUser=web"), "it runs as web"),
        (drop_in("user@.service", "Nice=1"), "no such template"),
        (drop_in("serial-getty@ttyS0.service", "TTYVTDisallocate=no"), ""),
        (mount("What=/dev/group/volume"), "no LVM"),
        (file("/etc/vconsole.conf", "KEYMAP=de"), "kbd and console-data"),
        (file("/etc/ssh/sshd_config.d/a.conf", "PasswordAuthentication yes"), ""),
        (drop_in("docker.service", "Environment=DOCKER_OPTS=-D"), "DOCKER_OPTS is ignored"),
        (
            file("/etc/systemd/timesyncd.conf", "[Time]\nNTP=a\nSaveIntervalSec=1"),
            "SaveIntervalSec=",
        ),
        (file("/etc/pki/ca-trust/source/anchors/a", "text"), "no certificate"),
        (file("/etc/nftables.conf", "table inet a"), "unless nftables.service is enabled"),
        (file("/etc/nftables.conf", "table inet a") + firewall, ""),
        (file("/etc/nftables.conf", "table arp a") + firewall, "error: $.storage.files.0"),
        (firewall.into(), "fails without this file"),
    ] {
        scratch.write("a.bu", format!("variant: flatcar\nversion: 1.1.0\n{body}"))?;
        let report = String::from_utf8(scratch.output("host validate a.bu")?.stdout)?;
        let line_count = usize::from(!expected.is_empty());
        assert!(
            report.contains(expected) && report.lines().count() == line_count,
            "{body}: {report}"
        );
    }
    Ok(())
}

#[test]
fn validate_warns_of_a_clock_without_a_source() -> Result<()> {
    let scratch = Scratch::new()?;
    for (body, warns) in [
        ("", true),
        (
            "storage: {files: [{path: /etc/systemd/timesyncd.conf, contents: {inline: \"[Time]\\nNTP=a\"}}]}",
            false,
        ),
        ("kernel_arguments: {should_exist: [isopod.ntp=192.0.2.1]}", false),
        ("systemd: {units: [{name: systemd-timesyncd.service, mask: true}]}", false),
    ] {
        scratch.write("a.bu", format!("variant: fcos\nversion: 1.5.0\n{body}"))?;
        let output = scratch.output("host validate a.bu")?;
        assert_eq!(String::from_utf8(output.stderr)?.contains("no time server"), warns, "{body}");
    }
    Ok(())
}

#[test]
fn validate_knows_the_applets_of_the_toolbox() -> Result<()> {
    let output =
        std::process::Command::new(isopod_testkit::isobox()).arg("--list-full").output()?;
    assert_eq!(
        String::from_utf8(output.stdout)?.replace("usr/", ""),
        include_str!("../../src/lint/applets.txt"),
        "run: isobox --list-full | sed s,usr/,, >crates/os/isopod-host/src/lint/applets.txt"
    );
    Ok(())
}

mod peers {
    use std::process::Command;

    use super::*;

    #[test]
    fn ignition_validate_gives_the_recorded_answers() -> Result<()> {
        let scratch = Scratch::new()?;
        // Installing the package would change the machine's initramfs.
        let script = "apt-get download ignition && dpkg-deb -x ignition_2.14*.deb package";
        if !Command::new("sh")
            .args(["-c", script])
            .current_dir(scratch.path(""))
            .output()?
            .status
            .success()
        {
            isopod_testkit::skip(
                "ignition-validate",
                "Debian's ignition 2.14 cannot be downloaded",
            );
            return Ok(());
        }
        for (config, expected) in cases() {
            scratch.write("config.ign", config)?;
            let output = Command::new(scratch.path("package/usr/bin/ignition-validate"))
                .arg(scratch.path("config.ign"))
                .output()?;
            let text = String::from_utf8([output.stdout, output.stderr].concat())?;
            let findings = text.lines().filter_map(|line| {
                let (severity, rest) = line.split_once(" at $")?;
                Some(format!("{severity} ${}", rest.split([',', ':', ' ']).next()?))
            });
            let found = summarize(findings.collect());
            let is_pathless = !output.status.success() && !found.contains("error");
            assert_eq!(if is_pathless { "invalid" } else { &found }, expected, "{config}");
        }
        Ok(())
    }
}

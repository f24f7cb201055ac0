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
    let units =
        r#"systemd: {units: [{name: a.service, contents: "[Service]\nExecStart=/a\nNice=1"}]}"#;
    scratch.write("a.bu", format!("variant: fcos\nversion: 1.5.0\n{units}"))?;
    assert!(scratch.run("host validate a.bu")?.contains("a.service: Nice= is not supported"));
    scratch.write(
        "b.bu",
        "variant: fcos\nversion: 1.5.0\nstorage: {luks: [{name: a, device: /dev/a}]}",
    )?;
    scratch.run("host validate --spec-only b.bu")?;
    scratch.refuses("host plan b.bu", "b.bu:3:17: error: $.storage.luks: LUKS is not supported")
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

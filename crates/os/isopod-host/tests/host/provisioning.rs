//! Ignition's stages, `plan` and `apply`.

use std::os::unix::fs::{MetadataExt, symlink};

use anyhow::{Context, Result};
use isopod_block::partitions::Table;
use isopod_ignition_config::encode_data_url;

use crate::Scratch;

const STAGE: &str = "ignition -platform file -root root -config-cache cache.json -stage";

fn butane(body: &str) -> String {
    format!("variant: fcos\nversion: 1.5.0\n{body}\n")
}

fn fetch(scratch: &Scratch, body: &str) -> Result<()> {
    scratch.write("config.ign", butane(body))?;
    scratch.run(&format!("{STAGE} fetch")).map(drop)
}

#[test]
fn the_files_stage_merges_and_stays_inside_the_root() -> Result<()> {
    if !isopod_testkit::is_root() {
        isopod_testkit::skip("files stage", "it needs root");
        return Ok(());
    }
    let scratch = Scratch::new()?;
    symlink("/var/../../data", scratch.path("root/opt"))?;
    let child =
        butane("storage: {files: [{path: /opt/a, append: [{inline: ' two'}], mode: 0640}]}");
    fetch(
        &scratch,
        &format!(
            r#"
ignition: {{config: {{merge: [{{source: "{}"}}]}}}}
passwd: {{users: [{{name: core, groups: [docker], ssh_authorized_keys: [key]}}]}}
storage:
  files: [{{path: /opt/a, contents: {{inline: one}}, user: {{name: core}}, mode: 0600}}]
  links: [{{path: /hard, target: /opt/a, hard: true}}]
systemd: {{units: [{{name: a@x.service, enabled: true}}, {{name: b.service, mask: true}}]}}"#,
            encode_data_url(child.as_bytes())
        ),
    )?;
    scratch.run(&format!("{STAGE} files"))?;
    assert_eq!(scratch.read("root/data/a")?, "one two");
    let file = scratch.path("root/hard").metadata()?;
    assert_eq!((file.uid(), file.mode() & 0o7777, file.nlink()), (1000, 0o640, 2));
    assert_eq!(scratch.read("root/etc/group")?, "root:x:0:\ndocker:x:900:core\ncore:x:1000:\n");
    assert_eq!(scratch.read("root/home/core/.ssh/authorized_keys.d/ignition")?, "key\n");
    assert_eq!(
        scratch.read("root/etc/systemd/system-preset/20-ignition.preset")?,
        "enable a@.service x\n"
    );
    assert!(scratch.path("root/etc/systemd/system/b.service").is_symlink());
    scratch.refuses(&format!("{STAGE} files"), "/opt/a: it exists already")
}

#[test]
fn a_wrong_hash_leaves_the_old_file() -> Result<()> {
    let scratch = Scratch::new()?;
    scratch.write("root/a", "old")?;
    let contents = format!("{{inline: new, verification: {{hash: sha256-{}}}}}", "0".repeat(64));
    fetch(
        &scratch,
        &format!("storage: {{files: [{{path: /a, overwrite: true, contents: {contents}}}]}}"),
    )?;
    scratch.refuses(&format!("{STAGE} files"), "its hash is")?;
    assert_eq!(scratch.read("root/a")?, "old");
    Ok(())
}

#[test]
fn partitions_are_created_reused_and_protected() -> Result<()> {
    let scratch = Scratch::new()?;
    let path = scratch.path("disk");
    std::fs::File::create(&path)?.set_len(64 << 20)?;
    let configure = |partitions: &str| {
        fetch(
            &scratch,
            &format!(
                "storage: {{disks: [{{device: {}, partitions: [{partitions}]}}]}}",
                path.display()
            ),
        )
    };
    let table = || Table::read(&std::fs::File::open(&path)?)?.context("no table");
    let disks = format!("{STAGE} disks");
    configure("{label: rest}, {number: 1, label: a, size_mib: 8}")?;
    scratch.run(&disks)?;
    let first = table()?;
    let extents: Vec<_> = first.parts[..2].iter().map(|part| (part.start, part.end())).collect();
    assert_eq!(extents, [(2048, 18_431), (18_432, 131_038)]);
    scratch.run(&disks)?;
    configure("{number: 1, size_mib: 4}")?;
    scratch.refuses(&disks, "set resize or wipePartitionEntry")?;
    assert_eq!(table()?, first);
    configure("{number: 1, size_mib: 4, resize: true}")?;
    scratch.run(&disks)?;
    assert_eq!((table()?.parts[0].sectors, table()?.parts[0].id), (8192, first.parts[0].id));
    Ok(())
}

#[test]
fn configured_cas_join_those_of_the_image() -> Result<()> {
    let pem =
        |kind: &str, body: &str| format!("-----BEGIN {kind}-----\n{body}\n-----END {kind}-----\n");
    let bundle = "root/etc/ssl/certs/ca-certificates.crt";
    let scratch = Scratch::new()?;
    scratch.write("root/var/lib/isopod-host/config.ign", r#"{"ignition":{"version":"3.6.0"}}"#)?;
    scratch.write("root/usr/share/isopod/ca-certificates.crt", pem("CERTIFICATE", "public"))?;
    scratch.write(bundle, pem("CERTIFICATE", "public"))?;
    let own = pem("CERTIFICATE", "own") + &pem("PRIVATE KEY", "secret");
    let file =
        format!("{{path: /etc/pki/ca-trust/source/anchors/a, contents: {{inline: {own:?}}}}}");
    scratch.write("with.bu", butane(&format!("storage: {{files: [{file}]}}")))?;
    scratch.write("without.bu", butane(""))?;
    let apply = |config: &str| -> Result<Vec<String>> {
        scratch.run(&format!("host apply --root root {config}"))?;
        Ok(scratch
            .read(bundle)?
            .lines()
            .filter(|it| !it.starts_with(['-', '#']))
            .map(Into::into)
            .collect())
    };

    assert_eq!(apply("with.bu")?, ["public", "own"]);
    scratch.write("root/usr/share/isopod/ca-certificates.crt", pem("CERTIFICATE", "updated"))?;
    assert_eq!(apply("without.bu")?, ["updated"]);
    scratch.write(bundle, pem("CERTIFICATE", "replaced"))?;
    assert_eq!(apply("with.bu")?, ["replaced"]);
    Ok(())
}

#[test]
fn apply_shows_a_diff_converges_and_goes_back() -> Result<()> {
    let scratch = Scratch::new()?;
    scratch.write(
        "one.bu",
        butane(
            r#"
storage:
  files:
    - {path: /a, contents: {inline: "x\ny\n"}}
    - {path: /edited, contents: {inline: e}}
    - {path: /etc/group, append: [{inline: "g:x:5:\n"}]}
systemd: {units: [{name: u.service, contents: "[Service]\nExecStart=/u"}]}"#,
        ),
    )?;
    scratch.write(
        "two.bu",
        butane(r#"storage: {files: [{path: /a, contents: {inline: "x\nz\n"}}]}"#),
    )?;
    scratch.refuses("host apply --root root one.bu", "not a provisioned")?;
    assert!(
        scratch
            .run("host plan --root root one.bu")?
            .starts_with("create file /a\n    +x\n    +y\n")
    );
    scratch.write("root/var/lib/isopod-host/config.ign", r#"{"ignition":{"version":"3.6.0"}}"#)?;
    scratch.run("host apply --root root one.bu")?;
    assert!(scratch.read("root/run/isopod/units/u.service.json")?.contains("\"/u\""));
    assert_eq!(scratch.run("host apply --root root one.bu")?, "No changes.\n");
    scratch.write("root/edited", "by hand")?;
    assert_eq!(
        scratch.run("host apply --root root two.bu")?,
        "change file /a\n    -y\n    +z\nkeep file /edited\nkeep file /etc/group\n\
         delete file /etc/systemd/system/u.service\n"
    );
    assert!(!scratch.path("root/run/isopod/units/u.service.json").exists());
    assert_eq!(scratch.read("root/edited")?, "by hand");
    scratch.run("host apply --root root root/var/lib/isopod-host/previous.ign")?;
    assert_eq!(scratch.read("root/a")?, "x\ny\n");
    assert_eq!(scratch.read("root/etc/group")?.matches("g:x:5:").count(), 1);
    Ok(())
}

//! Installation, updates and the agent, on an image file with a directory for its ESP.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use isopod_init_config::{Request, Response};
use isopod_update::{Directory, Entry, KernelArguments, Slots, Source};

use crate::Scratch;

const HOST: &str = "--root root --disk disk";

pub(crate) fn release(scratch: &Scratch, version: u8) -> Result<Directory> {
    let files: [&[u8]; 3] = [&[version; 8192], &[version; 100], b"loader"];
    Ok(Directory::create(
        &scratch.path(&format!("v{version}")),
        &version.to_string(),
        "quiet",
        files,
    )?)
}

/// Returns a host that runs version 1.
pub(crate) fn installed() -> Result<Scratch> {
    let scratch = Scratch::new()?;
    // The host's addresses are those in a file, and not this machine's.
    scratch.write("bin/ip", "#!/bin/sh\ncat addresses\n")?;
    std::fs::set_permissions(scratch.path("bin/ip"), PermissionsExt::from_mode(0o755))?;
    scratch.write("addresses", "")?;
    release(&scratch, 1)?;
    std::fs::File::create(scratch.path("disk"))?.set_len(1 << 30)?;
    scratch.run("host install --from v1 disk")?;
    std::fs::create_dir(scratch.path("root/boot"))?;
    let mut mcopy = Command::new("mcopy");
    mcopy.args(["-s", "-i", "disk@@1M", "::*", "root/boot"]).current_dir(scratch.path(""));
    ensure!(mcopy.status().context("install mtools")?.success());
    assert_eq!(boot(&scratch)?, "1");
    Ok(scratch)
}

/// Creates `good.key`, and makes the host trust it.
fn trust_new_key(scratch: &Scratch) -> Result<()> {
    scratch.run("host keygen good")?;
    scratch.write("root/etc/isopod/update-keys/good.pub", scratch.read("good.pub")?)
}

/// Acts as systemd-boot: picks an entry and counts the attempt. Checks that the entry's kernel and
/// root are whole, and returns its version.
fn boot(scratch: &Scratch) -> Result<String> {
    let directory = scratch.path("root/boot/loader/entries");
    let mut entries = Vec::new();
    for file in std::fs::read_dir(&directory)? {
        let name = file?.file_name().display().to_string();
        entries.extend(
            Entry::parse(&name, &std::fs::read_to_string(directory.join(&name))?)
                .map(|it| (name, it)),
        );
    }

    let best = entries
        .into_iter()
        .max_by_key(|(_, entry)| (entry.tries_left != Some(0), entry.generation));
    let (name, entry) = best.context("nothing boots")?;
    if let Some(tries @ 1..) = entry.tries_left {
        let counted = format!("isopod-{}+{}-1.conf", entry.generation, tries - 1);
        std::fs::rename(directory.join(name), directory.join(counted))?;
    }

    check_slot(scratch, &entry)?;
    scratch.write("root/proc/cmdline", &entry.options)?;
    Ok(entry.version)
}

/// Checks that an entry's kernel and root hold the bytes that [`release`] gives its version.
fn check_slot(scratch: &Scratch, entry: &Entry) -> Result<()> {
    let version: u8 = entry.version.parse()?;
    let kernel = format!("root/boot/isopod/{:?}.efi", entry.slot).to_lowercase();
    assert_eq!(std::fs::read(scratch.path(&kernel))?, [version; 100]);

    // A root's PARTUUID is the first half of its root hash.
    let disk = std::fs::File::open(scratch.path("disk"))?;
    let table = isopod_block::partitions::Table::read(&disk)?.context("no table")?;
    let id = isopod_block::uuid::parse(&entry.root_hash().context("no hash")?[..32])
        .map(isopod_block::uuid::mixed);
    let root = table.parts.iter().find(|part| Some(part.id) == id).context("no root partition")?;
    let mut image = [0; 8192];
    std::os::unix::fs::FileExt::read_exact_at(&disk, &mut image, root.start * 512)?;
    assert_eq!(image, [version; 8192]);
    Ok(())
}

/// Runs a command against an init without units, until it asks for a reboot.
fn run_until_reboot(scratch: &Scratch, command: &str) -> Result<()> {
    let socket = scratch.path("root/run/isopod/init.sock");
    scratch.write("root/run/isopod/init.sock", "")?;
    std::fs::remove_file(&socket)?;
    let listener = UnixListener::bind(&socket)?;
    let init = std::thread::spawn(move || -> Result<()> {
        loop {
            let mut stream = listener.accept()?.0;
            let mut line = String::new();
            BufReader::new(&stream).read_line(&mut line)?;
            writeln!(stream, "{}", serde_json::to_string(&Response::Units(Vec::new()))?)?;
            if serde_json::from_str::<Request>(&line)? == Request::Reboot {
                return Ok(());
            }
        }
    });
    scratch.run(&format!("host {command} {HOST}"))?;
    init.join().expect("the init does not panic")?;
    Ok(std::fs::remove_file(socket)?)
}

#[test]
fn install_refuses_a_disk_with_data_or_too_little_room() -> Result<()> {
    let scratch = installed()?;
    scratch.refuses("host install --from v1 disk", "holds 6 partitions: use --wipe")?;
    scratch.run("host install --wipe --from v1 disk")?;
    scratch.write("small", "precious")?;
    scratch.refuses("host install --from v1 small", "holds data of an unknown kind")?;
    scratch.refuses("host install --wipe --from v1 small", "too small")?;
    assert_eq!(scratch.read("small")?, "precious");
    Ok(())
}

#[test]
fn signed_updates_are_confirmed_or_rolled_back() -> Result<()> {
    let scratch = installed()?;
    let (_registry, address) = scratch.registry()?;
    let image = format!("{address}/os");
    let update = format!("host update {HOST} {address}/os");
    scratch.run("host keygen good")?;
    scratch.run("host keygen other")?;
    scratch.refuses(&update, "no key is trusted")?;
    scratch.write("root/etc/isopod/update-keys/good.pub", scratch.read("good.pub")?)?;
    isopod_update::publish(&release(&scratch, 2)?, &image, None)?;
    scratch.refuses(&update, "is not signed")?;
    scratch.run(&format!("host publish --key other.key v2 {image}"))?;
    scratch.refuses(&update, "not signed by a trusted key")?;
    scratch.run(&format!("host publish --key good.key v2 {image}"))?;
    scratch.run(&update)?;
    assert_eq!(boot(&scratch)?, "2");

    // The agent confirms version 2, finds version 3, stages it and reboots.
    release(&scratch, 3)?;
    scratch.run(&format!("host publish --key good.key v3 {image}"))?;
    let configure = |timeout: &str| {
        let settings = format!("image: {image}\nhealthy_for: 0s\nhealth_timeout: {timeout}");
        scratch.write("root/etc/isopod/host.yaml", settings)
    };
    configure("100s")?;
    run_until_reboot(&scratch, "agent")?;
    assert_eq!(boot(&scratch)?, "3");

    // Only a release that fails its check waits for the timeout.
    configure("1s")?;
    std::fs::create_dir(scratch.path("root/etc/isopod/health.d"))?;
    std::os::unix::fs::symlink("/bin/false", scratch.path("root/etc/isopod/health.d/check"))?;
    run_until_reboot(&scratch, "agent")?;
    assert_eq!(boot(&scratch)?, "2");
    let status = scratch.run("host status --root root")?;
    let words = status.split_whitespace().skip(5).collect::<Vec<_>>().join(" ");
    assert_eq!(words, "B 2 good yes yes A 3 rejected no no");
    scratch.refuses(&update, "was rolled back")?;
    scratch.refuses("host rollback --root root", "known to be good")?;
    scratch.run(&format!("host publish --key good.key v1 {image}"))?;
    scratch.refuses(&update, "is not newer than 2")
}

#[test]
fn an_update_that_skips_a_minor_release_of_isopod_needs_force() -> Result<()> {
    let scratch = installed()?;
    let (_registry, address) = scratch.registry()?;
    trust_new_key(&scratch)?;
    let minor: u64 = env!("CARGO_PKG_VERSION_MINOR").parse()?;
    for (version, ahead) in [(2, 1), (3, 2)] {
        let isopod = format!("{}.{}.7", env!("CARGO_PKG_VERSION_MAJOR"), minor + ahead);
        release(&scratch, version)?.set_isopod_version(&isopod)?;
        scratch.run(&format!("host publish --key good.key v{version} {address}/os:{version}"))?;
    }

    let refusal = "may not open after a fallback";
    scratch.refuses(&format!("host update {HOST} {address}/os:3"), refusal)?;
    scratch.refuses(&format!("host cluster-step {HOST} stage {address}/os:3"), refusal)?;
    assert_eq!(boot(&scratch)?, "1");

    scratch.run(&format!("host update {HOST} {address}/os:2"))?;
    scratch.run(&format!("host update --force {HOST} {address}/os:3"))?;
    assert_eq!(boot(&scratch)?, "3");
    Ok(())
}

#[test]
fn a_refused_update_leaves_the_records_of_the_slots_alone() -> Result<()> {
    let scratch = installed()?;
    let (_registry, address) = scratch.registry()?;
    trust_new_key(&scratch)?;
    for version in [2, 3] {
        release(&scratch, version)?;
        scratch.run(&format!("host publish --key good.key v{version} {address}/os:{version}"))?;
    }
    scratch.run(&format!("host update {HOST} {address}/os:2"))?;

    scratch.write("empty", vec![0_u8; 1 << 20])?;
    scratch.refuses(&format!("host update --root root --disk empty {address}/os:3"), "empty")?;
    assert_eq!(scratch.read("root/var/lib/isopod-host/source-B")?, format!("{address}/os:2"));

    assert_eq!(boot(&scratch)?, "2");
    let baseline = scratch.read("root/var/lib/isopod-host/baseline.json")?;
    scratch.refuses(&format!("host update {HOST} {address}/os:3"), "still on trial")?;
    assert_eq!(scratch.read("root/var/lib/isopod-host/baseline.json")?, baseline);
    assert!(!scratch.path("root/var/lib/isopod-host/source-A").exists());
    Ok(())
}

#[test]
fn an_update_that_loses_an_address_falls_back() -> Result<()> {
    let scratch = installed()?;
    let (_registry, address) = scratch.registry()?;
    trust_new_key(&scratch)?;
    scratch.write("root/etc/isopod/host.yaml", "healthy_for: 0s\nhealth_timeout: 1s")?;
    release(&scratch, 2)?;
    scratch.run(&format!("host publish --key good.key v2 {address}/os"))?;

    scratch.write("addresses", "2: eth0 inet 10.0.0.2/24 scope global dynamic eth0\n")?;
    scratch.run(&format!("host update {HOST} {address}/os"))?;
    assert_eq!(boot(&scratch)?, "2");
    scratch.write(
        "addresses",
        "1: lo inet 127.0.0.1/8 scope host lo\n3: isopod0 inet 172.17.0.1/16 scope global\n",
    )?;
    run_until_reboot(&scratch, "agent")?;
    assert_eq!(boot(&scratch)?, "1");
    Ok(())
}

#[test]
fn publish_and_update_use_the_stored_login() -> Result<()> {
    let scratch = installed()?;
    // The password is "secret".
    scratch.write("users", "ops:$2b$04$THRUK8kbcu6IMpzeNva5keo2WezZTyYfaji4TIfix4jR5Nn8m8Wdy\n")?;
    let auth =
        format!("auth: {{htpasswd: {{realm: r, path: {}}}}}", scratch.path("users").display());
    let (_registry, address) = scratch.registry_with(&auth)?;
    trust_new_key(&scratch)?;
    release(&scratch, 2)?;
    let publish = format!("host publish --key good.key v2 {address}/os");
    let update = format!("host update {HOST} {address}/os");
    let log_in = |password: &str| {
        let login =
            serde_json::json!({"auths": {&address: {"username": "ops", "password": password}}});
        scratch.write("docker/config.json", login.to_string())
    };

    log_in("wrong")?;
    scratch.refuses(&publish, "")?;
    scratch.refuses(&update, "")?;
    log_in("secret")?;
    scratch.run(&publish)?;
    scratch.run(&update)?;
    assert_eq!(boot(&scratch)?, "2");
    Ok(())
}

#[test]
fn a_cluster_step_updates_retries_and_rolls_back() -> Result<()> {
    let scratch = installed()?;
    let (_registry, address) = scratch.registry()?;
    trust_new_key(&scratch)?;
    release(&scratch, 2)?;
    scratch.run(&format!("host publish --key good.key v2 {address}/os:2"))?;
    let apply = format!("cluster-step apply {address}/os:2");
    let status = || {
        let text = scratch.run(&format!("host cluster-step status {HOST}"))?;
        let json: serde_json::Value = serde_json::from_str(&text)?;
        let fields = ["version", "state", "image"].map(|key| json[key].as_str().unwrap_or("?"));
        anyhow::Ok(fields.join(" "))
    };
    // The second round tries the release that the first has rolled back.
    for _ in 0..2 {
        assert_eq!(status()?, "1 good ");
        run_until_reboot(&scratch, &apply)?;
        boot(&scratch)?;
        assert_eq!(status()?, format!("2 trial {address}/os:2"));
        // No init listens now, so a request to reboot would fail.
        scratch.run(&format!("host {apply} {HOST}"))?;
        run_until_reboot(&scratch, "cluster-step rollback")?;
        boot(&scratch)?;
    }
    scratch.refuses("host cluster-step apply", "apply IMAGE")
}

#[test]
fn a_cluster_step_stages_without_a_reboot_and_applies_without_the_registry() -> Result<()> {
    let scratch = installed()?;
    let (registry, address) = scratch.registry()?;
    trust_new_key(&scratch)?;
    release(&scratch, 2)?;
    for version in [1, 2] {
        scratch.run(&format!("host publish --key good.key v{version} {address}/os:{version}"))?;
    }
    let step = |words: &str| scratch.run(&format!("host cluster-step {words} {HOST}"));

    // No init listens, so a request to reboot would fail.
    assert_eq!(step(&format!("stage {address}/os:1"))?, "unchanged\n");
    assert!(step(&format!("stage {address}/os:typo")).is_err());
    assert_eq!(step(&format!("stage {address}/os:2"))?, "staged\n");
    assert!(step(&format!("stage {address}/os:typo")).is_err());
    step("unstage")?;
    assert!(!scratch.run("host status --root root")?.contains("rejected"));
    assert_eq!(boot(&scratch)?, "1");

    step(&format!("stage {address}/os:2"))?;
    drop(registry);
    run_until_reboot(&scratch, &format!("cluster-step apply {address}/os:2"))?;
    assert_eq!(boot(&scratch)?, "2");
    Ok(())
}

#[test]
fn updates_that_keep_failing_are_a_fault() -> Result<()> {
    let scratch = installed()?;
    scratch.write("root/etc/isopod/host.yaml", "image: 127.0.0.1:1/os\ninterval: 1s\n")?;
    let _agent =
        isopod_testkit::ProcessGuard::spawn(&mut scratch.command(&format!("host agent {HOST}")))?;

    let problem = || {
        let text = scratch.run("host status --root root -o json").ok()?;
        let slots: serde_json::Value = serde_json::from_str(&text).ok()?;
        slots[0]["problems"].as_array()?.iter().find(|it| it["key"] == "updates").cloned()
    };
    isopod_testkit::Limited::HANG.until("the report", || problem().is_some())?;

    let problem = problem().context("the report is gone")?;
    assert_eq!(problem["severity"], "fault");
    assert!(problem["message"].to_string().contains("no key is trusted"), "{problem}");
    Ok(())
}

#[test]
fn slots_take_a_share_of_the_smallest_disk() -> Result<()> {
    let scratch = Scratch::new()?;
    release(&scratch, 1)?;
    for (disks_gib, expected_mib) in
        [(&[1][..], 256), (&[10], 1024), (&[500], 2048), (&[40, 5], 512)]
    {
        let names = &["one", "other"][..disks_gib.len()];
        for (name, size_gib) in names.iter().zip(disks_gib) {
            std::fs::File::create(scratch.path(name))?.set_len(size_gib << 30)?;
        }
        scratch.run(&format!("host install --from v1 {}", names.join(" ")))?;

        for name in names {
            let disk = std::fs::File::open(scratch.path(name))?;
            let table = isopod_block::partitions::Table::read(&disk)?.context("no table")?;
            let slots_mib = [1, 3].map(|index| table.parts[index].sectors / 2048);
            assert_eq!(slots_mib, [expected_mib; 2], "{disks_gib:?}");
        }
    }
    Ok(())
}

#[test]
fn an_update_deletes_an_unreadable_entry() -> Result<()> {
    let scratch = installed()?;
    let damaged = "root/boot/loader/entries/isopod-7+3.conf";
    scratch.write(damaged, [0xff_u8])?;

    let mut slots = Slots::lock(&scratch.path("root/boot"), &scratch.read("root/proc/cmdline")?)?;
    slots.stage(&scratch.path("disk"), &release(&scratch, 2)?, &KernelArguments::default())?;
    assert!(!scratch.path(damaged).exists());
    assert_eq!(boot(&scratch)?, "2");
    Ok(())
}

#[test]
fn an_interrupted_or_unconfirmed_update_leaves_the_old_release() -> Result<()> {
    let scratch = installed()?;
    let slots = || {
        Ok::<_, anyhow::Error>(Slots::lock(
            &scratch.path("root/boot"),
            &scratch.read("root/proc/cmdline")?,
        )?)
    };
    let stage = |source: &dyn Source| {
        Ok::<_, anyhow::Error>(slots()?.stage(
            &scratch.path("disk"),
            source,
            &KernelArguments::default(),
        )?)
    };
    for file in ["root.img", "verity.img", "kernel.efi"] {
        stage(&release(&scratch, 2)?)?;
        let source = release(&scratch, 3)?;
        scratch.write(&format!("v3/{file}"), "cut short")?;
        assert!(stage(&source).is_err());
        assert_eq!(boot(&scratch)?, "1", "{file}");
    }
    stage(&release(&scratch, 2)?)?;
    let versions = (0..4).map(|_| boot(&scratch)).collect::<Result<Vec<_>>>()?;
    assert_eq!(versions, ["2", "2", "2", "1"]);
    stage(&release(&scratch, 3)?)?;
    assert_eq!(boot(&scratch)?, "3");
    slots()?.confirm()?;
    scratch.run("host rollback --root root")?;
    assert_eq!(boot(&scratch)?, "1");
    Ok(())
}

#[test]
fn a_release_of_an_unknown_architecture_is_not_installed() -> Result<()> {
    let scratch = Scratch::new()?;
    release(&scratch, 1)?;
    let description = scratch.read("v1/release.json")?.replace(std::env::consts::ARCH, "riscv64");
    scratch.write("v1/release.json", description)?;
    std::fs::File::create(scratch.path("disk"))?.set_len(1 << 30)?;

    scratch.refuses("host install --from v1 disk", "expected x86_64 or aarch64")
}

//! Ignition's own command line, which runs one stage at a time.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Dialect, Parsed, Program, Request, Syntax, boolean, text};
use isopod_daemon::log::LevelFilter;
use isopod_ignition::{self as stages, Cloud, Existing, Fetcher, METADATA_URL, Root};
use isopod_ignition_config::Document;

use crate::host::root_directory;
use crate::{Action, USAGE_CODE, finish, platform, words};

const CONFIG_CACHE: &str = "/run/ignition.json";
const NEEDNET: &str = "/run/ignition/neednet";

static IGNITION: Action = Action {
    names: &["ignition"],
    usage: "-platform PLATFORM -stage STAGE -root DIR",
    summary: "Run one stage of Ignition",
    details: "The stages are fetch-offline, fetch, kargs, disks, mount, files and umount. The platform\nfile reads $IGNITION_CONFIG_FILE, or config.ign in the working directory.",
    flags: &[&[
        text("platform", ' ', "Source: file, aws, azure, gcp, hetzner or openstack"),
        text("metadata-url", ' ', "Address of the cloud's metadata service").default(METADATA_URL),
        text("stage", ' ', "Stage to run"),
        text("root", ' ', "Root directory to provision").default("/"),
        text("config-cache", ' ', "File that holds the fetched configuration")
            .default(CONFIG_CACHE),
        text("neednet", ' ', "Flag file that fetch-offline creates").default(NEEDNET),
        text("state-file", ' ', "Ignored"),
        boolean("log-to-stdout", ' ', "Ignored: messages go to standard error"),
    ]],
    run: |(), flags| run_stage(&flags),
    ..Action::DEFAULT
};

/// Runs `isopod ignition`.
pub fn ignition_main(arguments: Vec<OsString>) -> i32 {
    let program = Program {
        commands: vec![IGNITION.spec()],
        syntax: Syntax::new(Dialect::GoFlag),
        usage_code: USAGE_CODE,
        ..Program::new("isopod", "Run one stage of Ignition")
    };
    match program.select(&[vec!["ignition".into()], words(arguments)].concat()) {
        Ok(Request::Command { flags, .. }) => {
            finish(LevelFilter::INFO, || (IGNITION.run)((), flags))
        }
        Ok(Request::Part { .. }) => unreachable!("the program has no parts"),
        Err(reply) => reply.print(),
    }
}

fn run_stage(flags: &Parsed) -> Result<()> {
    let id = flags.text("platform");
    let cloud = Cloud::from_id(&id);
    ensure!(id == "file" || cloud.is_some(), "the platforms are file, {}", Cloud::IDS);
    let stage = flags.text("stage");
    let root = Root::new(root_directory(flags));
    let cache = PathBuf::from(flags.get("config-cache").unwrap_or(CONFIG_CACHE));
    if stage == "fetch-offline" {
        // Asking for the network is always safe, and leaves the work to the fetch stage.
        return Ok(Root::new("/").write(
            &std::path::absolute(flags.get("neednet").unwrap_or(NEEDNET))?.to_string_lossy(),
            b"",
            0o644,
        )?);
    }
    if stage == "fetch" {
        let json = fetch(flags, cloud)?.json().to_string();
        return Ok(isopod_base::files::replace(&cache, json.as_bytes(), 0o600)?);
    }
    let config = platform::read(&cache)?.context("run -stage fetch first")?.upgraded().config();
    if let Some(entry) = stages::check_support(&config).entries.first() {
        bail!("{}", entry.message);
    }
    let filesystems = &config.storage.filesystems;
    match stage.as_str() {
        "kargs" => ensure!(
            config.kernel_arguments == Default::default(),
            "only `isopod host` sets kernel arguments"
        ),
        "disks" => {
            stages::partition_disks(&config.storage.disks)?;
            stages::create_filesystems(filesystems)?;
        }
        "mount" => stages::mount_filesystems(filesystems, &root)?,
        "files" => {
            stages::write_files(&config, &root, &Fetcher::new(&config.ignition)?, Existing::Refuse)?
        }
        "umount" => stages::unmount_filesystems(filesystems, &root)?,
        _ => bail!("unknown -stage {stage:?}"),
    }
    Ok(())
}

/// Returns the system's base configurations with the user's merged in.
fn fetch(flags: &Parsed, cloud: Option<Cloud>) -> Result<Document> {
    let variable =
        |name, default: &str| std::env::var_os(name).map_or(default.into(), PathBuf::from);
    let system = variable("IGNITION_SYSTEM_CONFIG_DIR", "/usr/lib/ignition");
    let mut merged = Document::default();
    for directory in ["base.d".into(), format!("base.platform.d/{}", flags.text("platform"))] {
        let entries = std::fs::read_dir(system.join(directory)).into_iter().flatten().flatten();
        let mut files: Vec<_> = entries.map(|entry| entry.path()).collect();
        files.sort();
        for file in files {
            merged = merged.merge(&platform::read(&file)?.unwrap_or_default());
        }
    }

    let preset = system.join("user.ign");
    let document = if preset.exists() {
        platform::read(&preset)?
    } else if let Some(cloud) = cloud {
        let url = flags.get("metadata-url").unwrap_or(METADATA_URL);
        platform::from_cloud(cloud, url)?
    } else {
        let file = variable("IGNITION_CONFIG_FILE", "config.ign");
        ensure!(file.exists(), "{} does not exist", file.display());
        platform::read(&file)?
    };
    Ok(merged.merge(&stages::render(&document.unwrap_or_default())?))
}

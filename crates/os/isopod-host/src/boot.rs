//! `boot`: the unit that mounts the host's state, provisions a first boot, and generates units.

use anyhow::{Context, Result, bail, ensure};
use isopod_base::files::ignore_missing;
use isopod_ignition::{self as stages, Existing, Fetcher};
use isopod_ignition_config::{Config, Document};
use isopod_init_config::Request;
use isopod_init_config::network::CLOCK_HANDED_OVER;
use isopod_systemd::FIRST_BOOT_FLAG;
use isopod_update::INSTALLED_CONFIG;

use crate::access::{self, ACCESS_COPY};
use crate::host::{APPLIED_CONFIG, DISK_FLAGS, ESP, Host, ROOT_FLAGS, kernel_arguments};
use crate::{
    Action, core_account, data, engine_storage, mirror, network, platform, rescue, sudo, trust,
    volumes, watchdog, zram,
};

/// Exists from a first boot's provisioning until its units are generated, across a reboot for
/// kernel arguments.
const UNITS_PENDING: &str = "/var/lib/isopod-host/first-boot";

pub(crate) static BOOT: Action = Action {
    names: &["boot"],
    summary: "Mount the data partition and provision the host (init runs this)",
    flags: &[ROOT_FLAGS, DISK_FLAGS],
    run: |(), flags| boot(&Host::with_disk(&flags)),
    ..Action::DEFAULT
};

/// The state of the data partition, once it is mounted.
#[derive(PartialEq)]
enum Data {
    New,
    Provisioned,
}

fn boot(host: &Host) -> Result<()> {
    ensure!(!rescue::is_active(host)?, "run isopod host repair, and reboot");
    let esp = crate::esp::open(host);
    if esp.is_ok() && mirror::has_booted_stale_release(host)? {
        tracing::warn!("the boot disk had missed an update: rebooting");
        return Ok(host.init()?.send(&Request::Reboot).map(drop)?);
    }
    let data = or_rescue(host, open_data(host))?;

    if data == Data::New {
        // Only the ESP can tell a first boot from a host that has lost its files.
        or_rescue(host, esp)?;
        if provision_or_rescue(host)? {
            tracing::info!("rebooting with the new kernel arguments");
            return Ok(host.init()?.send(&Request::Reboot).map(drop)?);
        }
    } else if let Err(error) = esp {
        tracing::warn!("{error:#}");
    }
    or_rescue(host, configure(host))?;
    Ok(host.init()?.send(&Request::Reload).map(drop)?)
}

/// Passes an outcome on. After a failure it starts only what lets the operator in.
fn or_rescue<T>(host: &Host, outcome: Result<T>) -> Result<T> {
    if let Err(cause) = &outcome
        && let Err(error) = rescue::start_without_data(host, cause)
    {
        tracing::warn!("cannot start the rescue units: {error:#}");
    }
    outcome.context("the data partition is unusable; log in, and run isopod host repair")
}

fn open_data(host: &Host) -> Result<Data> {
    data::mount_data(host)?;

    // Lost or unreadable files must not pass for a first boot, which formats disks and may open a
    // root shell.
    let is_provisioned = host.path(APPLIED_CONFIG)?.try_exists().context(APPLIED_CONFIG)?;
    ensure!(
        is_provisioned || !access::exists(host)?,
        "{APPLIED_CONFIG} is gone: look for the files in the partition's lost+found, \
         or remove {ACCESS_COPY} to provision the host again"
    );

    if host.root.read("/etc/machine-id")?.trim().is_empty() {
        let id = format!("{}\n", &isopod_base::id::full()[..32]);
        host.root.write("/etc/machine-id", id.as_bytes(), 0o444)?;
    }
    Ok(if is_provisioned { Data::Provisioned } else { Data::New })
}

/// Applies the files in `/etc`, and generates the units.
fn configure(host: &Host) -> Result<()> {
    if std::fs::remove_file(host.path(UNITS_PENDING)?).is_ok() {
        host.root.write(FIRST_BOOT_FLAG, b"", 0o644)?;
    }
    // The key is created here, so that the copy on the ESP has it from the start.
    let host_key = isopod_sshd::ensure_host_key(&host.path("/")?);
    let logins = access::collect(host)?;
    let is_provisioned = host.path(APPLIED_CONFIG)?.exists();

    // None of these may keep the units, and with them the SSH server, from starting.
    for outcome in [
        host_key.context("cannot create the SSH host key"),
        if is_provisioned { access::store(host, &logins) } else { Ok(()) },
        host.set_hostname(),
        host.configure_kernel(),
        watchdog::configure(host),
        trust::refresh(&host.root),
        network::apply(host),
        volumes::open(host),
        zram::start(host),
        host.root.write(CLOCK_HANDED_OVER, b"", 0o644).map_err(Into::into),
    ] {
        if let Err(error) = outcome {
            tracing::warn!("{error:#}");
        }
    }
    host.generate_units().map(drop)
}

/// Provisions the host, and returns whether the kernel arguments need a reboot. After a failure it
/// starts only what lets the operator in.
fn provision_or_rescue(host: &Host) -> Result<bool> {
    // As much of the configuration as could be read before a failure.
    let mut config = Config::default();
    let mut attempt = || {
        let Some(document) = platform::find_config(host)? else {
            tracing::warn!("no Ignition configuration was found; the next boot looks again");
            return Ok(false);
        };
        config = document.config();
        sudo::grant_to_core(&host.root)?;
        let document = stages::render(&document)?;
        config = document.config();
        core_account::make_room(&config.passwd, &host.root)?;
        provision(host, &document)
    };

    let outcome = attempt();
    if outcome.is_err()
        && let Err(error) = rescue::start(host, &config)
    {
        tracing::warn!("cannot start the rescue units: {error:#}");
    }
    outcome.context("provisioning failed; the next boot tries again")
}

/// Runs Ignition's stages, each of which can be repeated after a failure or a power cut.
fn provision(host: &Host, document: &Document) -> Result<bool> {
    let config = document.config();
    if let Some(entry) = volumes::check_support(document).entries.first() {
        bail!("{}: {}", entry.path, entry.message);
    }
    mirror::check_requirement(host, &config)?;

    let filesystems = &config.storage.filesystems;
    let fetcher = Fetcher::new(&config.ignition)?;
    stages::partition_disks(&config.storage.disks)?;
    volumes::create(host, &document.volumes(), &fetcher)?;
    stages::create_filesystems(filesystems)?;
    stages::mount_filesystems(filesystems, &host.root)?;
    let written = stages::write_files(&config, &host.root, &fetcher, Existing::Converge);
    written.and(stages::unmount_filesystems(filesystems, &host.root))?;
    engine_storage::provision(&config, &host.root)?;

    let arguments = kernel_arguments(&config);
    host.slots()?.change_arguments(&arguments)?;
    host.root.write(UNITS_PENDING, b"", 0o644)?;
    host.record(APPLIED_CONFIG, document)?;

    // The file may hold secrets. It exists only if `install --ignition` has written it.
    if let Err(error) =
        ignore_missing(std::fs::remove_file(host.path(&format!("{ESP}/{INSTALLED_CONFIG}"))?))
    {
        tracing::warn!("cannot remove {INSTALLED_CONFIG} from the ESP: {error}");
    }
    mirror::synchronize(host);

    let cmdline = host.cmdline()?;
    Ok(!arguments.apply(&cmdline).split_whitespace().eq(cmdline.split_whitespace()))
}

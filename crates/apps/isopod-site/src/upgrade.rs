//! Installs a staged release on this machine, or takes the last one back. The staged program runs
//! this, so the installed one may be of any age.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_base::version::{self, Version};
use isopod_base::{Digest, files};
use isopod_client::ServiceManager;
use isopod_client::install::STAGE_PREFIX;
use isopod_status::monitor::{Findings, Problem};
use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::{STATE_DIRECTORY, block_on, document, engine, note, store};

const PROGRAM: &str = "/usr/bin/isopod";
const ENGINE_PID: &str = "/run/isopod/engine.pid";
/// The folders of a release, with the place and the mode of their files.
const FOLDERS: [(&str, &str, u32); 2] =
    [("units", "/usr/lib/systemd/system", 0o644), ("bin", "/usr/bin", 0o755)];
/// The file beside the saved release that holds the checksum of the program that replaced it.
const SUCCESSOR: &str = "successor";
const HEALTH_TIMEOUT: Duration = Duration::from_secs(90);
/// A problem's key is `PART/FAULT`. The fault is empty if the part has failed as a whole.
const ENGINE_DOWN_KEY: &str = "engine/";
const DISK_KEY_PREFIX: &str = "disk/";

/// A request to change the installed release.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Upgrade {
    /// Whether to return to the release before the last upgrade.
    pub is_rollback: bool,
    /// Whether only to say what would change.
    pub is_dry_run: bool,
    /// Whether an older version may replace a newer one.
    pub allows_downgrade: bool,
    /// Whether the cluster's upgrade, begun on another server, has replaced this machine's program.
    pub is_follower: bool,
    /// The limit for each machine's start and health check, in place of the default.
    #[serde(default)]
    pub timeout: Option<Duration>,
}

/// A file of a release.
struct Item {
    /// Its path inside the release.
    name: PathBuf,
    installed: PathBuf,
    mode: u32,
}

/// Carries out the request, and returns the names of the cluster's other machines.
pub(crate) fn run(request: Upgrade) -> Result<Vec<String>> {
    // Every user must be able to run the programs, whatever the login's own mask.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let result = change_release(request);
    // A stage that cannot be removed only takes space until the next upgrade.
    fs::remove_dir_all(stage()?).ok();
    result
}

fn change_release(request: Upgrade) -> Result<Vec<String>> {
    ensure!(
        ServiceManager::detect() != Some(ServiceManager::HostOs),
        "the container host OS is upgraded as a whole: see `isopod cluster upgrade --os-image` and `isopod host update`"
    );
    // A program that cannot be examined is refused too, before anything changes.
    ensure!(
        Path::new(PROGRAM).is_file(),
        "isopod is not installed as {PROGRAM}; upgrade it as you have installed it"
    );
    let _lock = store::lock("upgrade")?;

    let cluster = Cluster::of_this_machine()?;
    let is_member = cluster.is_some() || isopod_status::monitor::runs_node();
    let mut others = Vec::new();
    match cluster {
        _ if request.is_follower => {
            ensure!(is_member, "this machine is in no cluster; upgrade it with --host")
        }
        Some(cluster) => {
            others = [cluster.other_servers()?, cluster.agents()?].concat();
            upgrade_cluster(request)?;
        }
        None if is_member => bail!(
            "this machine is a node of a cluster; name a server that has the default data directory"
        ),
        None => return change_single_server(request).map(|()| Vec::new()),
    }

    if !request.is_dry_run {
        change_companions(request)?;
    }
    Ok(others)
}

/// Runs `isopod cluster upgrade`, which replaces the program on all machines, one at a time.
fn upgrade_cluster(request: Upgrade) -> Result<()> {
    let kubeconfig = isopod_kube_client::default_data_directory().join("kubeconfig");
    let mut command = Command::new(stage()?.join("bin/isopod"));
    command.args(["cluster", "upgrade", "--kubeconfig"]).arg(kubeconfig);
    execute(command.args(cluster_flags(request)))
}

/// Returns the flags that give `isopod cluster upgrade` the request.
fn cluster_flags(request: Upgrade) -> Vec<String> {
    let mut flags = Vec::new();
    for (is_set, flag) in [
        (request.is_rollback, "--rollback"),
        (request.is_dry_run, "--dry-run"),
        (request.allows_downgrade, "--allow-downgrade"),
    ] {
        if is_set {
            flags.push(flag.to_owned());
        }
    }
    flags.extend(request.timeout.map(|timeout| format!("--timeout={}ms", timeout.as_millis())));
    flags
}

/// Replaces all files but the program. The units apply from each service's next start.
fn change_companions(request: Upgrade) -> Result<()> {
    let is_companion = |item: &Item| item.installed != Path::new(PROGRAM);
    if !request.is_rollback {
        save_installed(is_companion)?;
        install(&stage()?, is_companion)?;
    } else if previous().try_exists()? {
        install(&previous(), is_companion)?;
        fs::remove_dir_all(previous())?;
    }

    if ServiceManager::detect().is_some() {
        execute(Command::new("systemctl").arg("daemon-reload"))?;
    }
    Ok(())
}

fn change_single_server(request: Upgrade) -> Result<()> {
    if request.is_rollback {
        ensure!(previous().join("bin/isopod").try_exists()?, "there is no upgrade to take back");
        note("Plan: return to the release before the last upgrade");
        return if request.is_dry_run { Ok(()) } else { roll_back() };
    }

    let running = installed_version()?;
    let staged = version::current();
    ensure!(
        request.allows_downgrade || Version::parse(staged) >= Version::parse(&running),
        "the server runs {running}, which is newer than this {staged}; pass --allow-downgrade to install it"
    );
    note(format!("Plan: {running} -> {staged}"));
    if request.is_dry_run {
        return Ok(());
    }

    // Unless the engine is known to run the installed program, the upgrade is repeated.
    if check_engine().is_ok() && is_installed(&stage()?)? {
        note("The server has this release already");
        return Ok(());
    }

    let known = Findings::of_machine()?.problems();
    save_installed(|_| true)?;
    let timeout = request.timeout.unwrap_or(HEALTH_TIMEOUT);
    let result = activate(&stage()?).and_then(|()| await_health(&known, timeout));
    if let Err(error) = &result {
        note(format!("Taking the upgrade back: {error:#}"));
        roll_back().context("the upgrade has failed, and so has the way back")?;
    }
    result.context("the upgrade has failed, and was taken back")
}

/// Activates the saved release, or the staged one again if the saved one does not start.
fn roll_back() -> Result<()> {
    // The old engine may refuse data that the new one has written.
    if let Err(error) = activate(&previous()) {
        activate(&stage()?)
            .with_context(|| format!("neither release starts; the previous one: {error:#}"))?;
        return Err(error.context(format!(
            "the previous release does not start, so {} runs",
            version::current()
        )));
    }
    note(format!("The engine runs {}", installed_version()?));
    Ok(fs::remove_dir_all(previous())?)
}

/// Installs a release, and restarts the engine on it. Containers keep running.
fn activate(release: &Path) -> Result<()> {
    install(release, |_| true)?;
    if ServiceManager::detect().is_some() {
        execute(Command::new("sh").arg(stage()?.join("postinst")).args(["configure", "upgrade"]))?;
    }
    // `postinst` restarts only a service, and not an engine that was started on first use. If an
    // error here skips the shutdown, the final check still fails.
    let is_engine_up = block_on(engine(false).version()).is_ok();
    if is_engine_up && check_engine().is_err() {
        execute(Command::new(PROGRAM).args(["system", "shutdown"]))?;
    }
    // The installed program must start the engine, and not this staged one.
    execute(
        Command::new(PROGRAM).args(["info", "--format=Running containers: {{.ContainersRunning}}"]),
    )?;

    check_engine()
}

/// Fails unless the engine runs the installed program.
fn check_engine() -> Result<()> {
    // The link of a process whose file has been replaced ends in " (deleted)".
    let pid = files::read_text(Path::new(ENGINE_PID))?.unwrap_or_default();
    let program =
        fs::read_link(format!("/proc/{}/exe", pid.trim())).context("cannot find the engine")?;
    ensure!(program == Path::new(PROGRAM), "the engine still runs {}", program.display());
    Ok(())
}

/// Waits until the machine has no problem that it did not have before.
fn await_health(known: &[Problem], timeout: Duration) -> Result<()> {
    // An engine that was down has hidden the other problems, so none can be called new.
    if known.iter().any(|problem| problem.key == ENGINE_DOWN_KEY) {
        return Ok(());
    }

    let began = Instant::now();
    loop {
        let mut problems = Findings::of_machine()?.problems();
        // The two copies of a release may push a disk past its warning threshold.
        problems.retain(|problem| !problem.key.starts_with(DISK_KEY_PREFIX));
        problems.retain(|problem| known.iter().all(|it| it.key != problem.key));
        let Some(problem) = problems.first() else { return Ok(()) };
        ensure!(began.elapsed() < timeout, "{}", problem.line);
        std::thread::sleep(Duration::from_secs(2));
    }
}

/// Returns the version of the installed program, which is the third word of its `--version`.
/// The engine is not asked, since an upgrade may be the cure for an engine that does not start.
fn installed_version() -> Result<String> {
    let output = Command::new(PROGRAM).arg("--version").output()?;
    let line = String::from_utf8_lossy(&output.stdout);
    let version = line.trim().split([' ', ',']).nth(2);
    Ok(version.with_context(|| format!("{PROGRAM} prints no version"))?.to_owned())
}

/// Returns the directory of the staged release, whose `bin/isopod` this program is.
fn stage() -> Result<PathBuf> {
    let program = std::env::current_exe()?;
    let release =
        program.ancestors().nth(2).filter(|it| it.to_string_lossy().starts_with(STAGE_PREFIX));
    Ok(release.context("only a staged program installs itself")?.to_owned())
}

/// Returns the directory of the release that the last upgrade has replaced.
fn previous() -> PathBuf {
    Path::new(STATE_DIRECTORY).join("previous")
}

/// Saves the files that the staged release replaces. A repeated upgrade keeps those of its first
/// run, since some installed files are new by then.
fn save_installed(is_wanted: fn(&Item) -> bool) -> Result<()> {
    let stage = &stage()?;
    let successor = Digest::sha256(&fs::read(stage.join("bin/isopod"))?).to_string();
    if files::read_text(&previous().join(SUCCESSOR))?.as_ref() == Some(&successor) {
        return Ok(());
    }

    if previous().try_exists()? {
        fs::remove_dir_all(previous())?;
    }
    for (folder, ..) in FOLDERS {
        fs::create_dir_all(previous().join(folder))?;
    }
    for item in items(stage)?.into_iter().filter(is_wanted) {
        if item.installed.try_exists()? {
            copy(&item.installed, &previous().join(&item.name), item.mode)?;
        }
    }
    document::write_text(&previous().join(SUCCESSOR), &successor)
}

fn install(release: &Path, is_wanted: fn(&Item) -> bool) -> Result<()> {
    for item in items(release)?.into_iter().filter(is_wanted) {
        if let Some(parent) = item.installed.parent() {
            fs::create_dir_all(parent)?;
        }
        copy(&release.join(item.name), &item.installed, item.mode)?;
    }
    Ok(())
}

fn is_installed(release: &Path) -> Result<bool> {
    for item in items(release)? {
        if !item.installed.try_exists()?
            || fs::read(item.installed)? != fs::read(release.join(item.name))?
        {
            return Ok(false);
        }
    }
    Ok(true)
}

fn items(release: &Path) -> Result<Vec<Item>> {
    let mut items = Vec::new();
    for (folder, place, mode) in FOLDERS {
        for entry in release.join(folder).read_dir()? {
            let file = entry?.file_name();
            items.push(Item {
                name: Path::new(folder).join(&file),
                installed: Path::new(place).join(file),
                mode,
            });
        }
    }
    Ok(items)
}

fn copy(from: &Path, to: &Path, mode: u32) -> Result<()> {
    let bytes = fs::read(from).with_context(|| format!("cannot read {}", from.display()))?;
    Ok(files::replace(to, &bytes, mode)?)
}

/// Runs a step. Its output is relayed, so that the step goes on when the client's connection breaks.
fn execute(command: &mut Command) -> Result<()> {
    let (output, writer) = std::io::pipe()?;
    command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
    let mut child = command.spawn().with_context(|| format!("cannot run {command:?}"))?;
    // The command holds its ends of the pipe until they are replaced.
    command.stdout(Stdio::null()).stderr(Stdio::null());

    // A line that is not UTF-8 must not close the pipe, since SIGPIPE would end the step halfway.
    // A read error only ends the relay: the exit status says whether the step has succeeded.
    for line in BufReader::new(output).split(b'\n').map_while(Result::ok) {
        note(String::from_utf8_lossy(&line).trim_end_matches('\r'));
    }
    let status = child.wait()?;
    ensure!(status.success(), "{command:?} has ended with {status}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_gets_the_timeout() {
        let request = Upgrade {
            is_rollback: true,
            is_dry_run: false,
            allows_downgrade: false,
            is_follower: false,
            timeout: Some(Duration::from_secs(300)),
        };
        assert_eq!(cluster_flags(request), ["--rollback", "--timeout=300000ms"]);
    }

    #[test]
    fn a_step_outlives_output_that_is_no_text() -> Result<()> {
        // The pause lets a reader that gives up close the pipe.
        execute(Command::new("sh").args(["-c", r"printf 'caf\351\n'; sleep 0.3; echo"]))
    }
}

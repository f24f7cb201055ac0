//! `mdev`: makes and removes the nodes of devices.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, program};
use rustix::fs::{AtFlags, CWD, FileType, Mode, chmodat, chownat, makedev, mknodat};
use rustix::io::Errno;
use rustix::process::{Gid, Uid};

use crate::mdev_rules::{self, Device, Naming, Rule, When};
use crate::uevents::{self, Event};

/// The `mdev` applet, which manages the nodes in `/dev`.
pub(crate) const MDEV: Applet = Applet::new(
    "mdev",
    mdev,
    "[-vS] {-s | -d [-f]}\n\n\
     Create device nodes in /dev according to /etc/mdev.conf\n\n\
     \t-s\tScan /sys for existing devices\n\
     \t-d\tScan, then run as a daemon that handles uevents\n\
     \t-f\tRun in the foreground\n\
     \t-v\tVerbose\n\n\
     Without options, act as the kernel's hotplug helper.\n\
     Format of /etc/mdev.conf:\n\
     [-][VARIABLE=regex;]...{NAME | @MAJOR,MINOR[-MINOR] | $VARIABLE=regex} USER:GROUP MODE\n\
     \t[>PATH | =PATH | !] [@ | $ | *COMMAND]",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("sdfvS", "");

const CONFIG: &str = "/etc/mdev.conf";
/// Holds the number of the event whose turn it is, where helpers run side by side.
const TURN: &str = "/dev/mdev.seq";
/// Longer than this no helper waits for its turn.
const PATIENCE: Duration = Duration::from_secs(2);

struct Maker {
    rules: Vec<Rule>,
    verbose: bool,
    /// The device of the root file system, to which `/dev/root` leads.
    root: u64,
}

fn mdev(cx: &mut Context<'_>) -> Result<Status> {
    let mut scan = false;
    let mut daemon = false;
    let mut foreground = false;
    let mut verbose = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            's' => scan = true,
            'd' => daemon = true,
            'f' => foreground = true,
            'v' => verbose = true,
            // Accepted for compatibility; no effect.
            'S' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    rustix::process::chdir("/dev").map_err(|errno| Error::path("/dev", errno))?;
    // Modes are what the rules say.
    rustix::process::umask(Mode::empty());
    let maker = Maker::new(cx, verbose)?;
    if daemon {
        // Listen first: what comes during the scan is then seen twice, and not missed.
        let socket = uevents::listen()?;
        maker.scan(cx)?;
        if !foreground && go_to_background()? {
            return Ok(Status::SUCCESS);
        }
        loop {
            let event = uevents::next(&socket)?;
            maker.handle(cx, &event)?;
        }
    }
    if scan {
        maker.scan(cx)?;
        return Ok(cx.status());
    }
    let event = cx.variables.all();
    if value(&event, "ACTION").is_none() || value(&event, "DEVPATH").is_none() {
        return Err(Error::usage(""));
    }
    let turn =
        value(&event, "SEQNUM").and_then(|number| number.parse().ok()).and_then(wait_for_turn);
    maker.handle(cx, &event)?;
    if let Some(turn) = turn {
        // If this fails, the next event only waits for its timeout.
        std::fs::write(TURN, format!("{}\n", turn + 1)).ok();
    }
    Ok(cx.status())
}

/// True in the process that is to end.
fn go_to_background() -> Result<bool> {
    use isopod_sys::spawn::{Fork, fork};
    match fork().map_err(|error| Error::doing("can't create", "a process", error))? {
        Fork::Parent(_) => Ok(true),
        Fork::Child(guard) => {
            // The copy goes on as the daemon, and ends as this function's caller does.
            std::mem::forget(guard);
            rustix::process::setsid().ok();
            if let Ok(null) = std::fs::File::options().read(true).write(true).open("/dev/null") {
                // A stream that cannot be redirected stays as it is.
                rustix::stdio::dup2_stdin(&null).ok();
                rustix::stdio::dup2_stdout(&null).ok();
                rustix::stdio::dup2_stderr(&null).ok();
            }
            Ok(false)
        }
    }
}

/// Waits until the file names this event, if there is such a file; an empty one is given it.
fn wait_for_turn(own: u64) -> Option<u64> {
    let started = Instant::now();
    loop {
        let text = std::fs::read_to_string(TURN).ok()?;
        let turn = text.trim().parse::<u64>().ok();
        if turn.is_none_or(|turn| turn >= own) || started.elapsed() > PATIENCE {
            return Some(own);
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn value(event: &Event, name: &str) -> Option<String> {
    let found = event.iter().find(|(key, _)| key == name);
    found.map(|(_, value)| value.to_string_lossy().into_owned())
}

impl Maker {
    fn new(cx: &mut Context<'_>, verbose: bool) -> Result<Self> {
        let text = match std::fs::read(CONFIG) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(Error::path(CONFIG, error)),
        };
        let (mut rules, wrong) = mdev_rules::parse(&text);
        for why in wrong {
            cx.warn(&Error::message(format!("{CONFIG}: {why}")));
        }
        rules.extend(Rule::fallback());
        let root = rustix::fs::stat("/").map_or(0, |status| status.st_dev);
        Ok(Self { rules, verbose, root })
    }

    /// All devices that have numbers.
    fn scan(&self, cx: &mut Context<'_>) -> Result<()> {
        for kind in ["block", "char"] {
            let directory = format!("/sys/dev/{kind}");
            let entries =
                std::fs::read_dir(&directory).map_err(|error| Error::path(&directory, error))?;
            let mut paths: Vec<PathBuf> = entries
                .filter_map(|entry| std::fs::canonicalize(entry.ok()?.path()).ok())
                .collect();
            isobox_applet::order::sort(&mut paths);
            for path in paths {
                let below = path.strip_prefix("/sys").unwrap_or(&path);
                let mut event: Event = vec![
                    ("ACTION".into(), "add".into()),
                    ("DEVPATH".into(), Path::new("/").join(below).into_os_string()),
                ];
                event.extend(facts(&path));
                self.handle(cx, &event)?;
            }
        }
        Ok(())
    }

    fn handle(&self, cx: &mut Context<'_>, event: &Event) -> Result<()> {
        let is_added = match value(event, "ACTION").as_deref() {
            Some("add") => true,
            Some("remove") => false,
            // What changes keeps its node.
            _ => return Ok(()),
        };
        let Some(path) = value(event, "DEVPATH") else { return Ok(()) };
        let sysfs = format!("/sys{path}");
        if is_added && let Some(firmware) = value(event, "FIRMWARE") {
            load_firmware(&sysfs, &firmware);
            return Ok(());
        }
        // A helper's environment may lack what is in sysfs as long as the device is there.
        let known = if is_added { facts(Path::new(&sysfs)) } else { Vec::new() };
        let variable = |name: &str| value(event, name).or_else(|| value(&known, name));
        let number = |name: &str| variable(name).and_then(|text| text.parse::<u32>().ok());
        let name = variable("DEVNAME");
        let name = name.as_deref().or_else(|| path.rsplit('/').next()).unwrap_or_default();
        let name = name.strip_prefix("/dev/").unwrap_or(name);
        if name.is_empty() || name.split('/').any(|part| part == "..") {
            return Ok(());
        }
        let numbers = number("MAJOR").zip(number("MINOR"));
        let is_block =
            variable("SUBSYSTEM").as_deref() == Some("block") || path.contains("/block/");
        let device = Device { name, numbers, variable: &variable };
        for rule in &self.rules {
            let Some(naming) = rule.applies(&device) else { continue };
            let outcome = self.apply(cx, rule, &naming, &device, is_block, is_added, event);
            cx.attempt(outcome)?;
            if !rule.goes_on {
                break;
            }
        }
        Ok(())
    }

    #[allow(clippy::too_many_arguments, reason = "one event's facts, used once")]
    fn apply(
        &self,
        cx: &mut Context<'_>,
        rule: &Rule,
        naming: &Naming,
        device: &Device<'_>,
        is_block: bool,
        is_added: bool,
        event: &Event,
    ) -> Result<()> {
        let (node, link) = match naming {
            Naming::Unchanged | Naming::Nothing => (device.name, None),
            Naming::Moved(name) => (name.as_str(), None),
            Naming::Linked(name) => (name.as_str(), Some(device.name)),
        };
        let numbers = device.numbers.filter(|_| *naming != Naming::Nothing);
        if is_added && let Some((major, minor)) = numbers {
            if self.verbose {
                let line = format!("mdev: {node} {major},{minor} {:o}\n", rule.mode);
                cx.write_stderr(line.as_bytes());
            }
            let kind = if is_block { FileType::BlockDevice } else { FileType::CharacterDevice };
            self.make_node(node, kind, makedev(major, minor), rule)?;
            if node != device.name && is_node(device.name, kind, makedev(major, minor)) {
                // The kernel itself made a node under the old name.
                std::fs::remove_file(device.name).ok();
            }
            if let Some(link) = link {
                make_parent(link)?;
                // The link may exist from an earlier event.
                rustix::fs::symlinkat(target(node, link), CWD, link).ok();
            }
        }
        if let Some((when, command)) = &rule.command {
            let is_time = match when {
                When::Added => is_added,
                When::Removed => !is_added,
                When::Always => true,
            };
            if is_time {
                run(cx, command, node, event)?;
            }
        }
        if !is_added && *naming != Naming::Nothing {
            if let Some(link) = link {
                // The link may never have been made.
                std::fs::remove_file(link).ok();
            }
            remove_node(node);
        }
        Ok(())
    }

    fn make_node(&self, name: &str, kind: FileType, number: u64, rule: &Rule) -> Result<()> {
        make_parent(name)?;
        let mode = Mode::from_raw_mode(rule.mode);
        let make = || mknodat(CWD, name, kind, mode, number);
        let outcome = match make() {
            Err(Errno::EXIST) if !is_node(name, kind, number) => {
                // A file that somebody wrote before there was a device, or another device's node.
                std::fs::remove_file(name).ok();
                make()
            }
            Err(Errno::EXIST) => Ok(()),
            other => other,
        };
        outcome.map_err(|errno| Error::doing("can't create", name, errno))?;
        let uid = Uid::from_raw(rule.uid);
        let gid = Gid::from_raw(rule.gid);
        chownat(CWD, name, Some(uid), Some(gid), AtFlags::empty())
            .and_then(|()| chmodat(CWD, name, mode, AtFlags::empty()))
            .map_err(|errno| Error::path(name, errno))?;
        if kind == FileType::BlockDevice && number == self.root {
            // The link may exist already.
            rustix::fs::symlinkat(name, CWD, "root").ok();
        }
        Ok(())
    }
}

fn is_node(name: &str, kind: FileType, number: u64) -> bool {
    rustix::fs::stat(name).is_ok_and(|status| {
        FileType::from_raw_mode(status.st_mode) == kind && status.st_rdev == number
    })
}

/// Reads a device's `uevent` file and its subsystem.
fn facts(sysfs: &Path) -> Event {
    let text = std::fs::read_to_string(sysfs.join("uevent")).unwrap_or_default();
    let pair = |line: &str| line.split_once('=').map(|(name, value)| (name.into(), value.into()));
    let mut facts: Event = text.lines().filter_map(pair).collect();
    if let Ok(numbers) = std::fs::read_to_string(sysfs.join("dev"))
        && let Some((major, minor)) = numbers.trim().split_once(':')
    {
        facts.extend([("MAJOR".into(), major.into()), ("MINOR".into(), minor.into())]);
    }
    if let Ok(link) = std::fs::read_link(sysfs.join("subsystem"))
        && let Some(name) = link.file_name()
    {
        facts.push(("SUBSYSTEM".into(), name.to_owned()));
    }
    facts
}

fn make_parent(name: &str) -> Result<()> {
    match Path::new(name).parent().filter(|parent| !parent.as_os_str().is_empty()) {
        Some(parent) => {
            use std::os::unix::fs::DirBuilderExt;
            let mut builder = std::fs::DirBuilder::new();
            builder.recursive(true).mode(0o755);
            builder.create(parent).map_err(|error| Error::doing("can't create", parent, error))
        }
        None => Ok(()),
    }
}

/// A node seen from a link that lies deeper.
fn target(node: &str, link: &str) -> String {
    if node.starts_with('/') {
        return node.to_owned();
    }
    "../".repeat(link.matches('/').count()) + node
}

/// Only devices and links: nothing else was made here.
fn remove_node(name: &str) {
    let kind = std::fs::symlink_metadata(name).map(|found| found.file_type());
    if kind.is_ok_and(|kind| !kind.is_dir() && !kind.is_file()) {
        // The node may never have been made.
        std::fs::remove_file(name).ok();
    }
}

fn run(cx: &mut Context<'_>, command: &str, node: &str, event: &Event) -> Result<()> {
    let mut environment = cx.variables.all();
    environment.retain(|(name, _)| !event.iter().any(|(other, _)| other == name));
    environment.extend(event.iter().cloned());
    environment.push((OsString::from("MDEV"), node.into()));
    let words = ["/bin/sh", "-c", command].map(OsString::from);
    program::command(cx, &words, Some(environment))
        .status()
        .map(|_| ())
        .map_err(|error| program::failed(OsStr::from_bytes(b"/bin/sh"), &error))
}

/// Drivers of old ask for files: `1` begins, `0` ends, `-1` says that there is none.
fn load_firmware(sysfs: &str, name: &str) {
    let loading = format!("{sysfs}/loading");
    if name.split('/').any(|part| part == "..") || !Path::new(&loading).exists() {
        return;
    }
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    let found = [format!("/lib/firmware/{release}/{name}"), format!("/lib/firmware/{name}")]
        .iter()
        .find_map(|path| std::fs::read(path).ok());
    let end = match found {
        Some(firmware) => {
            // If these writes fail, the kernel's request for the firmware times out by itself.
            std::fs::write(&loading, "1").ok();
            std::fs::write(format!("{sysfs}/data"), firmware).map_or("-1", |()| "0")
        }
        None => "-1",
    };
    std::fs::write(&loading, end).ok();
}

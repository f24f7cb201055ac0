//! One DRBD 8.4 resource, through `drbdsetup` and `/proc/drbd`. No configuration file is involved.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use isopod_base::{Digest, files};
use isopod_replication::{Connection, Device, Disk, Role};
use isopod_sys::requests::{self, LOOP_RESIZE};
use serde::{Deserialize, Serialize};

use crate::group::{PORTS, RUN_DIRECTORY};
use crate::program::run;
use crate::{Error, Group, Result, at};

const STATUS: &str = "/proc/drbd";
const HELPER_PARAMETER: &str = "/sys/module/drbd/parameters/usermode_helper";
/// The program that DRBD runs for its handlers. The exit status 0 lets a resync begin, and leaves
/// IO frozen after `fence-peer`.
const HELPER: &str = "/bin/true";
/// The directories that drbd-utils needs and the host OS lacks. `/run/lock` comes first, because
/// `/var/lock` may be a link to it.
const UTILS_DIRECTORIES: [&str; 3] = ["/run/lock", "/var/lock", "/var/lib/drbd"];
const WRITE_THROUGH: &str = "write through";
/// The extension of the run file that holds the ID of the group which uses a minor.
const OWNER_FILE: &str = "owner";
/// The extension of the run file that holds a [`Link`].
const LINK_FILE: &str = "link-1";
/// The hexadecimal digits of a shared secret. DRBD takes at most 63 characters.
const SECRET_DIGITS: usize = 48;
const DRBD_MAJOR: u32 = 147;
const SECTOR_BYTES: u64 = 512;

const DISK_OPTIONS: &[&str] = &[
    "--fencing=resource-and-stonith",
    "--on-io-error=detach",
    // The defaults slow a resync to 250 KiB/s while the application writes.
    "--resync-rate=50M",
    "--c-min-rate=20M",
    "--c-fill-target=1M",
];
/// Intervals are in seconds, and time-outs in tenths. A silent peer is dropped after 2.2 s, which
/// outlasts a pause of one second, and a peer whose disk hangs after 5.4 s.
const NET_OPTIONS: &[&str] = &[
    "--protocol=C",
    "--cram-hmac-alg=sha256",
    "--connect-int=2",
    "--ping-int=1",
    "--ping-timeout=12",
    "--timeout=9",
    "--ko-count=6",
];

#[derive(Clone)]
pub(super) struct Drbd {
    id: String,
    minor: u16,
}

/// The settings of a connection. They are kept in `/run`, for as long as the kernel keeps its own.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Link {
    pub(super) epoch: u64,
    pub(super) own: IpAddr,
    pub(super) peer: IpAddr,
}

/// A device's use of its local disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Activity {
    pub(super) has_open_requests: bool,
    /// The counters of data written and read, and of writes to the activity log and the bitmap.
    pub(super) completed: [u64; 4],
}

/// Loads the kernel modules, and makes DRBD run [`HELPER`] in place of `drbdadm`.
pub(super) fn prepare_kernel() -> Result<()> {
    // A path that cannot be inspected counts as missing, since loading a module twice is harmless.
    if !Path::new(STATUS).exists() {
        run("modprobe", &["drbd"])?;
    }
    if !Path::new("/dev/loop-control").exists() {
        run("modprobe", &["loop"])?;
    }

    for directory in UTILS_DIRECTORIES.map(Path::new) {
        fs::create_dir_all(directory).map_err(at("create", directory))?;
    }

    check_module()?;
    let parameter = Path::new(HELPER_PARAMETER);
    fs::write(parameter, HELPER).map_err(at("write", parameter))
}

/// Fails if a module is loaded that isopod cannot use.
pub(crate) fn check_module() -> Result<()> {
    let Some(status) = read_optional(Path::new(STATUS))? else { return Ok(()) };
    if !status.starts_with("version: 8.4.") {
        return Err(Error::Refused("the loaded DRBD is not the kernel's own, 8.4".into()));
    }

    let is_ours = |minor: u32| u16::try_from(minor).is_ok_and(|port| PORTS.contains(&port));
    if let Some((minor, _)) = devices(&status).find(|(minor, _)| !is_ours(*minor)) {
        return Err(Error::Refused(format!(
            "/dev/drbd{minor} is not isopod's, and would lose its handlers; use another machine"
        )));
    }
    Ok(())
}

pub(super) fn read_optional(path: &Path) -> Result<Option<String>> {
    files::optional(fs::read_to_string(path)).map_err(at("read", path))
}

impl Drbd {
    pub(super) fn of(group: &Group) -> Self {
        Self { id: group.id().to_owned(), minor: group.record.port }
    }

    pub(super) fn path(&self) -> String {
        format!("/dev/{}", self.device_name())
    }

    /// Returns the device's name in `/dev` and `/sys`.
    pub(super) fn device_name(&self) -> String {
        format!("drbd{}", self.minor)
    }

    /// Returns the device's number as `mountinfo` has it.
    pub(super) fn number(&self) -> String {
        format!("{DRBD_MAJOR}:{}", self.minor)
    }

    /// Returns the device's state, or `None` if the kernel does not have the device.
    pub(super) fn observe(&self) -> Result<Option<Device>> {
        let status = read_optional(Path::new(STATUS))?.unwrap_or_default();
        let Some((_, line)) = devices(&status).find(|(minor, _)| *minor == u32::from(self.minor))
        else {
            return Ok(None);
        };

        // A group whose record has vanished keeps running, and its port may be given out again.
        if read_optional(&self.run_file(OWNER_FILE))?.as_ref() != Some(&self.id) {
            let message = format!("{} belongs to another group; reboot the node", self.path());
            return Err(Error::Refused(message));
        }
        let unknown = || Error::Refused(format!("{STATUS} has the unknown state {line:?}"));
        parse(line).map(Some).ok_or_else(unknown)
    }

    /// Returns the device's use of its disk, or `None` if it is not configured.
    pub(super) fn activity(&self) -> Result<Option<Activity>> {
        let status = read_optional(Path::new(STATUS))?.unwrap_or_default();
        Ok(parse_activity(&status, self.minor))
    }

    pub(super) fn size_bytes(&self) -> Result<u64> {
        let path = self.sysfs().join("size");
        let text = fs::read_to_string(&path).map_err(at("read", &path))?;
        let sectors = text.trim().parse::<u64>().map_err(std::io::Error::other);
        Ok(sectors.map_err(at("read", &path))? * SECTOR_BYTES)
    }

    pub(super) fn create_metadata(&self, metadata: &Path) -> Result<()> {
        self.drbdmeta(metadata, "create-md")
    }

    /// Configures the device, without a connection.
    pub(super) fn up(&self, data: &Path, metadata: &Path) -> Result<()> {
        fs::create_dir_all(RUN_DIRECTORY).map_err(at("create", Path::new(RUN_DIRECTORY)))?;
        files::replace_volatile(&self.run_file(OWNER_FILE), self.id.as_bytes(), 0o600)?;
        run("drbdsetup", &["new-resource", &self.resource()])?;
        run("drbdsetup", &["new-minor", &self.resource(), &self.minor.to_string(), "0"])?;

        // After a crash, the activity log names the blocks that may differ from the peer's.
        self.drbdmeta(metadata, "apply-al")?;
        let [data, metadata] = [data, metadata].map(Path::to_string_lossy);
        self.setup("attach", &[&[&*data, &*metadata, "flexible"], DISK_OPTIONS].concat())?;

        // The blocks of an interrupted resync may have been counted, and then lost with the cache.
        if self.observe()?.is_some_and(|device| device.disk == Disk::Inconsistent) {
            self.setup("invalidate", &[])?;
        }
        Ok(())
    }

    /// Stops the kernel from sending flushes to the device. The backing disk must then make every
    /// write durable by itself.
    ///
    /// DRBD 8.4 never completes an empty flush that is on the local disk when IO freezes: `mod_rq_state`
    /// holds it back, and the thaw looks only at the transfer log, which has no empty requests.
    pub(super) fn declare_write_through(&self) -> Result<()> {
        let path = self.sysfs().join("queue/write_cache");
        if fs::read_to_string(&path).map_err(at("read", &path))?.trim() == WRITE_THROUGH {
            return Ok(());
        }
        fs::write(&path, WRITE_THROUGH).map_err(at("write", &path))
    }

    pub(super) fn down(&self) -> Result<()> {
        run("drbdsetup", &["down", &self.resource()])
    }

    /// Returns the settings of the last connection, if there was one since the node booted.
    pub(super) fn link(&self) -> Result<Option<Link>> {
        let path = self.run_file(LINK_FILE);
        let link = read_optional(&path)?.map(|text| serde_json::from_str(&text));
        link.transpose().map_err(at("read", &path))
    }

    /// Connects to the peer. With `discards`, this copy gives up its own changes in a split brain.
    pub(super) fn connect(&self, link: Link, key: &str, discards: bool) -> Result<()> {
        let encoded = serde_json::to_vec(&link).expect("it has no map");
        files::replace_volatile(&self.run_file(LINK_FILE), &encoded, 0o600)?;

        // The secret includes the epoch, so only nodes that agree on the roles connect.
        let secret = Digest::sha256(format!("{}:{key}", link.epoch).as_bytes());
        let secret = format!("--shared-secret={}", &secret.hex()[..SECRET_DIGITS]);
        let resource = self.resource();
        let [own, peer] = self.endpoints(link);
        let mut arguments = [&["connect", &resource, &own, &peer, &secret], NET_OPTIONS].concat();
        if discards {
            arguments.push("--discard-my-data");
        }
        run("drbdsetup", &arguments)
    }

    /// Drops the link. Without `--force`, the two would agree to outdate the secondary.
    pub(super) fn disconnect(&self) -> Result<()> {
        let is_done = || -> Result<bool> {
            Ok(self.observe()?.is_none_or(|it| it.connection == Connection::StandAlone))
        };
        if is_done()? {
            return Ok(());
        }

        let unknown = || Error::Refused(format!("isopod did not connect {}", self.path()));
        let [own, peer] = self.endpoints(self.link()?.ok_or_else(unknown)?);
        let result = run("drbdsetup", &["disconnect", &own, &peer, "--force"]);
        // The kernel may have given up first.
        if is_done()? { Ok(()) } else { result }
    }

    /// Tells the backing loop devices that their file has grown.
    pub(super) fn refresh_backing_size(&self) -> Result<()> {
        let slaves = self.sysfs().join("slaves");
        for entry in fs::read_dir(&slaves).map_err(at("list", &slaves))? {
            let path = Path::new("/dev").join(entry.map_err(at("list", &slaves))?.file_name());
            let device = fs::File::open(&path).map_err(at("open", &path))?;
            requests::command(&device, &LOOP_RESIZE, 0).map_err(at("resize", &path))?;
        }
        Ok(())
    }

    /// Runs a command of `drbdsetup` that takes the minor.
    pub(super) fn setup(&self, command: &str, options: &[&str]) -> Result<()> {
        run("drbdsetup", &[&[command, &self.minor.to_string()], options].concat())
    }

    fn drbdmeta(&self, metadata: &Path, command: &str) -> Result<()> {
        let minor = self.minor.to_string();
        let metadata = metadata.to_string_lossy();
        run("drbdmeta", &["--force", &minor, "v08", &metadata, "flex-external", command])
    }

    fn endpoints(&self, link: Link) -> [String; 2] {
        [link.own, link.peer].map(|address| {
            let family = if address.is_ipv6() { "ipv6" } else { "ipv4" };
            format!("{family}:{}", SocketAddr::new(address, self.minor))
        })
    }

    fn resource(&self) -> String {
        format!("isopod-{}", self.id)
    }

    fn sysfs(&self) -> PathBuf {
        format!("/sys/block/drbd{}", self.minor).into()
    }

    fn run_file(&self, extension: &str) -> PathBuf {
        Path::new(RUN_DIRECTORY).join(format!("{}.{extension}", self.minor))
    }
}

/// Returns each device's minor, and the rest of its line after `cs:`.
fn devices(status: &str) -> impl Iterator<Item = (u32, &str)> {
    status.lines().filter_map(|line| {
        let (minor, state) = line.split_once(": cs:")?;
        Some((minor.trim().parse().ok()?, state))
    })
}

/// Reads a line such as `Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----`.
fn parse(line: &str) -> Option<Device> {
    let mut words = line.split_whitespace();
    let state = words.next()?;
    if state == "Unconfigured" {
        return parse("StandAlone ro:Secondary/Unknown ds:Diskless/DUnknown r");
    }
    let (role, peer_role) = words.next()?.strip_prefix("ro:")?.split_once('/')?;
    let (disk, peer_disk) = words.next()?.strip_prefix("ds:")?.split_once('/')?;
    // The first of the flags is `s` while IO is suspended, and `r` while it runs.
    let is_frozen = words.last()?.starts_with('s');

    let connection = match (state, parse_role(peer_role)) {
        ("StandAlone", _) => Connection::StandAlone,
        (_, None) => Connection::Connecting,
        ("Connected" | "VerifyS" | "VerifyT", Some(role)) => {
            Connection::Connected(role, parse_disk(peer_disk)?)
        }
        (_, Some(_)) => Connection::Syncing,
    };
    Some(Device { role: parse_role(role)?, disk: parse_disk(disk)?, connection, is_frozen })
}

/// Reads the line below a device's state, such as `ns:0 nr:8 dw:8 dr:0 al:1 bm:0 lo:2 pe:0`.
fn parse_activity(status: &str, minor: u16) -> Option<Activity> {
    let start = format!("{minor}: cs:");
    let line = status.lines().skip_while(|line| !line.trim_start().starts_with(&start)).nth(1)?;
    let counter = |name: &str| {
        line.split_whitespace().find_map(|word| word.strip_prefix(name))?.parse::<u64>().ok()
    };
    let completed = [counter("dw:")?, counter("dr:")?, counter("al:")?, counter("bm:")?];
    Some(Activity { has_open_requests: counter("lo:")? > 0, completed })
}

fn parse_role(word: &str) -> Option<Role> {
    match word {
        "Primary" => Some(Role::Primary),
        "Secondary" => Some(Role::Secondary),
        _ => None,
    }
}

fn parse_disk(word: &str) -> Option<Disk> {
    match word {
        "Diskless" | "Attaching" | "Failed" | "Negotiating" | "DUnknown" => Some(Disk::Diskless),
        "Inconsistent" => Some(Disk::Inconsistent),
        "Outdated" => Some(Disk::Outdated),
        "Consistent" => Some(Disk::Consistent),
        "UpToDate" => Some(Disk::UpToDate),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_device_has_its_own_counters() {
        let status = "7700: cs:Unconfigured
7701: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----
    ns:9 nr:0 dw:28416 dr:7 al:8 bm:1 lo:2 pe:0 ua:0 ap:2 ep:1 wo:f oos:0
7702: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----
    ns:9 nr:0 dw:4 dr:0 al:0 bm:0 lo:0 pe:3 ua:0 ap:3 ep:1 wo:f oos:0";
        let activity =
            |has_open_requests, completed| Some(Activity { has_open_requests, completed });
        assert_eq!(parse_activity(status, 7700), None);
        assert_eq!(parse_activity(status, 7701), activity(true, [28416, 7, 8, 1]));
        assert_eq!(parse_activity(status, 7702), activity(false, [4, 0, 0, 0]));
        assert_eq!(parse_activity(status, 7703), None);
    }

    #[test]
    fn the_states_of_proc_drbd_are_read() {
        let status = "version: 8.4.11 (api:1/proto:86-101)

 0: cs:Unconfigured
7700: cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----
    ns:0 nr:28416 dw:28416 dr:0 al:8 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:0
7701: cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C s-----
7702: cs:StandAlone ro:Primary/Unknown ds:Diskless/DUnknown   s-----
7703: cs:WFBitMapS ro:Primary/Secondary ds:UpToDate/Consistent C r-----";
        let describe = |(minor, line)| {
            let Device { role, disk, connection, is_frozen } = parse(line).unwrap();
            format!("{minor} {role:?} {disk:?} {connection:?} {is_frozen}")
        };
        let expected = [
            "0 Secondary Diskless StandAlone false",
            "7700 Secondary UpToDate Connected(Primary, UpToDate) false",
            "7701 Primary UpToDate Connecting true",
            "7702 Primary Diskless StandAlone true",
            "7703 Primary UpToDate Syncing false",
        ];
        assert_eq!(Vec::from_iter(devices(status).map(describe)), expected);
        assert_eq!(parse("Connected ro:Primary/Secondary ds:New/UpToDate C r-----"), None);
    }
}

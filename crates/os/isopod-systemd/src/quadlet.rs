//! Quadlet's files, podman-systemd.unit(5), as services that call the engine.

mod error;
mod pod;
mod resources;
mod tmpfs;

use isopod_oci::defaults::MASKED_PATHS;

pub(crate) use self::error::QuadletError;
use crate::directory::UnitDirectory;
use crate::error::ValueError;
use crate::syntax::Assignment;
use crate::values::{boolean, words};

/// The suffix of each kind of file, and what replaces it in the name of its service.
pub(crate) const KINDS: [(&str, &str); 5] = [
    (".container", ".service"),
    (".image", "-image.service"),
    (".network", "-network.service"),
    (".pod", "-pod.service"),
    (".volume", "-volume.service"),
];

/// The directory that relative paths start from.
const DIRECTORY: &str = "/etc/containers/systemd";
const DOCKER: &str = "/usr/bin/docker";
/// The command for what only podman's command line has, such as secrets.
const PODMAN: &str = "/usr/bin/isopod host podman --";
const NOTIFY_SOCKET: &str = "/run/notify/notify.sock";

/// Keys without which a container runs well. The service's reader reports them as ignored.
const REPORTED_KEYS: [&str; 13] = [
    "AutoUpdate",
    "DisableDNS",
    "HealthOnFailure",
    "HealthStartupCmd",
    "HealthStartupInterval",
    "HealthStartupRetries",
    "HealthStartupSuccess",
    "HealthStartupTimeout",
    "NetworkDeleteOnStop",
    "SecurityLabelFileType",
    "SecurityLabelLevel",
    "SecurityLabelNested",
    "SecurityLabelType",
];

/// The keys of `[Unit]` that may name other Quadlet files.
const RELATIONS: [&str; 7] =
    ["After", "Before", "BindsTo", "PartOf", "Requires", "Requisite", "Wants"];

/// Keys whose whole value is that of one flag of `docker run`.
const FLAGS: [(&str, &str); 29] = [
    ("AddDevice", "device"),
    ("AddHost", "add-host"),
    ("DNS", "dns"),
    ("DNSOption", "dns-option"),
    ("DNSSearch", "dns-search"),
    ("ExposeHostPort", "expose"),
    ("GroupAdd", "group-add"),
    ("HealthCmd", "health-cmd"),
    ("HealthInterval", "health-interval"),
    ("HealthRetries", "health-retries"),
    ("HealthStartPeriod", "health-start-period"),
    ("HealthTimeout", "health-timeout"),
    ("HostName", "hostname"),
    ("IP", "ip"),
    ("IP6", "ip6"),
    ("LogDriver", "log-driver"),
    ("LogOpt", "log-opt"),
    ("Memory", "memory"),
    ("NetworkAlias", "network-alias"),
    ("PidsLimit", "pids-limit"),
    ("PublishPort", "publish"),
    ("Retry", "retry"),
    ("RetryDelay", "retry-delay"),
    ("Secret", "secret"),
    ("ShmSize", "shm-size"),
    ("StopSignal", "stop-signal"),
    ("StopTimeout", "stop-timeout"),
    ("Ulimit", "ulimit"),
    ("WorkingDir", "workdir"),
];

/// Keys with a flag for each word of the value.
const LISTS: [(&str, &str); 6] = [
    ("AddCapability", "cap-add"),
    ("Annotation", "annotation"),
    ("DropCapability", "cap-drop"),
    ("Environment", "env"),
    ("Label", "label"),
    ("Sysctl", "sysctl"),
];

const SWITCHES: [(&str, &str); 3] = [
    ("NoNewPrivileges", "--security-opt=no-new-privileges"),
    ("ReadOnly", "--read-only"),
    ("RunInit", "--init"),
];

/// Keys whose flags `docker run` lacks.
const PODMAN_KEYS: [&str; 5] = ["PodmanArgs", "Retry", "RetryDelay", "Secret", "Timezone"];

/// A Quadlet file while it is translated.
struct Quadlet<'a> {
    directory: &'a UnitDirectory,
    /// The assignments of its own section, such as `[Container]`.
    keys: Vec<Assignment>,
    /// The assignments of the service so far.
    service: Vec<Assignment>,
}

/// Returns the name of the service that a Quadlet file generates.
pub fn service_of(file: &str) -> Option<String> {
    KINDS
        .iter()
        .find_map(|(suffix, service)| Some(format!("{}{service}", file.strip_suffix(suffix)?)))
}

/// Replaces a file's own section by the commands of a service.
pub(crate) fn to_service(
    directory: &UnitDirectory,
    file: &str,
    assignments: Vec<Assignment>,
) -> Result<Vec<Assignment>, QuadletError> {
    let mut quadlet = Quadlet::new(directory, file, assignments);
    let service_name = directory.service_name(file);
    quadlet
        .keys
        .retain(|line| line.key != "ServiceName" || Some(&line.value) != service_name.as_ref());

    quadlet.translate_relations();
    quadlet.require("docker.service");
    quadlet.add("Unit", "After", "network-online.target".into());

    match crate::names::suffix(file) {
        "container" => quadlet.run_container(file)?,
        "pod" => pod::run(&mut quadlet, file)?,
        _ => resources::create(&mut quadlet, file)?,
    }
    Ok(quadlet.service)
}

impl<'a> Quadlet<'a> {
    fn new(directory: &'a UnitDirectory, file: &str, assignments: Vec<Assignment>) -> Self {
        let mut keys: Vec<Assignment> = Vec::new();
        let mut service = Vec::new();
        for line in assignments {
            let is_own = line.section.to_lowercase() == crate::names::suffix(file);
            // It is Quadlet's default, for which podman itself reports that the container runs.
            let is_default_type = line.key == "Type" && line.value == "notify";
            if !is_own || REPORTED_KEYS.contains(&line.key.as_str()) {
                service.extend((!is_default_type).then_some(line));
            } else if line.value.is_empty() {
                // An empty value resets a key, as in a unit file.
                keys.retain(|other| other.key != line.key);
            } else {
                keys.push(line);
            }
        }
        Self { directory, keys, service }
    }

    fn last(&self, key: &str) -> Option<&str> {
        self.keys.iter().rfind(|line| line.key == key).map(|line| line.value.as_str())
    }

    fn add(&mut self, section: &str, key: &str, value: String) {
        self.service.push(Assignment { section: section.into(), key: key.into(), value });
    }

    fn require(&mut self, service: &str) {
        self.add("Unit", "Requires", service.into());
        self.add("Unit", "After", service.into());
    }

    /// Replaces the names of Quadlet files in `[Unit]` by those of their services.
    fn translate_relations(&mut self) {
        let relations = self.service.iter_mut().filter(|line| RELATIONS.contains(&&*line.key));
        for line in relations {
            let translate = |name| self.directory.service_of(name).unwrap_or_else(|| name.into());
            line.value = line.value.split_whitespace().map(translate).collect::<Vec<_>>().join(" ");
        }
    }

    /// Returns the engine's name for the container, image, network or volume of this file.
    fn object_name(&self, file: &str) -> Result<String, QuadletError> {
        let (stem, kind) = file.rsplit_once('.').unwrap_or((file, ""));
        let key = match kind {
            "container" => "ContainerName",
            "network" => "NetworkName",
            "pod" => "PodName",
            "volume" => "VolumeName",
            _ => return Ok(self.last("Image").ok_or(QuadletError::MissingImage)?.into()),
        };
        Ok(self
            .last(key)
            .map_or_else(|| format!("systemd-{}", stem.replace('@', "_")), String::from))
    }

    /// If `name` is another Quadlet file, requires its service and returns the name of its object.
    fn resolve(&mut self, name: &str) -> Result<String, QuadletError> {
        if name.starts_with(['/', '.']) {
            return Ok(name.into());
        }
        if name.ends_with(".build") {
            return Err(QuadletError::BuildFile);
        }
        let Some(service) = self.directory.service_of(name) else { return Ok(name.into()) };

        let other = Quadlet::new(self.directory, name, self.directory.quadlet_assignments(name)?);
        let object = other.object_name(name)?;
        if object.contains('%') {
            return Err(QuadletError::SpecifierInName { file: name.into() });
        }
        self.require(&service);
        Ok(object)
    }

    /// Returns the flags for all keys, each as one word.
    fn flags(
        &mut self,
        translate: impl Fn(&mut Self, &str, &str) -> Result<Vec<String>, QuadletError>,
    ) -> Result<Vec<String>, QuadletError> {
        let mut flags = Vec::new();
        for Assignment { key, value, .. } in self.keys.clone() {
            match translate(self, &key, &value) {
                Ok(more) => flags.extend(more),
                Err(error) => {
                    return Err(QuadletError::Refused { key, value, source: error.into() });
                }
            }
        }
        Ok(flags)
    }

    fn run_container(&mut self, file: &str) -> Result<(), QuadletError> {
        let name = quote(&self.object_name(file)?);
        let mut arguments = self.flags(Self::container_flags)?;
        match (self.last("User"), self.last("Group")) {
            (Some(user), Some(group)) => arguments.push(format!("--user={user}:{group}")),
            (Some(user), None) => arguments.push(format!("--user={user}")),
            (None, Some(_)) => return Err(QuadletError::GroupWithoutUser),
            (None, None) => {}
        }
        arguments.extend(self.writable_directories()?);
        self.configure_cgroup(&name, &mut arguments);
        arguments.extend(self.await_readiness(&name)?);

        // Docker's flag takes only the program, so the entry point's other words lead the command.
        let mut entrypoint = self.entrypoint().into_iter();
        arguments.extend(entrypoint.next().map(|program| format!("--entrypoint={program}")));

        let needs_podman = PODMAN_KEYS.iter().any(|key| self.last(key).is_some())
            || arguments.iter().any(|flag| flag == "--ulimit=host");
        let program = if needs_podman { PODMAN } else { DOCKER };
        let image = self.last("Image").ok_or(QuadletError::MissingImage)?.to_owned();
        let resolved = self.resolve(&image);
        arguments
            .push(resolved.map_err(|error| QuadletError::Image { image, source: error.into() })?);
        arguments.extend(entrypoint);
        arguments.extend(words(self.last("Exec").unwrap_or_default())?);

        self.supervise(program, &name, &arguments);
        Ok(())
    }

    /// Returns the words of `Entrypoint=`, which is a JSON array or else one program.
    fn entrypoint(&self) -> Vec<String> {
        let Some(value) = self.last("Entrypoint") else { return Vec::new() };
        match serde_json::from_str::<Vec<String>>(value) {
            // An empty program clears the image's entry point.
            Ok(words) if words.is_empty() => vec![String::new()],
            Ok(words) => words,
            Err(_) => vec![value.into()],
        }
    }

    /// Makes a container the service's main process. Its name is quoted.
    fn supervise(&mut self, program: &str, name: &str, arguments: &[String]) {
        let arguments = quote_all(arguments);
        self.add("Service", "ExecStartPre", format!("-{DOCKER} rm --force {name}"));
        self.add("Service", "ExecStart", format!("{program} run --rm --name {name} {arguments}"));
        self.add("Service", "ExecStop", format!("-{DOCKER} stop {name}"));
    }

    /// Returns the network mode that shares another container's network.
    fn share_network(&mut self, container: &str) -> String {
        // That one's service has started before the container runs.
        let wait = format!("{PODMAN} wait --condition=running {}", quote(container));
        self.add("Service", "ExecStartPre", wait);
        format!("container:{container}")
    }

    /// Returns the flags for the tmpfs mounts that podman gives a read-only container.
    fn writable_directories(&self) -> Result<Vec<String>, QuadletError> {
        let is_on = |key, default| self.last(key).map_or(Ok(default), boolean);
        if !is_on("ReadOnly", false)? || !is_on("ReadOnlyTmpfs", true)? {
            return Ok(Vec::new());
        }
        let is_mounted = |path: &&str| {
            let mut mounts = self
                .keys
                .iter()
                .filter(|line| matches!(line.key.as_str(), "Mount" | "Tmpfs" | "Volume"));
            mounts.any(|line| line.value.split([':', ',', '=']).any(|part| part == *path))
        };
        let missing = ["/run", "/tmp", "/var/tmp"].into_iter().filter(|path| !is_mounted(path));
        Ok(missing.map(tmpfs::flag).collect())
    }

    /// Replaces the flags `--cgroup-conf` by a command that runs once the container does. The
    /// engine's API has no field for them. If the command fails, the container is stopped.
    fn configure_cgroup(&mut self, name: &str, arguments: &mut Vec<String>) {
        let mut settings = Vec::new();
        let mut words = std::mem::take(arguments).into_iter();
        while let Some(word) = words.next() {
            match word.strip_prefix("--cgroup-conf") {
                Some("") => settings.push(format!("{word}={}", words.next().unwrap_or_default())),
                Some(rest) if rest.starts_with('=') => settings.push(word),
                _ => arguments.push(word),
            }
        }

        if !settings.is_empty() {
            let command = format!("{PODMAN} update {} {name}", quote_all(&settings));
            self.add("Service", "ExecStartPost", command);
        }
    }

    /// Accepts `Mask=` for the paths that the engine masks anyway. It cannot be given others.
    fn check_masked(&self, paths: &str) -> Result<(), QuadletError> {
        let unmasks = |line: &Assignment| {
            line.key == "PodmanArgs"
                && ["--privileged", "systempaths"].iter().any(|flag| line.value.contains(flag))
        };
        let masked: &[&str] = if self.keys.iter().any(unmasks) { &[] } else { &MASKED_PATHS };
        match paths.split(':').find(|path| !masked.contains(path)) {
            Some(path) => Err(QuadletError::Unmasked(path.into())),
            None => Ok(()),
        }
    }

    /// Applies `Notify=`, and returns the flags that it needs.
    fn await_readiness(&mut self, name: &str) -> Result<Vec<String>, QuadletError> {
        let notify = self.last("Notify").unwrap_or("false");
        if notify == "healthy" {
            self.add(
                "Service",
                "ExecStartPost",
                format!("{PODMAN} wait --condition=healthy {name}"),
            );
        } else if boolean(notify).map_err(QuadletError::Notify)? {
            self.add("Service", "Type", "notify".into());
            self.add("Service", "NotifyAccess", "all".into());
            let volume = format!("--volume=${{NOTIFY_SOCKET}}:{NOTIFY_SOCKET}");
            return Ok(vec![volume, format!("--env=NOTIFY_SOCKET={NOTIFY_SOCKET}")]);
        }
        Ok(Vec::new())
    }

    fn container_flags(&mut self, key: &str, value: &str) -> Result<Vec<String>, QuadletError> {
        if let Some(flags) = look_up(key, value, &FLAGS, &LISTS, &SWITCHES) {
            return Ok(flags?);
        }
        let flag = match key {
            "ContainerName" | "Entrypoint" | "Exec" | "Group" | "Image" | "Notify"
            | "ReadOnlyTmpfs" | "StartWithPod" | "User" => {
                return Ok(Vec::new());
            }
            // The host has no SELinux.
            "SecurityLabelDisable" => return Ok(Vec::new()),
            "PodmanArgs" => return Ok(words(value)?),
            "EnvironmentFile" if value.starts_with(['/', '%']) => format!("--env-file={value}"),
            "EnvironmentFile" => format!("--env-file={DIRECTORY}/{value}"),
            "Mask" => return self.check_masked(value).map(|()| Vec::new()),
            "Mount" if value.split(',').any(|option| option == "type=tmpfs") => {
                tmpfs::flag_for_mount(value)?
            }
            "Mount" => format!("--mount={}", self.mount(value)?),
            "Network" => format!("--network={}", self.network(value)?),
            "Pull" => format!("--pull={}", if value == "newer" { "always" } else { value }),
            "SeccompProfile" => format!("--security-opt=seccomp={value}"),
            "Pod" if value.ends_with(".pod") => return pod::join(self, value),
            "Tmpfs" => tmpfs::flag(value),
            "Timezone" => format!("--tz={value}"),
            "UserNS" if value == "host" => "--userns=host".into(),
            "UserNS" if self.last("User").is_some() && keep_id(value).is_some() => {
                return Ok(Vec::new());
            }
            "UserNS" => {
                let user = keep_id(value).ok_or(QuadletError::UserNamespace)?;
                format!("--user={user}")
            }
            "Volume" => format!("--volume={}", self.volume(value)?),
            _ => return Err(QuadletError::UnsupportedKey),
        };
        Ok(vec![flag])
    }

    fn network(&mut self, value: &str) -> Result<String, QuadletError> {
        match value.split_once(':') {
            None if matches!(value, "podman" | "private") => Ok("bridge".into()),
            None if matches!(value, "pasta" | "slirp4netns") => Err(QuadletError::RootlessNetwork),
            None if value.ends_with(".container") => {
                let container = self.resolve(value)?;
                Ok(self.share_network(&container))
            }
            None => self.resolve(value),
            Some(("container", _)) => Ok(value.into()),
            // Docker's long form has the same options.
            Some((name, options)) if options.split(',').all(is_endpoint_option) => {
                Ok(format!("name={},{options}", self.resolve(name)?))
            }
            Some(_) => Err(QuadletError::NetworkOptions),
        }
    }

    fn volume(&mut self, value: &str) -> Result<String, QuadletError> {
        let Some((source, rest)) = value.split_once(':') else { return Ok(value.into()) };
        let (target, options) = rest.split_once(':').unwrap_or((rest, ""));
        // A container that runs here has the host's IDs, so `idmap` has nothing to map.
        let options: Vec<_> =
            options.split(',').filter(|option| !matches!(*option, "" | "idmap")).collect();
        let is_unsupported = |option: &&&str| matches!(**option, "U" | "O") || option.contains('=');
        if let Some(option) = options.iter().find(is_unsupported) {
            return Err(QuadletError::UnsupportedOption((*option).into()));
        }

        let rest = if options.is_empty() {
            target.into()
        } else {
            format!("{target}:{}", options.join(","))
        };
        if source.starts_with('.') {
            return Ok(format!("{DIRECTORY}/{source}:{rest}"));
        }
        Ok(format!("{}:{rest}", self.resolve(source)?))
    }

    fn mount(&mut self, value: &str) -> Result<String, QuadletError> {
        let mut options = Vec::new();
        for option in value.split(',') {
            options.push(match option.split_once('=') {
                Some(("source" | "src", source)) => format!("source={}", self.resolve(source)?),
                _ => option.into(),
            });
        }
        Ok(options.join(","))
    }
}

/// Returns the `UID:GID` of `UserNS=keep-id`. For root, podman maps every ID to itself, so all that
/// remains of this mode is the user that the container runs as.
fn keep_id(value: &str) -> Option<String> {
    let (mode, options) = value.split_once(':').unwrap_or((value, ""));
    let (mut uid, mut gid) = ("0", "0");
    for option in options.split(',').filter(|option| !option.is_empty()) {
        match option.split_once('=')? {
            ("uid", id) => uid = id,
            ("gid", id) => gid = id,
            _ => return None,
        }
    }
    (mode == "keep-id").then(|| format!("{uid}:{gid}"))
}

fn is_endpoint_option(option: &str) -> bool {
    matches!(option.split_once('='), Some(("alias" | "ip" | "ip6", _)))
}

type Table = [(&'static str, &'static str)];

/// Returns the flags for a key that one of the tables has.
fn look_up(
    key: &str,
    value: &str,
    flags: &Table,
    lists: &Table,
    switches: &Table,
) -> Option<Result<Vec<String>, ValueError>> {
    let find = |table: &Table| table.iter().find(|(own, _)| *own == key).map(|(_, flag)| *flag);
    if let Some(flag) = find(flags) {
        return Some(Ok(vec![format!("--{flag}={value}")]));
    }
    if let Some(flag) = find(lists) {
        return Some(
            words(value).map(|all| all.iter().map(|word| format!("--{flag}={word}")).collect()),
        );
    }
    let flag = find(switches)?;
    Some(boolean(value).map(|is_on| is_on.then(|| flag.to_owned()).into_iter().collect()))
}

fn quote_all(words: &[String]) -> String {
    words.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ")
}

fn quote(word: &str) -> String {
    format!("\"{}\"", word.replace('\\', "\\\\").replace('"', "\\\""))
}

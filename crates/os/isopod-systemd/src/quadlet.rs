//! Quadlet's files, podman-systemd.unit(5), as services that call the engine.

mod pod;
mod resources;

use crate::directory::UnitDirectory;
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
const REPORTED_KEYS: [&str; 8] = [
    "AutoUpdate",
    "DisableDNS",
    "HealthOnFailure",
    "NetworkDeleteOnStop",
    "SecurityLabelFileType",
    "SecurityLabelLevel",
    "SecurityLabelNested",
    "SecurityLabelType",
];

/// Keys whose whole value is that of one flag of `docker run`.
const FLAGS: [(&str, &str); 29] = [
    ("AddDevice", "device"),
    ("AddHost", "add-host"),
    ("DNS", "dns"),
    ("DNSOption", "dns-option"),
    ("DNSSearch", "dns-search"),
    ("Entrypoint", "entrypoint"),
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
    ("Secret", "secret"),
    ("ShmSize", "shm-size"),
    ("StopSignal", "stop-signal"),
    ("StopTimeout", "stop-timeout"),
    ("Tmpfs", "tmpfs"),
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
) -> Result<Vec<Assignment>, String> {
    let mut quadlet = Quadlet::new(directory, file, assignments);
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

    /// Returns the engine's name for the container, image, network or volume of this file.
    fn object_name(&self, file: &str) -> Result<String, String> {
        let (stem, kind) = file.rsplit_once('.').unwrap_or((file, ""));
        let key = match kind {
            "container" => "ContainerName",
            "network" => "NetworkName",
            "pod" => "PodName",
            "volume" => "VolumeName",
            _ => return Ok(self.last("Image").ok_or("Image= is missing")?.into()),
        };
        Ok(self
            .last(key)
            .map_or_else(|| format!("systemd-{}", stem.replace('@', "_")), String::from))
    }

    /// If `name` is another Quadlet file, requires its service and returns the name of its object.
    fn resolve(&mut self, name: &str) -> Result<String, String> {
        if name.starts_with(['/', '.']) {
            return Ok(name.into());
        }
        if name.ends_with(".build") {
            return Err("this kind of file is not supported".into());
        }
        let Some(service) = service_of(name) else { return Ok(name.into()) };

        let other = Quadlet::new(self.directory, name, self.directory.quadlet_assignments(name)?);
        let object = other.object_name(name)?;
        if object.contains('%') {
            return Err(format!("the name in {name} has a specifier"));
        }
        self.require(&service);
        Ok(object)
    }

    /// Returns the flags for all keys, each as one word.
    fn flags(
        &mut self,
        translate: impl Fn(&mut Self, &str, &str) -> Result<Vec<String>, String>,
    ) -> Result<Vec<String>, String> {
        let mut flags = Vec::new();
        for Assignment { key, value, .. } in self.keys.clone() {
            let refused = |why| format!("{key}={value} cannot be honoured: {why}");
            flags.extend(translate(self, &key, &value).map_err(refused)?);
        }
        Ok(flags)
    }

    fn run_container(&mut self, file: &str) -> Result<(), String> {
        let name = quote(&self.object_name(file)?);
        let mut arguments = self.flags(Self::container_flags)?;
        match (self.last("User"), self.last("Group")) {
            (Some(user), Some(group)) => arguments.push(format!("--user={user}:{group}")),
            (Some(user), None) => arguments.push(format!("--user={user}")),
            (None, Some(_)) => return Err("Group= needs User=".into()),
            (None, None) => {}
        }
        arguments.extend(self.writable_directories()?);
        arguments.extend(self.await_readiness(&name)?);

        let needs_podman =
            ["PodmanArgs", "Secret", "Timezone"].iter().any(|it| self.last(it).is_some());
        let program = if needs_podman { PODMAN } else { DOCKER };
        let image = self.last("Image").ok_or("Image= is missing")?.to_owned();
        arguments.push(self.resolve(&image).map_err(|why| format!("Image={image}: {why}"))?);
        arguments.extend(words(self.last("Exec").unwrap_or_default())?);

        self.supervise(program, &name, &arguments);
        Ok(())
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
    fn writable_directories(&self) -> Result<Vec<String>, String> {
        let is_on = |key, default| self.last(key).map_or(Ok(default), boolean);
        if !is_on("ReadOnly", false)? || !is_on("ReadOnlyTmpfs", true)? {
            return Ok(Vec::new());
        }
        let is_mounted = |path: &&str| {
            let mut mounts = self
                .keys
                .iter()
                .filter(|it| matches!(it.key.as_str(), "Mount" | "Tmpfs" | "Volume"));
            mounts.any(|line| line.value.split([':', ',', '=']).any(|part| part == *path))
        };
        let missing = ["/run", "/tmp", "/var/tmp"].into_iter().filter(|path| !is_mounted(path));
        Ok(missing.map(|path| format!("--tmpfs={path}:exec")).collect())
    }

    /// Applies `Notify=`, and returns the flags that it needs.
    fn await_readiness(&mut self, name: &str) -> Result<Vec<String>, String> {
        let notify = self.last("Notify").unwrap_or("false");
        if notify == "healthy" {
            self.add(
                "Service",
                "ExecStartPost",
                format!("{PODMAN} wait --condition=healthy {name}"),
            );
        } else if boolean(notify).map_err(|why| format!("Notify=: {why}"))? {
            self.add("Service", "Type", "notify".into());
            self.add("Service", "NotifyAccess", "all".into());
            let volume = format!("--volume=${{NOTIFY_SOCKET}}:{NOTIFY_SOCKET}");
            return Ok(vec![volume, format!("--env=NOTIFY_SOCKET={NOTIFY_SOCKET}")]);
        }
        Ok(Vec::new())
    }

    fn container_flags(&mut self, key: &str, value: &str) -> Result<Vec<String>, String> {
        if let Some(flags) = look_up(key, value, &FLAGS, &LISTS, &SWITCHES) {
            return flags;
        }
        let flag = match key {
            "ContainerName" | "Exec" | "Group" | "Image" | "Notify" | "ReadOnlyTmpfs"
            | "StartWithPod" | "User" => {
                return Ok(Vec::new());
            }
            // The host has no SELinux.
            "SecurityLabelDisable" => return Ok(Vec::new()),
            "PodmanArgs" => return words(value),
            "EnvironmentFile" if value.starts_with(['/', '%']) => format!("--env-file={value}"),
            "EnvironmentFile" => format!("--env-file={DIRECTORY}/{value}"),
            "Mount" => format!("--mount={}", self.mount(value)?),
            "Network" => format!("--network={}", self.network(value)?),
            "Pull" => format!("--pull={}", if value == "newer" { "always" } else { value }),
            "SeccompProfile" => format!("--security-opt=seccomp={value}"),
            "Pod" if value.ends_with(".pod") => pod::join(self, value)?,
            "Timezone" => format!("--tz={value}"),
            "UserNS" if value == "host" => "--userns=host".into(),
            "Volume" => format!("--volume={}", self.volume(value)?),
            _ => return Err("the key or its value is not supported".into()),
        };
        Ok(vec![flag])
    }

    fn network(&mut self, value: &str) -> Result<String, String> {
        match value.split_once(':') {
            None if matches!(value, "podman" | "private") => Ok("bridge".into()),
            None if matches!(value, "pasta" | "slirp4netns") => Err("use a bridge network".into()),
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
            Some(_) => Err("its options are not supported".into()),
        }
    }

    fn volume(&mut self, value: &str) -> Result<String, String> {
        let Some((source, rest)) = value.split_once(':') else { return Ok(value.into()) };
        let options = rest.split_once(':').map_or("", |(_, options)| options);
        if let Some(option) = options.split(',').find(|it| matches!(*it, "U" | "O" | "idmap")) {
            return Err(format!("the option {option} is not supported"));
        }
        if source.starts_with('.') {
            return Ok(format!("{DIRECTORY}/{value}"));
        }
        Ok(format!("{}:{rest}", self.resolve(source)?))
    }

    fn mount(&mut self, value: &str) -> Result<String, String> {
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
) -> Option<Result<Vec<String>, String>> {
    let find = |table: &Table| table.iter().find(|(own, _)| *own == key).map(|(_, flag)| *flag);
    if let Some(flag) = find(flags) {
        return Some(Ok(vec![format!("--{flag}={value}")]));
    }
    if let Some(flag) = find(lists) {
        return Some(
            words(value).map(|all| all.iter().map(|it| format!("--{flag}={it}")).collect()),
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

//! Writes a container's `/etc/hostname`, `/etc/hosts` and `/etc/resolv.conf`.

use super::NetworkService;
use crate::NetworkMode;
use crate::background::blocking;
use crate::container_store::{Container, Record};
use crate::error::{Error, Result};
use isopod_base::lock;
use std::fmt::Write as _;
use std::io::{ErrorKind, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex};

/// The files in a container's directory that are mounted in its `/etc`.
const NAMES: [&str; 3] = ["hostname", "hosts", "resolv.conf"];

/// The file with the text that the engine last wrote to each of [`NAMES`]. Any line that is not in
/// that text was added by the container.
const WRITTEN: &str = "names.json";

/// The most that is read of a file that a container can make as large as it likes.
const READ_LIMIT_BYTES: u64 = 16 << 20;

/// Reads a file without which a container can still run. If it is missing or unreadable, it counts
/// as empty.
fn read_or_empty(path: &Path) -> Vec<u8> {
    std::fs::read(path).unwrap_or_else(|error| {
        if error.kind() != ErrorKind::NotFound {
            tracing::warn!(path = %path.display(), %error, "treating an unreadable file as empty");
        }
        Vec::new()
    })
}

/// Writes in place, since the file may be mounted. The file is not truncated first, because on a
/// full disk it might not get a block again.
fn write(path: &Path, content: &[u8]) -> Result<()> {
    // A file that cannot be compared is written.
    let same_size = path.metadata().is_ok_and(|present| present.len() == content.len() as u64);
    if same_size && std::fs::read(path).is_ok_and(|present| present == content) {
        return Ok(());
    }

    let overwrite = || {
        let file = std::fs::File::options().write(true).create(true).truncate(false).open(path)?;
        file.write_all_at(content, 0)?;
        file.set_len(content.len() as u64)
    };
    overwrite().map_err(Error::io(format_args!("write {}", path.display())))
}

/// Returns the lines of a file that the engine did not write.
fn added_lines(path: &Path, written: &str) -> String {
    let mut present = Vec::new();
    let read = std::fs::File::open(path)
        .and_then(|file| file.take(READ_LIMIT_BYTES).read_to_end(&mut present));
    if let Err(error) = read {
        tracing::warn!(path = %path.display(), %error, "cannot keep the lines that the container added");
    }

    let present = String::from_utf8_lossy(&present);
    let added = present.lines().filter(|line| !written.lines().any(|own| own == *line));
    added.flat_map(|line| [line, "\n"]).collect()
}

impl NetworkService {
    /// Writes hostname, hosts and resolv.conf, as the container's network has them.
    pub(crate) fn write_files(&self, record: &Record) -> Result<()> {
        match &record.host.network_mode {
            NetworkMode::Container(other) => {
                let owner = self.containers.find(other)?.record();
                match owner.pod {
                    Some(_) => self.copy_pod_files(&owner, &record.id),
                    None => self.share_files(&owner.id, &record.id),
                }
            }
            _ => self.write_changes(record, None),
        }
    }

    /// Writes those files for a container that has never run, if `path` is one of them.
    pub(crate) fn provide_before_start(&self, record: &Record, path: &str) {
        let Some(name) = path.strip_prefix("/etc/") else { return };
        if !NAMES.contains(&name) {
            return;
        }

        // In doubt nothing is written, since the file may hold the container's changes.
        let file = self.config.data_dir(&record.id).join(name);
        let is_missing = matches!(file.try_exists(), Ok(false));
        if is_missing && let Err(error) = self.write_files(record) {
            tracing::debug!(container = %record.id, error = %error.full_message(), "{path} must wait for the start");
        }
    }

    /// Writes the files whose text differs from `before`. Lines that the container added to `hosts`
    /// stay.
    fn write_changes(&self, record: &Record, before: Option<&[String; 3]>) -> Result<()> {
        // Creation checks the names too, but not for build steps or containers of older versions.
        super::host_names::check(&record.config, &record.host)?;

        let directory = self.config.data_dir(&record.id);
        let hostname = self.containers.hostname_of(record);
        let hosts = if record.host.network_mode == NetworkMode::Host {
            let mut hosts =
                String::from_utf8_lossy(&read_or_empty(Path::new("/etc/hosts"))).into_owned();
            self.add_extra_hosts(&mut hosts, &record.host.extra_hosts)?;
            hosts
        } else {
            self.hosts_file(record, &hostname)?
        };

        let contents = [format!("{hostname}\n"), hosts, self.resolver_file(record)];
        for (index, (name, content)) in NAMES.into_iter().zip(&contents).enumerate() {
            let path = directory.join(name);
            let added = match before.map(|before| &before[index]) {
                Some(before) if before == content => continue,
                Some(before) if name == "hosts" => added_lines(&path, before),
                _ => String::new(),
            };
            write(&path, format!("{content}{added}").as_bytes())?;
        }
        write(&directory.join(WRITTEN), &serde_json::to_vec(&contents).expect("plain data"))
    }

    /// Gives a container the very files of its network's owner, so that it sees their changes.
    fn share_files(&self, owner: &str, id: &str) -> Result<()> {
        for name in NAMES {
            let from = self.config.data_dir(owner).join(name);
            let to = self.config.data_dir(id).join(name);
            // `to` exists only after an earlier start. If it cannot be removed, `hard_link` fails.
            let _ = std::fs::remove_file(&to);
            std::fs::hard_link(&from, to)
                .map_err(Error::io(format_args!("share {}", from.display())))?;
        }
        Ok(())
    }

    /// Gives a container the files of a pod's container, which has them as mounts.
    fn copy_pod_files(&self, owner: &Record, id: &str) -> Result<()> {
        for name in NAMES {
            let mount =
                owner.host.mounts.iter().find(|mount| mount.target == format!("/etc/{name}"));
            let content = mount.map(|mount| read_or_empty(Path::new(&mount.source)));
            write(&self.config.data_dir(id).join(name), &content.unwrap_or_default())?;
        }
        Ok(())
    }
}

/// The start of every container's `/etc/hosts`.
const HOSTS: &str = "127.0.0.1\tlocalhost\n\
     ::1\tlocalhost ip6-localhost ip6-loopback\n\
     fe00::\tip6-localnet\n\
     ff00::\tip6-mcastprefix\n\
     ff02::1\tip6-allnodes\n\
     ff02::2\tip6-allrouters\n";

impl NetworkService {
    fn hosts_file(&self, record: &Record, hostname: &str) -> Result<String> {
        let mut hosts = HOSTS.to_owned();
        self.add_extra_hosts(&mut hosts, &record.host.extra_hosts)?;
        let own = self.host_lines(record, hostname)?;
        if own.is_empty() && record.host.network_mode == NetworkMode::None {
            // Nothing else would tell the container its own name.
            let names = match record.config.domainname.as_str() {
                "" => hostname.to_owned(),
                domain => format!("{hostname}.{domain} {hostname}"),
            };
            let _ = writeln!(hosts, "127.0.1.1\t{names}");
        }
        hosts.push_str(&own);
        Ok(hosts)
    }

    fn add_extra_hosts(&self, hosts: &mut String, extra: &[String]) -> Result<()> {
        for entry in extra {
            let (name, address) = entry.split_once(['=', ':']).ok_or_else(|| {
                Error::invalid(format_args!("bad format for add-host: {entry:?}"))
            })?;
            if address != "host-gateway" {
                let address = address.trim_start_matches('[').trim_end_matches(']');
                let _ = writeln!(hosts, "{address}\t{name}");
                continue;
            }
            let gateways = self.host_gateways();
            if gateways.is_empty() {
                return Err(Error::invalid(
                    "unable to derive the IP value for host-gateway: there is no default network (set host-gateway-ip)",
                ));
            }
            for gateway in gateways {
                let _ = writeln!(hosts, "{gateway}\t{name}");
            }
        }
        Ok(())
    }

    /// Updates `/etc/hosts` in the containers that link to one which has just started.
    pub(crate) async fn refresh_linked(self: &Arc<Self>, id: &str) {
        // A stored link begins with the full ID of its target.
        let is_linked = |record: &Record| {
            record.state.status.is_alive()
                && record.host.links.iter().any(|link| link.starts_with(id))
        };
        for container in self.containers.all() {
            if container.look(is_linked) {
                self.refresh_names(&container).await;
            }
        }
    }

    /// Brings the files of a running container up to date, when its networks have changed.
    pub(crate) async fn refresh_names(self: &Arc<Self>, container: &Arc<Container>) {
        static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
        let service = Arc::clone(self);
        let target = Arc::clone(container);
        let written = blocking(move || {
            let _alone = lock(&ONE_AT_A_TIME);
            let record = target.record();
            if matches!(record.host.network_mode, NetworkMode::Container(_)) {
                return Ok(());
            }
            // Without a valid record of the last write, all three files are written from scratch.
            let before = read_or_empty(&service.config.data_dir(&record.id).join(WRITTEN));
            service.write_changes(&record, serde_json::from_slice(&before).ok().as_ref())
        })
        .await;
        if let Err(error) = written {
            tracing::warn!(container = %container.id, error = %error.full_message(), "failed to update /etc/hosts");
        }
    }
}

//! Writes a container's `/etc/hostname`, `/etc/hosts` and `/etc/resolv.conf`.

use super::NetworkService;
use crate::NetworkMode;
use crate::background::blocking;
use crate::container_store::{Container, Record};
use crate::error::{Error, Result};
use isopod_base::lock;
use std::fmt::Write as _;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex};

/// The files in a container's directory that are mounted in its `/etc`.
const NAMES: [&str; 3] = ["hostname", "hosts", "resolv.conf"];

/// The file with the text that the engine last wrote to each. Any other line is the container's.
const WRITTEN: &str = "names.json";

/// Writes in place, since the file may be mounted. It keeps its block, which a full disk might not
/// give back.
fn write(path: &Path, content: &[u8]) -> Result<()> {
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

/// The lines of a file that the engine did not write. A container can make it as large as it likes.
fn added_lines(path: &Path, written: &str) -> String {
    let mut present = Vec::new();
    // What cannot be read is not carried over.
    let _ =
        std::fs::File::open(path).and_then(|file| file.take(16 << 20).read_to_end(&mut present));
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
        let name = path.strip_prefix("/etc/").filter(|name| NAMES.contains(name));
        if name.is_some_and(|name| !self.config.data_dir(&record.id).join(name).exists())
            && let Err(error) = self.write_files(record)
        {
            tracing::debug!(container = %record.id, error = %error.full_message(), "{path} must wait for the start");
        }
    }

    /// Writes the files whose text differs from `before`. Lines that the container added to `hosts`
    /// stay.
    fn write_changes(&self, record: &Record, before: Option<&[String; 3]>) -> Result<()> {
        // Build steps, and containers from before this check, have not been through it.
        super::host_names::check(&record.config, &record.host)?;

        let directory = self.config.data_dir(&record.id);
        let hostname = self.containers.hostname_of(record);
        let hosts = if record.host.network_mode == NetworkMode::Host {
            let mut hosts = std::fs::read_to_string("/etc/hosts").unwrap_or_default();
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
            // It exists only after an earlier start. If it stays, the link below fails.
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
            let content = mount.and_then(|mount| std::fs::read(&mount.source).ok());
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
            let before = std::fs::read(service.config.data_dir(&record.id).join(WRITTEN))
                .unwrap_or_default();
            service.write_changes(&record, serde_json::from_slice(&before).ok().as_ref())
        })
        .await;
        if let Err(error) = written {
            tracing::warn!(container = %container.id, error = %error.full_message(), "failed to update /etc/hosts");
        }
    }
}

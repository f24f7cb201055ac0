//! Finds what would make a release fail on this machine, before anything has changed.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, TcpListener, UdpSocket};
use std::path::Path;

use isopod_app::Submission;
use isopod_base::units::binary_size;
use isopod_client::api::optional;
use isopod_compose::{Node, Project, Service, labels};
use isopod_compose_executor::{Labeled, routes};
use isopod_docker_types::{ContainerSummary, Filters};

use super::{Engine, services_to_run};
use crate::error::{Error, Result};
use crate::store::Goal;

/// The room for new containers and for the journal, and for returning if they fail.
const FREE_BYTES_MIN: u64 = 16 << 20;

/// A port of the host that a service publishes.
struct Publication<'a> {
    service: &'a str,
    node: &'a Node,
    /// `None` for all addresses.
    address: Option<IpAddr>,
    port: u16,
    protocol: &'a str,
}

impl Engine<'_> {
    /// Checks the session, the disk, bind mounts, ports and domains.
    pub(crate) async fn check_host(&self, goal: &Goal, submission: &Submission) -> Result<()> {
        if submission.inventory.is_remote {
            self.check_lingering().await?;
        }
        self.check_space()?;

        let project = self.project(goal);
        let services = Vec::from_iter(services_to_run(&project, goal));
        for service in &services {
            check_binds(service, submission)?;
        }
        self.check_ports(&project, &services).await?;
        self.check_domains(&project).await?;
        tracing::debug!("checked the free space, bind mounts, ports and domains");
        Ok(())
    }

    /// Fails if another project has one of the domains. A project's default name is its directory's,
    /// so one that is new here may be that same application, in another clone.
    async fn check_domains(&self, project: &Project) -> Result<()> {
        let conflict = match routes::check_domains(self.client, project).await {
            Err(isopod_compose_executor::Error::Failed(conflict)) => conflict,
            other => return other.map_err(Error::from),
        };
        let name = &project.name;
        if !isopod_compose_executor::containers(self.client, name).await?.is_empty() {
            return Err(Error::Failed(conflict));
        }

        Err(Error::Failed(format!(
            "{conflict}.\n{name} would be a new application. If you mean the one that has the \
             domain, remove nothing: give its name with `-p NAME`, or as `name:` in the compose file"
        )))
    }

    /// Fails for a rootless engine without `loginctl enable-linger`, which systemd ends some seconds
    /// after its user's last session.
    async fn check_lingering(&self) -> Result<()> {
        // The check protects no data, so it passes on a machine whose files cannot be examined.
        let cgroups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        if !cgroups.contains("/user.slice/") {
            return Ok(());
        }
        let options = self.client.info().await?.security_options;
        let user = std::env::var("USER").unwrap_or_default();
        let linger_file = Path::new("/var/lib/systemd/linger").join(&user);
        let may_linger = !user.is_empty() && !matches!(linger_file.try_exists(), Ok(false));
        let is_rootless = options.iter().any(|option| option == "name=rootless");
        if may_linger || !is_rootless {
            return Ok(());
        }

        Err(Error::Failed(format!(
            "the server's engine is a rootless one, which ends when {user} logs out: run `sudo \
             loginctl enable-linger {user}` there, or deploy with an account that may use the \
             system's engine"
        )))
    }

    fn check_space(&self) -> Result<()> {
        // A file system that reports no size passes. If it is full, a later write fails.
        let Ok(stats) = rustix::fs::statvfs(self.data_root) else { return Ok(()) };
        let free_bytes = stats.f_bavail.saturating_mul(stats.f_frsize);
        if free_bytes >= FREE_BYTES_MIN || stats.f_blocks == 0 {
            return Ok(());
        }

        Err(Error::Failed(format!(
            "{} has {} free, and a release needs {}: see `isopod df` and `isopod prune`",
            self.data_root.display(),
            binary_size(free_bytes),
            binary_size(FREE_BYTES_MIN)
        )))
    }

    /// Fails if a published port is taken by another service, container or program.
    async fn check_ports(&self, project: &Project, services: &[&Service]) -> Result<()> {
        // A job may have ended before the next service with its port starts.
        let serving = services.iter().filter(|service| !project.is_job(&service.name));
        let wanted = Vec::from_iter(serving.flat_map(|service| publications(service)));
        if wanted.is_empty() {
            return Ok(());
        }
        let containers = self.client.containers().list(false, &Filters::default()).await?;

        for (index, publication) in wanted.iter().enumerate() {
            let Publication { service, node, port, protocol, .. } = *publication;
            let Some(taker) = self.taker_of(publication, &wanted[..index], &containers).await?
            else {
                continue;
            };
            return Err(Error::Failed(format!(
                "{}: services.{service}.ports: port {port}/{protocol} is already allocated to \
                 {taker}: stop that, or publish another port",
                node.place
            )));
        }
        Ok(())
    }

    /// Describes the service, container or program that has a port, unless the port is free or the
    /// application itself has it. `earlier` are the ports of this release that were checked before.
    async fn taker_of(
        &self,
        publication: &Publication<'_>,
        earlier: &[Publication<'_>],
        containers: &[ContainerSummary],
    ) -> Result<Option<String>> {
        let twin = earlier.iter().find(|other| {
            other.service != publication.service
                && publication.collides_with(other.address, other.port, other.protocol)
        });
        if let Some(twin) = twin {
            return Ok(Some(format!("the service {}", twin.service)));
        }

        let holder = containers.iter().find(|container| {
            container.ports.iter().any(|port| {
                publication.collides_with(port.ip.parse().ok(), port.public_port, &port.kind)
            })
        });
        if let Some(holder) = holder {
            let is_foreign = holder.label(labels::PROJECT) != self.name;
            return Ok(is_foreign.then(|| format!("the container {}", holder.name())));
        }

        let is_taken =
            publication.is_bound() && !self.may_hold_unlisted(containers, publication).await?;
        Ok(is_taken.then(|| "another program on the server".to_owned()))
    }

    /// Reports whether a container of the application may hold a port that the list of containers
    /// does not show. That happens on the host's network, and between two restarts.
    async fn may_hold_unlisted(
        &self,
        containers: &[ContainerSummary],
        publication: &Publication<'_>,
    ) -> Result<bool> {
        for own in containers.iter().filter(|other| other.label(labels::PROJECT) == self.name) {
            if own.host_config.network_mode == "host" {
                return Ok(true);
            }
            let Some(container) = optional(self.client.containers().inspect(&own.id).await)? else {
                continue;
            };

            for (target, bindings) in &container.host_config.port_bindings {
                let protocol = target.split_once('/').map_or("tcp", |(_, protocol)| protocol);
                let has_port = bindings.iter().flatten().any(|binding| {
                    let address = binding.host_ip.parse().ok();
                    binding
                        .host_port
                        .parse()
                        .is_ok_and(|port| publication.collides_with(address, port, protocol))
                });
                if has_port {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

/// Fails if the server lacks the source of a bind mount, and must not create it. In place of files
/// that only the client has, the engine would create an empty directory.
fn check_binds(service: &Service, submission: &Submission) -> Result<()> {
    for mount in service.items("volumes") {
        let text = |field: &str| mount.get(field).and_then(Node::as_str).unwrap_or_default();
        let source = Path::new(text("source"));
        // A path that cannot be examined passes here, and the container's start reports any fault.
        let is_missing = matches!(source.try_exists(), Ok(false));
        if text("type") != "bind" || mount.get("x-isopod-copy").is_some() || !is_missing {
            continue;
        }

        let advice = if submission.bound_files.contains(source) {
            "copy it there, or keep it in the project and mount it with :ro, so that it is sent"
        } else if mount.at("bind.create_host_path").and_then(Node::as_bool) == Some(false) {
            "create it, or remove `create_host_path: false`"
        } else {
            continue;
        };
        return Err(Error::Failed(format!(
            "{}: services.{}.volumes: bind source path does not exist on the server: {}: {advice}",
            mount.place,
            service.name,
            source.display()
        )));
    }
    Ok(())
}

/// Returns the fixed ports of a service. From a range, the engine picks a free one.
fn publications(service: &Service) -> impl Iterator<Item = Publication<'_>> {
    let is_attached = service.text("network_mode").is_none_or(|mode| mode == "bridge");
    let ports: &[Node] = if is_attached { service.items("ports") } else { &[] };
    ports.iter().filter_map(|node| {
        let text = |field: &str| node.get(field).and_then(Node::as_str);
        Some(Publication {
            service: &service.name,
            node,
            address: text("host_ip").and_then(|address| address.parse().ok()),
            port: text("published")?.parse().ok().filter(|port| *port != 0)?,
            protocol: text("protocol").unwrap_or("tcp"),
        })
    })
}

impl Publication<'_> {
    /// Reports whether it collides with another port of the host. No `address` means all addresses.
    fn collides_with(&self, address: Option<IpAddr>, port: u16, protocol: &str) -> bool {
        let shares_address = match (self.address, address) {
            (Some(own), Some(other)) => {
                own.is_ipv4() == other.is_ipv4()
                    && (own == other || own.is_unspecified() || other.is_unspecified())
            }
            // One of them is bound to all addresses.
            _ => true,
        };
        shares_address && self.port == port && self.protocol == protocol
    }

    /// Reports whether some program of this machine listens there.
    fn is_bound(&self) -> bool {
        let address = self.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        // A socket on [::] would also collide with IPv4 sockets, unlike the engine's own socket.
        if address.is_ipv6() && address.is_unspecified() {
            return false;
        }

        // Any other error, such as a privileged port, says nothing about a listener.
        let failure = match self.protocol {
            "tcp" => TcpListener::bind((address, self.port)).err(),
            "udp" => UdpSocket::bind((address, self.port)).err(),
            _ => None,
        };
        failure.is_some_and(|error| error.kind() == ErrorKind::AddrInUse)
    }
}

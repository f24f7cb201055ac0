//! Descriptions of a machine's devices.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::PathBuf;

/// A disk image's format. It is never guessed: a guest could write another format's header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskFormat {
    /// Plain sectors, as in an ISO image.
    Raw,
    /// QEMU's copy-on-write format.
    Qcow2,
    /// VMware's format.
    Vmdk,
    /// Hyper-V's older format.
    Vhd,
}

/// The controller that a disk is attached to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskBus {
    /// virtio-blk: `/dev/vda`.
    Virtio,
    /// A disk on virtio-scsi: `/dev/sda`.
    Scsi,
    /// A CD drive on virtio-scsi: `/dev/sr0`.
    Cdrom,
    /// NVMe: `/dev/nvme0n1`.
    Nvme,
    /// The x86 board's AHCI controller, which has six ports: `/dev/sda`.
    Sata,
}

/// A disk or CD. The firmware tries a machine's disks in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Disk {
    /// The image file.
    pub path: PathBuf,
    /// The image's format.
    pub format: DiskFormat,
    /// The controller.
    pub bus: DiskBus,
    /// Whether the guest sees a write-protected medium.
    pub read_only: bool,
    /// Whether writes go to a temporary overlay instead of the image.
    pub discard_writes: bool,
}

impl Disk {
    /// Describes a writable virtio disk.
    pub fn new(path: impl Into<PathBuf>, format: DiskFormat) -> Self {
        let path = path.into();
        let bus = DiskBus::Virtio;
        Self { path, format, bus, read_only: false, discard_writes: false }
    }

    /// Describes a CD drive that holds an ISO image.
    pub fn cdrom(path: impl Into<PathBuf>) -> Self {
        Self { read_only: true, ..Self::new(path, DiskFormat::Raw).on(DiskBus::Cdrom) }
    }

    /// Attaches the disk to another controller.
    #[must_use]
    pub fn on(self, bus: DiskBus) -> Self {
        Self { bus, ..self }
    }

    /// Leaves the image unchanged: writes last until QEMU exits.
    #[must_use]
    pub fn discarding_writes(self) -> Self {
        Self { discard_writes: true, ..self }
    }
}

/// A transport protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
}

/// A host port that leads to a guest port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Forward {
    /// The protocol of both ports.
    pub protocol: Protocol,
    /// The address that QEMU listens on.
    pub host: SocketAddrV4,
    /// The port on the guest's DHCP address, 10.0.2.15.
    pub guest_port: u16,
}

impl Forward {
    /// Forwards a TCP port from the host's loopback address.
    pub fn tcp(host_port: u16, guest_port: u16) -> Self {
        let host = SocketAddrV4::new(Ipv4Addr::LOCALHOST, host_port);
        Self { protocol: Protocol::Tcp, host, guest_port }
    }
}

/// The network that a NIC is connected to. Neither kind needs root.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Network {
    /// QEMU's NAT, with DHCP and DNS.
    User {
        /// Ports that lead into the guest.
        forwards: Vec<Forward>,
        /// Whether the guest is cut off from the host and beyond, except for `forwards`.
        restricted: bool,
    },
    /// A port of a [`Switch`](crate::Switch). Needs QEMU 7.2.
    Link {
        /// The datagram socket that QEMU creates.
        port: PathBuf,
        /// The switch's socket.
        switch: PathBuf,
    },
}

/// A network card. The one at index N has the QEMU id `netN`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Nic {
    /// The network.
    pub network: Network,
    /// The MAC address, such as `52:54:00:12:34:56`. Each NIC on a link needs its own.
    pub mac: Option<String>,
    /// QEMU's device name.
    pub model: String,
    /// The PCI slot, from which guests derive names such as `enp0s3`.
    pub slot: Option<u8>,
}

impl Nic {
    /// Describes a virtio NIC.
    pub fn new(network: Network) -> Self {
        Self { network, mac: None, model: "virtio-net-pci".to_owned(), slot: None }
    }

    /// Describes a virtio NIC behind QEMU's NAT.
    pub fn user(forwards: Vec<Forward>) -> Self {
        Self::new(Network::User { forwards, restricted: false })
    }
}

/// The destination of the first serial port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Console {
    /// QEMU's standard streams, for a program that reads them.
    Stdio,
    /// The user's terminal: Ctrl-C goes to the guest, and Ctrl-A X ends QEMU.
    Terminal,
    /// A file, which is truncated at each start.
    File(PathBuf),
}

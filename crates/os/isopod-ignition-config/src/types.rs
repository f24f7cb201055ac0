//! The settings of a configuration, named as the specification names them.

use serde::Deserialize;

/// A whole configuration.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Config {
    /// Settings for fetching.
    pub ignition: Ignition,
    /// Changes to the kernel command line.
    pub kernel_arguments: KernelArguments,
    /// Users and groups.
    pub passwd: Passwd,
    /// Disks, file systems and files.
    pub storage: Storage,
    /// Units.
    pub systemd: Systemd,
}

/// The `ignition` section.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Ignition {
    /// Other configurations.
    pub config: References,
    /// HTTP time limits.
    pub timeouts: Timeouts,
    /// Additional CAs.
    pub security: Security,
    /// HTTP proxies.
    pub proxy: Proxy,
}

/// Configurations that are merged into this one, or replace it.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct References {
    /// The children, in order.
    pub merge: Vec<Resource>,
    /// The replacement.
    pub replace: Resource,
}

/// HTTP time limits in seconds, where 0 means none.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Timeouts {
    /// The limit for the response headers of one attempt.
    pub http_response_headers: Option<i64>,
    /// The limit for all attempts.
    pub http_total: Option<i64>,
}

/// The `security` section.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Security {
    /// TLS settings.
    pub tls: Tls,
}

/// TLS settings.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Tls {
    /// PEM bundles that are trusted besides the system's.
    pub certificate_authorities: Vec<Resource>,
}

/// HTTP proxies.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Proxy {
    /// The proxy for HTTP, and by default for HTTPS.
    pub http_proxy: Option<String>,
    /// The proxy for HTTPS.
    pub https_proxy: Option<String>,
    /// Hosts that are reached directly.
    pub no_proxy: Vec<String>,
}

/// Data at a URL.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Resource {
    /// The URL.
    pub source: Option<String>,
    /// `gzip` or nothing.
    pub compression: Option<String>,
    /// Additional request headers.
    pub http_headers: Vec<HttpHeader>,
    /// The expected hash.
    pub verification: Verification,
}

/// An HTTP request header.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct HttpHeader {
    /// The name.
    pub name: String,
    /// The value.
    pub value: Option<String>,
}

/// The hash of a resource after decompression.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Verification {
    /// `sha512-HEX` or `sha256-HEX`.
    pub hash: Option<String>,
}

/// Changes to the kernel command line.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct KernelArguments {
    /// Arguments to add.
    pub should_exist: Vec<String>,
    /// Arguments to remove.
    pub should_not_exist: Vec<String>,
}

/// The `passwd` section.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Passwd {
    /// Accounts.
    pub users: Vec<User>,
    /// Groups.
    pub groups: Vec<Group>,
}

/// An account.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct User {
    /// The login name.
    pub name: String,
    /// A crypt(3) hash.
    pub password_hash: Option<String>,
    /// Lines in the format of `authorized_keys`.
    pub ssh_authorized_keys: Vec<String>,
    /// The user id.
    pub uid: Option<i64>,
    /// The comment field.
    pub gecos: Option<String>,
    /// The home directory.
    pub home_dir: Option<String>,
    /// Leaves the home directory uncreated.
    pub no_create_home: bool,
    /// The primary group, by name or id.
    pub primary_group: Option<String>,
    /// Supplementary groups.
    pub groups: Vec<String>,
    /// Creates no group of the user's name.
    pub no_user_group: bool,
    /// The login shell.
    pub shell: Option<String>,
    /// False deletes the account.
    pub should_exist: Option<bool>,
    /// Takes the id from the system range.
    pub system: bool,
}

/// A group.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Group {
    /// The name.
    pub name: String,
    /// The group id.
    pub gid: Option<i64>,
    /// A crypt(3) hash.
    pub password_hash: Option<String>,
    /// False deletes the group.
    pub should_exist: Option<bool>,
    /// Takes the id from the system range.
    pub system: bool,
}

/// The `storage` section.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Storage {
    /// Partition tables.
    pub disks: Vec<Disk>,
    /// RAID arrays.
    pub raid: Vec<Raid>,
    /// Encrypted volumes.
    pub luks: Vec<Luks>,
    /// File systems.
    pub filesystems: Vec<Filesystem>,
    /// Directories.
    pub directories: Vec<Node>,
    /// Regular files.
    pub files: Vec<Node>,
    /// Symbolic and hard links.
    pub links: Vec<Node>,
}

/// A disk with a GPT.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Disk {
    /// The disk's path.
    pub device: String,
    /// Erases the table first.
    pub wipe_table: bool,
    /// The partitions.
    pub partitions: Vec<Partition>,
}

/// A GPT entry.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Partition {
    /// The name.
    pub label: Option<String>,
    /// The number, or 0 for the first free one.
    pub number: i64,
    /// The size, or 0 for as large as possible.
    #[serde(rename = "sizeMiB")]
    pub size_mib: Option<i64>,
    /// The start, or 0 for that of the largest free block.
    #[serde(rename = "startMiB")]
    pub start_mib: Option<i64>,
    /// The type.
    pub type_guid: Option<String>,
    /// The unique GUID.
    pub guid: Option<String>,
    /// Allows replacing an entry that does not match.
    pub wipe_partition_entry: bool,
    /// False deletes the entry.
    pub should_exist: Option<bool>,
    /// Allows changing the size of an entry that otherwise matches.
    pub resize: bool,
}

/// A RAID array.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Raid {
    /// The level.
    pub level: Option<String>,
    /// The members.
    pub devices: Vec<String>,
    /// The number of spares.
    pub spares: i64,
}

/// An encrypted volume.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Luks {
    /// The mapping's name.
    pub name: String,
    /// The underlying device.
    pub device: Option<String>,
    /// The label.
    pub label: Option<String>,
    /// The key.
    pub key_file: Resource,
    /// Automatic unlocking.
    pub clevis: Clevis,
    /// Unlocking by an IBM Crypto Express card.
    pub cex: Cex,
}

/// Unlocking by an IBM Crypto Express card.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Cex {
    /// Uses the card.
    pub enabled: bool,
}

/// Automatic unlocking of a volume.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Clevis {
    /// Tang servers.
    pub tang: Vec<Tang>,
    /// Uses the TPM.
    pub tpm2: bool,
    /// The number of pins needed.
    pub threshold: i64,
    /// A pin given verbatim.
    pub custom: Option<ClevisCustom>,
}

/// A Clevis pin given verbatim.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClevisCustom {
    /// The pin's type.
    pub pin: String,
    /// The pin's JSON.
    pub config: String,
    /// Unlocks only once the network is up.
    pub needs_network: bool,
}

/// A Tang server.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Tang {
    /// The URL.
    pub url: String,
    /// The thumbprint of a trusted key.
    pub thumbprint: String,
    /// The server's advertisement.
    pub advertisement: String,
}

/// A file system.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Filesystem {
    /// The device's path.
    pub device: String,
    /// The type.
    pub format: String,
    /// The mount point while files are written.
    pub path: String,
    /// Formats whatever the device holds.
    pub wipe_filesystem: bool,
    /// The label.
    pub label: Option<String>,
    /// The UUID.
    pub uuid: Option<String>,
    /// Arguments for mkfs.
    pub options: Vec<String>,
    /// Options for mount.
    pub mount_options: Vec<String>,
}

/// A file, directory or link. The list that holds it tells which.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Node {
    /// The absolute path.
    pub path: String,
    /// Deletes whatever is at the path first.
    pub overwrite: bool,
    /// The owner.
    pub user: Owner,
    /// The group.
    pub group: Owner,
    /// The permission bits of a file or directory.
    pub mode: Option<i64>,
    /// A file's contents.
    pub contents: Resource,
    /// Data to append to a file.
    pub append: Vec<Resource>,
    /// A link's target.
    pub target: Option<String>,
    /// Makes a link a hard one.
    pub hard: bool,
}

/// A user or a group, by id or by name.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Owner {
    /// The id.
    pub id: Option<i64>,
    /// The name.
    pub name: Option<String>,
}

/// The `systemd` section.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Systemd {
    /// The units.
    pub units: Vec<Unit>,
}

/// A systemd unit.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Unit {
    /// The name, with its type suffix.
    pub name: String,
    /// Enables or disables the unit.
    pub enabled: Option<bool>,
    /// Masks or unmasks the unit.
    pub mask: Option<bool>,
    /// The unit file, or nothing.
    pub contents: String,
    /// Drop-in files.
    pub dropins: Vec<Dropin>,
}

/// A drop-in file of a unit.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Dropin {
    /// The file name.
    pub name: String,
    /// The text.
    pub contents: Option<String>,
}

impl Resource {
    /// Returns the resource at a URL.
    pub fn at(source: impl Into<String>) -> Self {
        Self { source: Some(source.into()), ..Self::default() }
    }
}

impl Storage {
    /// Returns the directories, files and links, each with its path in the configuration.
    pub fn nodes(&self) -> impl Iterator<Item = (String, &Node)> {
        let lists =
            [("directories", &self.directories), ("files", &self.files), ("links", &self.links)];
        lists.into_iter().flat_map(|(name, nodes)| {
            let nodes = nodes.iter().enumerate();
            nodes.map(move |(index, node)| (format!("$.storage.{name}.{index}"), node))
        })
    }
}

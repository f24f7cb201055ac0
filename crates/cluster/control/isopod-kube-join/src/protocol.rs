//! The JSON messages of the routes under `/v1-isopod/`. Fields may be added, but never changed.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::ca::Trust;

/// The flags that hold for the whole cluster, by name.
pub type Settings = BTreeMap<String, Vec<String>>;

/// The most that a token lets a machine become.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// A node.
    Agent,
    /// A server or a witness, or a node.
    Server,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Agent => "agent",
            Self::Server => "server",
        })
    }
}

/// The answer to `GET join/cluster`, which is read before the server can be verified.
#[derive(Serialize, Deserialize)]
pub(crate) struct ClusterInfo {
    pub(crate) version: String,
    pub(crate) time_s: i64,
    pub(crate) ca: String,
}

/// A request or a grant, with its sender's proof of the token.
#[derive(Serialize, Deserialize)]
pub(crate) struct Proven<T> {
    pub(crate) proof: Option<String>,
    pub(crate) content: T,
}

/// One text for each certificate of a node.
#[derive(Clone, Serialize, Deserialize)]
pub struct NodeCertificates {
    /// The node's client certificate.
    pub node: String,
    /// The client certificate of its network process.
    pub network: String,
    /// The serving certificate of its kubelet API.
    pub kubelet: String,
}

/// The body of `POST join/node`.
#[derive(Serialize, Deserialize)]
pub struct NodeRequest {
    /// The node's name.
    pub name: String,
    /// A random secret of the machine, which keeps others from taking the name.
    pub password: String,
    /// The addresses for the kubelet's certificate.
    pub addresses: Vec<IpAddr>,
    /// The signing requests, in PEM.
    pub requests: NodeCertificates,
}

/// The answer to a [`NodeRequest`].
#[derive(Clone, Serialize, Deserialize)]
pub struct NodeGrant {
    /// The certificates, in PEM.
    pub certificates: NodeCertificates,
    /// Their lifetime.
    pub lifetime_s: u64,
    /// The cluster's flags.
    pub settings: Settings,
    /// The URLs of all servers.
    pub servers: Vec<String>,
}

/// A [`NodeRequest`] as it is sent.
#[derive(Serialize, Deserialize)]
pub(crate) struct NodeOffer<T> {
    #[serde(flatten)]
    pub(crate) request: T,
    /// Whether the machine follows rotations of the CA, which isopod 0.1 does not.
    #[serde(default)]
    pub(crate) follows_rotations: bool,
}

/// A [`NodeGrant`] as it is sent.
#[derive(Serialize, Deserialize)]
pub(crate) struct NodeAnswer {
    #[serde(flatten)]
    pub(crate) grant: NodeGrant,
    /// The CAs that belong to the certificates.
    pub(crate) trust: Trust,
}

/// The body of `POST join/server`.
#[derive(Serialize, Deserialize)]
pub struct ServerRequest {
    /// The server's name.
    pub name: String,
    /// Its node password, if it runs a node.
    pub password: Option<String>,
    /// Its peer port, or `None` if it uses an external datastore.
    pub peer: Option<SocketAddr>,
    /// Whether it only votes.
    pub is_witness: bool,
    /// Those of the cluster's flags that it was given, which must agree with the cluster's.
    pub settings: Settings,
}

/// The answer to a [`ServerRequest`].
#[derive(Serialize, Deserialize)]
pub struct ServerGrant {
    /// The contents of those of [`crate::SHARED_FILES`] that the server needs.
    pub files: BTreeMap<String, Vec<u8>>,
    /// The cluster's flags.
    pub settings: Settings,
    /// The encoded members of the Raft group, the new learner included.
    pub membership: Option<Vec<u8>>,
}

/// The body of `POST join/move`, whose proof is keyed by the peer CA's key.
#[derive(Serialize, Deserialize)]
pub(crate) struct MoveRequest {
    pub(crate) member: u64,
    pub(crate) peer: SocketAddr,
}

/// The body of `POST tokens`.
#[derive(Serialize, Deserialize)]
pub struct NewToken {
    /// The token, or `None` for a random one.
    pub token: Option<String>,
    /// The most that it lets a machine become.
    pub role: Role,
    /// The time until it expires; 0 for never.
    pub ttl_s: u32,
    /// A note for people.
    pub description: String,
}

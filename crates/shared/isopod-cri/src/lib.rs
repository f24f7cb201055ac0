//! The Container Runtime Interface (CRI v1): its messages, a client and a server over a unix socket.
//!
//! ```no_run
//! # async fn example() -> Result<(), isopod_cri::Status> {
//! use isopod_cri::{Client, v1};
//!
//! let client = Client::new("unix:///run/isopod/cri.sock");
//! let sandboxes = client.runtime().list_pod_sandbox(v1::ListPodSandboxRequest::default()).await?;
//! # Ok(()) }
//! ```
//!
//! The messages are those of Kubernetes 1.34 for Linux. Maps are `BTreeMap`s.

mod client;
mod server;
pub mod v1;

pub use client::{Client, ImageClient, RuntimeClient};
pub use server::serve_connection;
pub use tonic::{Code, Request, Response, Status, Streaming, async_trait};

/// The largest message in either direction, as in the kubelet.
pub const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// Request metadata of `UpdateRuntimeConfig` that lists the cluster's pod CIDRs, with commas.
/// isopod's engine does not masquerade traffic to them; other runtimes ignore it.
pub const CLUSTER_CIDR_KEY: &str = "isopod-cluster-cidr";

/// Request metadata of `UpdateRuntimeConfig` with the MTU of pods on the engine's own network.
pub const POD_MTU_KEY: &str = "isopod-pod-mtu";

/// Request metadata of `UpdateRuntimeConfig` that turns the engine's own network off, so that pods
/// wait for a CNI plugin. Its value does not matter.
pub const REQUIRE_CNI_KEY: &str = "isopod-require-cni";

/// Binary request metadata of `PullImage` with the path of a `registries.yaml` to pull by.
pub const REGISTRIES_FILE_KEY: &str = "isopod-registries-file-bin";

/// Request metadata of `PullImage` that forbids the fallback from that file's mirrors to their
/// registry. Its value does not matter.
pub const NO_DEFAULT_ENDPOINT_KEY: &str = "isopod-no-default-endpoint";

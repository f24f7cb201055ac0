//! The server's verdict on an application's health, which is that of `isopod status`.

use isopod_app::{Commit, Place};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The health of one application or compose project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppHealth {
    /// Its name.
    pub name: String,
    /// The place where it runs.
    pub place: Place,
    /// The verdict.
    pub state: HealthState,
    /// Everything that needs attention.
    pub faults: Vec<HealthFault>,
    /// A sentence for each thing that could not be examined.
    pub gaps: Vec<String>,
    /// The release that runs, if one is recorded.
    pub release: Option<CurrentRelease>,
    /// Its services, by name.
    pub services: Vec<ServiceHealth>,
    /// Its routes.
    pub domains: Vec<DomainHealth>,
    /// The groups of its replicated volumes. It is `null` if it asks for none.
    pub replica_groups: Option<Vec<ReplicaGroup>>,
}

/// The verdict of an [`AppHealth`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HealthState {
    /// It runs, and has no fault.
    Healthy,
    /// It has no fault, and a service is not ready yet.
    Starting,
    /// It has a fault, and serves all the same.
    Degraded,
    /// It has a fault, and a domain is down or no service works.
    Failing,
    /// Nothing runs, and nothing has failed.
    Stopped,
    /// It has no services, and only its record is left.
    Down,
    /// A release is under way.
    Releasing,
    /// It cannot be examined.
    #[default]
    #[serde(other)]
    Unknown,
}

/// A fault of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HealthFault {
    /// The service, unless it concerns the whole application.
    pub service: Option<String>,
    /// The fault, for people.
    pub text: String,
}

/// The release that an application runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CurrentRelease {
    /// Its number.
    pub number: u64,
    /// Its time, in RFC 3339.
    pub time: String,
    /// The commit of its code.
    pub commit: Option<Commit>,
}

/// One service of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceHealth {
    /// Its name.
    pub name: String,
    /// Its image.
    pub image: String,
    /// The verdict.
    pub state: ServiceState,
    /// The number of instances that it should have. It is `null` for a job, and for a service that
    /// a failed release has left behind.
    pub replicas: Option<u32>,
    /// Its containers or pods.
    pub instances: Vec<InstanceHealth>,
}

/// The verdict of a [`ServiceHealth`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ServiceState {
    /// It runs.
    Running,
    /// An instance is not ready yet.
    Starting,
    /// It has a fault.
    Failing,
    /// It does not run, or its schedule is suspended.
    Stopped,
    /// It is a job that has done its work.
    Completed,
    /// It runs on a schedule.
    Scheduled,
}

/// A container or a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InstanceHealth {
    /// Its name.
    pub name: String,
    /// Its status, as `isopod compose ps` prints it.
    pub status: String,
    /// Whether it runs.
    pub is_running: bool,
    /// Whether it also passes its health check, if it has one.
    pub is_ready: bool,
}

/// A domain and a path that lead to a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DomainHealth {
    /// A domain, a wildcard, or empty for any.
    pub host: String,
    /// The path or its prefix.
    pub path: String,
    /// The address of the route. A browser can open it only if `host` is one name.
    pub url: String,
    /// The service.
    pub service: String,
    /// It is `null` for plain HTTP, and for a certificate that the server cannot see.
    pub certificate: Option<CertificateHealth>,
    /// It is `null` if no proxy has reported the route.
    pub traffic: Option<Traffic>,
}

/// The certificate of a domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CertificateHealth {
    /// The common name of its CA.
    pub issuer: String,
    /// The end of its validity, in RFC 3339. It is `null` until it is issued.
    pub not_after: Option<String>,
    /// The reason why it was not issued or renewed.
    pub failure: Option<String>,
}

/// The responses of a route in the last five minutes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Traffic {
    /// Their number.
    pub requests: u64,
    /// The number of those with a status from 500 on.
    pub errors: u64,
    /// Whether the route counts as down.
    pub is_down: bool,
    /// Whether it shows the maintenance page.
    pub is_in_maintenance: bool,
}

/// Volumes that are copied to a second node together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicaGroup {
    /// Its name within the namespace.
    pub name: String,
    /// The number of copies that have every write. It is 0 until the nodes have first connected.
    pub copies: u8,
    /// The node that may write.
    pub primary: String,
    /// The node with the other copy.
    pub standby: String,
    /// Whether the standby is connected, and gets the writes that it has missed.
    pub is_catching_up: bool,
    /// A sentence for each thing that is wrong.
    pub problems: Vec<String>,
}

impl HealthFault {
    /// Creates a fault.
    pub fn new(service: Option<&str>, text: impl Into<String>) -> Self {
        Self { service: service.map(str::to_owned), text: text.into() }
    }
}

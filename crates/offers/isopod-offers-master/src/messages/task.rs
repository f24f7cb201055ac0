//! Tasks, executors, their commands and their health checks.

use serde::{Deserialize, Serialize};

use super::{
    ContainerInfo, Double, Id, Labels, Nanos, Opaque, Resource, Scalars, Unread, Verbatim, parse,
};

messages! {
    struct TaskInfo = "TaskInfo" {
        name: String,
        task_id: Id,
        agent_id: Id,
        resources: Vec<Resource>,
        executor: Option<Verbatim<ExecutorInfo>>,
        data: Opaque,
        command: Option<CommandInfo>,
        health_check: Option<HealthCheckInfo>,
        container: Option<ContainerInfo>,
        labels: Opaque,
        discovery: Opaque,
        kill_policy: KillPolicy,
        check: Opaque,
        max_completion_time: Option<Nanos>,
        limits: Scalars,
    }

    struct ExecutorInfo = "ExecutorInfo" {
        executor_id: Id,
        data: Opaque,
        resources: Vec<Resource>,
        command: Option<CommandInfo>,
        framework_id: Option<Id>,
        name: String,
        source: String,
        container: Option<ContainerInfo>,
        discovery: Opaque,
        shutdown_grace_period: Option<Nanos>,
        labels: Opaque,
        r#type: ExecutorType,
    }

    #[derive(Copy)]
    struct KillPolicy = "KillPolicy" {
        grace_period: Option<Nanos>,
    }

    struct CommandInfo = "Command" {
        uris: Vec<Uri>,
        environment: Environment,
        value: Option<String>,
        user: Option<String>,
        /// True unless it is given.
        shell: Option<bool>,
        arguments: Vec<String>,
    }

    struct Uri = "Uri" {
        value: String,
        executable: bool,
        /// True unless it is given.
        extract: Option<bool>,
        cache: bool,
        output_file: Option<String>,
    }

    struct Environment = "Environment" {
        variables: Vec<Variable>,
    }

    struct Variable = "Variable" {
        name: String,
        value: String,
        r#type: VariableType,
        secret: Secret,
    }

    struct Secret = "Secret" {
        r#type: Opaque,
        reference: Option<SecretReference>,
        value: Opaque,
    }

    struct SecretReference = "SecretReference" {
        name: String,
        key: Option<String>,
    }

    struct HealthCheckInfo = "HealthCheck" {
        r#type: CheckType,
        command: Option<CommandInfo>,
        http: Option<HttpCheck>,
        tcp: Option<TcpCheck>,
        delay_seconds: Option<Double>,
        interval_seconds: Option<Double>,
        timeout_seconds: Option<Double>,
        grace_period_seconds: Option<Double>,
        consecutive_failures: Option<Double>,
    }

    struct HttpCheck = "HttpHealthCheck" {
        port: u32,
        path: String,
        scheme: Option<String>,
        statuses: Vec<u32>,
        protocol: IpProtocol,
    }

    struct TcpCheck = "TcpCheck" {
        port: u32,
        protocol: IpProtocol,
    }
}

/// The fields of a TaskInfo that the APIs show as the framework has sent them.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct TaskDetails {
    pub(crate) labels: Option<Labels>,
    pub(crate) discovery: Unread,
    pub(crate) container: Unread,
    pub(crate) health_check: Unread,
    pub(crate) kill_policy: Unread,
    pub(crate) limits: Unread,
}

/// The same for an ExecutorInfo.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ExecutorDetails {
    pub(crate) command: Unread,
}

impl Verbatim<TaskInfo> {
    pub(crate) fn details(&self) -> TaskDetails {
        parse(self.raw()).unwrap_or_default()
    }
}

impl Verbatim<ExecutorInfo> {
    pub(crate) fn details(&self) -> ExecutorDetails {
        parse(self.raw()).unwrap_or_default()
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum ExecutorType {
    Default,
    #[default]
    #[serde(other)]
    Custom,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum VariableType {
    Secret,
    #[default]
    #[serde(other)]
    Value,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum CheckType {
    Command,
    Http,
    Tcp,
    /// Older frameworks name no type.
    #[default]
    #[serde(skip)]
    Absent,
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum IpProtocol {
    #[default]
    #[serde(rename = "IPv4")]
    V4,
    #[serde(rename = "IPv6")]
    V6,
}

//! The fields that a translation does not honour.

/// A field that the objects do not honour.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Omission {
    /// The field.
    pub field: Field,
    /// The reason, as a clause without a full stop.
    pub reason: String,
}

impl Omission {
    pub(crate) fn new(field: Field, reason: impl Into<String>) -> Self {
        Self { field, reason: reason.into() }
    }
}

/// A field of a [`crate::Workload`] that some values cannot be translated for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field {
    /// A name or alias on a network.
    Aliases,
    /// The resolver's servers or search domains.
    Dns,
    /// Supplementary groups.
    Groups,
    /// The host name.
    Hostname,
    /// Entries of `/etc/hosts`.
    Hosts,
    /// The init process.
    Init,
    /// The limit of tasks on a node.
    MaxPerNode,
    /// The limit of restarts.
    MaxAttempts,
    /// Published ports.
    Ports,
    /// The restart condition.
    RestartCondition,
    /// Kernel parameters.
    Sysctls,
    /// The user.
    User,
}

impl Field {
    /// Returns the field's path in a compose service.
    #[must_use]
    pub fn compose_name(self) -> &'static str {
        self.names().0
    }

    /// Returns the field's path in a `ServiceSpec`.
    #[must_use]
    pub fn swarm_name(self) -> &'static str {
        self.names().1
    }

    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Aliases => ("networks", "TaskTemplate.Networks.Aliases"),
            Self::Dns => ("dns", "TaskTemplate.ContainerSpec.DNSConfig"),
            Self::Groups => ("group_add", "TaskTemplate.ContainerSpec.Groups"),
            Self::Hostname => ("hostname", "TaskTemplate.ContainerSpec.Hostname"),
            Self::Hosts => ("extra_hosts", "TaskTemplate.ContainerSpec.Hosts"),
            Self::Init => ("init", "TaskTemplate.ContainerSpec.Init"),
            Self::MaxPerNode => {
                ("deploy.placement.max_replicas_per_node", "TaskTemplate.Placement.MaxReplicas")
            }
            Self::MaxAttempts => {
                ("deploy.restart_policy.max_attempts", "TaskTemplate.RestartPolicy.MaxAttempts")
            }
            Self::Ports => ("ports", "EndpointSpec.Ports"),
            Self::RestartCondition => {
                ("deploy.restart_policy.condition", "TaskTemplate.RestartPolicy.Condition")
            }
            Self::Sysctls => ("sysctls", "TaskTemplate.ContainerSpec.Sysctls"),
            Self::User => ("user", "TaskTemplate.ContainerSpec.User"),
        }
    }
}

//! The circumstances of a launch: who asks for it, and what its node and namespace allow.

use isopod_kube_types::Meta;
use isopod_kube_types::core::PullPolicy;

use crate::Settings;
use crate::agents::{AgentRecord, NodeSummary};
use crate::caller::Rights;
use crate::error::{Checked, FieldError, require};
use crate::frameworks::Framework;
use crate::messages::{ExecutorInfo, ExecutorType, Secret, SecretReference};
use crate::resources::Resources;

pub(crate) struct Site<'a> {
    pub(crate) settings: &'a Settings,
    /// Whether a task that names no network gets that of its node.
    pub(crate) prefers_host_network: bool,
    pub(crate) framework: &'a Framework,
    pub(crate) rights: Rights,
    /// Whether Pod Security lets the pod use the host's directories and namespaces.
    pub(crate) allows_host_access: bool,
    pub(crate) node: &'a NodeSummary,
    pub(crate) record: &'a AgentRecord,
    pub(crate) role: &'a str,
    pub(crate) executor: Option<&'a ExecutorInfo>,
    /// Whether that executor already has a pod on the node.
    pub(crate) is_executor_running: bool,
    /// The name under which the executor's pods share their network and its sandbox.
    pub(crate) pod_group: Option<&'a str>,
    /// The resources of the executor and all tasks.
    pub(crate) resources: &'a Resources,
}

impl<'a> Site<'a> {
    /// Returns the executor of a group whose tasks are the containers of the pod.
    pub(crate) fn default_executor(&self) -> Option<&'a ExecutorInfo> {
        self.executor.filter(|executor| executor.r#type == ExecutorType::Default)
    }

    pub(super) fn executor_resources(&self) -> Checked<Resources> {
        Resources::parse("executor.resources", self.executor.map_or(&[], |it| &it.resources))
    }

    /// Refuses a field that reaches beyond the pod, for a caller without credentials.
    pub(super) fn require_authentication(&self, field: &str) -> Checked<()> {
        let problem = "this needs a framework that has authenticated, or whose user is in --offers-trust-user";
        require(self.rights == Rights::Full, field, problem)
    }

    /// Returns the Kubernetes Secret that a Secret message refers to.
    pub(super) fn secret<'b>(
        &self,
        field: &str,
        secret: &'b Secret,
    ) -> Checked<&'b SecretReference> {
        // The type is told by the field that is set. Without a reference, a value is refused.
        let Secret { reference, r#type: _, value: _ } = secret;
        self.require_authentication(field)?;
        let problem = "a secret must be a REFERENCE to a Kubernetes Secret";
        reference.as_ref().ok_or_else(|| FieldError::new(field, problem))
    }

    /// Returns the image and pull policy for a process that names no image.
    pub(super) fn default_image(&self) -> Checked<(&'a str, PullPolicy)> {
        let configured =
            self.settings.default_image.as_deref().map(|it| (it, PullPolicy::IfNotPresent));
        configured.or(self.node_image()).ok_or_else(|| {
            let node = self.node.name();
            let problem =
                format!("the node {node} has no task image; name an image, or set --offers-image");
            FieldError::new("container", problem)
        })
    }

    pub(super) fn node_image(&self) -> Option<(&'a str, PullPolicy)> {
        Some((self.node.runtime.as_ref()?.image.as_deref()?, PullPolicy::Never))
    }
}

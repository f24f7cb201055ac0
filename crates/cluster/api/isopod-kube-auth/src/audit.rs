//! Audit policies (`audit.k8s.io/v1`): the level at which a request is recorded.

use serde::Deserialize;
use serde_json::Value;

use crate::{Attributes, User};

/// The amount that is recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub enum AuditLevel {
    /// Nothing.
    None,
    /// The user, the verb, the object's name and the status.
    Metadata,
    /// Also the request's body.
    Request,
    /// Also the response's body.
    RequestResponse,
}

/// A point in a request's life at which an event is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub enum AuditStage {
    /// The user is known, and nothing has been done yet.
    RequestReceived,
    /// The head of a long-running response is ready.
    ResponseStarted,
    /// The response has ended.
    ResponseComplete,
    /// Accepted in policies. A panic ends the process.
    Panic,
}

/// A checked policy. A misspelt field is refused, since it would widen its rule.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AuditPolicy {
    api_version: String,
    kind: String,
    #[serde(default, rename = "metadata")]
    _metadata: Value,
    rules: Vec<Rule>,
    #[serde(default)]
    omit_stages: Vec<AuditStage>,
    #[serde(default)]
    omit_managed_fields: bool,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
struct Rule {
    level: Option<AuditLevel>,
    users: Vec<String>,
    user_groups: Vec<String>,
    verbs: Vec<String>,
    resources: Vec<GroupResources>,
    namespaces: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    urls: Vec<String>,
    omit_stages: Vec<AuditStage>,
    omit_managed_fields: Option<bool>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
struct GroupResources {
    group: String,
    resources: Vec<String>,
    resource_names: Vec<String>,
}

/// The treatment of one request.
#[derive(Debug, Clone)]
pub struct AuditDecision {
    /// The level, which is not `None`.
    pub level: AuditLevel,
    /// The stages without an event.
    pub omitted_stages: Vec<AuditStage>,
    /// Whether recorded objects lose their `managedFields`.
    pub omits_managed_fields: bool,
}

/// An audit policy that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum AuditPolicyError {
    /// A field is unknown, or has the wrong type.
    #[error(transparent)]
    Fields(#[from] serde_json::Error),
    /// The object is of another kind, or has no rules.
    #[error("expected an audit.k8s.io/v1 Policy with at least one rule")]
    NotAPolicy,
    /// The rule at this index has no level.
    #[error("rules[{0}] has no level")]
    NoLevel(usize),
}

impl AuditPolicy {
    /// Reads a Policy object.
    pub fn parse(policy: Value) -> Result<Self, AuditPolicyError> {
        let policy: Self = serde_json::from_value(policy)?;
        if policy.api_version != "audit.k8s.io/v1"
            || policy.kind != "Policy"
            || policy.rules.is_empty()
        {
            return Err(AuditPolicyError::NotAPolicy);
        }
        match policy.rules.iter().position(|rule| rule.level.is_none()) {
            Some(index) => Err(AuditPolicyError::NoLevel(index)),
            None => Ok(policy),
        }
    }

    /// Applies the first matching rule; `None` if the request is not recorded.
    pub fn decide(&self, user: &User, action: &Attributes<'_>) -> Option<AuditDecision> {
        let rule = self.rules.iter().find(|rule| rule.matches(user, action))?;
        Some(AuditDecision {
            level: rule.level.filter(|level| *level != AuditLevel::None)?,
            omitted_stages: [&self.omit_stages[..], &rule.omit_stages].concat(),
            omits_managed_fields: rule.omit_managed_fields.unwrap_or(self.omit_managed_fields),
        })
    }
}

impl Rule {
    fn matches(&self, user: &User, action: &Attributes<'_>) -> bool {
        // A rule that names resources or namespaces covers no URL, and the other way round.
        let covers_target = match action.path {
            _ if self.namespaces.is_empty()
                && self.resources.is_empty()
                && self.urls.is_empty() =>
            {
                true
            }
            Some(path) => self.urls.iter().any(|url| {
                url == path || url.strip_suffix('*').is_some_and(|prefix| path.starts_with(prefix))
            }),
            None => {
                self.urls.is_empty()
                    && covers(&self.namespaces, action.namespace)
                    && (self.resources.is_empty()
                        || self.resources.iter().any(|group| group.matches(action)))
            }
        };

        covers_target
            && covers(&self.users, &user.name)
            && covers(&self.verbs, action.verb)
            && (self.user_groups.is_empty()
                || user.groups.iter().any(|group| self.user_groups.contains(group)))
    }
}

impl GroupResources {
    fn matches(&self, action: &Attributes<'_>) -> bool {
        let names_resource = |entry: &String| match entry.split_once('/') {
            None => entry == "*" || (entry == action.resource && action.subresource.is_empty()),
            Some((parent, "*")) => parent == action.resource,
            Some((parent, child)) => {
                child == action.subresource && (parent == "*" || parent == action.resource)
            }
        };
        self.group == action.group
            && covers(&self.resource_names, action.name)
            && (self.resources.is_empty() || self.resources.iter().any(names_resource))
    }
}

/// Returns whether a list has an entry. An empty list has every one.
fn covers(list: &[String], value: &str) -> bool {
    list.is_empty() || list.iter().any(|entry| entry == value)
}

//! The operator's settings: weights, quotas and the maintenance schedule.

use std::collections::BTreeMap;
use std::ops::Deref;

use isopod_offers_allocator::{Quantities, is_within};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::{Checked, FieldError, require};
use crate::messages::{
    Double, MachineId, QuotaConfig, QuotaRequest, Scalar, Scalars, Verbatim, Weight, Window, parse,
};
use crate::names::check_role;
use crate::records::{RecordId, check_size};
use crate::resources::{Resources, scalar_index, thousandths};
use crate::state::State;
use crate::{Batch, Refusal};

/// The policy in force. A call builds a whole new one, so that a refused call changes nothing.
#[derive(Debug, Default)]
pub(crate) struct StoredPolicy {
    policy: Policy,
    is_unsaved: bool,
}

impl Deref for StoredPolicy {
    type Target = Policy;

    fn deref(&self) -> &Policy {
        &self.policy
    }
}

impl StoredPolicy {
    pub(crate) fn restore(&mut self, policy: Policy) {
        self.policy = policy;
    }

    pub(crate) fn replace(&mut self, policy: Policy) -> Checked<()> {
        check_size("the weights, quotas and schedule", &policy)?;
        *self = Self { policy, is_unsaved: true };
        Ok(())
    }

    pub(crate) fn save(&mut self, batch: &mut Batch) {
        if std::mem::take(&mut self.is_unsaved) {
            RecordId::Policy.write(Some(&self.policy), batch);
        }
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Policy {
    pub(crate) weights: BTreeMap<String, f64>,
    pub(crate) quotas: BTreeMap<String, Quota>,
    /// The maintenance schedule.
    pub(crate) windows: Vec<Window>,
    pub(crate) down: Vec<MachineId>,
}

/// The two maps of a QuotaConfig, which have been checked.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Quota {
    pub(crate) guarantees: Verbatim<Scalars>,
    pub(crate) limits: Verbatim<Scalars>,
}

impl Quota {
    pub(crate) fn guarantee(&self) -> Quantities {
        parse_quantities("", &self.guarantees, Quantities::ZERO).unwrap_or_default()
    }

    pub(crate) fn limit(&self) -> Quantities {
        parse_quantities("", &self.limits, Quantities::UNLIMITED).unwrap_or(Quantities::UNLIMITED)
    }
}

/// Reads a map of Scalar messages. Resources that it lacks keep their amount in `base`.
pub(crate) fn parse_quantities(
    field: &str,
    map: &Scalars,
    mut base: Quantities,
) -> Checked<Quantities> {
    for (name, scalar) in map {
        let invalid =
            || FieldError::new(format!("{field}.{name}"), "expected a number from 0 to 1e12");
        base.0[scalar_index(field, name)?] = thousandths(*scalar).ok_or_else(invalid)?;
    }
    Ok(base)
}

impl Policy {
    pub(crate) fn weight(&self, role: &str) -> f64 {
        self.weights.get(role).copied().unwrap_or(1.0)
    }

    /// Returns the guarantees of the roles below `parent`, or of all. A role's own covers its children's.
    fn guaranteed_below(&self, parent: Option<&str>) -> Quantities {
        let is_below =
            |role: &str| parent.is_none_or(|parent| role != parent && is_within(role, parent));
        let below = || self.quotas.iter().filter(|(role, _)| is_below(role));
        let is_topmost =
            |role: &String| !below().any(|(other, _)| other != role && is_within(role, other));
        let topmost = below().filter(|(role, _)| is_topmost(role));
        topmost.map(|(role, quota)| quota.guarantee().max(self.guaranteed_below(Some(role)))).sum()
    }

    pub(crate) fn with_weights(&self, infos: &[Weight]) -> Checked<Self> {
        let mut policy = self.clone();
        for (index, Weight { weight, role }) in infos.iter().enumerate() {
            let field = format!("update_weights.weight_infos[{index}]");
            check_role(&format!("{field}.role"), role)?;
            let is_positive = weight.0 > 0.0 && weight.0.is_finite();
            require(is_positive, &format!("{field}.weight"), "expected a positive number")?;
            policy.weights.insert(role.clone(), weight.0);
        }
        Ok(policy)
    }

    /// Sets each QuotaConfig. One without guarantees and limits removes the role's quota.
    pub(crate) fn with_quotas(
        &self,
        configs: &[QuotaConfig],
        is_forced: bool,
        state: &State,
    ) -> Result<Self, Refusal> {
        let mut policy = self.clone();
        for config in configs {
            let quota = check_quota(config, is_forced, state)?;
            if quota.guarantee().is_zero() && quota.limit() == Quantities::UNLIMITED {
                policy.quotas.remove(&config.role);
            } else {
                policy.quotas.insert(config.role.clone(), quota);
            }
        }

        for (role, quota) in &policy.quotas {
            if !quota.limit().contains(quota.guarantee().max(policy.guaranteed_below(Some(role)))) {
                return Err(Refusal::Invalid(format!(
                    "limits: those of {role} are below its own or its children's guarantees"
                )));
            }
        }

        // Guarantees that were forced earlier do not make a later call need force.
        let allowed = state.agents.capacity().max(self.guaranteed_below(None));
        if !is_forced && !allowed.contains(policy.guaranteed_below(None)) {
            return Err(Refusal::Conflict(
                "the guarantees exceed the cluster's capacity; use force to set them anyway".into(),
            ));
        }
        Ok(policy)
    }
}

fn check_quota(config: &QuotaConfig, is_forced: bool, state: &State) -> Result<Quota, Refusal> {
    let QuotaConfig { role, guarantees, limits } = config;
    check_role("role", role)?;
    if role == "*" {
        return Err(Refusal::Invalid("role: the default role cannot have a quota".into()));
    }
    parse_quantities("guarantees", guarantees, Quantities::ZERO)?;
    let limit = parse_quantities("limits", limits, Quantities::UNLIMITED)?;

    if !is_forced && !limit.contains(state.consumed_by(role)) {
        return Err(Refusal::Conflict(format!(
            "{role} consumes more than these limits; use force to set them anyway"
        )));
    }
    Ok(Quota { guarantees: guarantees.clone(), limits: limits.clone() })
}

/// Converts the older QuotaRequest, whose guarantee is also the limit.
pub(crate) fn quota_config(request: &QuotaRequest) -> Checked<QuotaConfig> {
    let resources = Resources::parse("set_quota.quota_request.guarantee", &request.guarantee)?;
    require(resources.ports().is_empty(), "guarantees", "ports cannot have a quota")?;

    let named = Quantities::NAMES.into_iter().zip(resources.sum(|_| true).0);
    let given = named.filter(|(_, amount)| *amount > 0);
    let scalar = |amount: u64| Scalar { value: Double(amount as f64 / 1e3) };
    let amounts: Value = given.map(|(name, amount)| (name, json!(scalar(amount)))).collect();

    let guarantees: Verbatim<Scalars> = parse(&amounts)?;
    Ok(QuotaConfig { role: request.role.clone(), limits: guarantees.clone(), guarantees })
}

//! The offers that a framework wants: its roles, each with its conditions and its filters.

use std::collections::{BTreeMap, HashMap};

use isopod_kube_types::meta::ObjectMeta;
use isopod_offers_allocator::Quantities;

use super::Offer;
use super::constraints::Conditions;
use crate::error::{Checked, FieldError, require};
use crate::messages::{Capability, FrameworkInfo, Subscription};
use crate::names::check_role;
use crate::records::check_size;

const ROLES_MAX: usize = 1000;

#[derive(Debug, Default)]
pub(crate) struct Demand {
    /// Whether the framework has a scheduler to send offers to.
    pub(super) is_connected: bool,
    pub(super) roles: BTreeMap<String, Membership>,
}

/// A framework's state in one of its roles.
#[derive(Debug, Default)]
pub(super) struct Membership {
    pub(super) is_suppressed: bool,
    pub(super) offer_count: u64,
    conditions: Conditions,
    /// The filters for each agent.
    filters: HashMap<String, Vec<Filter>>,
}

/// Amounts on one agent that a framework does not want again, unless there is more.
#[derive(Debug)]
struct Filter {
    unreserved: Quantities,
    reserved: Quantities,
    until: i64,
}

impl Demand {
    /// Checks the body of SUBSCRIBE or UPDATE_FRAMEWORK.
    pub(crate) fn parse(body: &Subscription) -> Checked<Self> {
        let Subscription { framework_info: info, suppressed_roles, offer_constraints } = body;
        check_size("framework_info", info)?;
        check_info(info).map_err(|error| error.within("framework_info"))?;

        let mut roles = BTreeMap::new();
        for role in info.subscribed_roles() {
            check_role("framework_info.roles", role)?;
            let constraints = offer_constraints.role_constraints.get(role);
            let conditions = Conditions::parse(constraints, info.offer_filters.get(role))?;
            roles.insert(role.to_owned(), Membership { conditions, ..Membership::default() });
        }

        for role in suppressed_roles {
            let unknown = || unknown_role("suppressed_roles", role);
            roles.get_mut(role).ok_or_else(unknown)?.is_suppressed = true;
        }
        Ok(Self { is_connected: true, roles })
    }

    /// Returns the demand of a stored framework that has not subscribed to this master.
    pub(super) fn recovered(info: &FrameworkInfo) -> Self {
        let roles = info.subscribed_roles().into_iter();
        let roles = roles.map(|role| (role.to_owned(), Membership::default())).collect();
        Self { is_connected: false, roles }
    }

    pub(super) fn wants_offers(&self) -> bool {
        self.is_connected && self.roles.values().any(|role| !role.is_suppressed)
    }

    /// Takes the roles of UPDATE_FRAMEWORK. A role that stays active keeps its filters.
    pub(super) fn update(&mut self, mut new: Self) {
        for (name, role) in &mut new.roles {
            if let Some(old) = self.roles.remove(name).filter(|old| !old.is_suppressed) {
                role.filters = old.filters;
                role.offer_count = old.offer_count;
            }
        }
        self.roles = new.roles;
    }

    /// Stops or resumes the offers for the named roles, or for all if none is named.
    pub(super) fn set_suppressed(&mut self, named: &[String], is_suppressed: bool) -> Checked<()> {
        if let Some(role) = named.iter().find(|role| !self.roles.contains_key(*role)) {
            return Err(unknown_role("roles", role));
        }

        for (name, role) in &mut self.roles {
            if named.is_empty() || named.contains(name) {
                role.is_suppressed = is_suppressed;
                // REVIVE also clears the filters.
                role.filters.retain(|_, _| is_suppressed);
            }
        }
        Ok(())
    }

    /// Keeps the resources of a returned offer from the framework until a time.
    pub(super) fn refuse(&mut self, offer: &Offer, until: i64) {
        let filter = Filter {
            unreserved: offer.resources.sum(|pool| pool.role.is_none()),
            reserved: offer.resources.sum(|pool| pool.role.is_some()),
            until,
        };
        if let Some(role) = self.roles.get_mut(&offer.role) {
            role.filters.entry(offer.agent.clone()).or_default().push(filter);
        }
    }

    pub(super) fn clear_filters(&mut self, agent: &str) {
        for role in self.roles.values_mut() {
            role.filters.remove(agent);
        }
    }

    /// Removes the filters that have run out. Returns whether there were any.
    pub(super) fn expire_filters(&mut self, now: i64) -> bool {
        let mut expired = 0;
        for role in self.roles.values_mut() {
            role.filters.retain(|_, filters| {
                expired += filters.extract_if(.., |filter| filter.until <= now).count();
                !filters.is_empty()
            });
        }
        expired > 0
    }
}

impl Membership {
    /// Returns whether these amounts of a node may be offered.
    pub(super) fn accepts(
        &self,
        node: &ObjectMeta,
        unreserved: Quantities,
        reserved: Quantities,
    ) -> bool {
        let covers =
            |it: &Filter| it.unreserved.contains(unreserved) && it.reserved.contains(reserved);
        !self.filters.get(&node.name).is_some_and(|filters| filters.iter().any(covers))
            && self.conditions.allow(node, unreserved + reserved)
    }
}

fn check_info(info: &FrameworkInfo) -> Checked<()> {
    if info.has(Capability::MultiRole) {
        let problem = "with the capability MULTI_ROLE, use roles";
        require(info.role.as_ref().is_none_or(|role| role == "*"), "role", problem)?;
    } else {
        require(info.roles.is_empty(), "roles", "this field needs the capability MULTI_ROLE")?;
    }
    require(info.failover_timeout.0 >= 0.0, "failover_timeout", "it must not be negative")?;
    require(info.roles.len() <= ROLES_MAX, "roles", &format!("at most {ROLES_MAX} are allowed"))
}

fn unknown_role(field: &str, role: &str) -> FieldError {
    FieldError::new(field, format!("{role:?} is not one of the framework's roles"))
}

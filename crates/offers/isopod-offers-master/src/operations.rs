//! Reservations and persistent volumes, and the feedback on these operations.

use isopod_kube_schema::{Key, Object};
use isopod_offers_allocator::Quantities;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::agent::AgentRecord;
use crate::manifest::claim_name;
use crate::message::{Fields, check_id, envelope, id};
use crate::offers::Offer;
use crate::records::check_size;
use crate::resources::{Amount, Pool, Resources, thousandths};
use crate::{Master, Refusal, Request};

const RESEND_MS: i64 = 10_000;

/// An operation whose result its framework has yet to acknowledge.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Operation {
    pub(crate) framework: String,
    /// The Offer.Operation.
    pub(crate) info: Value,
    /// The OperationStatus.
    pub(crate) status: Value,
    #[serde(skip)]
    resend_at: i64,
}

/// The effect of an operation: some resources become others.
pub(crate) struct Conversion {
    pub(crate) from: Resources,
    pub(crate) to: Resources,
}

impl Conversion {
    /// Reads the body of an operation, or of the operator's call for it.
    pub(crate) fn parse(kind: &str, body: &Value) -> Result<Self, String> {
        let list = |field: &str| Resources::parse(field, body[field].items());
        let one = |field: &str| Resources::parse(field, std::slice::from_ref(&body[field]));
        let (from, to) = match kind {
            "RESERVE" if !body["source"].is_null() => {
                return Err("source: changing a reservation is not supported".into());
            }
            "RESERVE" | "UNRESERVE" => {
                let reserved = list("resources")?;
                if reserved.is_empty()
                    || reserved
                        .pools()
                        .any(|(pool, _)| pool.role.is_none() || pool.volume.is_some())
                {
                    return Err(
                        "resources: expected reserved resources that are not volumes".into()
                    );
                }
                (reserved.moved(|_| Pool::default()), reserved)
            }
            "CREATE" | "DESTROY" => {
                let volumes = check_volumes("volumes", list("volumes")?)?;
                (volumes.moved(Pool::without_volume), volumes)
            }
            "GROW_VOLUME" => {
                let (mut before, addition) =
                    (check_volumes("volume", one("volume")?)?, one("addition")?);
                let (pool, _) = before.pools().next().expect("it was checked");
                let mut grown = addition.moved(|_| pool.clone());
                if addition.is_empty()
                    || grown.moved(Pool::without_volume) != addition
                    || body["addition"]["name"] != "disk"
                {
                    return Err("addition: expected disk with the reservation of the volume".into());
                }
                grown.add(&before);
                before.add(&addition);
                (before, grown)
            }
            "SHRINK_VOLUME" => {
                let before = check_volumes("volume", one("volume")?)?;
                let (pool, size) = before.pools().next().expect("it was checked");
                let less = thousandths(&body["subtract"])
                    .filter(|it| (1..size.scalars.0[Quantities::DISK]).contains(it));
                let mut cut = Amount::default();
                cut.scalars.0[Quantities::DISK] =
                    less.ok_or("subtract: expected a positive amount below the volume's size")?;
                let mut after = before.clone();
                after.subtract(&Resources::new(pool.clone(), cut.clone()));
                after.add(&Resources::new(pool.without_volume(), cut));
                (before, after)
            }
            _ => return Err(format!("type: {kind} needs a resource provider, and there is none")),
        };
        Ok(if matches!(kind, "UNRESERVE" | "DESTROY") {
            Self { from: to, to: from }
        } else {
            Self { from, to }
        })
    }

    pub(crate) fn roles(&self) -> impl Iterator<Item = &str> {
        self.from.reservations().chain(self.to.reservations()).map(|(role, ..)| role)
    }

    /// Returns an agent's record after the conversion, which takes from `available`.
    fn apply(
        &self,
        agent: &str,
        record: &AgentRecord,
        available: &Resources,
    ) -> Result<AgentRecord, String> {
        if !available.contains(&self.from) {
            return Err(format!(
                "the operation needs {}, and there is only {available}",
                self.from
            ));
        }
        let mut record = record.clone();
        record.reserved.subtract(&self.from);
        for (role, pool, amount) in self.to.reservations() {
            let is_taken = |own: &Pool| {
                own.volume.is_some()
                    && (own.role.as_deref(), &own.volume) == (Some(role), &pool.volume)
            };
            if record.reserved.pools().any(|(own, _)| is_taken(own)) {
                return Err("a volume of this role has the same ID".into());
            }
            if pool.volume.is_some()
                && record.obsolete_claims.contains_key(&claim_name(agent, pool))
            {
                return Err("a volume with the same ID is still being deleted".into());
            }
            record.reserved.add(&Resources::new(pool.clone(), amount.clone()));
        }
        for (pool, ..) in
            self.from.volumes().filter(|(pool, ..)| !self.to.pools().any(|(own, _)| own == *pool))
        {
            record.obsolete_claims.extend(record.claims.remove_entry(&claim_name(agent, pool)));
        }
        Ok(record)
    }
}

fn check_volumes(field: &str, volumes: Resources) -> Result<Resources, String> {
    let has_path = |pool: &Pool| {
        pool.volume.as_ref().is_some_and(|it| !it.0["volume"]["container_path"].text().is_empty())
    };
    if volumes.is_empty() || !volumes.pools().all(|(pool, _)| has_path(pool)) {
        return Err(format!("{field}: expected disk with disk.persistence and disk.volume"));
    }
    Ok(volumes)
}

impl Master {
    /// Applies an operation other than a launch to the resources of an offer.
    pub(crate) fn apply_for_framework(&mut self, offer: &mut Offer, operation: &Value) {
        if let Err(problem) = self.convert_offer(offer, operation) {
            self.reject_operation(&offer.framework, operation, &problem);
        }
    }

    fn convert_offer(&mut self, offer: &mut Offer, operation: &Value) -> Result<(), String> {
        let kind = operation["type"].text();
        let conversion = Conversion::parse(kind, &operation[kind.to_lowercase()])?;
        if let Some(role) = conversion.roles().find(|role| *role != offer.role) {
            return Err(format!(
                "the resources are reserved for {role}, and the offer is for {}",
                offer.role
            ));
        }
        let mut record =
            conversion.apply(&offer.agent, &self.agents[&offer.agent].record, &offer.resources)?;
        if !operation["id"].is_null() {
            check_id("id", operation["id"].id())?;
            let converted = conversion
                .to
                .messages(self.frameworks[&offer.framework].is_refined(), Some(&offer.role));
            let status = json!({"operation_id": operation["id"], "state": "OPERATION_FINISHED", "agent_id": id(&offer.agent),
                "uuid": {"value": self.binary_uuid()}, "converted_resources": converted});
            record.operations.push(Operation {
                framework: offer.framework.clone(),
                info: operation.clone(),
                status,
                resend_at: 0,
            });
        }
        self.replace_record(&offer.agent, record)?;
        offer.resources.subtract(&conversion.from);
        offer.resources.add(&conversion.to);
        Ok(())
    }

    /// Applies an operator's call to an agent's unused resources.
    pub(crate) fn apply_for_operator(&mut self, kind: &str, body: &Value) -> Result<(), Refusal> {
        let name = self.known_agent(body)?;
        let conversion = Conversion::parse(kind, body).map_err(Refusal::Invalid)?;
        let agent = &self.agents[&name];
        let record = conversion
            .apply(&name, &agent.record, &self.unused(agent).0)
            .map_err(Refusal::Conflict)?;
        self.replace_record(&name, record).map_err(Refusal::Conflict)?;
        self.reoffer(&name);
        Ok(())
    }

    fn replace_record(&mut self, name: &str, record: AgentRecord) -> Result<(), String> {
        // Half of the record stays free for the claims of its volumes.
        check_size("the agent's reservations and operations", &(&record, &record))?;
        self.agent(name).record = record;
        self.save_agent(name);
        self.resend_operations(name);
        Ok(())
    }

    /// Reports a failed operation, if the framework has asked for feedback by giving it an ID.
    pub(crate) fn reject_operation(&mut self, framework: &str, operation: &Value, problem: &str) {
        if !operation["id"].is_null() {
            let status = json!({"operation_id": operation["id"], "state": "OPERATION_ERROR", "message": problem});
            self.report_operation(framework, status);
        }
    }

    fn report_operation(&mut self, framework: &str, status: Value) {
        self.notify(framework, envelope("UPDATE_OPERATION_STATUS", json!({"status": status})));
    }

    /// Repeats an agent's unacknowledged results, and the deletions of its obsolete claims.
    pub(crate) fn resend_operations(&mut self, name: &str) {
        let (frameworks, mut due) = (&self.frameworks, Vec::new());
        let record = &mut self.agents.get_mut(name).expect("the caller has the agent").record;
        let is_abandoned = |it: &mut Operation| {
            frameworks.get(&it.framework).is_none_or(|it| it.removed_at.is_some())
        };
        let abandoned = record.operations.extract_if(.., is_abandoned).count();
        for operation in
            record.operations.iter_mut().filter(|operation| operation.resend_at <= self.now)
        {
            operation.resend_at = self.now + RESEND_MS;
            due.push((operation.framework.clone(), operation.status.clone()));
        }
        for (claim, namespace) in record.obsolete_claims.clone() {
            self.request(Request::DeleteClaim(Key::new(&namespace, &claim)));
        }
        due.into_iter().for_each(|(framework, status)| self.report_operation(&framework, status));
        if abandoned > 0 {
            self.save_agent(name);
        }
    }

    /// Takes the news that the claim of a [`Request::DeleteClaim`] no longer exists.
    pub fn claim_deleted(&mut self, claim: &Key) {
        let owner = self.agents.iter_mut().find_map(|(name, agent)| {
            agent.record.obsolete_claims.remove(&claim.name).map(|_| name.clone())
        });
        owner.iter().for_each(|name| self.save_agent(name));
    }

    pub(crate) fn acknowledge_operation(&mut self, framework: &str, body: &Value) {
        let is_meant = |it: &mut Operation| {
            it.framework == framework && it.status["uuid"]["value"] == body["uuid"]
        };
        let owner = self.agents.iter_mut().find_map(|(name, agent)| {
            agent.record.operations.extract_if(.., is_meant).next().map(|_| name.clone())
        });
        owner.iter().for_each(|name| self.save_agent(name));
    }

    pub(crate) fn reconcile_operations(&mut self, framework: &str, queries: &[Value]) {
        let operations = self.agents.values().flat_map(|agent| &agent.record.operations);
        let mut statuses: Vec<_> =
            operations.filter(|it| it.framework == framework).map(|it| it.status.clone()).collect();
        if !queries.is_empty() {
            let answer = |query: &Value| {
                let unknown = || json!({"operation_id": query["operation_id"], "agent_id": query["agent_id"], "state": "OPERATION_UNKNOWN"});
                statuses
                    .iter()
                    .find(|it| it["operation_id"] == query["operation_id"])
                    .cloned()
                    .unwrap_or_else(unknown)
            };
            statuses = queries.iter().map(answer).collect();
        }
        for mut status in statuses {
            status["uuid"] = Value::Null;
            self.report_operation(framework, status);
        }
    }
}

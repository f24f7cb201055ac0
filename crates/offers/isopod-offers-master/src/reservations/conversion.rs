//! The effect of each operation on an agent's reservations and persistent volumes.

use isopod_offers_allocator::Quantities;

use crate::agents::AgentRecord;
use crate::error::{Checked, FieldError, require};
use crate::manifest::claim_name;
use crate::messages::{ChangeKind, Resource, ResourceChange};
use crate::resources::{Amount, Pool, Resources, thousandths};

/// The effect of an operation: some resources become others.
pub(crate) struct Conversion {
    pub(crate) from: Resources,
    pub(crate) to: Resources,
}

impl Conversion {
    /// Reads the body of an operation, or of the operator's call for it.
    pub(crate) fn parse(kind: ChangeKind, body: &ResourceChange) -> Checked<Self> {
        match kind {
            ChangeKind::Reserve => {
                let problem = "changing a reservation is not supported";
                require(body.source.is_empty(), "source", problem)?;
                Self::reserve(body)
            }
            ChangeKind::Unreserve => Self::reserve(body).map(Self::reversed),
            ChangeKind::Create => Self::create(body),
            ChangeKind::Destroy => Self::create(body).map(Self::reversed),
            ChangeKind::GrowVolume => Self::grow(body),
            ChangeKind::ShrinkVolume => Self::shrink(body),
        }
    }

    fn reversed(self) -> Self {
        Self { from: self.to, to: self.from }
    }

    fn reserve(body: &ResourceChange) -> Checked<Self> {
        let to = Resources::parse("resources", &body.resources)?;
        let is_valid =
            !to.is_empty() && to.pools().all(|(it, _)| it.role.is_some() && it.volume.is_none());
        require(is_valid, "resources", "expected reserved resources that are not volumes")?;
        Ok(Self { from: to.moved(|_| Pool::default()), to })
    }

    fn create(body: &ResourceChange) -> Checked<Self> {
        let to = parse_volumes("volumes", &body.volumes)?;
        Ok(Self { from: to.moved(Pool::without_volume), to })
    }

    fn grow(body: &ResourceChange) -> Checked<Self> {
        let mut from = parse_volumes("volume", std::slice::from_ref(&body.volume))?;
        let addition = Resources::parse("addition", std::slice::from_ref(&body.addition))?;
        let (pool, _) = from.pools().next().expect("it was checked");
        let mut to = addition.moved(|_| pool.clone());
        let is_valid = !addition.is_empty()
            && to.moved(Pool::without_volume) == addition
            && body.addition.name == "disk";
        require(is_valid, "addition", "expected disk with the reservation of the volume")?;

        to.add(&from);
        from.add(&addition);
        Ok(Self { from, to })
    }

    fn shrink(body: &ResourceChange) -> Checked<Self> {
        let from = parse_volumes("volume", std::slice::from_ref(&body.volume))?;
        let (pool, size) = from.pools().next().expect("it was checked");
        let less = thousandths(body.subtract).unwrap_or_default();
        let is_valid = (1..size.scalars.0[Quantities::DISK]).contains(&less);
        require(is_valid, "subtract", "expected a positive amount below the volume's size")?;

        let mut cut = Amount::default();
        cut.scalars.0[Quantities::DISK] = less;
        let mut to = from.clone();
        to.subtract(&Resources::new(pool.clone(), cut.clone()));
        to.add(&Resources::new(pool.without_volume(), cut));
        Ok(Self { from, to })
    }

    pub(crate) fn roles(&self) -> impl Iterator<Item = &str> {
        self.from.reservations().chain(self.to.reservations()).map(|(role, ..)| role)
    }

    /// Returns an agent's record after the conversion, which takes from `available`.
    pub(super) fn apply(
        &self,
        agent: &str,
        record: &AgentRecord,
        available: &Resources,
    ) -> Checked<AgentRecord> {
        if !available.contains(&self.from) {
            let problem =
                format!("the operation needs {}, and there is only {available}", self.from);
            return Err(FieldError::new("", problem));
        }
        let mut record = record.clone();
        record.reserved.subtract(&self.from);
        for (role, pool, amount) in self.to.reservations() {
            let is_taken = |own: &Pool| {
                own.volume.is_some()
                    && (own.role.as_deref(), &own.volume) == (Some(role), &pool.volume)
            };
            if record.reserved.pools().any(|(own, _)| is_taken(own)) {
                return Err(FieldError::new("", "a volume of this role has the same ID"));
            }
            if pool.volume.is_some()
                && record.obsolete_claims.contains_key(&claim_name(agent, pool))
            {
                return Err(FieldError::new(
                    "",
                    "a volume with the same ID is still being deleted",
                ));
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

fn parse_volumes(field: &str, messages: &[Resource]) -> Checked<Resources> {
    let volumes = Resources::parse(field, messages)?;
    let has_path =
        |pool: &Pool| pool.volume.as_ref().is_some_and(|it| !it.0.volume.container_path.is_empty());
    let is_valid = !volumes.is_empty() && volumes.pools().all(|(pool, _)| has_path(pool));
    require(is_valid, field, "expected disk with disk.persistence and disk.volume")?;
    Ok(volumes)
}

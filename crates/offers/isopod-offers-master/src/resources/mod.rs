//! Mesos' resources: scalars and ports, each unreserved, reserved or part of a persistent volume.

mod kubernetes;

use std::cmp::Ordering;

use isopod_offers_allocator::Quantities;
pub(crate) use kubernetes::*;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::{Checked, FieldError, require};
use crate::messages::outline::{Allocation, Labels, Range, Ranges, Reservation, Resource, Single};
use crate::messages::{self, DiskInfo, Label, Scalar, ValueType, Verbatim};
use crate::names::{check_id, check_role};
use crate::ports::Ports;

const SCALAR_MAX: f64 = 1e12;

/// The owner of some resources. The default is the unreserved pool.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pool {
    pub(crate) role: Option<String>,
    principal: Option<String>,
    labels: Vec<Label>,
    pub(crate) volume: Option<Volume>,
}

/// The DiskInfo of a persistent volume. Only its ID tells it from another.
#[derive(Debug, Clone)]
pub(crate) struct Volume(pub(crate) Box<Verbatim<DiskInfo>>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Amount {
    pub(crate) scalars: Quantities,
    pub(crate) ports: Ports,
}

/// Amounts in the order of their pools. No amount is empty. The stored form is a list of Resource messages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Value", try_from = "Value")]
pub(crate) struct Resources(Vec<(Pool, Amount)>);

impl Resources {
    pub(crate) fn new(pool: Pool, amount: Amount) -> Self {
        Self((amount != Amount::default()).then_some((pool, amount)).into_iter().collect())
    }

    pub(crate) fn unreserved(scalars: Quantities, ports: Ports) -> Self {
        Self::new(Pool::default(), Amount { scalars, ports })
    }

    /// Reads Resource messages in either format of reservations. `field` names them in errors.
    pub(crate) fn parse(field: &str, messages: &[messages::Resource]) -> Checked<Self> {
        let mut resources = Self::default();
        for (index, message) in messages.iter().enumerate() {
            let parsed = parse_resource(message);
            resources.add(&parsed.map_err(|error| error.within(&format!("{field}[{index}]")))?);
        }
        Ok(resources)
    }

    /// Returns Resource messages. `is_refined` selects the `reservations` format.
    pub(crate) fn messages(&self, is_refined: bool, allocated_to: Option<&str>) -> Vec<Value> {
        self.outlines(is_refined, allocated_to).iter().map(|message| json!(message)).collect()
    }

    pub(crate) fn outlines<'a>(
        &'a self,
        is_refined: bool,
        allocated_to: Option<&'a str>,
    ) -> Vec<Resource<'a>> {
        let mut messages = Vec::new();
        for (pool, amount) in &self.0 {
            for mut message in amount.outlines() {
                pool.describe(&mut message, is_refined);
                message.allocation_info = allocated_to.map(|role| Allocation { role });
                messages.push(message);
            }
        }
        messages
    }

    pub(crate) fn pools(&self) -> impl Iterator<Item = (&Pool, &Amount)> {
        self.0.iter().map(|(pool, amount)| (pool, amount))
    }

    fn position(&self, pool: &Pool) -> Result<usize, usize> {
        self.0.binary_search_by(|(own, _)| own.cmp(pool))
    }

    fn get(&self, pool: &Pool) -> Option<&Amount> {
        self.position(pool).ok().map(|index| &self.0[index].1)
    }

    pub(crate) fn reservations(&self) -> impl Iterator<Item = (&str, &Pool, &Amount)> {
        self.pools().filter_map(|(pool, amount)| Some((pool.role.as_deref()?, pool, amount)))
    }

    pub(crate) fn volumes(&self) -> impl Iterator<Item = (&Pool, &Volume, &Amount)> {
        self.pools().filter_map(|(pool, amount)| Some((pool, pool.volume.as_ref()?, amount)))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (pool, amount) in &other.0 {
            let index = self.position(pool).unwrap_or_else(|index| {
                self.0.insert(index, (pool.clone(), Amount::default()));
                index
            });
            let own = &mut self.0[index].1;
            own.scalars += amount.scalars;
            own.ports = own.ports.union(&amount.ports);
        }
    }

    /// Removes as much of `other` as is there.
    pub(crate) fn subtract(&mut self, other: &Self) {
        self.0.retain_mut(|(pool, own)| other.get(pool).is_none_or(|amount| own.subtract(amount)));
    }

    /// Removes an amount that belongs to no pool: from the unreserved one first, and never from a volume.
    pub(crate) fn subtract_anywhere(&mut self, mut amount: Amount) {
        self.0.retain_mut(|(pool, own)| {
            if pool.volume.is_some() {
                return true;
            }
            let missing = amount.scalars - own.scalars;
            let is_left = own.subtract(&amount);
            amount.scalars = missing;
            is_left
        });
    }

    /// Returns whether all of `other` is there. A volume cannot be split.
    pub(crate) fn contains(&self, other: &Self) -> bool {
        other.0.iter().all(|(pool, amount)| match self.get(pool) {
            Some(own) if pool.volume.is_some() => own == amount,
            Some(own) => !amount.clone().subtract(own),
            None => false,
        })
    }

    /// Returns the same amounts in other pools.
    pub(crate) fn moved(&self, to: impl Fn(&Pool) -> Pool) -> Self {
        let mut moved = Self::default();
        self.pools().for_each(|(pool, amount)| moved.add(&Self::new(to(pool), amount.clone())));
        moved
    }

    /// Returns the scalars of the pools that a predicate selects.
    pub(crate) fn sum(&self, selects: impl Fn(&Pool) -> bool) -> Quantities {
        self.pools().filter(|(pool, _)| selects(pool)).map(|(_, amount)| amount.scalars).sum()
    }

    /// Returns the scalars that a pod requests for these resources. Volumes are claims instead.
    pub(crate) fn requests(&self) -> Quantities {
        self.sum(|pool| pool.volume.is_none())
    }

    /// Returns the part of [`Self::requests`] that is reserved.
    pub(crate) fn reserved_requests(&self) -> Quantities {
        self.sum(|pool| pool.volume.is_none() && pool.role.is_some())
    }

    pub(crate) fn ports(&self) -> Ports {
        self.pools().fold(Ports::default(), |all, (_, amount)| all.union(&amount.ports))
    }

    pub(crate) fn unreserved_part(&self) -> Amount {
        self.get(&Pool::default()).cloned().unwrap_or_default()
    }
}

impl std::fmt::Display for Resources {
    /// Writes Mesos' short form: `cpus(web):1; mem:128; ports:[31000-31005]`.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut parts = Vec::new();
        for (pool, amount) in &self.0 {
            let role = pool.role.as_ref().map(|role| format!("({role})")).unwrap_or_default();
            let volume =
                pool.volume.as_ref().map(|it| format!("[{}]", it.id())).unwrap_or_default();
            for message in amount.outlines() {
                let ranges = message.ranges.iter().flat_map(|ranges| &ranges.range);
                let ranges: Vec<_> = ranges.map(|it| format!("{}-{}", it.begin, it.end)).collect();
                let scalar = message.scalar.map(|scalar| scalar.value.to_string());
                let amount = scalar.unwrap_or_else(|| format!("[{}]", ranges.join(",")));
                parts.push(format!("{}{role}{volume}:{amount}", message.name));
            }
        }
        formatter.write_str(&if parts.is_empty() { "nothing".into() } else { parts.join("; ") })
    }
}

impl From<Resources> for Value {
    fn from(resources: Resources) -> Self {
        resources.messages(true, None).into()
    }
}

impl TryFrom<Value> for Resources {
    type Error = FieldError;

    fn try_from(messages: Value) -> Checked<Self> {
        Self::parse("resources", &messages::parse::<Vec<_>>(&messages)?)
    }
}

impl Amount {
    /// Returns whether anything is left.
    fn subtract(&mut self, other: &Self) -> bool {
        self.scalars -= other.scalars;
        self.ports = self.ports.without(&other.ports);
        *self != Self::default()
    }

    fn outlines<'a>(&self) -> impl Iterator<Item = Resource<'a>> {
        let scalars = Quantities::NAMES.into_iter().zip(self.scalars.0).filter(|(_, own)| *own > 0);
        let scalars = scalars.map(|(name, own)| {
            let scalar = Some(Single { value: own as f64 / 1e3 });
            Resource { name, r#type: "SCALAR", scalar, ..Resource::default() }
        });
        scalars.chain((!self.ports.is_empty()).then(|| {
            let range =
                self.ports.ranges().iter().map(|&(begin, end)| Range { begin, end }).collect();
            Resource {
                name: "ports",
                r#type: "RANGES",
                ranges: Some(Ranges { range }),
                ..Resource::default()
            }
        }))
    }
}

impl Pool {
    pub(crate) fn without_volume(&self) -> Self {
        Self { volume: None, ..self.clone() }
    }

    fn describe<'a>(&'a self, message: &mut Resource<'a>, is_refined: bool) {
        message.role = (!is_refined).then(|| self.role.as_deref().unwrap_or("*"));
        message.disk = self.volume.as_ref().map(|Volume(disk)| disk.raw());
        let Some(role) = &self.role else { return };

        let reservation = Reservation {
            principal: self.principal.as_deref(),
            labels: (!self.labels.is_empty()).then_some(Labels { labels: &self.labels }),
            r#type: is_refined.then_some("DYNAMIC"),
            role: is_refined.then_some(role),
        };
        if is_refined {
            message.reservations = Some([reservation]);
        } else {
            message.reservation = Some(reservation);
        }
    }
}

impl Volume {
    pub(crate) fn id(&self) -> &str {
        self.0.persistence.as_ref().map_or("", |persistence| &persistence.id)
    }
}

impl PartialEq for Volume {
    fn eq(&self, other: &Self) -> bool {
        self.id() == other.id()
    }
}

impl Eq for Volume {}

impl Ord for Volume {
    fn cmp(&self, other: &Self) -> Ordering {
        self.id().cmp(other.id())
    }
}

impl PartialOrd for Volume {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

fn parse_resource(message: &messages::Resource) -> Checked<Resources> {
    let messages::Resource {
        name,
        r#type,
        scalar,
        ranges,
        role,
        disk,
        reservation,
        reservations,
        revocable,
        shared,
        provider_id,
        set: _,             // No resource has the type SET.
        allocation_info: _, // The offer decides the role.
    } = message;
    for (field, value) in
        [("revocable", revocable), ("shared", shared), ("provider_id", provider_id)]
    {
        require(value.is_none(), field, "such resources are not supported")?;
    }

    let (role, reservation) = match &reservations[..] {
        [] => (role.as_deref().unwrap_or("*"), reservation),
        [reservation] => (reservation.role.as_str(), reservation),
        _ => {
            return Err(FieldError::new("reservations", "refining a reservation is not supported"));
        }
    };
    check_role("role", role)?;

    let is_root_disk = disk.as_ref().is_none_or(|disk| disk.source.is_none());
    require(is_root_disk, "disk.source", "only the root disk is supported")?;
    let volume = disk.clone().filter(|disk| disk.persistence.is_some()).map(Box::new).map(Volume);
    if let Some(volume) = &volume {
        check_id("disk.persistence.id", volume.id())?;
        let problem = "a persistent volume needs reserved disk";
        require(role != "*" && name == "disk", "disk.persistence", problem)?;
    }

    let mut pool = Pool::default();
    if role != "*" {
        let mut labels = reservation.labels.labels.clone();
        labels.sort();
        pool = Pool {
            role: Some(role.into()),
            principal: reservation.principal.clone(),
            labels,
            volume,
        };
    }

    let mut amount = Amount::default();
    if name == "ports" {
        let invalid =
            || FieldError::new("ranges", "expected RANGES of ports, each with begin <= end");
        let ports = parse_ports(ranges).filter(|_| *r#type == ValueType::Ranges);
        amount.ports = ports.ok_or_else(invalid)?;
    } else {
        let index = scalar_index("name", name)?;
        let invalid = || FieldError::new("scalar.value", "expected a SCALAR from 0 to 1e12");
        let scalar = scalar.and_then(thousandths).filter(|_| *r#type == ValueType::Scalar);
        amount.scalars.0[index] = scalar.ok_or_else(invalid)?;
    }
    Ok(Resources::new(pool, amount))
}

fn parse_ports(ranges: &messages::Ranges) -> Option<Ports> {
    let port = |number: u64| u16::try_from(number).ok().map(u32::from);
    let ranges = ranges.range.iter().map(|range| {
        Some((port(range.begin)?, port(range.end)?)).filter(|(begin, end)| begin <= end)
    });
    ranges.collect::<Option<_>>().map(Ports::from_ranges)
}

/// Returns the position of a resource in [`Quantities`]. `field` names it in the error.
pub(crate) fn scalar_index(field: &str, name: &str) -> Checked<usize> {
    Quantities::NAMES.iter().position(|own| *own == name).ok_or_else(|| {
        let problem =
            format!("{name:?} is not one of the scalar resources cpus, mem, disk and gpus");
        FieldError::new(field, problem)
    })
}

/// Returns an amount as Mesos counts it, unless it is out of range.
pub(crate) fn thousandths(scalar: Scalar) -> Option<u64> {
    let value = scalar.value.0;
    (0.0..=SCALAR_MAX).contains(&value).then(|| (value * 1e3).round() as u64)
}

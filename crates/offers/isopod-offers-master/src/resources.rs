//! Mesos' resources: scalars and ports, each unreserved, reserved or part of a persistent volume.

use std::cmp::Ordering;

use isopod_kube_schema::{Object, Quantity};
use isopod_offers_allocator::Quantities;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::message::{Fields, check_id, check_role};
use crate::outline::{Allocation, Range, Ranges, Resource, Single};
use crate::ports::Ports;

const SCALAR_MAX: f64 = 1e12;
const MIB: u128 = 1 << 20;
/// The Kubernetes resources that correspond to [`Quantities::NAMES`].
pub(crate) const KUBERNETES_NAMES: [&str; 4] =
    ["cpu", "memory", "ephemeral-storage", "nvidia.com/gpu"];

/// The owner of some resources. The default is the unreserved pool.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pool {
    pub(crate) role: Option<String>,
    principal: Option<String>,
    labels: Vec<(String, Option<String>)>,
    pub(crate) volume: Option<Volume>,
}

/// The DiskInfo of a persistent volume. Only its ID tells it from another.
#[derive(Debug, Clone, Eq)]
pub(crate) struct Volume(pub(crate) Value);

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
    pub(crate) fn parse(field: &str, messages: &[Value]) -> Result<Self, String> {
        let mut resources = Self::default();
        for (index, message) in messages.iter().enumerate() {
            let parsed = parse_pool(message).and_then(|pool| Ok((pool, parse_amount(message)?)));
            let (pool, amount) = parsed.map_err(|problem| format!("{field}[{index}].{problem}"))?;
            resources.add(&Self::new(pool, amount));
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
        let describe = |message: &Value| {
            let role = message["reservations"][0]["role"].as_str().map(|role| format!("({role})"));
            let volume = message["disk"]["persistence"]["id"].as_str().map(|id| format!("[{id}]"));
            let ranges = message["ranges"]["range"].items().iter();
            let ranges: Vec<_> =
                ranges.map(|it| format!("{}-{}", it["begin"], it["end"])).collect();
            let amount = message["scalar"]["value"].number();
            let amount =
                amount.map_or_else(|| format!("[{}]", ranges.join(",")), |it| it.to_string());
            let (role, volume) = (role.unwrap_or_default(), volume.unwrap_or_default());
            format!("{}{role}{volume}:{amount}", message["name"].text())
        };
        let parts: Vec<_> = self.messages(true, None).iter().map(describe).collect();
        formatter.write_str(&if parts.is_empty() { "nothing".into() } else { parts.join("; ") })
    }
}

impl From<Resources> for Value {
    fn from(resources: Resources) -> Self {
        resources.messages(true, None).into()
    }
}

impl TryFrom<Value> for Resources {
    type Error = String;

    fn try_from(messages: Value) -> Result<Self, String> {
        Self::parse("resources", messages.items())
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
        message.disk = self.volume.as_ref().map(|Volume(disk)| disk);
        let Some(role) = &self.role else { return };
        let mut reservation = json!({});
        if let Some(principal) = &self.principal {
            reservation["principal"] = principal.as_str().into();
        }
        if !self.labels.is_empty() {
            let labels = self.labels.iter().map(|(key, value)| match value {
                Some(value) => json!({"key": key, "value": value}),
                None => json!({"key": key}),
            });
            reservation["labels"] = json!({"labels": labels.collect::<Value>()});
        }
        if is_refined {
            (reservation["type"], reservation["role"]) = ("DYNAMIC".into(), role.as_str().into());
            message.reservations = Some([reservation]);
        } else {
            message.reservation = Some(reservation);
        }
    }
}

impl Volume {
    pub(crate) fn id(&self) -> &str {
        self.0["persistence"]["id"].text()
    }
}

impl PartialEq for Volume {
    fn eq(&self, other: &Self) -> bool {
        self.id() == other.id()
    }
}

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

fn parse_pool(message: &Value) -> Result<Pool, String> {
    for field in ["revocable", "shared", "provider_id"] {
        if !message[field].is_null() {
            return Err(format!("{field}: such resources are not supported"));
        }
    }
    let (role, reservation) = match message["reservations"].items() {
        [] => (message["role"].as_str().unwrap_or("*"), &message["reservation"]),
        [reservation] => (reservation["role"].text(), reservation),
        _ => return Err("reservations: refining a reservation is not supported".into()),
    };
    check_role("role", role)?;
    let disk = &message["disk"];
    if !disk["source"].is_null() {
        return Err("disk.source: only the root disk is supported".into());
    }
    let volume = (!disk["persistence"].is_null()).then(|| Volume(disk.clone()));
    if let Some(volume) = &volume {
        check_id("disk.persistence.id", volume.id())?;
        if role == "*" || message["name"] != "disk" {
            return Err("disk.persistence: a persistent volume needs reserved disk".into());
        }
    }
    if role == "*" {
        return Ok(Pool::default());
    }
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let labels = reservation["labels"]["labels"].items().iter();
    let mut labels: Vec<_> =
        labels.map(|it| (it["key"].text().into(), text(&it["value"]))).collect();
    labels.sort();
    Ok(Pool { role: Some(role.into()), principal: text(&reservation["principal"]), labels, volume })
}

fn parse_amount(message: &Value) -> Result<Amount, String> {
    let (name, mut amount) = (message["name"].text(), Amount::default());
    if name != "ports" {
        let index = scalar_index(name).map_err(|problem| format!("name: {problem}"))?;
        let scalar = thousandths(&message["scalar"]).filter(|_| message["type"] == "SCALAR");
        amount.scalars.0[index] = scalar.ok_or("scalar.value: expected a SCALAR from 0 to 1e12")?;
        return Ok(amount);
    }
    let range = |range: &Value| {
        let port = |field: &str| u16::try_from(range[field].as_u64()?).ok().map(u32::from);
        Some((port("begin")?, port("end")?)).filter(|(begin, end)| begin <= end)
    };
    let ranges: Option<_> = message["ranges"]["range"].items().iter().map(range).collect();
    let ranges = ranges.filter(|_| message["type"] == "RANGES");
    amount.ports = Ports::from_ranges(
        ranges.ok_or("ranges: expected RANGES of ports, each with begin <= end")?,
    );
    Ok(amount)
}

pub(crate) fn scalar_index(name: &str) -> Result<usize, String> {
    let index = Quantities::NAMES.iter().position(|own| *own == name);
    index.ok_or_else(|| {
        format!("{name:?} is not one of the scalar resources cpus, mem, disk and gpus")
    })
}

/// Reads a Scalar message.
pub(crate) fn thousandths(scalar: &Value) -> Option<u64> {
    let value = scalar["value"].number().filter(|value| (0.0..=SCALAR_MAX).contains(value))?;
    Some((value * 1e3).round() as u64)
}

/// Returns one resource in Kubernetes' units: millicores, bytes or devices.
fn to_kubernetes(index: usize, thousandths: u64) -> u64 {
    match index {
        Quantities::CPUS => thousandths,
        Quantities::GPUS => thousandths.div_ceil(1000),
        _ => (u128::from(thousandths) * MIB / 1000) as u64,
    }
}

/// Converts amounts in Kubernetes' units, rounding up.
pub(crate) fn from_kubernetes(amount: impl Fn(&str) -> u64) -> Quantities {
    Quantities(std::array::from_fn(|index| match (index, amount(KUBERNETES_NAMES[index])) {
        (Quantities::CPUS, millicores) => millicores,
        (Quantities::GPUS, devices) => devices.saturating_mul(1000),
        (_, bytes) => (u128::from(bytes) * 1000).div_ceil(MIB) as u64,
    }))
}

/// Returns one resource as a Kubernetes quantity.
pub(crate) fn quantity(index: usize, thousandths: u64) -> Value {
    match (index, to_kubernetes(index, thousandths)) {
        (Quantities::CPUS, millicores) => format!("{millicores}m"),
        (Quantities::MEM | Quantities::DISK, _) if thousandths.is_multiple_of(1000) => {
            format!("{}Mi", thousandths / 1000)
        }
        (_, units) => units.to_string(),
    }
    .into()
}

/// Returns a Kubernetes ResourceList of the amounts that are not zero.
pub(crate) fn resource_list(amounts: Quantities) -> Value {
    let present = amounts.0.into_iter().enumerate().filter(|(_, amount)| *amount > 0);
    present.map(|(index, amount)| (KUBERNETES_NAMES[index], quantity(index, amount))).collect()
}

/// Reads a Kubernetes ResourceList.
pub(crate) fn parse_resource_list(list: &Value) -> Quantities {
    from_kubernetes(|name| listed_amount(list, name))
}

/// Reads a node's allocatable resources, rounded down to whole MiB.
pub(crate) fn capacity(list: &Value) -> Quantities {
    from_kubernetes(|name| match name {
        "memory" | "ephemeral-storage" => listed_amount(list, name) >> 20 << 20,
        _ => listed_amount(list, name),
    })
}

fn listed_amount(list: &Value, name: &str) -> u64 {
    let quantity: Quantity = list[name].text().parse().unwrap_or_default();
    let amount = if name == "cpu" { quantity.millis() } else { quantity.units() };
    amount.clamp(0, 1 << 60) as u64
}

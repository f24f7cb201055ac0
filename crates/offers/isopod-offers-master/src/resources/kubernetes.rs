//! Converts between Mesos' scalars and Kubernetes' quantities.

use isopod_kube_types::{Map, Quantity};
use isopod_offers_allocator::Quantities;
use serde_json::Value;

const MIB: u128 = 1 << 20;
/// The Kubernetes resources that correspond to [`Quantities::NAMES`].
pub(crate) const KUBERNETES_NAMES: [&str; 4] =
    ["cpu", "memory", "ephemeral-storage", "nvidia.com/gpu"];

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

fn quantity_text(index: usize, thousandths: u64) -> String {
    match (index, to_kubernetes(index, thousandths)) {
        (Quantities::CPUS, millicores) => format!("{millicores}m"),
        (Quantities::MEM | Quantities::DISK, _) if thousandths.is_multiple_of(1000) => {
            format!("{}Mi", thousandths / 1000)
        }
        (_, units) => units.to_string(),
    }
}

/// Returns one resource as a Kubernetes quantity.
pub(crate) fn quantity(index: usize, thousandths: u64) -> Quantity {
    quantity_text(index, thousandths).parse().expect("a quantity holds any 64-bit number")
}

/// Returns one resource as an entry of a ResourceList.
pub(crate) fn entry(index: usize, thousandths: u64) -> (&'static str, Quantity) {
    (KUBERNETES_NAMES[index], quantity(index, thousandths))
}

fn present(amounts: Quantities) -> impl Iterator<Item = (usize, u64)> {
    amounts.0.into_iter().enumerate().filter(|(_, amount)| *amount > 0)
}

/// Returns a ResourceList of the amounts that are not zero.
pub(crate) fn resource_list(amounts: Quantities) -> Map<Quantity> {
    present(amounts).map(|(index, amount)| entry(index, amount)).collect()
}

/// Returns the value of the scheduler's annotation for reserved amounts, unless they are zero.
pub(crate) fn reserved_annotation(amounts: Quantities) -> Option<String> {
    let entry = |(index, amount)| (KUBERNETES_NAMES[index], quantity_text(index, amount));
    (!amounts.is_zero()).then(|| present(amounts).map(entry).collect::<Value>().to_string())
}

/// Reads a ResourceList.
pub(crate) fn parse_resource_list(list: &Map<Quantity>) -> Quantities {
    from_kubernetes(|name| listed_amount(list, name))
}

/// Reads a node's allocatable resources, rounded down to whole MiB.
pub(crate) fn capacity(list: &Map<Quantity>) -> Quantities {
    from_kubernetes(|name| match name {
        "memory" | "ephemeral-storage" => listed_amount(list, name) >> 20 << 20,
        _ => listed_amount(list, name),
    })
}

/// Returns one resource of a ResourceList: CPU in millicores, and any other in whole units.
pub(crate) fn listed_amount(list: &Map<Quantity>, name: &str) -> u64 {
    let quantity = list.get(name).copied().unwrap_or_default();
    let amount = if name == "cpu" { quantity.millis() } else { quantity.units() };
    amount.clamp(0, 1 << 60) as u64
}

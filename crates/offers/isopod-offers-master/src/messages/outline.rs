//! Borrowed forms of the Offer and Resource messages.
//!
//! One round can make an offer for every node, and building each as a `Value` would take most of its time.

use serde::Serialize;
use serde_json::Value;

use super::{Label, Unavailability};

/// A message whose only field is `value`: an ID, a Scalar or a Text.
#[derive(Serialize)]
pub(crate) struct Single<T> {
    pub(crate) value: T,
}

#[derive(Clone, Copy, Serialize)]
pub(crate) struct Allocation<'a> {
    pub(crate) role: &'a str,
}

#[derive(Serialize)]
pub(crate) struct Offer<'a> {
    pub(crate) id: Single<&'a str>,
    pub(crate) framework_id: Single<&'a str>,
    pub(crate) agent_id: Single<&'a str>,
    pub(crate) hostname: &'a str,
    pub(crate) resources: Vec<Resource<'a>>,
    pub(crate) attributes: Vec<Attribute<'a>>,
    pub(crate) executor_ids: Vec<Single<&'a str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) url: Option<Url<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) allocation_info: Option<Allocation<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unavailability: Option<Unavailability>,
}

#[derive(Serialize)]
pub(crate) struct Url<'a> {
    pub(crate) scheme: &'static str,
    pub(crate) address: Address<'a>,
}

#[derive(Serialize)]
pub(crate) struct Address<'a> {
    pub(crate) hostname: &'a str,
    pub(crate) ip: &'a str,
    pub(crate) port: u16,
}

#[derive(Serialize)]
pub(crate) struct Attribute<'a> {
    pub(crate) name: &'a str,
    pub(crate) r#type: &'static str,
    pub(crate) text: Single<&'a str>,
}

#[derive(Default, Serialize)]
pub(crate) struct Resource<'a> {
    pub(crate) name: &'static str,
    pub(crate) r#type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) scalar: Option<Single<f64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ranges: Option<Ranges>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) role: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reservation: Option<Reservation<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reservations: Option<[Reservation<'a>; 1]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) disk: Option<&'a Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) allocation_info: Option<Allocation<'a>>,
}

#[derive(Serialize)]
pub(crate) struct Reservation<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) principal: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) labels: Option<Labels<'a>>,
    /// Only the `reservations` format has a type and a role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) r#type: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) role: Option<&'a str>,
}

#[derive(Serialize)]
pub(crate) struct Labels<'a> {
    pub(crate) labels: &'a [Label],
}

#[derive(Serialize)]
pub(crate) struct Ranges {
    pub(crate) range: Vec<Range>,
}

#[derive(Serialize)]
pub(crate) struct Range {
    pub(crate) begin: u32,
    pub(crate) end: u32,
}

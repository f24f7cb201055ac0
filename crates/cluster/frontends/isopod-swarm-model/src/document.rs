//! The top-level fields of the documents that records store and clients see, each with its type.
//!
//! Each field is read and written by itself. One that a newer version has added or changed
//! therefore survives an update, and hides no other.

#![expect(missing_docs, reason = "Docker's API defines the fields")]

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::service::{HAS_CREDENTIALS, UpdateStatus};
use crate::spec::Role;

// Of every record.
pub const ID: Field<String> = Field::new("ID");
pub const VERSION: Field<Version> = Field::new("Version");
pub const CREATED_AT: Field<String> = Field::new("CreatedAt");
pub const UPDATED_AT: Field<String> = Field::new("UpdatedAt");
/// The spec as its client sent it. [`crate::spec`] has the types that read it.
pub const SPEC: Field<Value> = Field::new("Spec");

// Of a service.
pub const PREVIOUS_SPEC: Field<Value> = Field::new("PreviousSpec");
pub const ENDPOINT: Field<Endpoint> = Field::new("Endpoint");
pub const JOB_STATUS: Field<JobStatus> = Field::new("JobStatus");
pub const UPDATE_STATUS: Field<UpdateStatus> = Field::new("UpdateStatus");
/// It is only shown.
pub const SERVICE_STATUS: Field<Value> = Field::new("ServiceStatus");
/// Whether it has registry credentials. Clients see neither this nor the next three.
pub const CREDENTIALS: Field<bool> = Field::new(HAS_CREDENTIALS);
/// The IDs of the secrets and configs that are templates.
pub const TEMPLATES: Field<Vec<String>> = Field::new("Templates");
/// The [`HOME`] of each of its encrypted networks, by the network's ID.
pub const HOMES: Field<BTreeMap<String, Home>> = Field::new("Homes");
/// The slots that its update has to replace. An update that an earlier release began has none.
pub const DIRTY_SLOTS: Field<BTreeSet<String>> = Field::new("DirtySlots");

// Of a network.
/// The nodes that may use an encrypted network.
pub const HOME: Field<Home> = Field::new("Home");
/// Whether its members get addresses in its subnets. Earlier releases never set it.
pub const HAS_LEASES: Field<bool> = Field::new("HasLeases");
/// It is only shown.
pub const CONTAINERS: Field<Value> = Field::new("Containers");

// Of a node. All but the first are only shown.
pub const REMOVED: Field<bool> = Field::new("Removed");
pub const DESCRIPTION: Field<NodeDescription> = Field::new("Description");
pub const NODE_STATUS: Field<NodeStatus> = Field::new("Status");
pub const MANAGER_STATUS: Field<ManagerStatus> = Field::new("ManagerStatus");

// Of the swarm.
pub const JOIN_TOKENS: Field<ByRole> = Field::new("JoinTokens");
/// The cluster's IDs of the join tokens.
pub const TOKEN_IDS: Field<ByRole> = Field::new("TokenIDs");
/// It is empty without autolock.
pub const UNLOCK_KEY: Field<String> = Field::new("UnlockKey");
pub const DEFAULT_ADDR_POOL: Field<Vec<String>> = Field::new("DefaultAddrPool");
pub const SUBNET_SIZE: Field<u64> = Field::new("SubnetSize");
pub const DATA_PATH_PORT: Field<u64> = Field::new("DataPathPort");
/// The range of pod addresses.
pub const POD_RANGE: Field<String> = Field::new("PodRange");

/// The nodes that may use an encrypted network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Home {
    /// All that encrypt their traffic. An earlier release reads this as the ID of a node that does
    /// not exist, and so runs nothing on the network.
    WireGuard,
    /// The one with this ID.
    #[serde(untagged)]
    Node(String),
}

/// A field whose value is a `T`.
pub struct Field<T>(&'static str, PhantomData<T>);

impl<T> Field<T> {
    const fn new(name: &'static str) -> Self {
        Self(name, PhantomData)
    }

    /// Returns its value as it is stored, or null.
    pub fn json(self, document: &Value) -> &Value {
        &document[self.0]
    }

    /// Returns its value for editing.
    pub fn json_mut(self, document: &mut Value) -> &mut Value {
        &mut document[self.0]
    }

    pub fn remove(self, document: &mut Value) {
        document.as_object_mut().map(|fields| fields.remove(self.0));
    }
}

impl<T: Serialize + DeserializeOwned> Field<T> {
    pub fn get(self, document: &Value) -> Option<T> {
        T::deserialize(document.get(self.0)?).ok()
    }

    pub fn set(self, document: &mut Value, value: impl Into<T>) {
        *self.json_mut(document) = json!(value.into());
    }
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Version {
    pub index: i64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Endpoint {
    /// A copy of the spec's `EndpointSpec`.
    pub spec: Value,
    /// A copy of its `Ports`, in which each ingress port has a number.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub ports: Value,
    /// They are only shown.
    #[serde(rename = "VirtualIPs", skip_serializing_if = "Option::is_none")]
    pub virtual_ips: Option<Vec<VirtualIp>>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VirtualIp {
    #[serde(rename = "NetworkID")]
    pub network_id: String,
    pub addr: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct JobStatus {
    /// The version of the service at which the job was last started.
    pub job_iteration: Version,
    pub last_execution: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeDescription {
    pub hostname: String,
    pub platform: crate::spec::Platform,
    pub resources: Value,
    pub engine: Value,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeStatus {
    /// `ready`, `down` or `unknown`.
    pub state: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    pub addr: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ManagerStatus {
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leader: bool,
    /// `reachable` or `unreachable`.
    pub reachability: String,
    pub addr: String,
}

/// A text for each role.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ByRole {
    pub worker: String,
    pub manager: String,
}

impl ByRole {
    /// Sets the text of a role, and returns the old one.
    pub fn replace(&mut self, role: Role, text: String) -> String {
        let own = match role {
            Role::Worker => &mut self.worker,
            Role::Manager => &mut self.manager,
        };
        std::mem::replace(own, text)
    }
}

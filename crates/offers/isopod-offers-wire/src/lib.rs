//! The messages of Mesos' v1 HTTP API in JSON, protobuf and RecordIO.
//!
//! A message is a `serde_json::Value` in Mesos' JSON form. One table of definitions drives both
//! encodings, so a decoded message has its required fields and the right types.
//!
//! ```
//! use isopod_offers_wire::{Encoding, Message};
//! use serde_json::json;
//!
//! let call = json!({"type": "TEARDOWN", "framework_id": {"value": "f"}});
//! let bytes = Encoding::Protobuf.encode(Message::SchedulerCall, &call);
//! assert_eq!(Encoding::Protobuf.decode(Message::SchedulerCall, &bytes)?, call);
//! # Ok::<(), isopod_offers_wire::Error>(())
//! ```

mod json;
mod protobuf;
mod recordio;
mod schema;

pub use json::{decode_bytes, encode_bytes};
pub use recordio::{Records, frame};
use serde_json::Value;

/// The version of Mesos whose API this is.
pub const VERSION: &str = "1.11.0";

/// A message that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}{}{problem}", if field.is_empty() { "" } else { ": " })]
pub struct Error {
    /// The field's path, such as `accept.operations[0].type`. Empty for the whole message.
    pub field: String,
    /// The reason.
    pub problem: String,
}

impl Error {
    fn new(problem: impl Into<String>) -> Self {
        Self { field: String::new(), problem: problem.into() }
    }

    fn within(mut self, parent: &str) -> Self {
        let separator = if self.field.is_empty() || self.field.starts_with('[') { "" } else { "." };
        self.field = format!("{parent}{separator}{}", self.field);
        self
    }
}

/// The messages that travel as a body or a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Message {
    /// From a scheduler.
    SchedulerCall,
    /// To a scheduler.
    SchedulerEvent,
    /// From an executor.
    ExecutorCall,
    /// To an executor.
    ExecutorEvent,
    /// From an operator.
    OperatorCall,
    /// The answer to an operator's call.
    OperatorResponse,
    /// To a subscribed operator.
    OperatorEvent,
}

/// The messages of an agent's operator API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AgentMessage {
    /// From an operator.
    Call,
    /// The answer.
    Response,
}

impl Message {
    fn name(self) -> &'static str {
        match self {
            Self::SchedulerCall => "scheduler.Call",
            Self::SchedulerEvent => "scheduler.Event",
            Self::ExecutorCall => "executor.Call",
            Self::ExecutorEvent => "executor.Event",
            Self::OperatorCall => "operator.Call",
            Self::OperatorResponse => "operator.Response",
            Self::OperatorEvent => "operator.Event",
        }
    }
}

impl AgentMessage {
    fn name(self) -> &'static str {
        match self {
            Self::Call => "agent.Call",
            Self::Response => "agent.Response",
        }
    }
}

/// Returns the fields of a message in the table, for tests of the types that mirror it.
pub fn field_names(message: &str) -> impl Iterator<Item = &'static str> {
    schema::fields(message).iter().map(|field| field.name)
}

/// The encoding of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// `application/json`.
    Json,
    /// `application/x-protobuf`.
    Protobuf,
}

impl Encoding {
    /// Returns the media type.
    pub fn media_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Protobuf => "application/x-protobuf",
        }
    }

    /// Returns the encoding that a `Content-Type` header names.
    pub fn from_content_type(header: &str) -> Option<Self> {
        let name = header.split(';').next()?.trim();
        [Self::Json, Self::Protobuf]
            .into_iter()
            .find(|it| it.media_type().eq_ignore_ascii_case(name))
    }

    /// Returns the first encoding that an `Accept` header names, or JSON for a wildcard.
    pub fn from_accept(header: &str) -> Option<Self> {
        let is_open = header.trim().is_empty() || header.contains("/*");
        header.split(',').find_map(Self::from_content_type).or(is_open.then_some(Self::Json))
    }

    /// Reads and checks a message.
    pub fn decode(self, message: Message, bytes: &[u8]) -> Result<Value, Error> {
        self.read(message.name(), bytes)
    }

    /// Writes a message. Fields that are null are left out.
    pub fn encode(self, message: Message, value: &Value) -> Vec<u8> {
        self.write(message.name(), value)
    }

    /// The same as [`Self::decode`], for an agent's operator API.
    pub fn decode_agent(self, message: AgentMessage, bytes: &[u8]) -> Result<Value, Error> {
        self.read(message.name(), bytes)
    }

    /// The same as [`Self::encode`], for an agent's operator API.
    pub fn encode_agent(self, message: AgentMessage, value: &Value) -> Vec<u8> {
        self.write(message.name(), value)
    }

    fn read(self, message: &str, bytes: &[u8]) -> Result<Value, Error> {
        let fields = schema::fields(message);
        let value = match self {
            Self::Json => serde_json::from_slice(bytes)
                .map_err(|error| Error::new(format!("the body is not JSON: {error}")))?,
            Self::Protobuf => protobuf::decode(fields, bytes, 0)?,
        };
        json::normalize(fields, value)
    }

    fn write(self, message: &str, value: &Value) -> Vec<u8> {
        match self {
            Self::Json => without_nulls(value).to_string().into_bytes(),
            Self::Protobuf => {
                let mut bytes = Vec::new();
                protobuf::encode(schema::fields(message), value, &mut bytes);
                bytes
            }
        }
    }
}

fn without_nulls(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(without_nulls).collect(),
        Value::Object(fields) => {
            let present = fields.iter().filter(|(_, value)| !value.is_null());
            present.map(|(name, value)| (name.clone(), without_nulls(value))).collect()
        }
        scalar => scalar.clone(),
    }
}

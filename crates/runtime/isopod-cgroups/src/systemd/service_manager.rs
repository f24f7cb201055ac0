//! Requests to systemd about the calling process, not about containers.

use super::dbus::{Connection, Value};
use super::{Error, MANAGER, Result, property, require, wait};

/// A connection to the system's systemd, or to the calling user's.
#[derive(Debug)]
pub struct ServiceManager {
    connection: Connection,
}

impl ServiceManager {
    /// Connects to the user's manager if `user` is set, else to the system's.
    pub fn connect(user: bool) -> Result<Self> {
        require()?;
        Ok(Self { connection: Connection::open(user)? })
    }

    /// Returns whether the manager is shutting down: the host goes down, or the user logs out.
    pub fn is_stopping(&mut self) -> Result<bool> {
        Ok(property(&mut self.connection, "SystemState")? == "stopping")
    }

    /// Starts a unit and waits until it is ready.
    pub fn start_unit(&mut self, unit: &str) -> Result<()> {
        self.run_job("StartUnit", unit, Vec::new())
    }

    /// Stops a unit and waits until it has stopped.
    pub fn stop_unit(&mut self, unit: &str) -> Result<()> {
        self.run_job("StopUnit", unit, Vec::new())
    }

    /// Moves the calling process into a new scope, without the limits of its present cgroup.
    /// At shutdown the scope stops before the network does.
    pub fn enter_scope(&mut self, scope: &str, description: &str) -> Result<()> {
        let properties = [
            ("Description", Value::Str(description.to_owned())),
            ("PIDs", Value::U32s(vec![std::process::id()])),
            ("Delegate", Value::Bool(true)),
            ("TasksMax", Value::U64(u64::MAX)),
            ("After", Value::Strings(vec!["network.target".to_owned()])),
            ("CollectMode", Value::Str("inactive-or-failed".to_owned())),
        ];
        let properties = properties.map(|(name, value)| (name.to_owned(), value)).to_vec();
        let rest = vec![Value::Properties(properties), Value::NoAuxiliaryUnits];
        self.run_job("StartTransientUnit", scope, rest)
    }

    fn run_job(&mut self, method: &'static str, unit: &str, rest: Vec<Value>) -> Result<()> {
        let mut arguments = vec![Value::Str(unit.to_owned()), Value::Str("replace".to_owned())];
        arguments.extend(rest);
        let job = self.connection.call(MANAGER, method, &arguments)?.object_path()?;
        match wait(&mut self.connection, unit, &job)? {
            result if result == "done" => Ok(()),
            result => Err(Error::Job { unit: unit.to_owned(), result }),
        }
    }
}

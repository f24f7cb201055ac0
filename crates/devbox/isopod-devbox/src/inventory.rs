//! The machines of all projects.

use std::path::{Path, PathBuf};

use anyhow::Result;
use isopod_diagnosis::{PartStatus, Severity};
use serde_json::json;

use crate::storage::{self, Owner};
use crate::{container, host, qemu};

pub(crate) struct Machine {
    pub(crate) name: String,
    pub(crate) provider: &'static str,
    pub(crate) state: &'static str,
    /// The project's directory.
    pub(crate) project: String,
    pub(crate) record: Record,
}

/// The way in which a machine is known outside its project.
pub(crate) enum Record {
    /// Its state is in the user's storage, under this ID.
    Instance(String),
    /// Its state is in its project, and this file points there.
    Index(PathBuf),
}

pub(crate) fn list() -> Result<Vec<Machine>> {
    let mut machines = Vec::new();
    for instance in storage::instances()? {
        let Owner { name, project, .. } = Owner::read(&instance)?;
        let id = instance.file_name().unwrap_or_default().to_string_lossy();
        machines.push(Machine {
            name,
            provider: "qemu",
            state: qemu::state(&instance),
            project: project.display().to_string(),
            record: Record::Instance(id.into_owned()),
        });
    }

    for file in host::children(&host::home()?.join("machines")) {
        let entry = host::read_json(&file)?;
        let [name, project, directory] = ["name", "project", "directory"]
            .map(|field| entry[field].as_str().unwrap_or_default().to_owned());
        let directory = Path::new(&directory);
        let (provider, state) = if directory.ends_with("docker") {
            ("docker", container::state(directory).unwrap_or("unreachable"))
        } else {
            ("qemu", qemu::state(directory))
        };
        machines.push(Machine { name, provider, state, project, record: Record::Index(file) });
    }
    Ok(machines)
}

/// Returns the part `devbox` of `isopod status`, if a machine runs.
pub fn examine() -> Result<Option<PartStatus>> {
    let mut machines = list()?;
    machines.retain(|machine| machine.state == "running");
    let summary = match machines.len() {
        0 => return Ok(None),
        1 => "1 machine".to_owned(),
        count => format!("{count} machines"),
    };

    let note = |it: &Machine| Severity::Note.of(&it.name, format!("{} in {}", it.name, it.project));
    let details = machines.iter().map(|it| json!({"name": it.name, "directory": it.project}));
    let findings = machines.iter().map(note).collect();
    Ok(Some(PartStatus { summary, findings, details: details.collect() }))
}

//! Explains why a container or a compose service is not healthy, from the Engine API.
//!
//! ```no_run
//! # async fn example(client: &isopod_client::Client) -> Result<(), isopod_client::ClientError> {
//! use isopod_engine_diagnosis::{Subject, examine};
//!
//! let subject = Subject::parse("compose/shop/web");
//! let report = examine(client, &subject, &subject.list_related(client).await?).await?;
//! for problem in report.iter().flat_map(|report| &report.problems) {
//!     println!("{}: {}", problem.object, problem.problem);
//! }
//! # Ok(()) }
//! ```

use isopod_yaml::lenient::text;

mod addresses;
mod connections;
mod container;
mod dependencies;
mod errors;
mod failures;
mod fetch;
mod fronts;
mod instance;
mod logins;
mod related;
mod secrets;
mod state;
mod survey;
#[cfg(test)]
mod tests;
mod trace;

use serde_json::Value;

pub use {
    errors::NO_INDEX,
    failures::Failures,
    fetch::{examine, examine_behind, trace},
    instance::instance_of,
    related::{list_all, list_project},
    state::command_advice,
    survey::{Ailment, survey},
    trace::Entrance,
};

/// The label that holds a container's compose project.
pub const PROJECT_LABEL: &str = "com.docker.compose.project";
const SERVICE_LABEL: &str = "com.docker.compose.service";
const SCHEDULE_LABEL: &str = "io.isopod.compose.schedule";
const DOMAIN_LABEL: &str = "isopod.proxy.domain";
const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
const CONFIG_HASH_LABEL: &str = "com.docker.compose.config-hash";
const HOOK_LABEL: &str = "com.docker.compose.hook";

/// The containers to explain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// `container/NAME`, by name or ID.
    Container(String),
    /// `compose/PROJECT` or `compose/PROJECT/SERVICE`.
    Compose(String, Option<String>),
    /// The name of a container, or else of a compose service or project.
    Name(String),
    /// Every container.
    All,
}

impl Subject {
    /// Parses an operand of `isopod explain`.
    #[must_use]
    pub fn parse(operand: &str) -> Self {
        match operand.split_once('/') {
            Some(("container", name)) => Self::Container(name.to_owned()),
            Some(("compose", path)) => match path.split_once('/') {
                Some((project, service)) => Self::Compose(project.into(), Some(service.into())),
                None => Self::Compose(path.into(), None),
            },
            _ => Self::Name(operand.to_owned()),
        }
    }

    /// Returns the matching entries of the engine's list of containers.
    #[must_use]
    pub fn select<'a>(&self, all: &'a [Value]) -> Vec<&'a Value> {
        let those =
            |test: &dyn Fn(&Value) -> bool| Vec::from_iter(all.iter().filter(|it| test(it)));
        let named = |name: &str| those(&|it| name_of(it) == name);
        let labelled = |key, value: &str| those(&|it| label(it, key) == Some(value));
        let by_id = |prefix: &str| {
            let found = those(&|it| text(&it["Id"]).starts_with(prefix));
            if found.len() == 1 && !prefix.is_empty() { found } else { Vec::new() }
        };
        let candidates = match self {
            Self::All => vec![those(&|_| true)],
            Self::Container(name) => vec![named(name), by_id(name)],
            Self::Compose(project, service) => vec![those(&|it| {
                label(it, PROJECT_LABEL) == Some(project)
                    && service.as_deref().is_none_or(|name| label(it, SERVICE_LABEL) == Some(name))
            })],
            Self::Name(name) => vec![
                named(name),
                labelled(SERVICE_LABEL, name),
                labelled(PROJECT_LABEL, name),
                by_id(name),
            ],
        };
        // The first interpretation that matches any container wins.
        candidates.into_iter().find(|found| !found.is_empty()).unwrap_or_default()
    }
}

/// Returns the name of an entry of the engine's list of containers.
#[must_use]
pub fn name_of(listed: &Value) -> &str {
    let names = listed["Names"].as_array().into_iter().flatten();
    // The other names are those of links.
    names
        .filter_map(|name| text(name).strip_prefix('/'))
        .find(|it| !it.contains('/'))
        .unwrap_or_default()
}

fn label<'a>(listed: &'a Value, key: &str) -> Option<&'a str> {
    listed["Labels"][key].as_str()
}

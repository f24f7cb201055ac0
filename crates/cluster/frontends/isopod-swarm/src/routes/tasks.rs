//! Tasks.

use isopod_base::times::Timestamp;
use isopod_swarm_model::{Kind, Observed, Record, Result, Service, Task, select};
use serde_json::Value;

use crate::http::{Call, Response, ok};
use crate::leases;
use crate::store::Store;

/// Returns the tasks of some services, each with the index of its service.
pub(super) async fn of(store: &Store, services: &[Record]) -> Result<Vec<(usize, Task)>> {
    let only = Some(services).filter(|all| all.len() == 1).map(|all| all[0].id());
    let nodes = store.nodes().await?;
    let (pods, history) = store.tasks(only).await?;

    let mut tasks = Vec::new();
    for (index, service) in services.iter().enumerate() {
        let observed = Observed::new(service, &nodes, &pods, &history, Timestamp::now());
        tasks.extend(observed.tasks().map(|task| (index, task.clone())));
    }
    Ok(tasks)
}

/// Finds a task by its ID, its name or a prefix of its ID.
pub(super) async fn find(store: &Store, term: &str) -> Result<(Record, Task)> {
    let mut services = store.list(Kind::Service).await?;
    let named = |(index, task): (usize, Task)| (task.name(Service(&services[index])), index, task);
    let tasks = of(store, &services).await?.into_iter().map(named).collect();
    let (_, index, task) = select(Kind::Task, tasks, term, |(name, _, task)| (&task.id, name))?;
    Ok((services.swap_remove(index), task))
}

/// `GET /tasks`
pub(super) async fn list(call: &Call) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let known =
        ["_up-to-date", "desired-state", "id", "label", "name", "node", "runtime", "service"];
    let filters = call.filters(&known)?;
    let mut services = store.list(Kind::Service).await?;
    let chosen = filters.values("service").map(|term| {
        select(Kind::Service, services.iter().collect(), term, |it| (it.id(), it.name()))
            .map(Record::id)
    });
    let chosen = Vec::from_iter(chosen.collect::<Result<Vec<_>>>()?.into_iter().map(str::to_owned));
    services.retain(|service| {
        (chosen.is_empty() || chosen.iter().any(|id| id == service.id()))
            && filters.matches_labels("label", &service.labels())
    });
    let mut nodes = Vec::new();
    for term in filters.values("node") {
        nodes.push(super::nodes::find(&store.nodes().await?, term)?.id().to_owned());
    }
    let networks = store.list(Kind::Network).await?;
    let tasks = of(&store, &services).await?;
    let leases = leases::read(&store, &networks).await?;
    let describe = |(index, task): (usize, Task)| {
        let service = Service(&services[index]);
        let is_listed = filters.prefixes("id", &task.id)
            && filters.prefixes("name", &task.name(service))
            && filters.equals("desired-state", &task.desired)
            && filters.equals("runtime", "container")
            && filters.passes("_up-to-date", |_| task.revision == service.revision())
            && (nodes.is_empty() || nodes.contains(&task.node_id(service)));
        is_listed.then(|| task.describe(service, &networks, &leases))
    };
    ok(Value::from_iter(tasks.into_iter().filter_map(describe)))
}

/// `GET /tasks/{name}`
pub(super) async fn inspect(call: &Call, name: &str) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let (service, task) = find(&store, name).await?;
    let networks = store.list(Kind::Network).await?;
    let leases = leases::read(&store, &networks).await?;
    ok(task.describe(Service(&service), &networks, &leases))
}

//! `isopod cluster replace --adopt`: makes the projects that had relative paths on a removed machine
//! use this server's files at the same paths.

use anyhow::{Result, ensure};
use isopod_app_move::Kind;
use isopod_app_move::transfer::plan::{HOSTNAME_LABEL, Survey};
use isopod_app_move::transfer::{ProjectPaths, Projects};
use isopod_compose_executor::data::has_data;
use isopod_kube_client::Client;
use isopod_kube_types::Meta;

use super::replace::own_node;
use super::{Last, Request, ServerProjects, ask, last_transfer, print_plan, relocation, say};

/// The question that follows the plan.
pub const QUESTION: &str = "The old machine must be off, and these files may be old. Adopt them?";

/// Ties each project whose data is here to this server. `allows_empty` takes the others too.
pub async fn run(client: &Client, request: &Request, allows_empty: bool) -> Result<()> {
    let name = &request.node;
    let last = last_transfer(client, Kind::Replace, name).await?;
    ensure!(
        matches!(last, Last::Ended(_)),
        "{name} is being replaced; without --adopt, this command waits for the outcome"
    );

    let survey = Survey::read(client).await?;
    ensure_removed(&survey, name)?;
    let own = own_node(&survey.nodes)?;
    let hostname = survey.node(own).and_then(|node| node.label(HOSTNAME_LABEL)).unwrap_or(own);

    let adopted = plan(client, &survey, name, own, allows_empty).await?;
    if request.is_dry_run {
        return Ok(());
    }
    ensure!(
        !adopted.is_empty(),
        "nothing was changed: put the data there with `isopod backup extract`, or add --allow-empty"
    );
    ask(QUESTION, request.is_confirmed)?;

    let projects = ServerProjects { client: client.clone(), node: own.into() };
    for paths in &adopted {
        paths.adopt()?;
        projects.tie(paths, hostname).await?;
        say(&format!(
            "{} now uses the files on {own}. `isopod status` shows whether it runs.",
            paths.project
        ))?;
    }
    Ok(())
}

/// Prints the plan, and returns the paths of the node `name` that this server, `own`, is to adopt.
async fn plan(
    client: &Client,
    survey: &Survey,
    name: &str,
    own: &str,
    allows_empty: bool,
) -> Result<Vec<ProjectPaths>> {
    let mut rows = Vec::new();
    let mut adopted = Vec::new();
    for (paths, data) in relocation::stranded(client, name).await? {
        let project = &paths.project;
        if !allows_empty && let Some(empty) = data.iter().find(|path| !has_data(path)) {
            rows.push(format!(
                "LEAVE\tpaths of {project}\t{own} has nothing in {}",
                empty.display()
            ));
            continue;
        }
        for path in &data {
            let verb = if has_data(path) { "ADOPT" } else { "EMPTY" };
            rows.push(format!("{verb}\tpath {}\tof {project}, as it is on {own}", path.display()));
        }
        adopted.push(paths);
    }

    ensure!(!rows.is_empty(), "no project has a relative path on {name}");
    for volume in survey.inventory(name).volumes {
        rows.push(format!(
            "LEAVE\tclaim {}\tits pods wait until this command runs without --adopt",
            volume.claim()
        ));
    }
    print_plan(&format!("Adopt the paths of {name}:"), &rows)?;
    Ok(adopted)
}

/// Fails if the cluster still counts the machine as a server or a node.
fn ensure_removed(survey: &Survey, name: &str) -> Result<()> {
    ensure!(
        survey.members.servers.iter().all(|server| server.name != name),
        "{name} is still a server: turn it off, and run `isopod cluster remove {name}`"
    );
    ensure!(
        survey.nodes.iter().all(|node| node.label(HOSTNAME_LABEL) != Some(name)),
        "{name} is still a node: turn it off, and run `isopod kubectl delete node {name}`"
    );
    Ok(())
}

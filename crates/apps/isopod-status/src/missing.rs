//! Compose services without a container. `up` creates one only when its dependencies are ready.

use std::collections::BTreeMap;

use anyhow::Result;
use isopod_client::Client;
use isopod_compose::{Project, labels, ordered};
use isopod_compose_executor::{Labeled, ProjectLookup, find_project};
use isopod_diagnosis::{Cause, Report};
use isopod_docker_types::Filters;
use isopod_engine_diagnosis::{Subject, examine};

/// Returns the project and the name of the service that a subject means, from the files that the
/// labels of the containers name.
pub(crate) async fn find<'a>(
    client: &Client,
    subject: &'a Subject,
) -> Result<Option<(Project, &'a str)>> {
    let (wanted, service) = match subject {
        Subject::Compose(project, Some(service)) => (Some(project.as_str()), service),
        Subject::Name(service) => (None, service),
        _ => return Ok(None),
    };
    let mut filters = Filters::default();
    filters.add("label", labels::PROJECT);
    filters.add("label", labels::CONFIG_FILES);
    let members = client.containers().list(true, &filters).await?;
    let files =
        members.iter().map(|it| (it.label(labels::PROJECT), it.label(labels::CONFIG_FILES)));
    let projects = BTreeMap::from_iter(files);

    let load = |(name, files): (&str, &str)| {
        let files = Vec::from_iter(files.split(',').map(str::to_owned));
        // Standard input and pipes cannot be read again.
        files.iter().all(|file| std::path::Path::new(file).is_file()).then_some(())?;
        let mut lookup =
            ProjectLookup { files, name: Some(name.to_owned()), ..ProjectLookup::default() };
        lookup.skip.env_files = true;
        Some(find_project(&lookup).ok()?.project).filter(|it| it.services.contains_key(service))
    };
    let mut candidates =
        projects.into_iter().filter(|(name, _)| wanted.is_none_or(|it| it == *name));
    Ok(candidates.find_map(load).map(|project| (project, service.as_str())))
}

/// Explains such a service by the problems of those that it depends on.
pub(crate) async fn explain(client: &Client, project: &Project, service: &str) -> Result<Report> {
    let mut report = Report::default();
    let mut failed = Vec::new();
    for other in ordered(project, &[service.to_owned()], false) {
        let subject = Subject::Compose(project.name.clone(), Some(other.name.clone()));
        let listed = subject.list_related(client).await?;
        let own = examine(client, &subject, &listed).await?.unwrap_or_default();
        failed.extend((!own.problems.is_empty()).then_some(other.name.as_str()));
        report.merge(own);
    }
    let (problem, advice) = match failed.join(" and ") {
        names if names.is_empty() => ("it has no container".to_owned(), "Run `isopod up`."),
        names => (
            format!("it has no container, because it waits for {names}"),
            "Fix that first, then run `isopod up` again.",
        ),
    };
    let object = format!("compose/{}/{service}", project.name);
    report.problems.insert(0, Cause::new(problem, advice).of(object));
    Ok(report)
}

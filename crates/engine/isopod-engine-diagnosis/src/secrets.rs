//! Keeps a project's stored variables out of a report, which people paste into tickets.

use isopod_client::Client;
use isopod_client::api::apps::{PREVIEW_INFIX, StoredVariables, conceal_values};
use isopod_diagnosis::Problem;

use crate::container::Container;

/// A shorter value, such as `1` or `true`, is also a word of the report's own sentences.
const DISTINCT_BYTES_MIN: usize = 8;

/// The stored variables of one container's project.
#[derive(Default)]
pub(crate) struct Secrets(StoredVariables);

impl Secrets {
    /// Reads them. An engine that keeps none, or shows none to this client, gives an empty set.
    pub(crate) async fn read(client: &Client, container: &Container) -> Self {
        let Some(project) = container.project() else { return Self::default() };
        let read = async |name| client.apps().variables(name).await.ok().flatten();

        let mut stored = StoredVariables::new();
        if let Some((application, _branch)) = project.split_once(PREVIEW_INFIX) {
            stored = read(application).await.unwrap_or_default().previews;
        }
        stored.extend(read(project).await.unwrap_or_default().own);
        Self(stored)
    }

    /// Conceals them in the health check, before its words are quoted for a shell.
    pub(crate) fn conceal_in_check(&self, container: &mut Container) {
        let inspect = &mut container.inspect;
        let words = inspect.config.healthcheck.iter_mut().flat_map(|check| &mut check.test);
        let runs = inspect.state.health.iter_mut().flat_map(|health| &mut health.log);
        for text in words.chain(runs.map(|run| &mut run.output)) {
            *text = conceal_values(text, &self.0);
        }
    }

    /// Conceals the distinctive ones in a problem's sentences and in the lines of its log.
    pub(crate) fn conceal_in_problem(&self, mut problem: Problem) -> Problem {
        let mut distinct = self.0.clone();
        distinct.retain(|_, variable| variable.value.len() >= DISTINCT_BYTES_MIN);

        for text in [&mut problem.problem, &mut problem.advice].into_iter().chain(&mut problem.log)
        {
            *text = conceal_values(text, &distinct);
        }
        problem
    }
}

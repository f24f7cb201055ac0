//! Keeps a project's stored variables out of a report, which people paste into tickets.

use isopod_client::Client;
use isopod_client::api::apps::{Lookup, StoredVariables, conceal_values};
use isopod_diagnosis::Problem;
use isopod_docker_types::ContainerInspect;

use crate::container::Container;

/// A shorter value, such as `1` or `true`, is also a word of the report's own sentences.
const DISTINCT_BYTES_MIN: usize = 8;
const WITHHELD: &str = "<withheld: the stored variables cannot be read>";

/// The stored variables of one container's project: the present ones, and those of its kept releases.
#[derive(Debug, Default, Clone)]
pub(crate) struct Secrets {
    stored: Vec<StoredVariables>,
    /// Whether they could not be read, so that any text of the container may hold one.
    are_unknown: bool,
}

impl Secrets {
    /// Reads the variables of a container's project. An engine that stores none, or shows none to this
    /// client, gives an empty set. After an error, the report withholds logs and health checks.
    pub(crate) async fn read(client: &Client, container: &Container) -> Self {
        let Some(project) = &container.labeled_project else { return Self::default() };
        let read = async {
            let mut stored = vec![client.apps().effective_variables(project).await?];
            // After a rollback or `env set --no-release`, the container has an earlier value.
            if !stored[0].is_empty()
                && matches!(client.apps().find(project).await?, Lookup::Known(_))
            {
                stored.extend(
                    client.apps().sources(project).await?.into_values().map(|it| it.stored),
                );
            }
            Ok::<_, isopod_client::ClientError>(stored)
        };
        match read.await {
            Ok(stored) => Self { stored, are_unknown: false },
            Err(_) => Self { are_unknown: true, ..Self::default() },
        }
    }

    /// Conceals all values in the health check, before its words are quoted for a shell.
    pub(crate) fn conceal_in_check(&self, inspect: &mut ContainerInspect) {
        // The first word is the kind of the check, such as `CMD`.
        let words =
            inspect.config.healthcheck.iter_mut().flat_map(|check| check.test.iter_mut().skip(1));
        let runs = inspect.state.health.iter_mut().flat_map(|health| &mut health.log);
        for text in words.chain(runs.map(|run| &mut run.output)) {
            *text =
                if self.are_unknown { WITHHELD.to_owned() } else { conceal(text, &self.stored) };
        }
    }

    /// Conceals the long values in a line of the log that a problem is to quote.
    pub(crate) fn conceal_in_line(&self, line: &str) -> String {
        if self.are_unknown { WITHHELD.to_owned() } else { conceal(line, &self.distinct()) }
    }

    /// Conceals the long values in a problem's sentences and in the lines of its log.
    pub(crate) fn conceal_in_problem(&self, mut problem: Problem) -> Problem {
        if self.are_unknown && !problem.log.is_empty() {
            problem.log = vec![WITHHELD.to_owned()];
        }

        let distinct = self.distinct();
        for text in [&mut problem.problem, &mut problem.advice].into_iter().chain(&mut problem.log)
        {
            *text = conceal(text, &distinct);
        }
        problem
    }

    /// Returns the variables whose values have at least [`DISTINCT_BYTES_MIN`] bytes.
    fn distinct(&self) -> Vec<StoredVariables> {
        let mut distinct = self.stored.clone();
        for values in &mut distinct {
            values.retain(|_, variable| variable.value.len() >= DISTINCT_BYTES_MIN);
        }
        distinct
    }
}

fn conceal(text: &str, all: &[StoredVariables]) -> String {
    all.iter().fold(text.to_owned(), |text, values| conceal_values(&text, values))
}

#[cfg(test)]
mod tests {
    use isopod_client::api::apps::Variable;

    use super::*;
    use crate::errors;

    #[test]
    fn a_quoted_line_shows_no_part_of_a_stored_value() {
        let known = || {
            let key = Variable { value: "hunter2-hunter2".to_owned(), ..Variable::default() };
            Secrets {
                stored: vec![StoredVariables::new(), [("KEY".to_owned(), key)].into()],
                are_unknown: false,
            }
        };
        let unknown = || Secrets { are_unknown: true, ..Secrets::default() };

        // With the longer padding, the end of the quotation falls inside the value.
        for (secrets, padding) in [(known(), 0), (known(), 168), (unknown(), 0)] {
            let line = format!("error: no such table: {}hunter2-hunter2", " ".repeat(padding));
            let container = Container { site_log: line.into(), secrets, ..Container::default() };

            let known = errors::while_serving(&container).map(|cause| container.has(cause));
            for problem in [known, errors::unknown(&container), errors::novel(&container)] {
                let text = format!("{:?}", problem.expect("a problem"));
                assert!(!text.contains("hunter2"), "{text}");
            }
        }
    }
}

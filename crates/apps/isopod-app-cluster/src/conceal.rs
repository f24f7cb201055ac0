//! Keeps stored variables out of reports on pods, which people paste into tickets, and out of what nodes
//! have stored.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use isopod_app::{Source, StoredVariables};
use isopod_app_service::Secrets;
use isopod_base::times::Timestamp;
use isopod_diagnosis::Report;
use isopod_kube_client::{Client, Query};
use isopod_kube_operations::objects;
use isopod_kube_types::core::Secret;
use isopod_log_archive::Mask;

use crate::compose::history::{Retired, SOURCE_TYPE};
use crate::compose::remains::Remains;
use crate::compose::{History, document, is_outage, variables};

/// The proxy's words after the path of some requests.
const FAILING_PATH: &str = " keeps failing";
/// A first release builds and pulls before its record is written.
const RECORD_DELAY_S: i64 = 3600;
const WITHHELD: &str = "<withheld: the stored variables cannot be read>";

/// All values that an application's pods have had in some periods. Nodes store logs and failed requests
/// unmasked, so nothing of theirs from another time may be shown.
pub struct PastValues {
    all: Vec<StoredVariables>,
    retired: Retired,
    /// The start of the first period.
    pub(crate) since: Timestamp,
    /// Whether the application has a record. Without one, only the periods before its `down` are known.
    pub(crate) has_record: bool,
    /// The time of the oldest release in its history.
    first_release: Option<Timestamp>,
}

impl PastValues {
    /// Reads those of the application that a query selects.
    pub(crate) async fn read(client: &Client, name: &str, query: &Query) -> Result<Self> {
        // The record comes last: it gets a release's values before that release's source is deleted.
        let mut all = read(client, &query.namespace).await?;
        let History { application, mut retired, .. } = History::read(client, query).await?;
        let has_record = !application.releases.is_empty();
        let now_s = Timestamp::now().seconds();
        if !has_record {
            retired.since_s = now_s + 1;
        }
        all.extend(retired.variables());
        match Remains::read(client, name, query).await {
            Ok(Some(remains)) => {
                all.extend(remains.retired.variables());
                retired.periods.extend(remains.retired.periods);
            }
            Err(error) if is_outage(&error) => return Err(error),
            // If they are damaged, only the lines from before the `down` are withheld.
            _ => {}
        }

        let since_s = retired.periods.iter().map(|it| it[0]).fold(retired.since_s, i64::min);
        let since = Timestamp::from_nanos(i128::from(since_s) * 1_000_000_000);
        let first = application.releases.first();
        let first_release = first.and_then(|it| Timestamp::parse(&it.author.time).ok());
        Ok(Self { all, retired, since, has_record, first_release })
    }

    /// Reports whether the mask has all values that pods have had from one second to another.
    pub(crate) fn covers(&self, span_s: [i64; 2]) -> bool {
        self.retired.covers(span_s)
    }

    /// Returns the start of the application's time before a `down`, if that is known.
    pub(crate) fn earlier_s(&self) -> Option<i64> {
        self.retired.periods.iter().map(|[start_s, _]| *start_s).min()
    }

    /// Returns a sentence if the application has had lines after `start` that may not be shown.
    pub(crate) fn gap(&self, start: Option<Timestamp>) -> Option<String> {
        let start_s = self.first_release?.seconds().max(start.map_or(0, Timestamp::seconds));
        (self.since.seconds() > start_s + RECORD_DELAY_S).then(|| {
            let time = self.since.rfc3339();
            format!("the stored lines before {time} are withheld: the values to mask in them are unknown")
        })
    }

    /// Returns the mask for lines of logs.
    #[must_use]
    pub fn mask(&self) -> Mask {
        Mask::new(self.all.iter().flatten())
    }

    pub(crate) fn path_mask(&self) -> Mask {
        Mask::for_paths(self.all.iter().flatten())
    }
}

/// The masks for the Ingress proxy's texts about requests, by namespace. One that cannot be read is `None`.
#[derive(Default)]
pub struct PathMasks(BTreeMap<String, Option<Mask>>);

impl PathMasks {
    /// Conceals the values of a route's namespace in a text, or else withholds it. A route's name ends with
    /// `NAMESPACE/NAME`.
    pub async fn conceal(&mut self, client: &Client, route: &str, text: &mut String) {
        let Some(namespace) = route.rsplit('/').nth(1) else { return };
        if !self.0.contains_key(namespace) {
            let mask =
                read(client, namespace).await.map(|all| Mask::for_paths(all.iter().flatten()));
            self.0.insert(namespace.to_owned(), mask.ok());
        }
        *text =
            self.0[namespace].as_ref().map_or_else(|| WITHHELD.to_owned(), |it| it.conceal(text));
    }
}

/// Conceals the present values of the applications in a report's namespaces, and those of their kept
/// releases. If they cannot be read, it withholds the logs.
pub async fn conceal(client: &Client, report: &mut Report) {
    let mut namespaces = BTreeSet::from_iter(report.problems.iter().map(|it| it.namespace.clone()));
    namespaces.remove("");

    for namespace in namespaces {
        let read = read(client, &namespace).await;
        let secrets = read.map(|all| (Mask::for_paths(all.iter().flatten()), Secrets::of(all)));
        for problem in report.problems.iter_mut().filter(|it| it.namespace == namespace) {
            let has_path = problem.problem.contains(FAILING_PATH);
            let Ok((paths, secrets)) = &secrets else {
                if has_path {
                    problem.problem = format!("{WITHHELD}{FAILING_PATH}");
                }
                problem.log = Vec::from_iter(problem.log.first().map(|_| WITHHELD.to_owned()));
                continue;
            };
            if has_path {
                problem.problem = paths.conceal(&problem.problem);
            }
            let lines = problem.evidence.iter_mut().chain(&mut problem.log);
            for text in [&mut problem.problem, &mut problem.advice].into_iter().chain(lines) {
                *text = secrets.conceal(std::mem::take(text));
            }
        }
    }
}

/// Conceals the same values in a text about a namespace's pods, or else withholds it.
pub(crate) async fn conceal_text(client: &Client, namespace: &str, text: String) -> String {
    match read(client, namespace).await {
        Ok(all) => Secrets::of(all).conceal(text),
        Err(_) => format!("\n  {WITHHELD}"),
    }
}

/// Returns the present variables of a namespace's applications, and those of their kept releases.
pub(crate) async fn read(client: &Client, namespace: &str) -> Result<Vec<StoredVariables>> {
    let list = async |kind: &str| {
        let query = Query { fields: format!("type={kind}"), ..Query::in_namespace(namespace) };
        match objects::list::<Secret>(client, &query).await {
            // Such a user may read the logs themselves, and must still get a diagnosis.
            Err(error) if error.code() == 403 => Ok(Vec::new()),
            listed => listed,
        }
    };

    let mut all = Vec::new();
    for secret in list(variables::TYPE).await? {
        all.push(document::decode::<variables::Document>(&secret)?.effective());
    }
    for secret in list(SOURCE_TYPE).await? {
        all.push(document::decode::<Source>(&secret)?.stored);
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use isopod_diagnosis::Problem;

    use super::*;

    #[test]
    fn lines_that_cannot_be_masked_are_a_gap() {
        let at = |seconds: i64| Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000);
        let (all, retired) = Default::default();
        let first_release = Some(at(0));
        let mut values =
            PastValues { all, retired, since: at(7200), has_record: true, first_release };
        assert!(values.gap(None).unwrap().contains("before 1970-01-01T02:00:00Z are withheld"));
        assert_eq!(values.gap(Some(at(7200))), None);

        values.since = at(RECORD_DELAY_S);
        assert_eq!(values.gap(None), None);
    }

    #[tokio::test]
    async fn a_log_is_withheld_if_the_cluster_cannot_be_asked() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "{current-context: a, contexts: [{name: a, context: {cluster: a}}],
            clusters: [{name: a, cluster: {server: 'https://127.0.0.1:1'}}]}";
        std::fs::write(file.path(), text).unwrap();
        let config = isopod_kube_client::Config::load(Some(file.path()), None).unwrap();
        let client = Client::new(&config, crate::MANAGER).unwrap();

        let log = vec!["password=secret".to_owned()];
        let problem = Problem { namespace: "shop".into(), log, ..Problem::default() };
        let mut report = Report { problems: vec![problem], ..Report::default() };
        Box::pin(conceal(&client, &mut report)).await;
        assert_eq!(report.problems[0].log, [WITHHELD]);
    }
}

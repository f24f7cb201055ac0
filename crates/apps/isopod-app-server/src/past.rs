//! The answers about an application's past: its timeline, its logs, and the comparison of a period.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use isopod_app::{Application, StoredVariables};
use isopod_app_api::timeline::{
    Comparison, ComparisonQuery, LogLine, LogLines, LogQuery, NewLine, Timeline, TimelineEventKind,
    TimelineQuery,
};
use isopod_app_api::{Code, Problem, Role};
use isopod_base::times::Timestamp;
use isopod_client::Client;
use isopod_client::api::apps::Lookup;
use isopod_log_archive::{Archive, Mask, Match, Matches, Pattern, Query};
use isopod_release::Directories;
use isopod_timeline::{Range, Store};

use crate::collector::Collector;
use crate::place::{OnCluster, Search};
use crate::reads::EFFECT;

const DAY_S: i64 = 24 * 3600;
const POINTS: usize = 360;
const POINTS_MAX: usize = 1500;
const LINES: usize = 1000;
const LINES_MAX: usize = 10_000;
/// A period still lasts if it has ended this recently.
const PRESENT_S: i64 = 5 * 60;
/// The start of a period in which new lines are looked for.
const ONSET_S: i64 = 15 * 60;
/// A cause may be printed this long before the first minute that it spoils.
const LEAD_S: i64 = 60;
const NEAREST: &str = "the named time, at which no failure is recorded: this is the nearest trouble. \
    `isopod logs --since TIME --until TIME` has that time's lines";

/// An application whose past is asked for.
pub(crate) struct Past<'a> {
    engine: &'a Client,
    data_root: &'a Path,
    record: Application,
    on_cluster: Option<OnCluster>,
}

/// An application's logs, ready for searches.
struct Logs<'a> {
    record: &'a Application,
    lines: Lines,
    mask: Mask,
    gaps: Vec<String>,
}

enum Lines {
    Archive(Archive),
    /// The lines that a cluster's nodes have sent.
    Text(Vec<u8>),
}

impl<'a> Past<'a> {
    pub(crate) async fn find(search: &Search<'a>, data_root: &'a Path, name: &str) -> Result<Self> {
        let on_cluster = search.find(name, &[], EFFECT).await?;
        let record = match &on_cluster {
            Some(found) => found.record()?,
            None => match search.engine.apps().find(name).await? {
                Lookup::Known(record) => *record,
                _ => bail!(Problem::new(Code::NotFound, format!("there is no application {name}"))),
            },
        };
        Ok(Self { engine: search.engine, data_root, record, on_cluster })
    }

    pub(crate) async fn timeline(
        &self,
        query: &TimelineQuery,
        collector: &Collector,
        role: &Role,
    ) -> Result<Timeline> {
        let until_s = time("until", &query.until)?.unwrap_or_else(Timestamp::now).seconds();
        let since_s = time("since", &query.since)?.map_or(until_s - DAY_S, Timestamp::seconds);
        let points = query.points.unwrap_or(POINTS);
        ensure!(since_s <= until_s, invalid("since is later than until"));
        ensure!(
            (2..=POINTS_MAX).contains(&points),
            invalid(format!("points must be from 2 to {POINTS_MAX}"))
        );

        let range = Range::fitting(since_s, until_s, points).with_context(|| {
            invalid(format!(
                "the period has more than {points} days: shorten it, or ask for more points"
            ))
        })?;
        self.read_timeline(range, collector, role).await
    }

    pub(crate) async fn search(&self, query: &LogQuery) -> Result<LogLines> {
        let LogQuery { text, regex, ignore_case, services, release, since, until, limit } = query;
        let ignores_case = ignore_case.unwrap_or(false);
        let pattern = match (text, regex) {
            (Some(_), Some(_)) => bail!(invalid("give a text or a regular expression, not both")),
            (Some(text), None) => Some(Pattern::literal(text, ignores_case)),
            (None, regex) => regex.as_ref().map(|regex| Pattern::regex(regex, ignores_case)),
        };
        let limit = limit.unwrap_or(LINES);
        ensure!(
            (1..=LINES_MAX).contains(&limit),
            invalid(format!("the limit must be from 1 to {LINES_MAX}"))
        );
        let query = Query {
            pattern: pattern.transpose().map_err(|error| invalid(error.to_string()))?,
            services: services
                .iter()
                .flat_map(|names| names.split(','))
                .map(String::from)
                .collect(),
            release: *release,
            since: time("since", since)?,
            until: time("until", until)?,
            limit: Some(limit),
            ..Query::default()
        };

        let logs = self.logs([query.since, query.until], query.pattern.as_ref()).await?;
        let known = logs.services()?;
        if let Some(name) = query.services.iter().find(|name| !known.contains(*name)) {
            let known = Vec::from_iter(known).join(", ");
            bail!(Problem::new(
                Code::NotFound,
                format!("no such service: {name}; there are {known}")
            ));
        }
        let Matches { lines, cut_at } = logs.search(query)?;
        Ok(LogLines {
            lines: lines.iter().map(describe).collect(),
            next_until: cut_at.map(Timestamp::rfc3339_nanos),
            gaps: logs.gaps,
        })
    }

    pub(crate) async fn compare(
        &self,
        query: &ComparisonQuery,
        collector: &Collector,
        role: &Role,
    ) -> Result<Comparison> {
        let now_s = Timestamp::now().seconds();
        let at_s = time("at", &query.at)?.map_or(now_s, Timestamp::seconds);
        // The client's clock may be a little ahead.
        ensure!(at_s <= now_s + PRESENT_S, invalid("that time is in the future"));
        let range = isopod_timeline::lookback(at_s, now_s);
        let timeline = self.read_timeline(range, collector, role).await?;

        let mut comparison = isopod_timeline::compare(&timeline, at_s);
        let is_bad_now = !comparison.symptoms.is_empty() && comparison.until_s > now_s - PRESENT_S;
        if query.at.is_none() && !is_bad_now {
            return Ok(Comparison { gaps: comparison.gaps, ..Comparison::default() });
        }
        // Visitors complain of things that no metric shows, such as a loop of redirections.
        let period_s = comparison.since_s - LEAD_S..comparison.until_s + LEAD_S;
        if query.at.is_some() && !period_s.contains(&at_s) {
            comparison.gaps.push(NEAREST.to_owned());
        }
        if timeline.services.is_empty() {
            comparison
                .gaps
                .push("no service was seen running in the day before that time".to_owned());
        }
        self.add_new_lines(&mut comparison, &timeline, query.at.is_none()).await?;
        Ok(comparison)
    }

    async fn add_new_lines(
        &self,
        comparison: &mut Comparison,
        timeline: &Timeline,
        is_present: bool,
    ) -> Result<()> {
        let start_s = comparison.since_s - LEAD_S;
        let end_s = comparison.until_s.min(start_s + ONSET_S);
        let logs = self.logs([start_s - DAY_S, end_s].map(|it| Some(at_second(it))), None).await?;
        comparison.gaps.extend(logs.gaps.clone());

        let before = logs.lines_in(start_s - DAY_S, start_s, &mut comparison.gaps)?;
        if before.is_empty() {
            comparison.gaps.push("the day before has no log lines to compare with".to_owned());
            // All lines are new then. The report on the present has the telling ones already.
            if is_present {
                return Ok(());
            }
        }

        let period = logs.lines_in(start_s, end_s, &mut comparison.gaps)?;
        let troubled = isopod_timeline::troubled_minutes(timeline);
        let new = isopod_timeline::new_lines(&before, &period, &troubled).into_iter();
        comparison.new_lines =
            new.map(|(line, count)| NewLine { first: describe(line), count }).collect();
        Ok(())
    }

    async fn read_timeline(
        &self,
        range: Range,
        collector: &Collector,
        role: &Role,
    ) -> Result<Timeline> {
        let (name, store) = (&self.record.name, Store::of(self.data_root));
        let mut timeline = if let Some(found) = &self.on_cluster {
            // A dashboard's own server has no data root.
            let data_root = Some(self.data_root).filter(|it| !it.as_os_str().is_empty());
            isopod_app_cluster::timeline::read(&found.deployed, &self.record, range, data_root)
                .await?
        } else {
            let refreshed = collector.refresh(self.engine, self.data_root).await;
            let unstored = collector.unstored(name);
            let mut excerpt = store.excerpt(name, range)?;
            excerpt.unite(&unstored);
            // A value may have been stored after its request failed.
            let values = self.values_on_engine().await;
            match &values {
                Ok(values) => excerpt.conceal(&Mask::for_paths(values.iter().flatten()), |_| true),
                Err(_) => excerpt.conceal(&Mask::default(), |_| false),
            }

            let mut timeline = excerpt.timeline(range);
            let withheld =
                values.err().map(|it| format!("the failed requests are withheld: {it:#}"));
            timeline.gaps.extend(withheld);
            if let Err(error) = refreshed {
                // The cause may name another application.
                let cause =
                    if *role == Role::Admin { format!(": {error:#}") } else { String::new() };
                timeline.gaps.push(format!("the latest samples may be missing{cause}"));
            }
            timeline
        };
        if *role != Role::Admin {
            timeline.events.retain(|it| !(it.is_site_wide && it.kind == TimelineEventKind::Alert));
        }

        isopod_timeline::add_releases(&mut timeline, &self.record);
        Ok(timeline)
    }

    /// A cluster's nodes send only the lines of the period that match the pattern.
    async fn logs(
        &self,
        period: [Option<Timestamp>; 2],
        pattern: Option<&Pattern>,
    ) -> Result<Logs<'_>> {
        let (record, name) = (&self.record, &self.record.name);
        if let Some(found) = &self.on_cluster {
            let values = found.deployed.past_values().await?;
            let mask = values.mask();
            let services = services_of(record);
            let regex = pattern.and_then(|pattern| pattern.for_unmasked_lines(&mask));
            let regex = regex.as_deref();
            let (text, gaps) =
                isopod_app_cluster::read_logs(&found.deployed, &values, &services, period, regex)
                    .await?;
            return Ok(Logs { record, lines: Lines::Text(text), mask, gaps });
        }

        let stored = self.engine.apps().store_logs(name).await;
        let gap = stored.err().map(|error| format!("the latest lines are missing: {error}"));

        Ok(Logs {
            record,
            lines: Lines::Archive(Archive::on_engine(self.data_root, name)),
            mask: Mask::new(self.values_on_engine().await?.iter().flatten()),
            gaps: gap.into_iter().collect(),
        })
    }

    async fn values_on_engine(&self) -> Result<Vec<StoredVariables>> {
        stored_values(self.engine, self.data_root, &self.record.name).await
    }
}

/// Returns the present variables and those of the kept releases, since a replaced value may be in use.
pub(crate) async fn stored_values(
    engine: &Client,
    data_root: &Path,
    name: &str,
) -> Result<Vec<StoredVariables>> {
    let directories = Directories { data_root, run_directory: ".".as_ref() };
    let mut all = vec![engine.apps().effective_variables(name).await?];
    all.extend(isopod_release::read_released_variables(directories, name)?);
    Ok(all)
}

impl Logs<'_> {
    /// Returns the services of any release, and those that only the archive remembers.
    fn services(&self) -> Result<BTreeSet<String>> {
        let mut services = services_of(self.record);
        if let Lines::Archive(archive) = &self.lines {
            services.extend(archive.services()?);
        }
        Ok(services)
    }

    /// Returns the lines of a period for a comparison, and adds a gap for each service that has too many.
    fn lines_in(&self, since_s: i64, until_s: i64, gaps: &mut Vec<String>) -> Result<Vec<Match>> {
        let since = Some(at_second(since_s));
        let until = Some(Timestamp::from_nanos(at_second(until_s).nanos() - 1));
        let mut all = Vec::new();
        // Each service has its own search, so that a noisy one hides no other's lines.
        for service in self.services()? {
            let query = Query { services: vec![service.clone()], since, until, ..Query::default() };
            let Matches { lines, cut_at } = self.search(query)?;
            all.extend(lines);
            if let Some(cut_at) = cut_at {
                let [from, to] = [at_second(since_s), cut_at].map(Timestamp::rfc3339);
                gaps.push(format!("{service} has too many lines: those from {from} to {to} were not compared, so its new lines may be wrong"));
            }
        }
        Ok(all)
    }

    fn search(&self, query: Query) -> Result<Matches> {
        let query = Query { mask: self.mask.clone(), ..query };
        match &self.lines {
            Lines::Archive(archive) => {
                archive.search(&query).context("cannot read the stored logs")
            }
            Lines::Text(text) => {
                let release_at =
                    |time: Timestamp| isopod_timeline::release_at(self.record, time.seconds());
                let mut matches = Matches::default();
                matches.add_text(text, release_at, &query)?;
                Ok(matches.finish(&query))
            }
        }
    }
}

fn services_of(record: &Application) -> BTreeSet<String> {
    record.releases.iter().flat_map(|release| release.services.keys().cloned()).collect()
}

fn describe(line: &Match) -> LogLine {
    LogLine {
        time: line.time.rfc3339_nanos(),
        service: line.source.service.clone(),
        container: line.source.container.clone(),
        release: line.source.release,
        is_stderr: line.is_stderr,
        text: String::from_utf8_lossy(&line.text).into_owned(),
    }
}

fn time(name: &str, text: &Option<String>) -> Result<Option<Timestamp>, Problem> {
    let parsed = text.as_deref().map(Timestamp::parse).transpose();
    parsed.map_err(|error| invalid(format!("{name}: {error}")))
}

fn at_second(seconds: i64) -> Timestamp {
    Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000)
}

fn invalid(message: impl Into<String>) -> Problem {
    Problem::new(Code::Invalid, message)
}

#[cfg(test)]
mod tests {
    use isopod_app::Release;

    use super::*;

    #[test]
    fn a_comparison_names_the_lines_that_it_leaves_out() {
        let services = [("web".to_owned(), Default::default())].into();
        let releases = vec![Release { services, ..Release::default() }];
        let record = Application { releases, ..Application::new("shop") };
        let mut text = isopod_log_archive::header("web", "web-1");
        for second in 1..=2 {
            text += &format!("1970-01-01T00:00:0{second}Z stdout {}\n", "x".repeat(5 << 20));
        }
        let lines = Lines::Text(text.into_bytes());
        let logs = Logs { record: &record, lines, mask: Mask::default(), gaps: Vec::new() };

        let mut gaps = Vec::new();
        assert_eq!(logs.lines_in(2, 9, &mut gaps).unwrap().len(), 1);
        assert!(gaps.is_empty());
        assert_eq!(logs.lines_in(0, 9, &mut gaps).unwrap().len(), 1);
        assert!(gaps.concat().starts_with("web has too many lines"), "{gaps:?}");
    }
}

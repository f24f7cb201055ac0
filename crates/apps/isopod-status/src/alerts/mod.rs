//! `isopod status --webhook`: posts an alert for each change, once.

pub(crate) mod ledger;
pub(crate) mod webhook;

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_api::timeline::{TimelineEvent, TimelineEventKind};
use isopod_base::times::Timestamp;
use isopod_base::{Digest, chain, stored};
use isopod_client::api::apps::SITE_SERVICE;
use isopod_command::output::{stderr, stdout};
use isopod_command::{Flag, Parsed, boolean, text};
use isopod_http::RequestError;

use crate::connection::Connection;
use crate::status::{Machine, Report, count};
use ledger::{Alert, FORMAT, Ledger};
use webhook::{Format, Throttled, Webhook};

pub(crate) const FLAGS: &[Flag] = &[
    text("webhook", ' ', "URL that gets a POST when a problem begins or ends"),
    text("webhook-file", ' ', "File with that URL, which keeps it from other users"),
    text(
        "webhook-format",
        ' ',
        "Form of its messages: json, slack, discord or ntfy (default: by its URL)",
    ),
    boolean("test-alert", ' ', "Send one test message to the webhook, and nothing else"),
    text("every", ' ', "Keep running, and look again after this time, such as 30s"),
    text("hold", ' ', "Time that a change must last before it is sent (default 1m)"),
];

const FLAGS_OF_WEBHOOK: [&str; 4] = ["every", "hold", "test-alert", "webhook-format"];
const DEFAULT_HOLD: Duration = Duration::from_secs(60);

pub(crate) struct Alerter<'a> {
    webhook: Webhook,
    /// The name of the machine that the alerts are about.
    host: String,
    /// Whether to send one test message, and nothing else.
    is_test: bool,
    interval: Option<Duration>,
    hold: Duration,
    ledger_path: PathBuf,
    /// The data root whose timeline gets the alerts, unless they are about another machine.
    data_root: Option<PathBuf>,
    /// They choose the engine.
    flags: &'a Parsed,
}

impl<'a> Alerter<'a> {
    /// Returns `None` if no webhook is given.
    pub(crate) fn from_flags(flags: &'a Parsed, machine: &Machine) -> Result<Option<Self>> {
        let url = match (flags.get("webhook"), flags.get("webhook-file")) {
            (Some(_), Some(_)) => bail!("--webhook and --webhook-file exclude each other"),
            (Some(url), None) => url.to_owned(),
            (None, Some(path)) => {
                fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?
            }
            (None, None) => match FLAGS_OF_WEBHOOK.iter().find(|name| flags.given(name)) {
                Some(name) => bail!("--{name} needs --webhook or --webhook-file"),
                None => return Ok(None),
            },
        };
        let duration = |name: &str| {
            let parsed = flags.get(name).map(isopod_base::units::parse_duration).transpose();
            parsed.with_context(|| format!("invalid --{name}"))
        };
        let interval = duration("every")?;
        ensure!(
            interval.is_none_or(|it| it >= Duration::from_secs(1)),
            "--every must be 1s or more"
        );

        let is_test = flags.on("test-alert");
        ensure!(!is_test || interval.is_none(), "--test-alert and --every exclude each other");

        // Each webhook has its own ledger for each machine, so that it hears of every change.
        let identity = match machine {
            Machine::Local => url.trim().to_owned(),
            Machine::Remote(address) => format!("{} {address}", url.trim()),
        };

        let format = flags.get("webhook-format").map(Format::parse).transpose()?;
        Ok(Some(Self {
            webhook: Webhook::new(url.trim(), format)?,
            host: machine.name(),
            is_test,
            interval,
            hold: duration("hold")?.unwrap_or(DEFAULT_HOLD),
            ledger_path: ledger_path(&identity),
            data_root: matches!(machine, Machine::Local).then(crate::outlook::data_root),
            flags,
        }))
    }

    pub(crate) fn run(&self, collect: impl Fn() -> Result<Vec<Report>>) -> Result<()> {
        if self.is_test {
            return self.send(&Alert::test());
        }

        let _lock = self.lock()?;
        let mut ledger = load(&self.ledger_path)?;
        let Some(interval) = self.interval else {
            self.round(&mut ledger, &collect()?)?;
            if ledger.pending() > 0 {
                let pending = count(ledger.pending(), "problem");
                writeln!(stderr(), "Not sent yet, because of --hold: {pending}")?;
            }
            return Ok(());
        };
        loop {
            if let Err(error) = collect().and_then(|reports| self.round(&mut ledger, &reports)) {
                // Alerts must go on even if nobody reads the output.
                writeln!(stderr(), "isopod: {}", chain(error.as_ref())).ok();
            }
            std::thread::sleep(interval);
        }
    }

    /// Keeps a second run from sending the same alerts.
    fn lock(&self) -> Result<Option<File>> {
        let path = self.ledger_path.with_extension("lock");
        let created =
            path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| File::create(&path));
        // A disk that is full or has failed must not silence the alerts.
        let faults =
            [ErrorKind::StorageFull, ErrorKind::QuotaExceeded, ErrorKind::ReadOnlyFilesystem];
        if created.as_ref().is_err_and(|error| faults.contains(&error.kind())) {
            return Ok(None);
        }
        let file = created.with_context(|| format!("cannot create {}", path.display()))?;
        file.try_lock().context("another isopod status is sending to this webhook")?;
        Ok(Some(file))
    }

    /// Sends what is due. An alert that is not delivered stays due for the next round.
    fn round(&self, ledger: &mut Ledger, reports: &[Report]) -> Result<()> {
        let before = ledger.clone();
        let hold_s = i64::try_from(self.hold.as_secs()).unwrap_or(i64::MAX);
        let now_s = Timestamp::now().seconds();
        let mut due = ledger.observe(reports, now_s, hold_s);

        // The next single run would forget a fault that cannot be recorded, and hold it forever.
        if self.interval.is_none() && *ledger != before && self.save(ledger).is_err() {
            due = ledger.observe(reports, now_s, 0);
        }

        add_links(&mut due, self.flags);
        let mut delivery = Ok(());
        for alert in &due {
            match self.send(alert) {
                Ok(()) => {
                    ledger.confirm(alert);
                    self.data_root.iter().for_each(|data_root| note(data_root, alert));
                }
                // A receiver that refuses one alert may take the next. One that is down will not.
                Err(error) => {
                    let is_down = error.is::<RequestError>() || error.is::<Throttled>();
                    delivery = Err(error);
                    if is_down {
                        break;
                    }
                }
            }
        }

        // Saving comes last, because a full disk is one of the things to announce.
        if *ledger != before {
            self.save(ledger)?;
        }
        delivery
    }

    fn save(&self, ledger: &mut Ledger) -> Result<()> {
        ledger.version = FORMAT;
        Ok(isopod_base::files::replace(&self.ledger_path, &serde_json::to_vec(ledger)?, 0o600)?)
    }

    fn send(&self, alert: &Alert) -> Result<()> {
        let text = self.webhook.send(alert, &self.host)?;
        // The alert is sent, whether or not its copy can be printed.
        writeln!(stdout(), "{text}").ok();
        Ok(())
    }
}

/// Links the alerts of applications to the dashboard: on the site's domain, or else at its local address.
pub(crate) fn add_links(alerts: &mut [Alert], flags: &Parsed) {
    if alerts.iter().all(|alert| alert.subject.is_none()) {
        return;
    }
    let ask = async { Ok(Connection::from_flags(flags)?.client()?.proxy().status().await?.routes) };
    // The domain of an engine that does not answer would lead nowhere.
    let routes = crate::block_on(crate::engine::in_time(ask)).unwrap_or_default();
    let origin = match routes.iter().find(|route| route.service == SITE_SERVICE) {
        Some(route) => route.url.trim_end_matches('/').to_owned(),
        None => format!("http://127.0.0.1:{}", isopod_app_client::links::PORT),
    };
    alerts.iter_mut().for_each(|alert| alert.link_to(&origin));
}

/// Adds an alert that was sent to the timeline of the application that it names, or else to all.
pub(crate) fn note(data_root: &Path, alert: &Alert) {
    let application = alert.subject.as_ref().map(|subject| subject.application.as_str());
    let is_problem = alert.status == ledger::Change::Firing;
    let event = TimelineEvent {
        time_s: Timestamp::now().seconds(),
        kind: TimelineEventKind::Alert,
        text: format!("{}: {}", if is_problem { "alert" } else { "resolved" }, alert.message),
        is_problem,
        is_site_wide: application.is_none(),
        ..TimelineEvent::default()
    };
    // The alert was sent, and may be about the very disk that refuses this.
    if alert.part == "cluster" || data_root.join(isopod_client::api::apps::DIRECTORY).exists() {
        let namespace = alert.subject.as_ref().and_then(|subject| subject.namespace.as_deref());
        let name = application.unwrap_or(isopod_timeline::SITE);
        isopod_app_cluster::timeline::note(data_root, name, namespace, event).ok();
    }
}

pub(crate) fn ledger_path(identity: &str) -> PathBuf {
    let name = format!("alerts/{}.json", Digest::sha256(identity.as_bytes()).short());
    crate::outlook::data_root().join(name)
}

fn load(path: &Path) -> Result<Ledger> {
    let advice = "cannot read the past alerts; delete their file to announce every problem again";
    Ok(stored::read(path, FORMAT).context(advice)?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::webhook::tests::{Received, receiver};
    use super::*;
    use crate::status::Fault;

    const OK: (&str, &str) = ("200 X", "");

    fn alerter(url: &str, ledger_path: PathBuf) -> Result<Alerter<'static>> {
        Ok(Alerter {
            webhook: Webhook::new(url, None)?,
            host: "a".into(),
            is_test: false,
            interval: None,
            hold: Duration::ZERO,
            ledger_path,
            data_root: None,
            flags: Box::leak(Box::default()),
        })
    }

    fn full_disks(paths: &[&str]) -> Vec<Report> {
        let faults = paths.iter().map(|path| Fault::new(*path, "full".into())).collect();
        vec![Report::running("disk", String::new(), faults, Value::Null)]
    }

    #[test]
    fn an_alert_is_repeated_until_it_is_delivered() -> Result<()> {
        let (url, server) = receiver(&[("500 X", ""), OK, OK]);
        let directory = tempfile::tempdir()?;
        let alerter = alerter(&url, directory.path().join("alerts/a.json"))?;
        let run =
            |is_full: bool| alerter.run(|| Ok(full_disks(if is_full { &["/data"] } else { &[] })));

        let refusal = format!("{:#}", run(true).expect_err("a refusal"));
        assert!(refusal.contains("500") && !refusal.contains("secret"), "{refusal}");
        [true, true, false, false].into_iter().try_for_each(run)?;

        let bodies = Vec::from_iter(server.join().expect("the server").iter().map(Received::json));
        assert_eq!(
            Vec::from_iter(bodies.iter().map(|body| &body["status"])),
            ["firing", "firing", "resolved"]
        );
        assert_eq!([&bodies[2]["part"], &bodies[2]["key"]], ["disk", "/data"]);
        Ok(())
    }

    #[test]
    fn a_receiver_that_throttles_ends_the_round() -> Result<()> {
        let (url, server) = receiver(&[("429 X", ""), OK, OK]);
        let directory = tempfile::tempdir()?;
        let alerter = alerter(&url, directory.path().join("a.json"))?;

        let run = || alerter.run(|| Ok(full_disks(&["/a", "/b"])));
        run().expect_err("a refusal");
        run()?;

        let keys =
            server.join().expect("the server").into_iter().map(|it| it.json()["key"].clone());
        assert_eq!(Vec::from_iter(keys), ["/a", "/a", "/b"]);
        Ok(())
    }

    #[test]
    fn a_test_message_examines_and_records_nothing() -> Result<()> {
        let (url, server) = receiver(&[OK]);
        let alerter = Alerter { is_test: true, ..alerter(&url, "/dev/null/a.json".into())? };

        alerter.run(|| bail!("the machine was examined"))?;
        assert_eq!(server.join().expect("the server")[0].json()["status"], "test");
        Ok(())
    }

    #[test]
    fn a_fault_that_cannot_be_recorded_is_not_held() -> Result<()> {
        let (url, server) = receiver(&[OK]);
        let alerter = Alerter { hold: DEFAULT_HOLD, ..alerter(&url, "/dev/null/a.json".into())? };

        let mut ledger = Ledger::default();
        assert!(alerter.round(&mut ledger, &full_disks(&["/data"])).is_err());
        assert_eq!(ledger.pending(), 0);
        assert_eq!(server.join().expect("the server")[0].json()["status"], "firing");
        Ok(())
    }
}

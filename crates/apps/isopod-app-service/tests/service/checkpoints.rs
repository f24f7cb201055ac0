//! Checkpoints and returns of the data, in seeded histories with harmful jobs, full disks and lost sites.

use std::collections::BTreeSet;

use isopod_app::{Application, Author, CheckpointReason, Outcome};
use isopod_app_service::checkpoint::Order;
use isopod_app_service::{DataSource, Requester, Runtime, assess, begin, data_source, finish};

use crate::fake::{Fake, Fault, Model, propose};
use crate::histories::{LOSSES_MAX, Random, check_record, run_with_losses};
use crate::shop::{Command, FIRST, Version, deployed, now};

const COMMANDS: u32 = 12;
const HARMFUL: Version = Version { migrate: "harmful", web: (2, "ok"), ..FIRST };

/// Returns a server's application with one row.
fn on_server() -> Fake {
    let mut fake = deployed();
    fake.record.was_sent = true;
    fake.rows.push(0);
    fake
}

/// Returns the definitions that serve.
fn serving(fake: &Fake) -> Model {
    let servers = fake.containers.iter().filter(|(_, it)| !it.definition.is_job);
    servers.map(|(name, it)| (name.clone(), it.definition.clone())).collect()
}

impl Fake {
    /// Returns the checkpoint of a `rollback --data` without operands.
    fn default_checkpoint(&self) -> Option<usize> {
        let all = Vec::from_iter(self.checkpoints.iter().map(|it| it.checkpoint.clone()));
        match data_source(&self.record, &all, None) {
            Ok(DataSource::Checkpoint(id)) => id.parse().ok(),
            _ => None,
        }
    }

    fn last_checkpoint(&self) -> Option<usize> {
        self.record.releases.last()?.checkpoint.as_ref()?.parse().ok()
    }

    fn take_hourly(&mut self) {
        let order =
            Order { reason: CheckpointReason::Hourly, author: &Author::default(), covering: None };
        now(self.take_checkpoint(&self.record.clone(), &order)).unwrap();
    }

    /// Does what a site does for `rollback --data`.
    async fn return_to(
        &mut self,
        index: usize,
        consents: &[&str],
    ) -> Result<Result<(), String>, Fault> {
        let mut application = self.record.clone();
        let findings = assess(self, &mut application).await?;

        let state = self.checkpoints[index].state.clone();
        let (_, model) = state.release.clone().unwrap();
        let servers =
            model.iter().filter(|(_, it)| !it.is_job).map(|(name, _)| name.clone()).collect();
        let mut proposal = propose(model, servers);
        let accepted = consents.iter().map(|it| it.to_string()).collect();
        state.complete(self, &application, &index.to_string(), &accepted, &mut proposal).await?;

        let requester = Requester { id: isopod_base::id::full(), ..Requester::default() };
        begin(self, &mut application, &findings, proposal, requester).await?;
        let result = finish(self, &mut application).await;
        self.conclusion = None;
        result
    }
}

#[test]
fn a_harmful_migration_is_undone_and_so_is_the_undoing() {
    let mut fake = on_server();
    fake.up(HARMFUL).message().unwrap();
    fake.rows.push(1);
    // Neither a rollback of the code nor the clock changes what the default returns to.
    now(fake.run(&Command::Rollback)).unwrap();
    fake.take_hourly();

    now(fake.return_to(fake.default_checkpoint().unwrap(), &[])).unwrap().unwrap();
    let entry = fake.record.releases.last().unwrap().clone();
    assert_eq!((&*fake.rows, fake.image("web")), (&[0][..], "app:1"));
    assert_eq!((entry.number, entry.data_from.as_deref()), (4, Some("0")));

    now(fake.return_to(entry.checkpoint.unwrap().parse().unwrap(), &[])).unwrap().unwrap();
    assert_eq!(fake.rows, [1]);
}

#[test]
fn a_repeated_up_keeps_the_way_back() {
    let mut fake = on_server();
    fake.up(HARMFUL);
    assert_eq!(fake.up(HARMFUL).message().unwrap(), "Release 2  Unchanged");
    assert_eq!(fake.checkpoints[fake.last_checkpoint().unwrap()].rows, [0]);
    assert_eq!(fake.default_checkpoint(), None, "either run of the job may be the harmful one");
}

#[test]
fn a_developers_project_and_a_preview_get_none() {
    let preview = Application { name: "shop--fix".to_owned(), ..on_server().record };
    for record in [deployed().record, preview] {
        let mut fake = deployed();
        fake.record = Application { releases: fake.record.releases.clone(), ..record };
        fake.up(HARMFUL).message().unwrap();
        assert!(fake.checkpoints.is_empty());
    }
}

#[test]
fn data_that_cannot_be_set_aside_is_replaced_only_with_consent() {
    let mut fake = on_server();
    fake.up(HARMFUL);
    fake.rows.push(1);
    fake.is_disk_full = true;

    let message = now(fake.return_to(0, &["delete"])).unwrap().unwrap_err();
    assert!(message.contains("--accept delete:shop"), "{message}");
    assert_eq!((&*fake.rows, fake.image("web"), fake.works("db")), (&[1][..], "app:2", true));

    now(fake.return_to(0, &["delete:shop"])).unwrap().unwrap();
    assert_eq!(fake.rows, [0]);
}

#[test]
fn nothing_starts_after_a_failed_restore_and_both_ways_stay_open() {
    for (index, expected) in [(0, 0), (1, 1)] {
        let mut fake = on_server();
        fake.up(HARMFUL);
        fake.rows.push(1);
        fake.fails_to_restore = true;

        let message = now(fake.return_to(0, &[])).unwrap().unwrap_err();
        assert!(message.contains(&format!("--checkpoint {index}`")), "{message}");
        assert!(!fake.works("db") && fake.record.transaction.is_none());

        fake.fails_to_restore = false;
        now(fake.return_to(index, &[])).unwrap().unwrap();
        assert_eq!((&*fake.rows, fake.works("db")), (&[expected][..], true));
    }
}

/// One history, with what a user could have seen at each checkpoint.
struct History {
    fake: Fake,
    random: Random,
    last_row: u32,
    /// The definitions that served, and the stored password.
    seen: Vec<(Model, Option<String>)>,
}

impl History {
    /// Adds a row if the database runs.
    fn write(&mut self) -> Option<u32> {
        self.last_row += 1;
        self.fake.works("db").then(|| self.fake.rows.push(self.last_row))?;
        Some(self.last_row)
    }

    fn password(&self) -> Option<String> {
        self.fake.stored("PASSWORD").map(str::to_owned)
    }

    fn step(&mut self, index: u32, context: &str) -> &'static str {
        self.write();
        self.fake.is_disk_full = self.random.below(8) == 0;
        let before = (serving(&self.fake), self.password());

        let count = self.fake.checkpoints.len() as u64;
        let ending = match self.random.below(10) {
            0..=3 => self.release(index, context),
            4 => self.run(&Command::Rollback),
            5 => self.run(&Command::SetPassword("PASSWORD", format!("secret{index}"))),
            6 | 7 if count > 0 => {
                let target = usize::try_from(self.random.below(count)).unwrap();
                self.undo(target, context)
            }
            8 => self.fake.default_checkpoint().map_or("", |target| self.undo(target, context)),
            _ => {
                self.fake.take_hourly();
                ""
            }
        };
        self.seen.resize(self.fake.checkpoints.len(), before);
        check_record(&self.fake, context);
        assert!(self.fake.works("db") && self.fake.works("web"), "{context}");
        ending
    }

    fn run(&mut self, command: &Command) -> &'static str {
        run_with_losses(&mut self.fake, command, &mut self.random);
        ""
    }

    fn release(&mut self, index: u32, context: &str) -> &'static str {
        let migrate = self.random.pick(&["ok", "harmful", "crash"]);
        let web = (index, self.random.pick(&["ok", "ok", "ok", "crash"]));
        let (rows, length) = (self.fake.rows.clone(), self.fake.record.releases.len());
        self.run(&Command::Up(Version { migrate, web, ..FIRST }));

        if self.fake.record.releases.len() == length {
            assert_eq!(
                self.fake.rows, rows,
                "a release that has not begun has run its job: {context}"
            );
            return "";
        }
        let own = self.fake.last_checkpoint();
        let is_ambiguous = self.fake.record.releases[length - 1].outcome == Outcome::Failed;
        let default = self.fake.default_checkpoint();
        assert!(default == own || (is_ambiguous && default.is_none()), "{context}");

        let way_back = own.map(|index| &self.fake.checkpoints[index].rows);
        assert_eq!(way_back, (!self.fake.is_disk_full).then_some(&rows), "{context}");
        "released"
    }

    /// Returns to a checkpoint. Users go on writing after each loss of the site.
    fn undo(&mut self, target: usize, context: &str) -> &'static str {
        let consents: &[&str] = if self.random.below(2) == 0 { &["delete:shop"] } else { &[] };
        let (mut rows, definitions) = (self.fake.rows.clone(), serving(&self.fake));
        let (password, length) = (self.password(), self.fake.record.releases.len());

        let mut later_rows = Vec::new();
        let losses = self.random.below(LOSSES_MAX + 1);
        for attempt in 0..=losses {
            let steps = u32::try_from(self.random.below(30)).unwrap();
            self.fake.steps_left.set((attempt < losses).then_some(steps));
            let result = match attempt {
                0 => now(self.fake.return_to(target, consents)).map(drop),
                _ => now(self.fake.recover()).map(drop),
            };
            assert!(!matches!(result, Err(Fault::Refused(_))), "{context}");

            let entry = self.fake.record.releases.get(length);
            let is_pending =
                self.fake.record.transaction.as_ref().is_some_and(|it| it.data_return.is_some());
            let has_returned = entry.is_some_and(|it| it.data_from.is_some()) && !is_pending;
            (if has_returned { &mut later_rows } else { &mut rows }).extend(self.write());
        }

        let fake = &self.fake;
        let Some(entry) = fake.record.releases.get(length).filter(|it| it.outcome == Outcome::Good)
        else {
            assert_eq!(
                (&fake.rows, serving(fake), self.password()),
                (&rows, definitions, password),
                "{context}"
            );
            let has_begun = fake.record.releases.len() > length;
            assert!(!has_begun || (fake.is_disk_full && consents.is_empty()), "{context}");
            return if has_begun { "refused" } else { "" };
        };

        let (then, earlier_password) = &self.seen[target];
        assert_eq!(
            fake.rows,
            [&fake.checkpoints[target].rows[..], &later_rows].concat(),
            "{context}"
        );
        assert_eq!(serving(fake), *then, "{context}");
        assert_eq!(self.password(), earlier_password.clone().or(password), "{context}");
        assert_eq!(entry.data_from, Some(target.to_string()), "{context}");
        let Some(id) = &entry.checkpoint else {
            assert!(fake.is_disk_full && !consents.is_empty(), "writes are lost: {context}");
            return "discarded";
        };
        assert_eq!(fake.checkpoints[id.parse::<usize>().unwrap()].rows, rows, "{context}");
        "returned"
    }
}

fn play(seeds: std::ops::Range<u64>) {
    let mut endings = BTreeSet::new();
    for seed in seeds {
        let mut history =
            History { fake: on_server(), random: Random(seed), last_row: 0, seen: Vec::new() };
        for index in 2..COMMANDS {
            endings.insert(history.step(index, &format!("seed {seed}, command {index}")));
        }
    }
    assert_eq!(Vec::from_iter(endings), ["", "discarded", "refused", "released", "returned"]);
}

#[test]
fn no_history_loses_a_write() {
    play(0..200);
}

mod long {
    #[test]
    fn ten_thousand_histories_lose_no_write() {
        super::play(0..10_000);
    }
}

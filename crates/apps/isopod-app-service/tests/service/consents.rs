//! Seeded histories of a careless team on one server. No data is lost, shared or abandoned, and no
//! stray input arrives, without a consent that names it.
//!
//! The product loads the files, reviews and releases. The verdict on each step comes only from the
//! containers and the data before and after it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use isopod_app::{Application, Commit, Inventory, Loss, Source};
use isopod_app_service::{
    assess, compare_inputs, foreign_writers, idle_mounts, new_sources, predecessors,
    prevailing_source_id, sources_of,
};
use isopod_compose_executor::{data, load_source};
use isopod_transaction::history;
use isopod_transaction::review::{self, Mount, Present, Proposal, Removal};

use crate::fake::{Fake, model_of};
use crate::histories::Random;
use crate::shop::{now, proposal_for};

const COMMANDS: u32 = 12;
/// A volume of the project, another, one with a fixed name, and a path of the host.
const STORAGES: [&str; 4] = ["rows", "other", "fixed", "/srv/rows"];

/// The compose file at one commit. The index in its repository is the commit's ID.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Revision {
    database: &'static str,
    storage: Option<&'static str>,
}

/// One `up`.
#[derive(Clone, Copy, Debug)]
struct Up {
    application: &'static str,
    repository: usize,
    commit: usize,
    stray: Option<Stray>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stray {
    Override,
    ShellVariable,
    /// A colleague's checkout, with a `.env` of its own or none.
    OtherEnvFile,
    NoEnvFile,
}

/// An application in the trash, or in a backup.
#[derive(Clone)]
struct Entry {
    application: &'static str,
    fake: Fake,
    data: BTreeSet<String>,
    deployed: Up,
}

struct Server {
    random: Random,
    /// The second is another project, in a folder of the same name.
    repositories: [Vec<Revision>; 2],
    applications: BTreeMap<&'static str, Fake>,
    /// The last deployment of each application, as far as the team knows.
    deployed: BTreeMap<&'static str, Up>,
    /// The volumes and paths that have data.
    data: BTreeSet<String>,
    /// The data that each application has run on, and has not given up.
    owned: BTreeMap<&'static str, BTreeSet<String>>,
    trash: Option<Entry>,
    backup: Option<Entry>,
    /// The classes of the consents that have turned out to be needed.
    needed: BTreeSet<String>,
}

impl Up {
    fn source(self, revision: Revision) -> Source {
        let Revision { database, storage } = revision;
        let mounts = storage.map(|it| format!("'{it}:/data'")).unwrap_or_default();
        let text = format!(
            "services:
  {database}: {{image: db, volumes: [{mounts}]}}
  web: {{image: 'app:{}', environment: {{GREETING: '${{GREETING:-}}'}}}}
volumes: {{rows: {{}}, other: {{}}, fixed: {{name: fixed}}}}",
            self.commit
        );

        let is_colleagues = matches!(self.stray, Some(Stray::OtherEnvFile | Stray::NoEnvFile));
        let directory = PathBuf::from(if is_colleagues { "/bob/app" } else { "/ann/app" });
        let mut source = Source {
            name: self.application.to_owned(),
            start_directory: directory.clone(),
            compose_files: vec![directory.join("compose.yaml")],
            texts: [(directory.join("compose.yaml"), text)].into(),
            directory,
            ..Source::default()
        };
        let untracked = |source: &mut Source, name: &str, text: &str| {
            source.texts.insert(source.directory.join(name), text.to_owned());
            source.untracked.insert(source.directory.join(name));
        };

        match self.stray {
            Some(Stray::NoEnvFile) => drop(source.absent.insert(source.directory.join(".env"))),
            Some(Stray::OtherEnvFile) => untracked(&mut source, ".env", "GREETING=test"),
            _ => untracked(&mut source, ".env", "GREETING=live"),
        }
        if self.stray == Some(Stray::ShellVariable) {
            source.shell.insert("GREETING".to_owned(), "shell".to_owned());
        }
        if self.stray == Some(Stray::Override) {
            untracked(
                &mut source,
                "compose.override.yaml",
                "services: {web: {environment: {GREETING: debug}}}",
            );
            source.compose_files.push(source.directory.join("compose.override.yaml"));
        }
        source
    }

    fn commit_id(self, commit: usize) -> String {
        format!("{}{commit:06}", self.repository)
    }
}

/// Returns the data on which an application's containers run, once for each.
fn storages(fake: &Fake) -> Vec<String> {
    fake.containers.values().filter_map(|it| it.definition.storage.clone()).collect()
}

fn subject(source: &str) -> &str {
    source.trim_start_matches("the volume ")
}

impl Server {
    fn new(seed: u64) -> Self {
        let first = Revision { database: "db", storage: Some("rows") };
        Self {
            random: Random(seed),
            repositories: [vec![first], vec![first]],
            applications: BTreeMap::new(),
            deployed: BTreeMap::new(),
            data: BTreeSet::new(),
            owned: BTreeMap::new(),
            trash: None,
            backup: None,
            needed: BTreeSet::new(),
        }
    }

    fn fake(&self, name: &str) -> Fake {
        self.applications.get(name).cloned().unwrap_or_else(|| {
            let mut fake = Fake::default();
            fake.record = Application::new(name);
            fake
        })
    }

    fn mount(&self, service: &str, source: &Option<String>) -> Option<Mount> {
        let source = source.clone()?;
        Some(Mount {
            service: service.to_owned(),
            target: "/data".into(),
            has_data: self.data.contains(&source),
            source,
        })
    }

    /// Returns the consents, unless the team thinks again. It gives each that it is asked for.
    fn ask(&mut self, losses: BTreeSet<Loss>) -> Option<BTreeSet<String>> {
        (losses.is_empty() || self.random.below(3) > 0)
            .then(|| losses.into_iter().map(|it| it.id).collect())
    }

    /// Asserts that some harm has had its consent. That to a takeover covers what follows from it.
    fn expect(&mut self, consents: &BTreeSet<String>, id: &str, context: &str) {
        let is_takeover = consents.iter().any(|it| it.starts_with("other-project:"));
        let is_covered = is_takeover && !id.starts_with("share:") && !id.starts_with("delete:");
        assert!(
            is_covered
                || consents.iter().any(|it| it == id || id.ends_with(':') && it.starts_with(id)),
            "{id} is not among {consents:?}: {context}"
        );
        self.needed.extend(id.split(':').next().map(str::to_owned));
    }

    fn step(&mut self, context: &str) {
        let application = self.random.pick(&["shop", "shop", "shop", "staging"]);
        match self.random.below(12) {
            0 => self.down(application, false, context),
            1 => self.down(application, true, context),
            2 => self.undelete(context),
            3 => self.backup = self.save(application),
            4 => self.restore(),
            _ => {
                let up = self.draw(application);
                self.up(up, &format!("{context}: {up:?}"));
            }
        }
        self.data.extend(self.applications.values().flat_map(storages));
    }

    fn draw(&mut self, application: &'static str) -> Up {
        let repository = usize::from(self.random.below(10) == 0);
        let commits = &mut self.repositories[repository];
        let mut next = *commits.last().unwrap();
        if self.random.below(4) == 0 {
            next.database = self.random.pick(&["db", "postgres", "store"]);
        }
        if self.random.below(4) == 0 {
            next.storage = STORAGES.get(usize::try_from(self.random.below(5)).unwrap()).copied();
        }
        commits.push(next);

        let age =
            if self.random.below(8) == 0 { self.random.below(commits.len() as u64) } else { 0 };
        let strays = [Stray::Override, Stray::ShellVariable, Stray::OtherEnvFile, Stray::NoEnvFile];
        let stray = strays.get(usize::try_from(self.random.below(20)).unwrap()).copied();
        Up {
            application,
            repository,
            commit: commits.len() - 1 - usize::try_from(age).unwrap(),
            stray,
        }
    }

    /// Reviews and releases as the engine does, with `--remove-orphans` half of the time.
    fn up(&mut self, up: Up, context: &str) {
        let mut fake = self.fake(up.application);
        let source = up.source(self.repositories[up.repository][up.commit]);
        let project = load_source(&source).unwrap();
        let inventory = Inventory {
            volumes: data::volumes(&project),
            binds: data::binds(&project),
            ..Inventory::default()
        };
        let services = BTreeSet::from_iter(project.services.keys().cloned());

        let running = fake
            .containers
            .iter()
            .filter_map(|(name, it)| self.mount(name, &it.definition.storage));
        let running = Vec::from_iter(running);
        let planned = Vec::from_iter(
            model_of(&project).iter().filter_map(|(name, it)| self.mount(name, &it.storage)),
        );
        let others = Vec::from_iter(self.applications.values().map(|it| it.record.clone()));
        let old = prevailing_source_id(&fake.record)
            .map(|id| now(isopod_app_service::Store::source(&fake, id)).unwrap());
        let (old_inputs, inputs) = compare_inputs(old.flatten().as_ref(), &source).unwrap();

        let mut mounts = running.clone();
        mounts.extend(
            idle_mounts(&fake.record, &sources_of(&inventory))
                .into_iter()
                .map(|it| Mount { has_data: self.data.contains(&it.source), ..it }),
        );
        let present = Present {
            inputs: old_inputs,
            unmounted: BTreeMap::new(),
            neighbours: Vec::new(),
            foreign: foreign_writers(
                up.application,
                &new_sources(&inventory, &running, &planned),
                others,
            ),
            mounts,
        };
        let commit =
            Commit { id: up.commit_id(up.commit), root: up.commit_id(0), ..Commit::default() };
        let proposal = Proposal {
            is_sent: true,
            services: services.clone(),
            commit: Some(commit.clone()),
            ancestors: (0..=up.commit).map(|it| up.commit_id(it)).collect(),
            inputs,
            mounts: planned.clone(),
            sources: sources_of(&inventory),
            ..Proposal::default()
        };
        let losses = review::release(&fake.record, &present, &proposal);
        let is_ordinary = self.is_ordinary(up, &fake);
        assert!(losses.is_empty() || !is_ordinary, "ordinary work asks {losses:?}: {context}");
        let Some(consents) = self.ask(losses) else { return };

        let before = fake.clone();
        let removed = predecessors(&services, &running, &planned);
        let removes_orphans = self.random.below(2) == 0;
        fake.containers.retain(|name, _| {
            !removed.contains(name) && (services.contains(name) || !removes_orphans)
        });
        let mut record = Application { was_sent: true, inventory, ..fake.record.clone() };
        let findings = now(assess(&mut fake, &mut record)).unwrap();
        let mut proposal = proposal_for(project, source);
        proposal.release.commit = Some(commit);
        now(fake.transact(record, &findings, proposal)).unwrap().unwrap().message().unwrap();

        self.judge_release(up, &before, &fake, &consents, context);
        self.applications.insert(up.application, fake);
        self.deployed.insert(up.application, up);
    }

    /// Reports whether an `up` is a later commit with the same data and inputs. It may rename a service.
    fn is_ordinary(&self, up: Up, fake: &Fake) -> bool {
        let Some(last) = self.deployed.get(up.application) else { return false };
        let commits = &self.repositories[up.repository];
        last.repository == up.repository
            && last.commit <= up.commit
            && (last.stray, up.stray) == (None, None)
            && commits[last.commit].storage == commits[up.commit].storage
            && fake.containers.len() == 2
    }

    fn judge_release(
        &mut self,
        up: Up,
        before: &Fake,
        after: &Fake,
        consents: &BTreeSet<String>,
        context: &str,
    ) {
        let running = storages(after);
        let distinct = BTreeSet::from_iter(running.iter().cloned());
        assert_eq!(distinct.len(), running.len(), "two databases run on one volume: {context}");

        let database = self.repositories[up.repository][up.commit].database;
        let used = BTreeSet::from_iter(after.containers[database].definition.storage.clone());
        for left in
            self.owned.insert(up.application, used.clone()).unwrap_or_default().difference(&used)
        {
            if self.data.contains(left) {
                self.expect(consents, &format!("abandon:{}", subject(left)), context);
            }
        }
        for new in used.iter().filter(|it| !storages(before).contains(it)) {
            if self
                .owned
                .iter()
                .any(|(other, owned)| *other != up.application && owned.contains(new))
            {
                self.expect(consents, &format!("share:{}", subject(new)), context);
            }
        }

        let Some(last) = self.deployed.get(up.application).copied() else { return };
        if last.repository != up.repository {
            self.expect(consents, &format!("other-project:{}", up.application), context);
        }
        let Some(web) = before.containers.get("web") else { return };
        if last.repository == up.repository && last.commit > up.commit {
            self.expect(consents, "older:", context);
        }
        // A value in the place of none replaces nothing.
        let greeting = &web.definition.greeting;
        if !greeting.is_empty() && *greeting != after.containers["web"].definition.greeting {
            self.expect(consents, "input:", context);
        }
    }

    fn down(&mut self, application: &'static str, has_volumes: bool, context: &str) {
        let mut fake = self.fake(application);
        let volumes =
            storages(&fake).into_iter().filter(|it| has_volumes && it.starts_with("the volume "));
        let is_unshared = |source: &String| {
            self.applications
                .iter()
                .all(|(name, it)| *name == application || !storages(it).contains(source))
        };
        let deleted = BTreeSet::from_iter(volumes.filter(is_unshared));
        if fake.containers.is_empty() {
            return;
        }
        let removal = Removal {
            is_whole: true,
            deleted: deleted.iter().map(|it| subject(it).to_owned()).collect(),
            ..Removal::default()
        };
        let Some(consents) = self.ask(review::removal(&fake.record, &removal)) else { return };

        self.expect(&consents, &format!("stop:{application}"), context);
        for source in &deleted {
            self.data.remove(source);
            self.expect(&consents, &format!("delete:{}", subject(source)), context);
        }
        self.trash = self.save(application).map(|entry| Entry { data: deleted, ..entry });
        fake.containers.clear();
        history::expire_all(&mut fake.record);
        self.applications.insert(application, fake);
    }

    /// Returns an application that runs, with its data.
    fn save(&self, application: &'static str) -> Option<Entry> {
        let fake = Some(self.fake(application)).filter(|it| !it.containers.is_empty())?;
        let data = storages(&fake).into_iter().collect();
        Some(Entry { application, fake, data, deployed: self.deployed[application] })
    }

    /// Reports whether another application runs on an entry's data. The engine then refuses its return.
    fn is_in_use(&self, Entry { application, fake, .. }: &Entry) -> bool {
        let mut others = self.applications.iter().filter(|(name, _)| *name != application);
        others.any(|(_, other)| storages(other).iter().any(|it| storages(fake).contains(it)))
    }

    /// Returns to the backup. Later commands are reviewed against its record.
    fn restore(&mut self) {
        let Some(entry) = self.backup.clone().filter(|it| !self.is_in_use(it)) else { return };
        self.trash = self.save(entry.application);
        self.data.extend(entry.data.iter().cloned());
        self.start(entry);
    }

    fn undelete(&mut self, context: &str) {
        let Some(entry) = self.trash.take().filter(|it| !self.is_in_use(it)) else { return };
        let (application, data) = (entry.application, &entry.data);
        let replaced =
            Vec::from_iter(data.intersection(&self.data).map(|it| subject(it).to_owned()));
        let has_containers = !self.fake(application).containers.is_empty();
        let Some(consents) = self.ask(review::undeletion(application, has_containers, &replaced))
        else {
            return;
        };

        for source in data {
            if !self.data.insert(source.clone()) {
                self.expect(&consents, &format!("delete:{}", subject(source)), context);
            }
        }
        self.start(entry);
    }

    fn start(&mut self, Entry { application, fake, deployed, .. }: Entry) {
        let current = &fake.record.current_release().unwrap().services;
        let used = fake.containers.iter().filter(|(name, _)| current.contains_key(*name));
        self.owned.insert(
            application,
            used.filter_map(|(_, it)| it.definition.storage.clone()).collect(),
        );
        self.deployed.insert(application, deployed);
        self.applications.insert(application, fake);
    }
}

fn play(seeds: std::ops::Range<u64>) {
    let mut needed = BTreeSet::new();
    for seed in seeds {
        let mut server = Server::new(seed);
        (0..COMMANDS).for_each(|index| server.step(&format!("seed {seed}, command {index}")));
        needed.append(&mut server.needed);
    }
    assert_eq!(
        Vec::from_iter(needed),
        ["abandon", "delete", "input", "older", "other-project", "share", "stop"]
    );
}

#[test]
fn no_history_does_harm_without_a_consent_that_names_it() {
    play(0..200);
}

mod long {
    /// Most of a history's time goes into loading its compose files, which an unoptimised build does slowly.
    #[test]
    fn ten_thousand_histories_do_no_harm_without_consent() {
        std::thread::scope(|scope| {
            for first in (0..10_000).step_by(2500) {
                scope.spawn(move || super::play(first..first + 2500));
            }
        });
    }
}

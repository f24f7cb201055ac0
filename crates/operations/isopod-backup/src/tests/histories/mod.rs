//! Seeded histories of one application. Every backup that was called complete must restore on an
//! empty machine to the same bytes at each mount, or else name damage that was really done.
//!
//! A seed fixes the layout and the steps. A backup that retention deletes is restored from a copy of
//! the repository that was made just before.

mod kills;
mod layout;
mod writers;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use isopod_testkit::Limited;

use self::layout::{Entries, Layout};
use super::{Machine, REPOSITORY, World, flip_bit};

const STEPS: usize = 7;
/// About the number of changes that a backup and its prune make to the watched directories.
const CHANGES: usize = 20;
/// The empty tag selects restic's own snapshots.
const RESTIC_COMMANDS: [&str; 4] = [
    "backup rootfs/etc",
    "backup rootfs/etc site",
    "prune --max-unused 0",
    "forget --keep-last 1 --group-by host --tag= --prune",
];

/// SplitMix64.
struct Random(u64);

struct History<'a> {
    machine: Machine<'a>,
    layout: Layout,
    random: Random,
    /// The complete backups, by their IDs.
    saved: BTreeMap<String, Saved>,
    is_up: bool,
    /// Whether a bit was flipped since the last repair.
    is_damaged: bool,
    uses_restic: bool,
}

struct Saved {
    entries: Entries,
    was_up: bool,
    /// The last copy of the repository that has it, once retention has deleted it.
    last_copy: Option<RepositoryCopy>,
}

#[derive(Clone)]
struct RepositoryCopy {
    name: String,
    may_be_damaged: bool,
}

/// The restores of a history.
#[derive(Debug, Default)]
struct Tally {
    whole: usize,
    /// Those that have named damage.
    damaged: usize,
}

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ mixed >> 31) % limit as u64) as usize
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.below(choices.len())]
    }
}

impl<'a> History<'a> {
    fn new(world: &'a World, seed: u64, uses_restic: bool) -> Self {
        let machine = machine_with_small_image(world);
        let mut random = Random(seed);
        let layout = Layout::new(&machine, &mut random);
        machine.ok("up --detach site/shop", "");
        let saved = BTreeMap::new();
        Self { machine, layout, random, saved, is_up: true, is_damaged: false, uses_restic }
    }

    fn step(&mut self, number: usize) {
        for _ in 0..self.random.below(4) {
            self.layout.edit(&self.machine, &mut self.random);
        }
        let copy = self.copy_repository(number);

        let retention =
            self.random.pick(&["", " --keep-last 1", " --keep-last 1", " --keep-last 2"]);
        let backup = format!("backup{}{retention}", self.layout.flags);
        let command = self.machine.command(&backup, "");
        match self.random.below(14) {
            0 | 1 => self.toggle(),
            2 => kills::after_lines(command, 1 + self.random.below(4)),
            3 | 4 => {
                let repository = self.machine.world.path(REPOSITORY);
                kills::after_changes(command, &repository, 1 + self.random.below(CHANGES));
            }
            5 | 6 => self.damage(),
            7 | 8 if self.is_damaged => self.repair(),
            9..=11 if self.uses_restic => self.back_up_beside_restic(&backup),
            _ => self.back_up(&backup),
        }
        self.note_backups(Some(copy));
    }

    /// Copies the repository with hard links, since its files never change in place.
    fn copy_repository(&self, number: usize) -> RepositoryCopy {
        let name = format!("{REPOSITORY}-{number}");
        let mut command = Command::new("cp");
        command.args(["-al", REPOSITORY, &name]).current_dir(&self.machine.world.directory);
        assert!(command.status().expect("cp runs").success());
        RepositoryCopy { name, may_be_damaged: self.is_damaged }
    }

    fn toggle(&mut self) {
        let [up, down] = ["up --detach site/shop", "compose --project-directory site/shop down"];
        self.machine.ok(if self.is_up { down } else { up }, "");
        self.is_up = !self.is_up;
    }

    fn back_up(&self, line: &str) {
        let output = self.machine.output(line, "");
        let refuses_prune = self.is_damaged && errors(&output).contains("nothing was deleted");
        assert!(output.status.success() || refuses_prune, "{line}: {}", errors(&output));
    }

    fn back_up_beside_restic(&mut self, line: &str) {
        let words = self.random.pick(&RESTIC_COMMANDS);
        let mut restic = self.restic(words);
        let output = std::thread::scope(|scope| {
            let other = scope.spawn(move || Limited::HANG.output(&mut restic));
            self.back_up(line);
            other.join().expect("no panic").expect("restic ends")
        });

        let is_excused = self.is_damaged || errors(&output).contains("already locked");
        assert!(output.status.success() || is_excused, "restic {words}: {}", errors(&output));
    }

    fn damage(&mut self) {
        let directory = self.random.pick(&["data", "data", "data", "data", "index", "snapshots"]);
        let [choice, offset] = [self.random.below(1000), self.random.below(1 << 30)];
        let files = self.machine.world.repository_files(directory);
        if !files.is_empty() {
            flip_bit(&files[choice % files.len()], offset);
            self.is_damaged = true;
        }
    }

    fn repair(&mut self) {
        let output = self.machine.output("backup repair --yes", "");
        self.is_damaged = !output.status.success();
        let is_foreign = errors(&output).contains("snapshots of another program");
        assert!(!self.is_damaged || is_foreign, "{}", errors(&output));
    }

    /// A killed backup may have been saved too, so the list tells which there are.
    fn note_backups(&mut self, copy: Option<RepositoryCopy>) {
        let snapshots = self.machine.world.path(REPOSITORY).join("snapshots");
        for (id, saved) in &mut self.saved {
            if saved.last_copy.is_none() && !snapshots.join(id).exists() {
                assert!(copy.is_some(), "backup {id} was deleted without retention");
                saved.last_copy.clone_from(&copy);
            }
        }

        // Only a repair makes incomplete ones here, since every backup must succeed.
        for backup in self.machine.backups().iter().filter(|it| it["complete"] == true) {
            let id = backup["id"].as_str().expect("an ID").to_owned();
            self.saved.entry(id).or_insert_with(|| Saved {
                entries: self.layout.read(&self.machine),
                was_up: self.is_up,
                last_copy: None,
            });
        }
    }

    fn restic(&self, line: &str) -> Command {
        let mut command = Command::new("restic");
        command.args(["--no-cache", "--quiet", "--repo", REPOSITORY]).args(line.split(' '));
        command.current_dir(&self.machine.world.directory).env("RESTIC_PASSWORD", "test");
        command
    }

    /// Returns whether the repository is sound.
    fn check(&self) -> bool {
        let own = self.machine.output("backup check --read-data", "");
        let is_sound = own.status.success();
        assert!(is_sound || self.is_damaged, "isopod has done damage: {}", errors(&own));

        if self.uses_restic {
            let other = Limited::HANG.output(&mut self.restic("check --read-data --no-lock"));
            let other = other.expect("restic ends");
            assert_eq!(other.status.success(), is_sound, "{}\n{}", errors(&own), errors(&other));
        }
        is_sound
    }

    fn judge(mut self) -> Tally {
        self.back_up(&format!("backup{}", self.layout.flags));
        self.note_backups(None);
        let present = RepositoryCopy { name: REPOSITORY.to_owned(), may_be_damaged: !self.check() };

        let Self { machine, layout, saved, .. } = self;
        let world = machine.world;
        drop(machine);

        let mut tally = Tally::default();
        for (id, Saved { entries, was_up, last_copy }) in saved {
            let RepositoryCopy { name, may_be_damaged } =
                last_copy.unwrap_or_else(|| present.clone());
            // The directory is absent if the previous restore has failed early.
            fs::remove_dir_all(world.path("site")).ok();
            let mut new = world.machine(&id[..8]);
            new.repository = name;

            let output = new.output("restore", &id);
            if output.status.success() {
                if !was_up {
                    new.ok("up --detach site/shop", "");
                }
                layout.assert_mounted(&new, &entries);
                tally.whole += 1;
            } else {
                assert!(may_be_damaged, "{}", errors(&output));
                assert_damage_is_named(&layout, &new, &id, &entries, &errors(&output));
                tally.damaged += 1;
            }
        }
        tally
    }
}

/// Asserts that a failed restore has brought back all that it does not name, and nothing else.
fn assert_damage_is_named(
    layout: &Layout,
    machine: &Machine<'_>,
    id: &str,
    expected: &Entries,
    errors: &str,
) {
    let restored = layout.read(machine);
    let is_lost = |what: &str| errors.contains(&format!("{what} is damaged"));
    if is_lost("/manifest.json") || is_lost(&format!("backup {id:.8}")) {
        return assert_eq!(restored, Entries::new(), "{errors}");
    }

    assert!(errors.contains("damaged"), "{errors}");
    let named = Vec::from_iter(errors.lines().filter_map(|line| line.strip_prefix("damaged: ")));
    for (path, kind) in expected {
        let is_named = named.iter().any(|it| layout.name_of(path).starts_with(Path::new(it)));
        // The engine creates an empty directory for a missing source, even for that of a file.
        let is_source = path.parent() == Some(Path::new("/m"));
        let found = restored.get(path).filter(|it| !(is_named && is_source && *it == "directory"));
        assert!(found == Some(kind) || found.is_none() && is_named, "{path:?}: {errors}");
    }
    assert!(restored.keys().all(|path| expected.contains_key(path)), "{restored:?}");
}

fn machine_with_small_image(world: &World) -> Machine<'_> {
    // The programs are mounted, since a large image would take most of the time and of the damage.
    let packed = Command::new("tar")
        .args(["-C", "rootfs", "-cf", "small.tar", "etc"])
        .current_dir(&world.directory)
        .status();
    assert!(packed.expect("tar runs").success());
    let machine = world.machine("old");
    machine.ok("import small.tar demo", "");
    machine
}

fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn run(seed: u64, uses_restic: bool) -> Option<Tally> {
    let world = World::new("backup histories")?;
    let mut history = History::new(&world, seed, uses_restic);
    (0..STEPS).for_each(|number| history.step(number));
    Some(history.judge())
}

#[test]
fn complete_backups_restore() {
    let Some(tally) = run(1, false) else { return };
    assert!(tally.whole + tally.damaged > 0);
}

#[test]
fn a_busy_application_restores_to_one_instant() {
    writers::run(1);
}

mod long {
    use std::sync::Mutex;

    use isopod_base::lock;
    use isopod_testkit::{peer, skip};

    /// A history waits for locks most of the time.
    const THREADS: usize = 6;

    #[test]
    fn complete_backups_restore_beside_restic() {
        if peer("restic").is_none() {
            return skip("backup histories beside restic", "it needs restic");
        }
        run_all("1-500", |seed| super::run(seed, true));
    }

    #[test]
    fn busy_applications_restore_to_one_instant() {
        run_all("1-200", super::writers::run);
    }

    /// `BACKUP_SEEDS=FIRST-LAST` chooses other histories.
    fn run_all<T: std::fmt::Debug + Send + 'static>(default_seeds: &str, run: fn(u64) -> T) {
        let seeds = std::env::var("BACKUP_SEEDS").unwrap_or_else(|_| default_seeds.to_owned());
        let (first, last) = seeds.split_once('-').unwrap_or((&seeds, &seeds));
        let [first, last] = [first, last].map(|seed| seed.parse::<u64>().expect("a number"));

        let seeds = Mutex::new(first..=last);
        let next = || lock(&seeds).next();
        let failed = Mutex::new(Vec::new());
        std::thread::scope(|scope| {
            for _ in 0..THREADS {
                scope.spawn(|| {
                    while let Some(seed) = next() {
                        let thread = std::thread::Builder::new().name(format!("seed {seed}"));
                        let history = thread.spawn(move || run(seed));
                        match history.expect("a thread").join() {
                            Ok(tally) => println!("seed {seed}: {tally:?}"),
                            Err(_) => lock(&failed).push(seed),
                        }
                    }
                });
            }
        });
        assert_eq!(*lock(&failed), [0; 0], "these seeds have failed");
    }
}

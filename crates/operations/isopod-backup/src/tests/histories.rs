//! Seeded histories of one application. Every backup that was called complete must restore on an
//! empty machine to the same bytes at each mount, or else name damage that was really done.
//!
//! A seed fixes the layout and the steps. The moment of a kill and the repository's bytes vary.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use isopod_testkit::{Limited, ProcessGuard, peer, skip};

use super::{Machine, World, flip_bit, service};

const STEPS: usize = 9;
const PRINT_FILES: &str =
    "for f in $(find /m -type f | sort); do echo $f $(cat $f); done; echo $KEY";
/// The content of an empty directory's tree, without its newline.
const EMPTY_TREE: &str = r#"{"nodes":[]}"#;

/// SplitMix64.
struct Random(u64);

/// The content of each file, by its path in the container.
type Files = BTreeMap<String, String>;

struct History<'a> {
    world: &'a World,
    machine: Machine<'a>,
    random: Random,
    /// The directory of the host behind each mount.
    mounts: Vec<PathBuf>,
    backup_command: String,
    files: Files,
    /// The files at the time of each backup, by its ID.
    saved: BTreeMap<String, Files>,
    is_damaged: bool,
    uses_restic: bool,
}

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ mixed >> 31) % limit as u64) as usize
    }
}

impl<'a> History<'a> {
    fn new(world: &'a World, seed: u64, uses_restic: bool) -> Self {
        let mut history = Self {
            world,
            machine: world.machine_with_image("old"),
            random: Random(seed),
            mounts: Vec::new(),
            backup_command: "backup".to_owned(),
            files: Files::new(),
            saved: BTreeMap::new(),
            is_damaged: false,
            uses_restic,
        };
        history.lay_out();
        history
    }

    fn lay_out(&mut self) {
        let world = self.world;
        world.write("site/releases/1/config/app.env", "KEY=secret");
        world.link("site/shop", "releases/1");

        let mut mounts = Vec::new();
        let mut volumes = Vec::new();
        for number in 0..2 + self.random.below(3) {
            let (source, directory) = self.make_source(number, &mut volumes);
            fs::create_dir_all(directory.join("empty")).expect("the directory");
            mounts.push(format!("'{source}:/m/{number}'"));
            self.mounts.push(directory);
            self.edit(number);
        }

        let app = service(&format!("env_file: config/app.env, volumes: [{}]", mounts.join(", ")));
        let model = format!("services: {{app: {app}}}\nvolumes: {{{}}}", volumes.join(", "));
        if self.random.below(2) == 0 {
            world.write("site/shop/compose.yaml", format!("name: shop\n{model}"));
        } else {
            world.write("site/shop/compose.yaml", "name: shop\ninclude: [app.yaml]");
            world.write("site/shop/app.yaml", model);
        }
        self.machine.ok("up --detach site/shop", "");
    }

    /// Returns a mount's source as the compose file has it, and its directory.
    fn make_source(&mut self, number: usize, volumes: &mut Vec<String>) -> (String, PathBuf) {
        let world = self.world;
        let inside = format!("site/shop/d{number}");
        let outside = format!("site/disk/d{number}");
        match self.random.below(5) {
            0 => {
                volumes.push(format!("v{number}: {{name: v{number}}}"));
                (format!("v{number}"), self.machine.volume(&format!("v{number}")))
            }
            1 => (format!("./d{number}"), world.path(&inside)),
            2 => {
                world.link(&inside, &format!("store/{number}"));
                (format!("./d{number}"), world.path(&format!("site/shop/store/{number}")))
            }
            3 => {
                world.link(&inside, &format!("../../disk/d{number}"));
                self.backup_command += &format!(" --path {outside}");
                (format!("./d{number}"), world.path(&outside))
            }
            _ => {
                self.backup_command += &format!(" --path {outside}");
                (world.path(&outside).display().to_string(), world.path(&outside))
            }
        }
    }

    fn edit(&mut self, mount: usize) {
        let name = ["a", "b", "sub/c", "sub/deep/d"][self.random.below(4)];
        let path = self.mounts[mount].join(name);
        let key = format!("/m/{mount}/{name}");
        let content = match self.random.below(5) {
            0 if self.files.remove(&key).is_some() => {
                return fs::remove_file(path).expect("remove");
            }
            1 => EMPTY_TREE.to_owned(),
            _ => self.random.below(1_000_000).to_string(),
        };

        fs::create_dir_all(path.parent().expect("a parent")).expect("the directories");
        fs::write(path, format!("{content}\n")).expect("write");
        self.files.insert(key, content);
    }

    fn step(&mut self) {
        for _ in 0..self.random.below(4) {
            let mount = self.random.below(self.mounts.len());
            self.edit(mount);
        }

        let retaining = format!("{} --keep-last {}", self.backup_command, 1 + self.random.below(2));
        match self.random.below(12) {
            0 => drop(self.machine.ok("compose --project-directory site/shop down", "")),
            1 => drop(self.machine.ok("up --detach site/shop", "")),
            2 | 3 => {
                let mut command = self.machine.command(&retaining, "");
                let backup =
                    ProcessGuard::spawn(command.stdout(Stdio::null()).stderr(Stdio::null()));
                std::thread::sleep(Duration::from_millis(self.random.below(1500) as u64));
                drop(backup.expect("it runs"));
            }
            4 => self.damage(),
            5 | 6 if self.uses_restic => {
                let mut other =
                    ProcessGuard::spawn(&mut self.restic("backup rootfs.tar")).expect("restic");
                self.back_up(&retaining);
                // It fails if it meets the lock of the prune.
                Limited::HANG.wait(&mut other).expect("restic ends");
            }
            _ => self.back_up(&retaining),
        }
        self.note_backups();
    }

    fn back_up(&self, line: &str) {
        let output = self.machine.output(line, "");
        let errors = String::from_utf8_lossy(&output.stderr);
        let refuses_prune = self.is_damaged && errors.contains("nothing was deleted");
        assert!(output.status.success() || refuses_prune, "{line}: {errors}");
    }

    fn damage(&mut self) {
        let directory = ["data", "data", "index", "snapshots"][self.random.below(4)];
        let [choice, offset] = [self.random.below(1000), self.random.below(1 << 30)];
        let files = self.world.repository_files(directory);
        if !files.is_empty() {
            flip_bit(&files[choice % files.len()], offset);
            self.is_damaged = true;
        }
    }

    /// A killed backup may have been saved too, so the list tells which there are.
    fn note_backups(&mut self) {
        let backups = self.machine.backups();
        assert!(backups.iter().all(|backup| backup["complete"] == true), "{backups:?}");
        let ids = Vec::from_iter(backups.iter().filter_map(|backup| backup["id"].as_str()));

        self.saved.retain(|id, _| ids.contains(&id.as_str()));
        for id in ids {
            self.saved.entry(id.to_owned()).or_insert_with(|| self.files.clone());
        }
    }

    fn restic(&self, line: &str) -> Command {
        let mut command = Command::new("restic");
        command.args(["--no-cache", "--quiet", "--repo", "repository"]).args(line.split(' '));
        command.current_dir(&self.world.directory).env("RESTIC_PASSWORD", "test");
        command
    }

    fn judge(mut self) {
        self.back_up(&self.backup_command);
        self.note_backups();
        let is_sound = self.machine.output("backup check --read-data", "").status.success();
        assert!(is_sound || self.is_damaged, "the repository was damaged by isopod");
        if self.uses_restic {
            let verdict = Limited::HANG
                .output(&mut self.restic("check --read-data --no-lock"))
                .expect("restic");
            assert_eq!(
                verdict.status.success(),
                is_sound,
                "{}",
                String::from_utf8_lossy(&verdict.stderr)
            );
        }

        let Self { world, machine, saved, .. } = self;
        drop(machine);
        for (id, files) in saved {
            fs::remove_dir_all(world.path("site")).ok();
            let new = world.machine(&id[..8]);
            let output = new.output("restore", &id);
            let errors = String::from_utf8_lossy(&output.stderr);
            if !output.status.success() {
                assert!(!is_sound && errors.contains("damaged"), "{errors}");
                continue;
            }

            new.ok("up --detach site/shop", "");
            let expected: String =
                files.iter().map(|(path, content)| format!("{path} {content}\n")).collect();
            assert_eq!(new.ok("exec shop-app-1 sh -c", PRINT_FILES), expected + "secret\n");
        }
    }
}

fn run(seeds: impl IntoIterator<Item = u64>, uses_restic: bool) {
    if uses_restic && peer("restic").is_none() {
        return skip("backup histories beside restic", "it needs restic");
    }
    for seed in seeds {
        let Some(world) = World::new("backup histories") else { return };
        println!("seed {seed}");
        let mut history = History::new(&world, seed, uses_restic);
        (0..STEPS).for_each(|_| history.step());
        history.judge();
    }
}

#[test]
fn complete_backups_restore() {
    run(1..=2, false);
}

mod long {
    /// `BACKUP_SEEDS=FIRST-LAST` chooses other histories.
    #[test]
    fn complete_backups_restore_beside_restic() {
        let seeds = std::env::var("BACKUP_SEEDS").unwrap_or_else(|_| "1-500".to_owned());
        let (first, last) = seeds.split_once('-').unwrap_or((&seeds, &seeds));
        let [first, last] = [first, last].map(|seed| seed.parse::<u64>().expect("a number"));
        super::run(first..=last, true);
    }
}

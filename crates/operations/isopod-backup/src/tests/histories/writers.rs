//! Seeded histories of an application that is written to, and released, during its backups.
//!
//! Its services form a ring. Each writes row N to its table, and then the file N, once the service
//! before it has that file; the first goes on to N + 1 after the last. So at any instant the services
//! are at most one row apart. A job of each release writes the release's number as the schema.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use isopod_testkit::{Limited, ProcessGuard, eventually};

use super::Random;
use crate::tests::{Machine, World};

/// The services write only while this file exists, so a restored state stays to be looked at.
const GATE: &str = "rootfs/bin/gate";
const PAGE_BYTES: usize = 512;
/// `PAGES` is a power of two, so this odd step visits each page once.
const PAGE_STEP: usize = 997;
const WRITER: &str = r#"n=1
while [ -e /own/$n ]; do n=$((n + 1)); done
while [ -e /bin/gate ] && [ $n -lt $PAGES ]; do
    if [ $n = $LEAD ] || [ -e /before/$((n - LEAD)) ]; then
        echo $n | busybox dd of=/own/table bs=512 seek=$((n * 997 % PAGES)) conv=notrunc 2>/dev/null
        : >/own/$n
        n=$((n + 1))
    else
        busybox usleep 40000
    fi
done
exec sleep 100000
"#;

struct Shop<'a> {
    machine: Machine<'a>,
    /// The volume or the bind mount of each service.
    stores: Vec<String>,
    /// The pages of each table, which decide whether it counts as a large file.
    page_count: usize,
    release: usize,
}

impl<'a> Shop<'a> {
    fn new(world: &'a World, random: &mut Random) -> Self {
        world.write("rootfs/bin/writer", WRITER);
        world.write(GATE, "");
        let service_count = if is_one_in_four(random) { 3 } else { 2 };
        let store = |index| format!("{}data{index}", random.pick(&["", "", "./"]));
        let stores = (0..service_count).map(store).collect();
        let page_count = [1024, 4096][random.below(2)];
        Self { machine: super::machine_with_small_image(world), stores, page_count, release: 0 }
    }

    fn deploy(&mut self) {
        self.release += 1;
        let Self { machine, stores, page_count, release } = self;
        let tools = format!("'{}:/bin:ro'", machine.world.path("rootfs/bin").display());
        let common = "image: demo, network_mode: none, stop_signal: SIGKILL";

        let mut file = format!(
            "volumes: {{data0: , data1: , data2: }}\nservices:\n  migrate: {{{common}, \
             command: [sh, -c, 'echo {release} >/own/schema'], volumes: [{tools}, '{}:/own']}}\n",
            stores[0]
        );
        for (index, own) in stores.iter().enumerate() {
            let before = &stores[(index + stores.len() - 1) % stores.len()];
            // Only the first has code of the release. The others are like databases, and stay.
            let (lead, version) = if index == 0 { (1, *release) } else { (0, 0) };
            file += &format!(
                "  s{index}: {{{common}, command: [sh, /bin/writer], \
                 environment: [LEAD={lead}, PAGES={page_count}, RELEASE={version}], \
                 volumes: [{tools}, '{own}:/own', '{before}:/before:ro'], \
                 depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}\n"
            );
        }
        machine.world.write("shop/compose.yaml", file);
        machine.ok("up --detach shop", "");
    }

    fn directory(&self, store: &str) -> PathBuf {
        self.machine.world.path(&match store.strip_prefix("./") {
            Some(name) => format!("shop/{name}"),
            None => format!("{}-data/volumes/shop_{store}/_data", self.machine.name),
        })
    }

    fn row_count(&self) -> usize {
        file_count(&self.directory(&self.stores[0]))
    }

    /// Backs up, and begins a release after so many lines of progress.
    fn back_up(&mut self, release_after: Option<usize>) {
        let mut command = self.machine.command("backup --exclude */rootfs/bin", "");
        let backup = ProcessGuard::spawn(command.stdout(Stdio::null()).stderr(Stdio::piped()));
        let mut backup = backup.expect("it runs");
        let stream = BufReader::new(backup.child().stderr.take().expect("a pipe"));
        let mut lines = stream.lines().map_while(Result::ok);

        let mut messages = Vec::from_iter(lines.by_ref().take(release_after.unwrap_or(0)));
        if release_after.is_some() {
            self.deploy();
        }
        let status = Limited::HANG.wait(&mut backup).expect("it ends");
        messages.extend(lines);
        assert!(status.success(), "{messages:#?}");
    }

    fn assert_of_one_instant(&self) {
        let counts = Vec::from_iter(self.stores.iter().map(|store| self.check_table(store)));
        let is_in_step = counts.is_sorted_by(|one, next| one >= next)
            && counts[0] <= counts[counts.len() - 1] + 1;
        assert!(is_in_step, "the services have {counts:?} rows");

        let schema = fs::read_to_string(self.directory(&self.stores[0]).join("schema"));
        let code = self.machine.ok("exec shop-s0-1 sh -c", "echo $RELEASE");
        assert_eq!(code, schema.expect("a schema"), "the code and the schema");
    }

    /// Returns the number of a service's files, each of which must have its row.
    fn check_table(&self, store: &str) -> usize {
        let directory = self.directory(store);
        let table = fs::read(directory.join("table")).unwrap_or_default();
        let has_row = |row: usize| {
            let page = table.get(row * PAGE_STEP % self.page_count * PAGE_BYTES..);
            page.is_some_and(|page| page.starts_with(format!("{row}\n").as_bytes()))
        };

        let count = file_count(&directory);
        assert!((1..=count).all(has_row), "{store}: one of {count} files has no row");
        assert!(!(count + 2..self.page_count).any(has_row), "{store}: a row has no file");
        count
    }
}

fn is_one_in_four(random: &mut Random) -> bool {
    random.below(4) == 3
}

fn file_count(directory: &Path) -> usize {
    (1..).take_while(|number: &usize| directory.join(number.to_string()).exists()).count()
}

/// Returns the number of backups that were restored.
pub(super) fn run(seed: u64) -> Option<usize> {
    let world = World::new("backup histories with writers")?;
    let mut random = Random(seed);
    let mut shop = Shop::new(&world, &mut random);
    shop.deploy();
    eventually("the ring turns", || shop.row_count() > 3);

    let mut spans = Vec::new();
    let backup_count = if is_one_in_four(&mut random) { 2 } else { 1 };
    for _ in 0..backup_count {
        let before = shop.row_count();
        let release_after = [Some(0), Some(1), Some(2), None][random.below(4)];
        shop.back_up(release_after);
        spans.push(before..=shop.row_count());
    }

    fs::remove_file(world.path(GATE)).expect("the gate");
    shop.machine.ok("compose --project-directory shop down --volumes", "");
    world.remove(&["shop"]);
    let backups = shop.machine.backups();
    assert_eq!(backups.len(), spans.len());
    for (backup, span) in backups.iter().zip(spans) {
        shop.machine.ok("restore --yes", backup["id"].as_str().expect("an ID"));
        shop.assert_of_one_instant();
        assert!(span.contains(&shop.row_count()), "the instant is not during the backup");
    }
    Some(backups.len())
}

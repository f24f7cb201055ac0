//! Restores over a running application, from a damaged repository, and under another name.

use std::fs::{self, File};
use std::io;
use std::process::{Command, Stdio};

use isopod_testkit::{Limited, ProcessGuard, eventually};
use rustix::process::Signal;

use super::{Machine, World, flip_bit, service};

#[test]
fn data_comes_back_with_the_release_that_wrote_it() {
    let Some(world) = World::new("restore of a release") else { return };
    let machine = world.machine_with_image("a");
    machine.ok("import rootfs.tar demo:2 --change", "ENV RELEASE=2");
    let release = |services: String| {
        world.write(
            "shop/compose.yaml",
            format!("{{services: {{{services}}}, volumes: {{data: }}}}"),
        );
        machine.ok("up --detach shop", "");
    };
    let db = service("volumes: ['data:/data']");

    release(format!("db: {db}"));
    machine.ok("exec shop-db-1 sh -c", "echo row >/data/table");
    machine.ok("backup --exclude image/demo:2", "");
    release(format!("db: {}, worker: {db}", db.replace("demo", "'demo:2'")));
    machine.ok("exec shop-db-1 sh -c", "echo migrated >/data/table");

    machine.fails("restore --volume shop_data --yes", &["nothing was changed", "another image"]);
    let plan = machine.ok("restore --project shop --yes", "");
    assert!(plan.contains("REPLACE  container/shop-db-1"), "{plan}");
    assert!(plan.contains("REMOVE   container/shop-worker-1"), "{plan}");
    assert_eq!(machine.ok("ps -a --format {{.Names}}={{.Image}}", ""), "shop-db-1=demo\n");
    assert_eq!(machine.ok("exec shop-db-1 cat /data/table", ""), "row\n");
}

#[test]
fn damage_costs_only_its_files_and_a_repair_makes_prunes_work_again() -> io::Result<()> {
    let Some(world) = World::new("restore with damage") else { return Ok(()) };
    let machine = world.machine_with_image("a");
    let noise = Vec::from_iter((0..2000).flat_map(|_| isopod_base::id::random_bytes::<32>()));
    for name in ["first", "second"] {
        fs::write(machine.volume(name).join("small"), "saved")?;
        let mount = format!("-v {name}:/data --stop-timeout 0");
        machine.ok(&format!("run -d --name {name} --network none {mount} demo sleep 100000"), "");
    }
    fs::write(machine.volume("first").join("large"), noise)?;
    machine.ok("backup --exclude image/*", "");
    flip_bit(world.repository_files("data").last().expect("a pack"), 30_000);

    for name in ["first", "second"] {
        fs::write(machine.volume(name).join("small"), "later")?;
    }
    machine
        .fails("restore --yes", &["damaged: volume/first/large", "container/first is not started"]);
    assert_eq!(machine.ok("exec second cat /data/small", ""), "saved");
    assert_eq!(machine.ok("ps --format {{.Names}}", ""), "second\n");
    let first = machine.volume("first");
    assert_eq!(fs::read_to_string(first.join("small"))?, "saved");
    assert!(!first.join("large").exists());

    // The only good copy of the damaged file was in the replaced tree.
    let mut neighbours = fs::read_dir(first.join(".."))?.flatten();
    assert!(neighbours.any(|entry| entry.path().join("large").exists()));

    machine.fails("backup check --read-data", &["lacks /volumes/first/large"]);
    machine.fails("backup repair", &["lacks /volumes/first/large", "--yes"]);
    machine.fails("backup prune", &["nothing was deleted"]);
    machine.ok("backup repair --yes", "");
    machine.ok("backup prune", "");
    machine.ok("backup check --read-data", "");
    assert_eq!(machine.backups()[0]["complete"], false);

    // The second run finds all the files that the backup still has.
    let restore = format!("restore --yes {}", machine.backups()[0]["id"].as_str().expect("an ID"));
    for _ in 0..2 {
        machine.fails(&restore, &["container/first is not started"]);
    }
    Ok(())
}

#[test]
fn files_that_appear_after_the_plan_are_kept() -> io::Result<()> {
    let Some(world) = World::new("restore onto a volume that fills") else { return Ok(()) };
    let machine = world.machine_with_image("a");
    let volume = machine.volume("data");
    fs::write(volume.join("table"), "saved")?;
    let writes_at_its_stop =
        "trap 'echo late >/data/order; exit' TERM; echo ready; while sleep 0.1; do :; done";
    machine.ok("run -d --name db --network none -v data:/data demo sh -c", writes_at_its_stop);
    eventually("the trap is set", || machine.ok("logs db", "").contains("ready"));
    machine.ok("backup --exclude image/*", "");
    fs::remove_file(volume.join("table"))?;

    let report = machine.ok("restore --volume data", "");

    assert_eq!(fs::read_to_string(volume.join("table"))?, "saved");
    let mut neighbours = fs::read_dir(volume.join(".."))?.flatten();
    assert!(neighbours.any(|entry| entry.path().join("order").exists()), "{report}");
    assert!(report.contains("volume/data are kept in"), "{report}");
    Ok(())
}

#[test]
fn no_container_starts_on_held_data() -> io::Result<()> {
    let Some(world) = World::new("restore's hold") else { return Ok(()) };
    let machine = world.machine_with_image("a");
    let directory = machine.volume("held");
    fs::write(directory.join("table"), "old")?;

    let hold = serde_json::json!({"version": 1, "volumes": ["held"], "paths": [directory]});
    world.write("a-data/backup/hold.json", hold.to_string());
    let hold = File::open(world.path("a-data/backup/hold.json"))?;
    hold.lock()?;

    let mut starters = Vec::new();
    for source in ["held".to_owned(), directory.display().to_string()] {
        let line = format!("run --network none -v {source}:/data demo grep -q new /data/table");
        let starter = ProcessGuard::spawn(machine.command(&line, "").stdout(Stdio::null()));
        starters.push(starter.expect("it runs"));
    }
    eventually("both are created", || machine.ok("ps -aq", "").lines().count() == 2);
    machine.ok("run --rm --network none -v other:/data demo true", "");

    fs::write(directory.join("table"), "new")?;
    hold.unlock()?;
    for starter in &mut starters {
        assert!(Limited::HANG.wait(starter).expect("it ends").success());
    }
    Ok(())
}

const CHECKED_PROJECT: &str = "
services:
  db:
    image: demo
    command: [sleep, '100000']
    stop_signal: SIGKILL
    ports: ['127.0.0.1:8080:80']
    volumes: [data:/data, ./files:/files]
    healthcheck: {test: 'echo >>/files/checks; grep row /data/table || { echo no rows; exit 1; }', interval: 200ms}
volumes:
  data:
";

#[test]
fn a_copy_and_a_trial_share_nothing_with_the_original() -> io::Result<()> {
    let Some(world) = World::new("restore under another name") else { return Ok(()) };
    let machine = world.machine_with_image("a");
    world.write("shop/compose.yaml", CHECKED_PROJECT);
    world.write("shop/files/note", "saved\n");
    machine.ok("compose --project-directory shop up --detach", "");
    machine.ok("backup", "");
    machine.fails("backup verify --verify-timeout 1s", &["shop: container/shop-verify-"]);
    assert_eq!(machine.status()["lastVerification"]["passed"], false);

    machine.ok("exec shop-db-1 sh -c", "echo row >/data/table");
    assert!(machine.ok("backup --verify shop", "").contains("Verified shop"));
    assert_eq!(machine.status()["lastVerification"]["passed"], true);
    for listing in ["ps -a", "volume ls", "network ls"] {
        assert!(!machine.ok(listing, "").contains("verify"), "{listing}");
    }

    let read = "cat /data/table /files/note";
    machine.ok("exec shop-db-1 sh -c", "echo later row | tee /data/table >/files/note");
    machine.fails("restore --project shop --as old", &["--to"]);
    machine.ok("restore --project shop --as old --to copy", "");
    assert_eq!(machine.ok("exec old-db-1 sh -c", read), "row\nsaved\n");
    assert_eq!(machine.ok("exec shop-db-1 sh -c", read), "later row\nlater row\n");
    assert_eq!(machine.ok("port old-db-1", ""), "");
    assert_eq!(fs::read_to_string(world.path("copy/compose.yaml"))?, CHECKED_PROJECT);

    machine.fails("restore --volume shop_data --as shop_data --yes", &["another volume"]);
    machine.ok("restore --volume shop_data --as spare", "");
    assert_eq!(fs::read_to_string(machine.volume("spare").join("table"))?, "row\n");
    Ok(())
}

const FIXED_PROJECT: &str = "
services:
  cache:
    image: demo
    command: [busybox, httpd, -f, -p, '172.22.1.249:6379', -h, /data]
    stop_signal: SIGKILL
    restart: always
    volumes: [data:/data]
    networks: {back: {ipv4_address: 172.22.1.249}}
  mail:
    image: demo
    command: [sleep, '100000']
    stop_signal: SIGKILL
    networks: [back]
    links: ['cache:store']
    healthcheck: {test: 'busybox nc store 6379 </dev/null && busybox wget -q -O- 172.22.1.249:6379/state | grep saved && busybox ip route | grep via.172.22.1.1', interval: 200ms, timeout: 2s}
networks:
  back: {ipam: {config: [{subnet: 172.22.1.0/24}]}}
volumes:
  data:
";

#[test]
fn a_trial_has_its_fixed_addresses_and_ends_with_its_command() -> io::Result<()> {
    let Some(world) = World::new("trial with fixed addresses") else { return Ok(()) };
    let machine = world.machine_with_image("a");
    world.write("shop/compose.yaml", FIXED_PROJECT);
    machine.ok("compose --project-directory shop up --detach", "");
    machine.ok("backup", "");

    // That backup never becomes healthy.
    let trials = || machine.ok("ps -aq --filter label=isopod.io/backup-trial", "").lines().count();
    for signal in [Signal::TERM, Signal::KILL] {
        let mut verify =
            ProcessGuard::spawn(&mut machine.command("backup verify", "")).expect("it runs");
        eventually("the trial runs", || machine.ok("ps -q", "").lines().count() == 4);
        verify.signal(signal).expect("a signal");
        Limited::HANG.wait(&mut verify).expect("it ends");
        eventually("the trial is gone", || trials() == 0);
    }

    let state = machine.volume("shop_data").join("state");
    fs::write(&state, "saved")?;
    machine.ok("backup", "");
    assert_eq!(trials(), 0);

    // Only the trial's own cache has the right answer.
    fs::write(&state, "later")?;
    machine.ok("backup verify", "");
    machine.ok("compose --project-directory shop down", "");
    machine.ok("backup verify", "");
    Ok(())
}

#[test]
fn a_pushed_project_comes_back_with_its_source_and_releases() {
    let Some(world) = World::new("restore of a push") else { return };
    let push = |machine: &Machine<'_>, version: &str| {
        let web = service("volumes: ['./data:/data']").replace("image: demo", "build: .");
        world.write("shop/compose.yaml", format!("# {version}\nservices: {{web: {web}}}"));
        world.write("shop/Dockerfile", "FROM demo\nCOPY version /");
        world.write("shop/version", version);

        let mut tar = Command::new("tar");
        tar.args(["-C", "shop", "-cf", "shop.tar", "."]).current_dir(&world.directory);
        assert!(tar.status().expect("tar runs").success());
        let archive = File::open(world.path("shop.tar")).expect("the archive");
        let output = machine.command("up -p shop -", "").stdin(archive).output().expect("it runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };

    let old = world.machine_with_image("old");
    world.write("shop.git/hooks/pre-receive", "exec isopod deploy receive shop");
    push(&old, "1");
    push(&old, "2");
    old.ok("exec shop-web-1 sh -c", "printf row >/data/table");
    old.ok("backup", "");
    drop(old);
    world.remove(&[".local", "shop.git"]);

    let new = world.machine("new");
    new.ok("restore", "");
    assert!(world.path("shop.git/hooks/pre-receive").exists());
    new.ok("rollback -p shop", "");
    assert_eq!(new.ok("exec shop-web-1 cat /version /data/table", ""), "1row");
    push(&new, "3");
    assert_eq!(new.ok("exec shop-web-1 cat /version /data/table", ""), "3row");
}

const DUMPED_PROJECT: &str = "
services:
  db:
    image: demo
    network_mode: none
    command: [sleep, '100000']
    stop_signal: SIGKILL
    volumes: [data:/data]
    labels:
      isopod.io/backup-command: cat /data/rows
      isopod.io/backup-load-command: test ! -e /data/broken && tee /data/rows
  web: {image: demo, network_mode: none, command: [sleep, '100000'], stop_signal: SIGKILL}
volumes:
  data: {labels: {isopod.io/backup: 'false'}}
";

#[test]
fn a_dump_is_loaded_if_files_of_its_volume_were_excluded() {
    let Some(world) = World::new("restore of an excluded database") else { return };
    let machine = world.machine_with_image("a");
    world.write("shop/compose.yaml", DUMPED_PROJECT.replace("'false'", "'true'"));
    machine.ok("compose --project-directory shop up --detach", "");
    machine.ok("exec shop-db-1 sh -c", "echo order >/data/rows; echo photo >/data/upload");
    machine.ok("backup --exclude-files volume/shop_data/rows", "");

    machine.ok("restore --project shop --yes", "");
    assert_eq!(machine.ok("exec shop-db-1 cat /data/rows /data/upload", ""), "order\nphoto\n");
}

#[test]
fn a_restore_spares_the_files_that_its_backup_has_excluded() {
    let Some(world) = World::new("restore beside excluded files") else { return };
    let machine = world.machine_with_image("a");
    let run = |script| machine.ok("run --rm --network none -v data:/d -w /d demo sh -c", script);
    run("mkdir -p films/a logs; echo old | tee rows films/a/1 logs/x.log; chown 7 films/a");
    machine.ok("backup --exclude-files volume/data/films --exclude-files *.log", "");
    run("echo new | tee rows later films/a/1 logs/y.log");

    machine.ok("restore --volume data --yes", "");
    let state = run("echo $(grep -r . * | sort; stat -c %u films/a)");
    assert_eq!(state, "films/a/1:new logs/x.log:old logs/y.log:new rows:old 7\n");
}

#[test]
fn a_restored_database_has_the_log_of_its_own_time() {
    let Some(world) = World::new("restore of an excluded log") else { return };
    let machine = world.machine_with_image("a");
    let run = |script| machine.ok("run --rm --network none -v data:/d -w /d demo sh -c", script);
    run("mkdir -p pg/pg_wal; echo old | tee a.db a.db-wal pg/PG_VERSION pg/pg_wal/1 b.db");
    machine.ok("backup --exclude-files *wal", "");
    run("echo new | tee a.db a.db-wal pg/pg_wal/1 pg/pg_wal/2 b.db-wal; rm b.db");

    machine.ok("restore --volume data --yes", "");
    let state = run("echo $(grep -r . * | sort)");
    assert_eq!(state, "a.db-wal:old a.db:old b.db:old pg/PG_VERSION:old pg/pg_wal/1:old\n");
}

#[test]
fn a_repeated_restore_starts_what_the_killed_one_has_stopped() -> io::Result<()> {
    let Some(world) = World::new("repeated restore of a volume") else { return Ok(()) };
    let machine = world.machine_with_image("a");
    // The container does not end on SIGTERM, which holds the restore in the middle of its stop.
    machine.ok(
        "run -d --name db --network none --stop-timeout 9999 -v data:/data demo sh -c",
        "trap 'touch /data/stopping' TERM; while :; do sleep 0.1; done",
    );
    machine.ok("exec db sh -c", "echo saved >/data/rows");
    machine.ok("backup", "");
    machine.ok("exec db sh -c", "echo later >/data/rows");

    let restore = "restore --volume data --yes";
    let mark = machine.volume("data").join("stopping");
    let mut first = machine.command(restore, "").spawn()?;
    let stopping = Limited::HANG.until("the stop", || mark.exists());
    first.kill()?;
    first.wait()?;
    stopping.expect("the restore stops the container");
    machine.ok("kill db", "");

    machine.ok(restore, "");
    assert_eq!(machine.ok("exec db cat /data/rows", ""), "saved\n");

    // A container that the user has stopped stays so.
    machine.ok("kill db", "");
    machine.ok(restore, "");
    assert_eq!(machine.ok("ps -q", ""), "");
    Ok(())
}

#[test]
fn a_dump_is_loaded_before_the_rest_of_its_project_starts() {
    let Some(world) = World::new("restore of a dump") else { return };
    let machine = world.machine_with_image("a");
    world.write("shop/compose.yaml", DUMPED_PROJECT);
    machine.ok("compose --project-directory shop up --detach", "");
    machine.ok("exec shop-db-1 sh -c", "seq 200000 >/data/rows");
    machine.ok("backup", "");

    machine.ok("restore --project shop --as old --to copy", "");
    assert_eq!(machine.ok("exec old-db-1 tail -n 1 /data/rows", ""), "200000\n");

    machine.ok("exec shop-db-1 sh -c", "echo later >/data/rows; touch /data/broken");
    machine.fails("restore --project shop", &["nothing was changed"]);
    let failures =
        ["cannot load dump/shop-db-1: the command exited with 1", "web-1 is not started"];
    machine.fails("restore --project shop --yes", &failures);

    machine.ok("exec shop-db-1 rm /data/broken", "");
    machine.ok("restore --project shop --yes", "");
    assert_eq!(machine.ok("exec shop-db-1 tail -n 1 /data/rows", ""), "200000\n");
    machine.ok("exec shop-web-1 true", "");
}

#[test]
fn a_kept_volume_that_changes_after_the_plan_is_named() {
    let Some(world) = World::new("restore beside a late write") else { return };
    let machine = world.machine_with_image("a");
    machine.ok(
        "run -d --name db --network none -v data:/data -v late:/late -v idle:/idle demo sh -c",
        "trap 'echo stopped >/late/rows; exit' TERM; while :; do sleep 0.1; done",
    );
    machine.ok("exec db sh -c", "echo saved | tee /data/rows /late/rows /idle/rows");
    machine.ok("backup", "");
    machine.ok("exec db sh -c", "echo later >/data/rows");

    let output = machine.output("restore --volume data --volume late --volume idle --yes", "");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.contains("volume/late was kept, but has changed"), "{errors}");
    assert!(!errors.contains("volume/idle was kept"), "{errors}");
    assert_eq!(machine.ok("exec db cat /data/rows /late/rows", ""), "saved\nstopped\n");
}

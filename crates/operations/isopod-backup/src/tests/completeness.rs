//! A backup that is called complete has everything that the applications need.

use std::{fs, io};

use super::{World, service};

#[test]
fn a_project_that_is_down_comes_back_with_its_includes_and_links() {
    let Some(world) = World::new("backup of a project that is down") else { return };
    let db = service(
        "env_file: config/db.env, volumes: ['./data:/data', './big:/big'], environment: [A=$A]",
    );
    world.write(
        "shop/compose.yaml",
        format!("{{include: [parts/cache.yaml], services: {{db: {db}}}}}"),
    );
    world.write("shop/parts/cache.yaml", format!("services: {{cache: {}}}", service("")));
    world.write("shop/config/db.env", "B=2");
    world.write("shop/settings/production", "A=1");
    world.write("shop/data/table", "row\n");
    world.write("disk/big/file", "picture\n");
    world.link("shop/.env", "settings/production");
    world.link("shop/big", "../disk/big");

    let old = world.machine_with_image("old");
    old.ok("up --detach shop", "");
    old.ok("compose --project-directory shop down", "");
    old.fails("backup", &["disk/big: service db of shop can write to it"]);
    old.ok("backup --path disk/big", "");
    drop(old);
    world.remove(&["shop", "disk"]);

    let new = world.machine("new");
    new.ok("restore --project shop", "");
    new.ok("up --detach shop", "");
    let read = "cat /data/table /big/file; echo $A$B";
    assert_eq!(new.ok("exec shop-db-1 sh -c", read), "row\npicture\n12\n");
}

#[test]
fn a_container_is_not_started_without_its_bind_mount() {
    let Some(world) = World::new("backup of an unsaved bind") else { return };
    world.write("outside/table", "row");
    world.write("cache/file", "");
    let machine = world.machine_with_image("a");
    let path = |name| world.path(name).display().to_string();
    for name in ["outside", "cache"] {
        let mount = format!("-v {}:/data", path(name));
        machine.ok(&format!("run -d --name {name} --network none {mount} demo sleep 100000"), "");
    }

    machine
        .fails(&format!("backup --exclude {}", path("cache")), &["incomplete", &path("outside")]);
    let restore = format!("restore {}", machine.backups()[0]["id"].as_str().expect("an ID"));
    machine.ok("rm -f outside cache", "");
    fs::rename(world.path("outside"), world.path("away")).expect("rename");
    world.remove(&["cache"]);
    machine.fails(&restore, &["container/outside is not created"]);
    assert_eq!(machine.ok("ps -a --format {{.Names}}", ""), "cache\n");

    fs::rename(world.path("away"), world.path("outside")).expect("rename");
    machine.ok(&restore, "");
    assert_eq!(machine.ok("exec outside cat /data/table", ""), "row");
}

#[test]
fn a_path_that_cannot_be_examined_makes_the_backup_incomplete() {
    let Some(world) = World::new("backup of unreadable paths") else { return };
    let machine = world.machine_with_image("a");
    world.write("shop/data/table", "row");
    world.write("shop/db.env", "A=1");
    world.write("outside/table", "row");
    let db = service("env_file: db.env, volumes: ['./data:/data', '../outside:/outside']");
    world.write("shop/compose.yaml", format!("services: {{db: {db}}}"));
    machine.ok("up --detach shop", "");

    // A loop of links fails `stat` even for root, as a broken disk or a lost NFS server does.
    let broken = ["shop/data", "shop/db.env", "outside"].map(|name| world.path(name));
    for path in &broken {
        fs::rename(path, path.with_extension("away")).expect("rename");
        std::os::unix::fs::symlink(path, path).expect("link");
    }

    machine.fails("backup", &["incomplete", "shop/data: ", "shop/db.env: ", "outside: "]);
    let exclusions = broken.map(|path| format!("--exclude {}", path.display()));
    machine.ok(&format!("backup {}", exclusions.join(" ")), "");
}

#[test]
fn an_unsaved_read_only_mount_is_named_and_fails_the_trial() {
    let Some(world) = World::new("backup of a read-only bind") else { return };
    let machine = world.machine_with_image("a");
    world.write("keys/key", "");
    let web = service("volumes: ['../keys:/keys:ro']");
    world.write("shop/compose.yaml", format!("services: {{web: {web}}}"));
    machine.ok("up --detach shop", "");

    let warns = |line| {
        String::from_utf8_lossy(&machine.output(line, "").stderr).contains("keys is not saved")
    };
    assert!(warns("backup --exclude image/*"));
    machine.fails("backup verify", &["keys is not saved"]);
    assert!(!warns("backup --dry-run --path keys") && !warns("backup --dry-run --exclude */keys"));
}

#[test]
fn retention_keeps_the_last_copy_of_what_has_left_or_shrunk() -> io::Result<()> {
    let Some(world) = World::new("backup of last copies") else { return Ok(()) };
    let machine = world.machine("a");
    fs::write(machine.volume("gone").join("table"), "row")?;
    let rows = machine.volume("emptied").join("table");
    fs::write(&rows, "many rows")?;
    let back_up =
        || String::from_utf8_lossy(&machine.output("backup --keep-last 1", "").stderr).into_owned();

    back_up();
    machine.ok("volume rm gone", "");
    assert!(back_up().contains("volume/gone has left"));
    fs::write(&rows, "few")?;
    back_up();
    let warnings = back_up();
    assert!(
        warnings.contains("volume/gone has left") && warnings.contains("volume/emptied has shrunk")
    );

    let backups = machine.backups();
    let id = |number: usize| backups[number]["id"].as_str().expect("an ID");
    assert_eq!(
        Vec::from_iter(backups.iter().map(|it| it["holdsLastCopy"] == true)),
        [true, true, false]
    );
    assert_eq!(
        machine.ok(&format!("backup extract --backup {} volume/gone/table -", id(0)), ""),
        "row"
    );

    machine.ok("backup prune", id(0));
    assert!(!back_up().contains("volume/gone"));
    assert_eq!(machine.backups().len(), 2);
    Ok(())
}

#[test]
fn another_machine_applies_retention_only_to_a_host_that_is_named() {
    let Some(world) = World::new("prune of another host") else { return };
    let [client, server] = ["client", "server"].map(|name| world.machine(name));
    for machine in [&client, &client, &server] {
        machine.ok("backup", "");
    }
    let mut backups = server.backups();

    server.ok("backup prune --keep-last 1", "");
    server.fails("backup prune --keep-last 1 --from-host none.invalid", &["no backup of"]);
    assert_eq!(server.backups(), backups);
    server.ok("backup prune --keep-last 1 --from-host", &crate::catalog::host_name());
    assert_eq!(server.backups(), backups.split_off(1));
}

#[test]
fn a_pinned_backup_deletes_none_and_stays_until_it_is_named() {
    let Some(world) = World::new("pinned backup") else { return };
    let machine = world.machine("a");
    machine.ok("backup", "");
    machine.ok("backup", "");
    machine.fails("backup --pin --keep-daily 7", &["leave out --keep-daily"]);
    machine.fails("backup --pin --every 1h", &["leave out --every"]);

    // Every command reads this file.
    world.write("empty.yaml", "keep-last: 1");
    machine.ok("backup --pin", "");
    let backups = machine.backups();
    assert_eq!(Vec::from_iter(backups.iter().map(|it| &it["pinned"])), [false, false, true]);
    assert_eq!(machine.ok("backup list", "").matches("complete, pinned").count(), 1);

    // The pinned one is the newest, and does not take the place of the one before it.
    machine.ok("backup prune", "");
    assert_eq!(machine.backups(), backups[1..]);

    machine.ok("backup", "");
    let [oldest, newest] = &machine.backups()[..] else { panic!("expected two backups") };
    assert_eq!(*oldest, backups[2]);

    machine.ok("backup prune", oldest["id"].as_str().expect("an ID"));
    assert_eq!(machine.backups(), std::slice::from_ref(newest));
}

#[test]
fn the_list_tells_when_a_backup_ended() {
    let Some(world) = World::new("end of a backup") else { return };
    let machine = world.machine("a");
    machine.ok("backup", "");

    let backup = &machine.backups()[0];
    let time = |key: &str| {
        isopod_base::times::Timestamp::parse(backup[key].as_str().expect(key)).expect(key)
    };
    assert!(time("time") < time("endTime"), "{backup}");
    let ended = isopod_command::output::local_time(time("endTime").seconds());
    assert!(machine.ok("backup list", "").trim_end().ends_with(&ended));
}

#[test]
fn a_volume_behind_a_link_is_saved_without_its_excluded_files() -> io::Result<()> {
    let Some(world) = World::new("backup of a moved volume") else { return Ok(()) };
    let machine = world.machine("a");
    let directory = machine.volume("photos");
    for name in ["a.png", "b.log", "cache/thumbnail", "2026/c.png"] {
        world.write(&format!("disk/{name}"), name);
    }
    fs::remove_dir(&directory)?;
    std::os::unix::fs::symlink(world.path("disk"), &directory)?;

    machine.ok("backup --exclude-files volume/photos/cache --exclude-files *.log", "");
    let listing = machine.ok("backup files -R -o json volume/photos", "");
    let rows: Vec<serde_json::Value> = serde_json::from_str(&listing)?;
    let paths = Vec::from_iter(rows.iter().filter_map(|row| row["path"].as_str()));
    assert_eq!(paths, ["volume/photos/2026", "volume/photos/2026/c.png", "volume/photos/a.png"]);

    machine.ok("backup extract volume/photos/2026 .", "");
    assert_eq!(fs::read_to_string(world.path("2026/c.png"))?, "2026/c.png");
    world.write("2026/c.png", "edited");
    machine.fails("backup extract volume/photos/2026 .", &["exists"]);
    machine.fails("backup extract volume/photos/2026/c.png 2026", &["--yes"]);

    world.remove(&["disk"]);
    machine.fails("backup", &["volume/photos", "is no directory"]);
    Ok(())
}

#[test]
fn a_backup_of_the_last_release_restores_and_can_be_continued() -> io::Result<()> {
    let Some(world) = World::new("backup of a release") else { return Ok(()) };
    let released = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/released/.");
    let copied = std::process::Command::new("cp")
        .args(["-r", released])
        .arg(world.path("repository"))
        .status();
    assert!(copied?.success());

    let machine = world.machine("a");
    machine.ok("backup check --read-data", "");
    machine.ok("restore --volume data", "");
    let directory = machine.volume("data");
    assert_eq!(fs::read_to_string(directory.join("link"))?, "row\n");
    assert_eq!(fs::read(directory.join("sub/zeros"))?, vec![0; 1_200_000]);
    assert_eq!(fs::read_dir(directory.join("empty"))?.count(), 0);

    machine.ok("backup", "");
    machine.ok("backup prune", machine.backups()[0]["id"].as_str().expect("an ID"));
    machine.ok("backup check --read-data", "");
    Ok(())
}

//! A backup holds an application at one instant, of one release, and of the right machine.

use std::fs;
use std::process::Stdio;

use isopod_testkit::{Limited, ProcessGuard, eventually};

use super::{World, service};

#[test]
fn all_writers_of_an_application_share_one_pause() {
    let Some(world) = World::new("backup at one instant") else { return };
    let machine = world.machine_with_image("a");
    let [db, web] = ["rows", "uploads"].map(|name| service(&format!("volumes: ['{name}:/data']")));
    let volumes = "volumes: {rows: , uploads: }";
    world.write("shop/compose.yaml", format!("{{services: {{db: {db}, web: {web}}}, {volumes}}}"));
    machine.ok("up --detach shop", "");
    machine.ok("run -d --name other --network none -v other:/data demo sleep 100000", "");

    let plan = machine.ok("backup --dry-run", "");
    assert!(plan.contains("Would pause shop-db-1, shop-web-1 for about "), "{plan}");

    let output = machine.output("backup --exclude image/*", "");
    let steps = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{steps}");
    assert!(steps.contains(", with shop-db-1, shop-web-1 paused\n"), "{steps}");
    assert!(steps.contains("Saving volume/other, with other paused\n"), "{steps}");
}

#[test]
fn a_release_during_a_backup_is_saved_whole() {
    let Some(world) = World::new("release during a backup") else { return };
    let machine = world.machine_with_image("a");
    let release = |number: u32| {
        let dump =
            "cat /data/schema; touch /gate/reached; until [ -e /gate/open ]; do sleep 0.1; done";
        let db = service(&format!(
            "volumes: ['data:/data', ./gate:/gate], labels: {{isopod.io/backup-command: '{dump}'}}"
        ));
        let web = service(&format!("environment: [RELEASE={number}]"));
        let file = format!("{{services: {{db: {db}, web: {web}}}, volumes: {{data: }}}}");
        world.write("shop/compose.yaml", file);
        machine.ok("up --detach shop", "");
        machine.ok("exec shop-db-1 sh -c", &format!("echo {number} >/data/schema"));
    };

    release(1);
    let backup = ProcessGuard::spawn(machine.command("backup", "").stdout(Stdio::null()));
    let mut backup = backup.expect("it runs");
    eventually("the dump has begun", || world.path("shop/gate/reached").exists());
    release(2);
    world.write("shop/gate/open", "");
    assert!(Limited::HANG.wait(&mut backup).expect("it ends").success());

    machine.ok("compose --project-directory shop down --volumes", "");
    machine.ok("restore --yes", "");
    assert_eq!(machine.ok("exec shop-db-1 cat /data/schema", ""), "2\n");
    assert_eq!(machine.ok("exec shop-web-1 sh -c", "echo $RELEASE"), "2\n");
    assert_eq!(machine.ok("backup dump shop-db-1", ""), "2\n");
}

#[test]
fn a_namesake_is_restored_only_if_it_is_named() -> std::io::Result<()> {
    let Some(world) = World::new("backups of namesakes") else { return Ok(()) };
    let [production, staging] = ["production", "staging"].map(|name| world.machine(name));
    for machine in [&production, &staging] {
        fs::write(machine.volume("data").join("rows"), &machine.name)?;
    }
    let rows = || fs::read_to_string(production.volume("data").join("rows"));

    staging.ok("backup", "");
    production.fails("restore --volume data --yes", &["no backup of its own", "--from-host"]);
    production.ok("backup", "");
    staging.ok("backup", "");
    production.ok("restore --volume data --yes", "");
    assert_eq!(rows()?, "production");
    assert_eq!(production.ok("backup extract volume/data/rows -", ""), "production");

    let series = staging.backups()[0]["series"].as_str().expect("a series").to_owned();
    production.ok("restore --volume data --yes --from-host", &series);
    assert_eq!(rows()?, "staging");
    Ok(())
}

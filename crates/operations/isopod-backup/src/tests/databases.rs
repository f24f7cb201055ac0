//! The manual's pairs of backup and load commands, with this machine's databases mounted into containers.

use std::path::Path;

use isopod_testkit::skip;

use super::World;

const MANUAL: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/operations/backup.md");

struct Database {
    /// The first word of its example in the manual.
    name: &'static str,
    /// A path that shows that it is installed.
    installed: &'static str,
    /// The script that stands in for its image's entrypoint.
    start: &'static str,
    /// The command that runs the SQL in `$0`.
    client: &'static str,
}

fn check(Database { name, installed, start, client }: Database) {
    if !Path::new(installed).exists() {
        return skip(name, &format!("it needs {installed}"));
    }
    let Some(world) = World::new(name) else { return };
    let manual = std::fs::read_to_string(MANUAL).expect("the manual");
    let example = manual.split("```").find_map(|it| it.strip_prefix(&format!("yaml\n# {name}")));
    let keys = example.expect("an example").replace('\n', "\n    ");

    let system = ["/usr", "/lib", "/lib64"].into_iter().filter(|it| Path::new(it).exists());
    let mounts = String::from_iter(system.map(|path| format!("'{path}:{path}:ro', ")));
    world.write("shop/start", start);
    world.write("shop/passwd", "root:x:0:0::/:/bin/sh\npostgres:x:70:70::/:/bin/sh\n");
    let file = format!(
        "volumes: {{data: {{labels: {{isopod.io/backup: 'false'}}}}}}
services:
  db:
    image: demo
    network_mode: none
    init: true
    command: sh -e /start
    stop_signal: SIGKILL
    environment: [MARIADB_ROOT_PASSWORD=two words]
    tmpfs: [/tmp, /var/run/postgresql, /run/mysqld]
    volumes: [{mounts}'./start:/start:ro', './passwd:/etc/passwd:ro', 'data:/data']
    #{keys}"
    );
    world.write("shop/compose.yaml", file);

    let machine = world.machine_with_image("a");
    let script = |sql: &str| format!("sh -c '{client}' '{sql}'");
    let query = |sql: &str| machine.ok("exec shop-db-1 sh -c", &script(sql));
    machine.ok("up --wait shop", "");
    query("create table orders (n int); insert into orders values (1)");
    machine.ok("backup", "");

    // The load replaces a database that a later release has migrated.
    query("insert into orders values (2); create table later (n int)");
    machine.ok("restore --project shop --yes", "");
    assert_eq!(query("select n from orders"), "1\n");
    query("create table later (n int)");

    machine.ok("compose --project-directory shop down --volumes", "");
    machine.ok("restore --project shop --yes", "");
    assert_eq!(query("select n from orders"), "1\n");
    machine.ok("backup verify shop", "");
}

#[test]
fn postgresql() {
    check(Database {
        name: "PostgreSQL",
        installed: "/usr/lib/postgresql",
        start: r#"bin=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)
            as='setpriv --reuid 70 --regid 70 --clear-groups'
            chown 70 /data /tmp /var/run/postgresql
            if [ ! -e /data/PG_VERSION ]; then
                /usr/bin/$as $bin/initdb -D /data -A trust --no-locale --no-sync
                echo create database shop | /usr/bin/$as $bin/postgres --single -D /data postgres
            fi
            rm -f /data/postmaster.pid
            exec /usr/bin/$as $bin/postgres -D /data -h 127.0.0.1"#,
        client: r#"psql -U postgres -qAtc "$0" shop"#,
    });
}

#[test]
fn mariadb() {
    check(Database {
        name: "MariaDB",
        installed: "/usr/sbin/mariadbd",
        start: r#"[ -e /data/mysql ] || mariadb-install-db --datadir=/data --force --skip-test-db
            echo "create database if not exists shop;
                alter user root@localhost identified by '$MARIADB_ROOT_PASSWORD';" >/tmp/init
            exec mariadbd --user=root --datadir=/data --init-file=/tmp/init"#,
        client: r#"MYSQL_PWD=$MARIADB_ROOT_PASSWORD mariadb -Ne "$0" shop"#,
    });
}

#[test]
fn sqlite() {
    check(Database {
        name: "SQLite",
        installed: "/usr/bin/sqlite3",
        // Like an application, it keeps the database open.
        start:
            "{ echo .timeout 60000; echo 'pragma journal_mode = wal; select * from sqlite_master;'
            sleep 100000; } | sqlite3 /data/shop.db",
        client: r#"sqlite3 /data/shop.db ".timeout 60000" "$0""#,
    });
}

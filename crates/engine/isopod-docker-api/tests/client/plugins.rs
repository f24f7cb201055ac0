//! Managed plugins, with a stand-in that serves both volumes and logs.

use crate::daemon::{Outcome, skip};
use crate::exports::Fixture;

/// An engine, a registry, and the stand-in's files.
struct Plugins {
    fixture: Fixture,
    /// The program that `client` runs in the scripts.
    client: &'static str,
}

impl Plugins {
    fn start(client: &'static str) -> Option<Self> {
        if !std::path::Path::new("/usr/bin/python3").exists() {
            skip("python3 is not installed");
            return None;
        }
        let fixture = Fixture::start()?;
        fixture.write("plugin.py", include_str!("plugins/plugin.py"));
        fixture.write("functions.sh", include_str!("plugins/functions.sh"));
        Some(Self { fixture, client })
    }

    fn run(&self, script: &str) -> Outcome {
        let network = format!("/proc/{}/ns/net", self.fixture.registry.id());
        let client = format!("client() {{ {} \"$@\"; }}", self.client);
        self.fixture.run(&format!("NETWORK={network}; . ./functions.sh; {client}; {script}"))
    }

    /// Runs a script that must succeed, and compares the end of its output.
    #[track_caller]
    fn check(&self, script: &str, expected: &str) {
        let Outcome { code, stdout, stderr } = self.run(script);
        assert_eq!(code, 0, "{script}: {stderr}\n{}", self.fixture.daemon.log());
        assert!(stdout.trim_end().ends_with(expected), "{script}: {stdout}");
    }

    /// Runs a script that must fail with a message.
    #[track_caller]
    fn refused(&self, script: &str, expected_code: i32, message: &str) {
        let Outcome { code, stderr, .. } = self.run(script);
        assert!(code == expected_code && stderr.contains(message), "{script}: {code}: {stderr}");
    }
}

impl Drop for Plugins {
    fn drop(&mut self) {
        // Plugins outlive their engine, as containers do.
        self.run("docker ps -aq | xargs -r docker rm -f; docker plugin ls -q | xargs -r docker plugin rm -f");
    }
}

fn check_commands(client: &'static str) {
    let Some(it) = Plugins::start(client) else { return };
    let list = "client plugin ls --format '{{.Name}} {{.Description}} {{.Enabled}}'";
    it.check("prepare 1; publish latest; prepare 2; publish 2", "");

    // Nothing is installed without consent, or with a setting that the plugin lacks.
    let install = "client plugin install --alias test 127.0.0.1:5000/test";
    it.refused(&format!("echo n | {install} >asked"), 1, "permission denied while installing");
    it.check("grep -c -e '- mount: ./usr.$' -e '- capabilities: .CAP_SYS_ADMIN.$' asked", "2");
    it.refused(&format!("echo y | {install} NO=1"), 1, r#"setting "NO" not found"#);
    if client == "docker" {
        // Docker's client may exit before it has asked for the removal.
        it.run("client plugin rm test");
    }
    it.check("client plugin ls -q | wc -l", "0");
    it.check(&format!("echo y | {install} WORD=second; {list}"), "test:latest A stand-in true");
    it.refused(&format!("echo y | {install}"), 1, "plugin test:latest already exists");

    // Its container is out of every client's reach.
    it.check("docker ps -aq | wc -l", "0");
    it.check("docker network inspect -f 'members: {{len .Containers}}' none", "members: 0");
    it.refused("docker exec $(client plugin ls -q) true", 1, "No such container");

    let status = "docker volume inspect -f '{{.Driver}} {{.Status.Word}} {{.Status.Version}}' data";
    it.check(&format!("docker volume create -d test data; {status}"), "test:latest second 1");
    it.check("docker run --rm --network none -v data:/v bb sh -c 'echo kept >/v/file'", "");
    it.refused("client plugin disable test", 1, "is in use by volume data");
    it.refused("client plugin rm test", 1, "is in use by volume data");
    it.refused("client plugin set test WORD=third", 1, "cannot set on an active plugin");
    it.refused("client plugin upgrade test", 1, "must be disabled");

    // An upgrade keeps the settings and the volumes.
    let read = "docker run --rm --network none -v data:/v bb cat /v/file";
    it.check("client plugin disable --force test", "test");
    it.refused(read, 125, "found but disabled");
    let upgrade = "client plugin upgrade --grant-all-permissions test 127.0.0.1:5000/test:2";
    // The versions of Docker's client differ in the exit code of a refusal.
    it.check(&format!("echo n | {upgrade} 2>&1 | grep -c 'Plugin images do not match'"), "1");
    it.check("client plugin inspect -f '{{.PluginReference}}' test", "test:latest");
    it.check(&format!("echo y | {upgrade}; client plugin enable test; {status}"), "second 2");
    it.check(read, "kept");

    it.check("docker volume rm data", "data");
    it.refused("client plugin rm test", 1, "is enabled");
    it.check("client plugin disable test; client plugin set test WORD=fail", "test");
    it.refused("client plugin enable test", 1, "the word is wrong");
    it.check("client plugin inspect -f '{{.Enabled}} {{.Settings.Env}}' test", "false [WORD=fail]");

    let create = "client plugin create made plugin";
    it.refused(&format!("prepare 3 s/logdriver/authz/; {create}"), 1, "docker.authz/1.0 are not");
    it.check(&format!("prepare 3; {create}; client plugin enable made"), "made\nmade");
    it.check(
        &format!("{list} --filter enabled=true | xargs echo :"),
        ": made:latest A stand-in true",
    );
    it.check("client plugin rm -f test made", "test\nmade");
    it.fixture.daemon.await_empty("data/plugins");
    it.fixture.daemon.await_empty("run/plugins");
}

#[test]
fn dockers_commands() {
    check_commands("docker");
}

#[test]
fn our_commands() {
    check_commands("\"$ISOPOD\"");
}

#[test]
fn a_compose_file_may_name_a_plugin_by_its_id() {
    let Some(it) = Plugins::start("\"$ISOPOD\"") else { return };
    it.check("prepare 1; client plugin create test plugin; client plugin enable test", "test");
    it.fixture.write(
        "compose.yaml",
        "name: shop
services: {db: {image: bb, command: 'true', network_mode: none, volumes: ['data:/v']}}
volumes: {data: {driver: $PLUGIN}}",
    );

    let run = "export PLUGIN=$(client plugin inspect -f '{{.Id}}' test); client compose";
    it.check(&format!("{run} run --rm -T db sh -c 'echo kept >/v/file'"), "");
    it.check(&format!("{run} create --yes; {run} run --rm -T db cat /v/file"), "kept");
}

#[test]
fn the_engine_checks_consent_and_limited_sockets() {
    let Some(it) = Plugins::start("docker") else { return };
    it.check("prepare 1; publish latest", "");
    let pull = "curl -s --unix-socket ../api.sock -H 'Content-Type: application/json' -d '[]' \
                'http://engine/plugins/pull?remote=127.0.0.1:5000/test'";
    it.check(pull, r#"{"message":"incorrect privileges"}"#);

    it.check("docker plugin create test plugin; docker plugin enable test", "test");
    let allow = "--allow containers:create,start --allow volumes:create --allow images:read";
    it.check(&format!("\"$ISOPOD\" socket create ci {allow} >socket"), "");
    for (command, code, message) in [
        ("plugin disable test", 1, "not permitted on a limited socket"),
        ("plugin create other plugin", 1, "not permitted on a limited socket"),
        ("volume create -d test data", 1, "volumes:host-paths"),
        ("create --log-driver test bb", 1, "containers:host-settings"),
    ] {
        it.refused(&format!("docker -H unix://$(cat socket) {command}"), code, message);
    }
}

#[test]
fn volumes_and_logs_outlive_the_engine_the_plugin_and_the_host() {
    let Some(mut it) = Plugins::start("docker") else { return };
    it.check("prepare 1; docker plugin create test plugin; docker plugin enable test", "test");
    let run = "docker run --network none --log-driver test";
    it.refused(&format!("{run} --rm --log-opt refuse=never bb true"), 125, "never");
    it.check(&format!("{run} --name short bb sh -c 'seq 3000; echo end >&2'"), "3000");
    it.check("await '[ $(wc -l <out/short) = 3001 ]'; grep stderr out/short", "stderr end");

    // The container logs and stores each line that is written to the file `say`.
    let script = "cat /v/file; tail -n +1 -f /say | tee -a /v/file";
    let mounts = "--volume-driver test -v data:/v -v $PWD/say:/say";
    it.check(
        &format!("touch say; {run} -d --name app --restart always {mounts} bb sh -c '{script}'"),
        "",
    );
    let say = |word: &str| format!("echo {word} >>say; await 'grep {word} out/app'");
    let plugin = "../run/containers/$(docker plugin ls -q --no-trunc)";
    let read = "docker run --rm --network none -v data:/v bb cat /v/file";

    it.fixture.daemon.kill();
    it.check(&say("one"), "");
    it.fixture.daemon.restart_in(&it.fixture.network);
    it.check(&format!("{}; await '{read} | grep one'", say("two")), "");

    it.check("kill -9 $(cat ../run/containers/$(docker ps -q --no-trunc)/supervisor.pid)", "");
    it.check(&say("three"), "");

    let delete = "\"$ISOPOD\" runtime --root ../run/runtime delete --force";
    it.check(&format!("kill -9 $(jq .pid {plugin}/running.json); sleep 0.1; {}", say("four")), "");
    it.check("grep ^stdout out/app | xargs", "stdout one stdout two stdout three stdout four");
    it.check("docker logs app 2>/dev/null | xargs echo :", ": one two three four");

    // After a power cut, the container waits for a plugin that is slow to start.
    it.fixture.daemon.kill();
    let cut = format!("kill -9 $(cat $it/supervisor.pid); {delete} ${{it##*/}}");
    it.check(&format!("for it in ../run/containers/*; do {cut}; done; rm -r ../run"), "");
    it.check("touch out/.delay; rm out/app; : >say", "");
    it.fixture.daemon.restart_in(&it.fixture.network);
    it.check("docker inspect -f '{{.State.Status}}' app", "restarting");
    it.check(
        &format!("rm out/.delay; {}; cut -d' ' -f2 out/app | xargs", say("five")),
        "one two three four five",
    );

    it.check("docker volume ls -q; docker rm short; docker stop -t 0 app", "app");
    it.check("docker rm app; docker volume rm data; docker plugin disable test", "test");
}

mod peers {
    use super::*;
    use crate::daemon::Daemon;

    /// rclone's plugin with its own `config.json`. Its volumes are FUSE mounts, which its process serves.
    #[test]
    fn rclones_volumes_outlive_the_engine_and_the_plugin() {
        if std::env::var_os("ISOPOD_RCLONE").is_none() {
            return skip("needs ISOPOD_RCLONE: run scripts/test --peers");
        }
        let Some(mut it) = Plugins::start("docker") else { return };
        it.check("prepare_rclone; publish latest; mkdir -p config/files cache", "");
        let install = "docker plugin install --grant-all-permissions --alias rclone";
        let settings = "config.source=$PWD/config cache.source=$PWD/cache";
        it.check(&format!("{install} 127.0.0.1:5000/test {settings} >/dev/null"), "");
        it.check("docker volume create -d rclone -o remote=/data/config/files data", "data");
        it.check("docker run -d --name app --network none -v data:/v bb sleep 9999", "");
        it.check("docker exec app awk '$2 == \"/v\" { print $3 }' /proc/mounts", "fuse.rclone");

        let write = |word: &str| format!("docker exec app sh -c 'echo {word} >/v/{word}'");
        let read = "docker run --rm --network none -v data:/v bb sh -c 'cat /v/*' | xargs echo :";
        it.check(&format!("{}; await 'grep a config/files/a'", write("a")), "");

        it.fixture.daemon.crash(&it.fixture.network);
        it.check(&format!("{}; {read}", write("b")), ": a b");

        // The plugin finds its volumes and their users in its own state.
        it.check("docker stop -t 0 app; docker plugin disable -f rclone", "rclone");
        it.fixture.daemon.crash(&it.fixture.network);
        it.check("docker plugin enable rclone; docker start app", "app");
        it.check(&format!("{}; {read}", write("c")), ": a b c");

        it.check("docker rm -f app; docker volume rm data; docker plugin disable rclone", "rclone");
        it.check("docker plugin rm rclone; cat config/files/* | xargs echo :", ": a b c");
        it.fixture.daemon.await_empty("run/plugins");
    }

    /// Elastic's plugin with its own `config.json`. It sends the lines to a stand-in for Elasticsearch.
    #[test]
    fn elastics_plugin_gets_every_line_through_restarts_of_the_engine() {
        if std::env::var_os("ISOPOD_ELASTIC").is_none() {
            return skip("needs ISOPOD_ELASTIC: run scripts/test --peers");
        }
        let Some(mut it) = Plugins::start("docker") else { return };
        it.fixture.write("elasticsearch.py", include_str!("plugins/elasticsearch.py"));
        it.check("start_elasticsearch; prepare_elastic; docker plugin create elastic plugin", "");
        it.check("mkdir cache; docker plugin set elastic LOG_DIR.source=$PWD/cache", "");
        it.check("docker plugin enable elastic", "elastic");

        // The container logs each line that is written to the file `say`.
        let run = "docker run --network none --log-driver elastic";
        it.refused(&format!("{run} --rm bb true"), 125, "A hosts flag is required");
        let options = "-d --name app --log-opt hosts=127.0.0.1:9200 -v $PWD/say:/say";
        it.check(&format!("touch say; {run} {options} bb tail -n +1 -f /say"), "");
        let say = "n=$(wc -l <say); seq $((n + 1)) $((n + 3000)) >>say; \
                   await \"grep -x $((n + 3000)) out/received\"; cmp say out/received";
        it.check(say, "");

        for stop in [Daemon::terminate, Daemon::kill] {
            stop(&mut it.fixture.daemon);
            it.check(say, "");
            it.fixture.daemon.restart_in(&it.fixture.network);
            it.check(say, "");
        }
        it.check("docker logs app | cmp say -", "");

        it.refused("docker plugin disable elastic", 1, "is in use");
        it.check("docker rm -f app; docker plugin disable elastic", "elastic");
        it.check("docker plugin rm elastic", "elastic");
        it.fixture.daemon.await_empty("run/plugins");
    }
}

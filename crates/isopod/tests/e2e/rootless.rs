//! Engines of ordinary users: what works for root works for them, and what cannot says why.

use std::fs;
use std::os::unix::fs::MetadataExt;

use isopod_testkit::{Limited, eventually, peer, skip};

use super::machine::kill_and_wait;
use super::users::{OUTSIDE, User, Users, text};

/// First of the ids that ann's containers have beside her own.
const ANNS_IDS: u32 = 300_000;

/// Runs a test as ann, who has the image `demo`.
fn as_ann(name: &str, test: impl FnOnce(&Users, &User<'_>)) {
    match Users::new() {
        Ok(users) => {
            let ann = users.user("ann", 20_001);
            ann.import();
            test(&users, &ann);
        }
        Err(reason) => skip(name, &reason),
    }
}

#[test]
fn a_user_s_containers_are_root_s_to_her() {
    as_ann("a_user_s_containers_are_root_s_to_her", |_, ann| {
        assert_eq!(ann.isopod(&["run", "--rm", "demo", "id", "-u"]), "0");
        assert_eq!(
            ann.run(&ann.program(), &["run", "--rm", "demo", "false"]).status.code(),
            Some(1)
        );
        for network in ["host", "none", "bridge"] {
            let arguments = ["run", "--rm", "--net", network, "demo", "echo", network];
            assert_eq!(ann.isopod(&arguments), network);
        }
        let home = ann.home().join("shared");
        fs::create_dir(&home).expect("makes");
        std::os::unix::fs::chown(&home, Some(ann.id), Some(ann.id)).expect("gives");
        let bound = format!("{}:/shared", home.display());
        let script = "touch /shared/root /shared/other && chown 7:7 /shared/other";
        ann.isopod(&["run", "--rm", "-v", &bound, "demo", "sh", "-c", script]);
        let owner = |name: &str| fs::metadata(home.join(name)).expect("made").uid();
        assert_eq!((owner("root"), owner("other")), (ann.id, ANNS_IDS + 6));

        ann.isopod(&["volume", "create", "kept"]);
        ann.isopod(&["run", "--rm", "-v", "kept:/v", "demo", "sh", "-c", "echo text > /v/file"]);
        assert_eq!(ann.isopod(&["run", "--rm", "-v", "kept:/v", "demo", "cat", "/v/file"]), "text");
        ann.isopod(&["create", "--name", "still", "-v", "kept:/a/v", "demo", "true"]);
        ann.isopod(&["cp", "still:/a", &home.display().to_string()]);
        assert!(home.join("a/v/file").exists());
        assert!(ann.isopod(&["info", "-f", "{{.SecurityOptions}}"]).contains("rootless"));
    });
}

#[test]
fn a_user_backs_up_the_files_of_her_subordinate_ids() {
    as_ann("a_user_backs_up_the_files_of_her_subordinate_ids", |_, ann| {
        // The key of this empty repository is cheap to derive.
        let empty =
            concat!(env!("CARGO_MANIFEST_DIR"), "/../operations/isopod-backup/testdata/repository");
        let repository = ann.home().join("repository");
        let script = format!("cp -r \"$0\" \"$1\" && chown -R {} \"$1\"", ann.id);
        let copied =
            std::process::Command::new("sh").args(["-c", &script, empty]).arg(&repository).status();
        assert!(copied.expect("sh runs").success());
        let password = ann.home().join("password");
        fs::write(&password, "test").expect("writes");
        let flags = [
            format!("--repo={}", repository.display()),
            format!("--password-file={}", password.display()),
        ];

        let in_volume =
            |script| ann.isopod(&["run", "--rm", "-v", "db:/v", "demo", "sh", "-c", script]);
        in_volume("echo row >/v/table && chown -R 999:33 /v && chmod 700 /v");
        ann.isopod(&["backup", &flags[0], &flags[1], "--exclude=image/*"]);
        ann.isopod(&["volume", "rm", "db"]);
        ann.isopod(&["restore", &flags[0], &flags[1]]);
        assert_eq!(in_volume("cat /v/table; stat -c '%u:%g %a' /v"), "row\n999:33 700");
    });
}

#[test]
fn docker_works_with_a_user_s_engine() {
    let name = "docker_works_with_a_user_s_engine";
    if peer("docker").is_none() {
        return skip(name, "needs docker's command line");
    }
    as_ann(name, |_, ann| {
        let socket = ann.socket();
        let docker = |arguments: &[&str]| ann.ok("docker", &[&["-H", &socket], arguments].concat());
        assert_eq!(docker(&["run", "--rm", "demo", "echo", "hello"]), "hello");
        docker(&["run", "-d", "--name", "one", "demo", "sh", "-c", "echo out; sleep 1000"]);
        assert_eq!(docker(&["exec", "-u", "1:1", "one", "id", "-u"]), "1");
        eventually("the container has logged", || !docker(&["logs", "one"]).is_empty());
        assert_eq!(docker(&["logs", "one"]), "out");
        assert!(docker(&["info"]).contains("rootless"));
        // Without a cgroup it cannot be paused, which must not prevent a commit.
        assert!(docker(&["commit", "one"]).starts_with("sha256:"));
        docker(&["rm", "-f", "one"]);
    });
}

#[test]
fn a_user_builds_images() {
    as_ann("a_user_builds_images", |users, ann| {
        let context = users.path("context");
        fs::create_dir(&context).expect("makes");
        fs::write(context.join("file"), "text").expect("writes");
        let steps = "FROM demo\nRUN mkdir /d && touch /d/gone && chown 5:5 /d\nRUN rm /d/gone\n\
             COPY --chown=9:9 file /d/file\nCMD stat -c %u /d /d/file && ls /d\n";
        fs::write(context.join("Dockerfile"), steps).expect("writes");
        ann.isopod(&["build", "-t", "built", &context.display().to_string()]);
        assert_eq!(ann.isopod(&["run", "--rm", "built"]), "5\n9\nfile");
        // A directory of the image that is made anew hides what it had.
        let script = "rm -r /d && mkdir /d && ls /d | wc -l";
        assert_eq!(ann.isopod(&["run", "--name", "again", "built", "sh", "-c", script]), "0");
        ann.isopod(&["commit", "again", "again"]);
        assert_eq!(ann.isopod(&["run", "--rm", "again", "ls", "/d"]), "");
    });
}

#[test]
fn a_user_s_containers_outlive_her_engine() {
    as_ann("a_user_s_containers_outlive_her_engine", |users, ann| {
        let serve = ["demo", "nc", "-ll", "-p", "7", "-e", "cat"];
        ann.isopod(
            &[&["run", "-d", "--name", "echo", "-p", "127.0.0.1:21600:7"], &serve[..]].concat(),
        );
        let facts =
            || ann.isopod(&["inspect", "-f", "{{.State.Pid}} {{.State.StartedAt}}", "echo"]);
        let engine = || ann.isopod(&["info", "-f", "{{.EnginePid}}"]);
        let answers = || {
            let ask = "echo there | busybox nc -w 60 127.0.0.1 21600";
            let output = Limited::HANG.output(users.inside("sh").args(["-c", ask]));
            output.is_ok_and(|output| output.stdout == b"there\n")
        };
        Limited::HANG.until("the port answers", answers).expect("it is published");
        let before = facts();
        for _ in 0..2 {
            let old = engine();
            kill_and_wait(&old);
            assert!(answers(), "without an engine");
            assert_ne!(engine(), old);
            assert_eq!(facts(), before, "the container did not notice");
            assert_eq!(ann.isopod(&["exec", "echo", "id", "-u"]), "0");
            assert!(answers(), "with the new engine");
        }
        ann.isopod(&["rm", "-f", "echo"]);
        assert!(!answers(), "nothing is left of it");
    });
}

#[test]
fn a_user_s_containers_have_networks() {
    as_ann("a_user_s_containers_have_networks", |users, ann| {
        ann.isopod(&["network", "create", "inner"]);
        let serve = ["demo", "nc", "-ll", "-p", "7", "-e", "hostname"];
        let flags = ["run", "-d", "--name", "first", "--hostname", "one", "--network", "inner"];
        ann.isopod(&[&flags[..], &serve[..]].concat());
        let ask = "until nc -w 60 first 7; do usleep 50000; done";
        let flags = ["run", "--rm", "--network", "inner", "demo", "sh", "-c"];
        assert_eq!(ann.isopod(&[&flags[..], &[ask]].concat()), "one");

        if peer("slirp4netns").or(peer("pasta")).is_none() {
            return skip("the outside of a user's containers", "needs slirp4netns or pasta");
        }
        let mut outside = users.inside("busybox");
        outside.args(["nc", "-ll", "-p", "21602", "-e", "echo", "outside"]);
        let _outside = isopod_testkit::ProcessGuard::spawn(&mut outside).expect("listens");
        let ask = format!("until nc -w 60 {OUTSIDE} 21602; do usleep 50000; done");
        assert_eq!(ann.isopod(&["run", "--rm", "demo", "sh", "-c", &ask]), "outside");
    });
}

#[test]
fn users_do_not_see_each_other() {
    as_ann("users_do_not_see_each_other", |users, ann| {
        let bob = users.user("bob", 20_002);
        bob.import();
        for user in [ann, &bob] {
            let port = format!("127.0.0.1:{}:7", user.id + 1000);
            user.isopod(&["run", "-d", "--name", "same", "-p", &port, "demo", "sleep", "1000"]);
        }
        assert_ne!(ann.isopod(&["ps", "-q"]), bob.isopod(&["ps", "-q"]));
        let output = bob.run(&bob.program(), &["-H", &ann.socket(), "ps"]);
        assert!(!output.status.success(), "{}", text(&output));
        let data = ann.home().join(".local/share/isopod").display().to_string();
        assert!(!bob.run("ls", &[&data]).status.success());
        bob.isopod(&["rm", "-f", "same"]);
        assert_eq!(ann.isopod(&["exec", "same", "echo", "still"]), "still");
    });
}

#[test]
fn who_has_no_ids_is_told_what_to_do() {
    let users = match Users::new() {
        Ok(users) => users,
        Err(reason) => return skip("who_has_no_ids_is_told_what_to_do", &reason),
    };
    let eve = users.user("eve", 20_003);
    let output = eve.run(&eve.program(), &["ps"]);
    let told = text(&output);
    assert!(!output.status.success(), "{told}");
    assert!(told.contains("usermod --add-subuids") && told.contains("eve"), "{told}");
}

#[test]
fn the_setting_that_forbids_namespaces_is_named() {
    let users = match Users::new() {
        Ok(users) => users,
        Err(reason) => return skip("the_setting_that_forbids_namespaces_is_named", &reason),
    };
    // The setting is one of each user namespace, so that the machine's own stays as it is.
    let script = "echo 0 > /proc/sys/user/max_user_namespaces && exec \"$0\" engine";
    let mut command = users.inside("unshare");
    command
        .args(["--user", "--map-user=20001", "--keep-caps", "sh", "-c", script])
        .arg(users.path("isopod"))
        .env("HOME", users.path("home"))
        .env("XDG_RUNTIME_DIR", users.path("home"));
    let output = Limited::HANG.output(&mut command).expect("it ends");
    let told = text(&output);
    assert!(!output.status.success(), "{told}");
    assert!(told.contains("sysctl -w user.max_user_namespaces="), "{told}");
}

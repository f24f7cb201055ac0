//! Scripts that need a host to themselves, with isopod's default directories.
//!
//! Each is process 1 of its own PID, network, mount and cgroup namespaces, in which `/run`,
//! `/var/lib`, `/var/log` and `/etc` are private. Everything that it starts ends with it.

use std::path::Path;
use std::process::Command;

use isopod_testkit::{Limited, is_root, peer, remove_cgroups, skip, temp_dir};

use super::users::text;

const PROGRAMS: [&str; 9] =
    ["bash", "busybox", "curl", "git", "iptables", "mkfs.ext4", "newuidmap", "nft", "sudo"];

/// Runs `private_host/NAME.sh` after `private_host/prelude.sh`.
fn run(name: &str) {
    run_with(name, &[]);
}

fn run_with(name: &str, variables: &[(&str, &str)]) {
    if !is_root() {
        return skip(name, "needs root");
    }
    if let Some(missing) = PROGRAMS.into_iter().find(|program| peer(program).is_none()) {
        return skip(name, &format!("needs {missing}"));
    }

    let directory = temp_dir("host").expect("temporary directory");
    super::documentation::prepare(directory.path());
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let scripts = root.join("tests/e2e/private_host");
    let cgroup = format!("isopod-{name}-{}", rustix::thread::gettid().as_raw_nonzero());

    let mut command = Command::new("unshare");
    command.args(["--net", "--pid", "--kill-child", "--mount-proc"]);
    command.arg(root.join("../../scripts/confine")).arg(&cgroup).arg("bash");
    command.arg(scripts.join("prelude.sh")).arg(scripts.join(format!("{name}.sh")));
    command.current_dir(directory.path()).env_clear().env("PROGRAM", super::isopod());
    command.env("PATH", "/run/bin:/usr/sbin:/usr/bin:/sbin:/bin").env("HOME", directory.path());
    command.envs(variables.iter().copied());

    let output = Limited::seconds(900).output(&mut command);
    let removed = Limited::HANG.until("the cgroups are removed", || remove_cgroups(&cgroup));
    let output = output.expect("the script ends");
    assert!(output.status.success(), "{}", text(&output));
    removed.expect("nothing is left");
}

#[test]
fn uninstall_undoes_a_node_and_keeps_its_data_until_the_purge() {
    run("uninstall-node");
}

#[test]
fn an_upgraded_node_keeps_the_sockets_of_ingress_and_dns() {
    run("upgrade-node");
}

#[test]
fn uninstall_leaves_alone_what_is_not_its_own() {
    run("uninstall-neighbours");
}

#[test]
fn dockerd_with_tlsverify_serves_its_default_port() {
    run("dockerd-tls");
}

#[test]
fn the_engines_stop_kills_no_health_check() {
    run("health-restart");
}

#[test]
fn a_rootless_engine_deploys_and_uninstalls() {
    run("rootless");
}

#[test]
fn start_first_loses_no_request_and_rollback_returns() {
    run("start-first");
}

#[test]
fn up_over_ssh_sends_only_the_missing_layers_and_files() {
    run("ship");
}

#[test]
fn up_deploys_and_follows_a_git_branch() {
    run("git");
}

#[test]
fn a_push_deploys_production_and_previews_with_their_variables() {
    run("push");
}

fn count_pulls(runtime: &str) {
    match peer("docker-registry") {
        Some(_) => run_with("pull-quota", &[("RUNTIME", runtime)]),
        None => skip("pull-quota", "needs docker-registry"),
    }
}

#[test]
fn an_engine_repeats_no_pull() {
    count_pulls("engine");
}

#[test]
fn a_cluster_repeats_no_pull() {
    count_pulls("cluster");
}

#[test]
fn a_scheduled_service_runs_without_overlap_and_follows_its_releases() {
    run("jobs");
}

#[test]
fn status_and_explain_agree_on_a_failing_path_and_on_maintenance() {
    run("failing-path");
}

#[test]
fn other_applications_add_no_work_to_a_command() {
    run("growth");
}

#[test]
fn a_release_ends_on_the_new_version_or_the_last_good_one() {
    run("releases");
}

#[test]
fn operations_apply_once_and_in_order() {
    run("api");
}

#[test]
fn a_servers_application_loses_nothing_without_consent() {
    run("review");
}

#[test]
fn deleted_and_replaced_data_comes_back_from_the_trash() {
    run("trash");
}

#[test]
fn a_restore_is_finished_or_undone_by_the_server() {
    run("restore-operation");
}

#[test]
fn deleted_and_replaced_data_comes_back_from_a_clusters_trash() {
    run("cluster-trash");
}

#[test]
fn a_copy_on_an_engine_reaches_only_its_named_destinations() {
    run_with("reach", &[("RUNTIME", "engine")]);
}

#[test]
fn a_copy_on_a_cluster_reaches_only_its_named_destinations() {
    run_with("reach", &[("RUNTIME", "cluster")]);
}

#[test]
fn a_careless_team_harms_no_engine_without_consent() {
    run_with("consents", &[("RUNTIME", "engine"), ("SEEDS", "0 2")]);
}

#[test]
fn an_engine_starts_no_pointer_no_open_installer_and_nothing_that_is_down() {
    run_with("defaults", &[("RUNTIME", "engine")]);
}

#[test]
fn an_application_reaches_no_metadata_and_returns_at_boot() {
    run_with("safeguards", &[("RUNTIME", "engine")]);
}

#[test]
fn pods_on_a_node_reach_no_metadata_and_neither_lose_nor_show_data() {
    run_with("safeguards", &[("RUNTIME", "cluster")]);
}

#[test]
fn builds_and_packet_sockets_reach_no_metadata() {
    for runtime in ["engine", "cluster"] {
        run_with("metadata", &[("RUNTIME", runtime)]);
    }
}

#[test]
fn an_application_neither_repeats_nor_retags_its_neighbour() {
    for runtime in ["engine", "cluster"] {
        run_with("neighbours", &[("RUNTIME", runtime)]);
    }
}

#[test]
fn a_deployer_gets_no_image_of_another_application() {
    run_foreign_images("engine");
}

fn run_foreign_images(runtime: &str) {
    if peer("docker-registry").is_none() {
        return skip("foreign-images", "needs docker-registry");
    }
    run_with("foreign-images", &[("RUNTIME", runtime)]);
}

#[test]
fn a_backup_names_the_data_outside_volumes_and_stays_complete() {
    for runtime in ["engine", "cluster"] {
        run_with("unsaved-data", &[("RUNTIME", runtime)]);
    }
}

#[test]
fn a_backup_reads_only_the_new_layers_of_images() {
    run("backup-images");
}

#[test]
fn the_dashboard_reads_only_a_kubeconfig_that_is_named() {
    run("dashboard-kubeconfig");
}

#[test]
fn data_returns_to_a_checkpoint_that_nobody_asked_for() {
    run("checkpoints");
}

#[test]
fn production_sees_nothing_of_a_fork_or_a_rehearsal() {
    match peer("sqlite3") {
        Some(_) => run("forks"),
        None => skip("forks", "needs sqlite3"),
    }
}

#[test]
fn staging_and_previews_get_only_scrubbed_data() {
    run("scrub");
}

#[test]
fn a_project_without_a_commit_neither_leaks_nor_loses_files() {
    run("uncommitted");
}

#[test]
fn postgresql_is_upgraded_with_one_command_and_returns_with_another() {
    match std::env::var("ISOPOD_POSTGRESQL") {
        Ok(directory) => run_with("postgresql-upgrade", &[("POSTGRESQL", &directory)]),
        Err(_) => skip("postgresql-upgrade", "needs ISOPOD_POSTGRESQL: run scripts/test --peers"),
    }
}

#[test]
fn postgresql_returns_to_any_second_of_its_log() {
    match std::env::var("ISOPOD_POSTGRESQL") {
        Ok(directory) => run_with("postgresql-log", &[("POSTGRESQL", &directory)]),
        Err(_) => skip("postgresql-log", "needs ISOPOD_POSTGRESQL: run scripts/test --peers"),
    }
}

#[test]
fn a_release_is_judged_against_what_ran_before() {
    run("verdict");
}

#[test]
fn variables_and_data_belong_to_the_server() {
    run("records");
}

#[test]
fn the_debug_log_explains_a_deployment_and_holds_no_secret() {
    run("logs");
}

#[test]
fn rollback_returns_to_the_data_that_up_has_saved() {
    run("backup-release");
}

#[test]
fn a_released_backup_of_a_machine_restores_whole() {
    run("backup-released");
}

#[test]
fn a_released_backup_of_an_application_restores_whole() {
    run("backup-released-application");
}

#[test]
fn a_released_server_starts_with_all_that_it_has_stored() {
    run("stored-server");
}

#[test]
fn every_command_works_on_a_restored_server() {
    run("backup-lost-server");
}

#[test]
fn a_sudo_user_installs_and_deploys_with_one_login() {
    run("stock-server");
}

#[test]
fn the_engine_keeps_each_releases_output_and_commit() {
    run_with("outputs", &[("RUNTIME", "engine")]);
}

#[test]
fn the_cluster_keeps_each_releases_output_and_commit() {
    run_with("outputs", &[("RUNTIME", "cluster")]);
}

#[test]
fn a_project_names_its_servers_and_its_pushes_follow_their_settings() {
    run("team");
}

#[test]
fn the_full_program_promotes_between_environments() {
    run_with("environments", &[("CLIENT", "isopod")]);
}

#[test]
fn the_small_client_promotes_between_environments() {
    run_with("environments", &[("CLIENT", &isopod_testkit::small_client().to_string_lossy())]);
}

#[test]
fn a_build_leaves_memory_and_disk_to_the_services() {
    run("build-limits");
}

#[test]
fn a_repository_with_only_its_source_becomes_a_site() {
    run_with("first-up", &[("CLIENT", &isopod_testkit::small_client().to_string_lossy())]);
}

fn run_small_client(runtime: &str) {
    let client = isopod_testkit::small_client();
    run_with("small-client", &[("CLIENT", &client.to_string_lossy()), ("RUNTIME", runtime)]);
}

#[test]
fn the_small_client_runs_an_application_on_an_engine() {
    run_small_client("engine");
}

#[test]
fn the_small_client_runs_an_application_on_a_cluster() {
    run_small_client("cluster");
}

#[test]
fn the_small_client_has_its_tokens_rights_over_https() {
    run_with("api-https", &[("CLIENT", &isopod_testkit::small_client().to_string_lossy())]);
}

#[test]
fn githubs_webhooks_deploy_a_branch_and_previews() {
    run_with("git-host", &[("KIND", "github")]);
}

mod peers {
    #[test]
    fn giteas_webhooks_deploy_a_branch_and_previews() {
        let Ok(program) = std::env::var("ISOPOD_GITEA") else {
            return isopod_testkit::skip("gitea", "needs ISOPOD_GITEA: run scripts/test --peers");
        };
        super::run_with("git-host", &[("KIND", "gitea"), ("GITEA", &program)]);
    }

    #[test]
    fn a_limited_key_keeps_its_limit_under_sudo_rs() {
        let Ok(root) = std::env::var("ISOPOD_SUDO_RS_ROOT") else {
            return isopod_testkit::skip(
                "sudo-rs",
                "needs ISOPOD_SUDO_RS_ROOT: run scripts/test --peers",
            );
        };
        super::run_with("sudo-rs", &[("SUDO_RS_ROOT", &root)]);
    }
}

mod long {
    #[test]
    fn a_deployer_gets_no_image_of_another_application_on_a_cluster() {
        super::run_foreign_images("cluster");
    }

    #[test]
    fn gitlabs_webhooks_deploy_a_branch_and_previews() {
        super::run_with("git-host", &[("KIND", "gitlab")]);
    }

    /// It waits for several whole minutes of samples.
    #[test]
    fn a_bad_release_is_found_in_the_timeline_and_the_logs() {
        super::run("timeline");
    }

    #[test]
    fn a_cluster_starts_no_pointer_no_open_installer_and_nothing_that_is_down() {
        super::run_with("defaults", &[("RUNTIME", "cluster")]);
    }

    /// Each host plays a few, so that it ends within a script's time.
    fn play_thirty_histories(runtime: &str) {
        for first in (0..30).step_by(5) {
            let seeds = format!("{first} {}", first + 5);
            super::run_with("consents", &[("RUNTIME", runtime), ("SEEDS", &seeds)]);
        }
    }

    #[test]
    fn thirty_careless_histories_harm_no_engine_without_consent() {
        play_thirty_histories("engine");
    }

    #[test]
    fn thirty_careless_histories_harm_no_cluster_without_consent() {
        play_thirty_histories("cluster");
    }

    #[test]
    fn up_and_restore_end_whoever_is_killed() {
        let client = isopod_testkit::small_client();
        for seed in ["1", "2", "3", "4"] {
            let variables =
                [("CLIENT", &*client.to_string_lossy()), ("KILLS", "50"), ("SEED", seed)];
            super::run_with("killed-operations", &variables);
        }
    }

    /// The step `build/clients` of `scripts/long.sh` makes the program.
    #[test]
    fn the_small_client_for_windows_runs_an_application_under_wine() {
        let Ok(client) = std::env::var("ISOPOD_WINDOWS_CLIENT") else {
            return isopod_testkit::skip(
                "wine",
                "needs ISOPOD_WINDOWS_CLIENT: run scripts/test --long",
            );
        };
        super::run_with("small-client", &[("CLIENT", &client), ("RUNTIME", "engine")]);
    }
}

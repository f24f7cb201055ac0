//! Plans for small clusters.

use isopod_base::Digest;
use isopod_kube_operations::status::{Members, Node, Role, Server};
use isopod_kube_operations::upgrade::{
    Action, Binary, Cluster, Machine, OsRelease, Phase, Plan, PlanOptions, Report, Step, Target,
    Upgrade, plan, plan_rollback,
};

const X86_64: u16 = 62;

fn binary(version: &str) -> Binary {
    Binary {
        digest: Digest::sha256(version.as_bytes()),
        version: version.into(),
        architecture: X86_64,
    }
}

/// The servers a (the leader), b and c, the agents m and n, and a simulated node. All run 1.9.0.
fn cluster() -> Cluster {
    let server = |name: &str, role| Server {
        name: name.into(),
        role,
        address: String::new(),
        version: "1.9.0".into(),
        healthy: true,
    };
    let servers =
        vec![server("a", Role::Leader), server("b", Role::Follower), server("c", Role::Follower)];
    let node = |name: &str| Node {
        name: name.into(),
        ready: true,
        simulated: name == "s",
        ..Node::default()
    };
    let machine = |name: &str| {
        let report = Report { binary: binary("1.9.0"), obstacle: None, os: None, outcome: None };
        (name.to_owned(), Machine { name: name.into(), report, step: None })
    };
    Cluster {
        members: Members { servers, has_quorum: true },
        nodes: ["a", "b", "m", "n", "s"].map(node).into(),
        machines: ["a", "b", "c", "m", "n", "gone"].map(machine).into(),
        upgrade: None,
    }
}

fn machine<'a>(cluster: &'a mut Cluster, name: &str) -> &'a mut Machine {
    cluster.machines.get_mut(name).expect("the fixture has it")
}

/// Makes it a cluster whose upgrade to 1.10.0 has verified b and has reached c.
fn interrupt(cluster: &mut Cluster) {
    let id = "u".to_owned();
    let target = Target::Binary(binary("1.10.0"));
    cluster.upgrade = Some(Upgrade { id, target, phase: Phase::Upgrading, total: 5, error: None });
    for (name, is_verified) in [("b", true), ("c", false)] {
        let machine = machine(cluster, name);
        machine.report.binary = binary("1.10.0");
        machine.step = Some(Step {
            id: name.into(),
            upgrade: "u".into(),
            action: Action::Install(binary("1.10.0")),
            undo: Some(Action::Install(binary("1.9.0"))),
            timeout_s: 1,
            is_verified,
        });
    }
}

fn show(plan: &Plan) -> String {
    let steps = Vec::from_iter(plan.steps.iter().map(|step| step.machine.as_str())).join(" ");
    let skipped = plan.skipped.iter().map(|it| format!("{}: {}", it.machine, it.reason));
    let blockers = plan.blockers.iter().map(|blocker| format!("BLOCKED {blocker}"));
    Vec::from_iter([steps].into_iter().chain(skipped).chain(plan.warnings.clone()).chain(blockers))
        .join(" | ")
}

#[track_caller]
fn check(version: &str, skip: &[&str], edit: impl FnOnce(&mut Cluster), expected: &str) {
    let mut cluster = cluster();
    edit(&mut cluster);
    let options = PlanOptions {
        skip: skip.iter().map(|name| (*name).into()).collect(),
        allows_downgrade: false,
    };
    assert_eq!(show(&plan(&cluster, &Target::Binary(binary(version)), &options)), expected);
}

#[test]
fn followers_come_first_then_the_leader_then_agents() {
    check("1.10.0", &[], |_| {}, "b c a m n");
    check(
        "1.10.0",
        &[],
        |it| machine(it, "m").report.binary = binary("1.10.0"),
        "b c a n | m: up to date",
    );
    check(
        "1.10.0",
        &[],
        |it| drop(it.members.servers.pop()),
        "b a m n | the API is unavailable while a server restarts; pods keep running",
    );
}

#[test]
fn an_unhealthy_machine_blocks_unless_it_is_a_skipped_agent() {
    let lose_n = |it: &mut Cluster| it.nodes[3].ready = false;
    check(
        "1.10.0",
        &[],
        lose_n,
        "b c a m n | BLOCKED node n is not Ready; repair it, or pass --skip n",
    );
    check("1.10.0", &["n"], lose_n, "b c a m | n: --skip");
    check(
        "1.10.0",
        &["c", "m", "n"],
        |it| it.members.servers[2].healthy = false,
        "b a | c: --skip | m: --skip | n: --skip | BLOCKED server c is not healthy; repair or remove it",
    );
    check("1.10.0", &["x"], |_| {}, "b c a m n | BLOCKED --skip: the cluster has no machine x");
}

#[test]
fn builds_of_one_release_are_ordered_by_their_commits() {
    const EARLIER: &str = "1.9.0+20261229153052";
    const LATER: &str = "1.9.0+20270105093000";
    let run_later = |it: &mut Cluster| machine(it, "n").report.binary = binary(LATER);

    // The other machines run 1.9.0, whose version names no commit.
    check(EARLIER, &[], |_| {}, "b c a m n");
    check(
        EARLIER,
        &[],
        run_later,
        &format!(
            "b c a m n | BLOCKED n runs {LATER}, which is newer than {EARLIER}; pass --allow-downgrade"
        ),
    );
    check(
        EARLIER,
        &["c"],
        |_| {},
        "b a m n | c: --skip | BLOCKED agents would be newer than server c, which stays at 1.9.0",
    );
}

#[test]
fn versions_stay_in_order() {
    check(
        "1.10.0",
        &[],
        |it| machine(it, "n").report.binary = binary("2.0.0-rc1"),
        "b c a m n | BLOCKED n runs 2.0.0-rc1, which is newer than 1.10.0; pass --allow-downgrade",
    );
    check(
        "1.10.0",
        &["c"],
        |_| {},
        "b a m n | c: --skip | BLOCKED agents would be newer than server c, which stays at 1.9.0",
    );
}

#[test]
fn a_witness_does_not_hold_agents_back() {
    let edit = |it: &mut Cluster| {
        (it.members.servers[2].role, it.members.servers[2].version) =
            (Role::Witness, String::new());
        it.machines.remove("c");
    };
    check("1.10.0", &[], edit, "b a m n | c: a witness; replace its binary by hand");
}

#[test]
fn a_machine_that_cannot_take_the_binary_is_named() {
    check(
        "1.10.0",
        &[],
        |it| machine(it, "m").report.binary.architecture = 183,
        "b c a n | m: has another CPU architecture; upgrade it with a binary for that",
    );
    check(
        "1.10.0",
        &[],
        |it| machine(it, "m").report.obstacle = Some("read-only".into()),
        "b c a m n | BLOCKED m: read-only",
    );
}

#[test]
fn an_interrupted_upgrade_resumes_with_the_unverified_machine() {
    let edit = |it: &mut Cluster| {
        interrupt(it);
        it.members.servers[2].healthy = false;
    };
    check("1.10.0", &[], edit, "c a m n | b: already upgraded");
    let mut cluster = cluster();
    interrupt(&mut cluster);
    let other = plan(&cluster, &Target::Binary(binary("2.0.0")), &PlanOptions::default());
    assert!(other.blockers[0].contains("is unfinished"), "{other:?}");
}

#[test]
fn a_rollback_undoes_only_what_the_upgrade_touched() {
    let mut cluster = cluster();
    let options = PlanOptions::default();
    assert_eq!(
        show(&plan_rollback(&cluster, &options)),
        " | BLOCKED there is no upgrade to roll back"
    );
    interrupt(&mut cluster);
    let rollback = plan_rollback(&cluster, &options);
    assert_eq!(show(&rollback), "c b");
    assert!(rollback.steps.iter().all(|step| step.action == Action::Install(binary("1.9.0"))));

    let step = machine(&mut cluster, "c").step.as_mut().expect("it has one");
    (step.undo, step.is_verified) = (None, true);
    assert_eq!(show(&plan_rollback(&cluster, &options)), "b");

    let typo = PlanOptions { skip: vec!["x".into()], ..PlanOptions::default() };
    assert_eq!(
        show(&plan_rollback(&cluster, &typo)),
        "b | BLOCKED --skip: the cluster has no machine x"
    );
}

#[test]
fn an_os_release_goes_only_to_hosts_that_run_the_os() {
    let mut cluster = cluster();
    let release = OsRelease { version: "1.0".into(), image: String::new(), state: "good".into() };
    machine(&mut cluster, "n").report.os = Some(release);
    let planned = plan(&cluster, &Target::OsImage("os:1.1".into()), &PlanOptions::default());
    let steps = Vec::from_iter(planned.steps.iter().map(|it| (&*it.machine, &it.undo)));
    assert_eq!(steps, [("n", &Some(Action::RollBackOs("1.0".into())))]);
    check(
        "1.10.0",
        &[],
        |it| *it = cluster,
        "b c a m | n: runs the container host OS; use --os-image",
    );
}

#[test]
fn a_staged_release_is_resumed_as_an_update_and_undone_without_a_reboot() {
    let mut cluster = cluster();
    let target = Target::OsImage("os:2".into());
    let (id, phase) = ("u".to_owned(), Phase::Upgrading);
    cluster.upgrade = Some(Upgrade { id, target: target.clone(), phase, total: 1, error: None });

    let staged = machine(&mut cluster, "m");
    staged.report.os =
        Some(OsRelease { version: "1".into(), image: String::new(), state: "good".into() });
    staged.step = Some(Step {
        id: "1234 stage os:2".into(),
        upgrade: "u".into(),
        action: Action::RollBackOs("1".into()),
        undo: None,
        timeout_s: 1,
        is_verified: false,
    });

    let actions = |plan: Plan| Vec::from_iter(plan.steps.into_iter().map(|step| step.action));
    let options = PlanOptions::default();
    assert_eq!(actions(plan(&cluster, &target, &options)), [Action::UpdateOs("os:2".into())]);
    assert_eq!(actions(plan_rollback(&cluster, &options)), [Action::RollBackOs("1".into())]);
}

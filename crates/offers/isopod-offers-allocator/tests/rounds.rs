//! The division of a cluster of 120 nodes, each with one CPU and 1 GiB.

use isopod_offers_allocator::{Agent, Client, Grant, Quantities, Role, Round, allocate};

fn nodes(count: u32) -> Quantities {
    Quantities::new(count.into(), f64::from(count) * 1024.0)
}

fn cluster<'a>(roles: Vec<Role<'a>>, clients: &[&'a str]) -> Round<'a> {
    let agents = vec![Agent { unreserved: nodes(1), reserved: Vec::new() }; 120];
    Round {
        total: nodes(120),
        roles,
        clients: clients.iter().map(|role| Client::new(role)).collect(),
        agents,
    }
}

/// Returns the CPUs that each client is offered.
fn divide(round: &Round<'_>, accepts: &mut dyn FnMut(&Grant) -> bool) -> Vec<f64> {
    let mut cpus = vec![0.0; round.clients.len()];
    allocate(round, accepts)
        .iter()
        .for_each(|grant| cpus[grant.client] += grant.unreserved.0[0] as f64 / 1e3);
    cpus
}

#[test]
fn weights_hierarchy_and_quotas_decide_the_shares() {
    let weight = |name, weight| Role { weight, ..Role::new(name) };
    let limit = |name, count| Role { limit: nodes(count), ..Role::new(name) };
    let guarantee = |name, count| Role { guarantee: nodes(count), ..Role::new(name) };
    let check = |roles, clients: &[&str], expected: &[f64]| {
        assert_eq!(divide(&cluster(roles, clients), &mut |_| true), expected)
    };
    check(vec![], &["a", "b", "c"], &[40.0, 40.0, 40.0]);
    check(vec![weight("a", 2.0)], &["a", "b"], &[80.0, 40.0]);
    check(vec![], &["a", "a", "a", "b"], &[20.0, 20.0, 20.0, 60.0]);
    check(vec![weight("e/x", 3.0)], &["e/x", "e/y", "o"], &[45.0, 15.0, 60.0]);
    check(vec![limit("e", 10)], &["e/x", "e/y", "o"], &[5.0, 5.0, 110.0]);
    check(vec![guarantee("a", 100)], &["a", "b"], &[100.0, 20.0]);
    check(vec![guarantee("absent", 100)], &["a", "b"], &[10.0, 10.0]);
    check(vec![guarantee("e", 100), guarantee("e/absent", 30)], &["e/x", "o"], &[70.0, 20.0]);
    check(vec![guarantee("e/absent", 30)], &["e/x"], &[90.0]);
    check(vec![Role { reserved: nodes(4), ..limit("a", 10) }], &["a"], &[6.0]);
    check(
        vec![Role { limit: Quantities([2500, u64::MAX, 0, 0]), ..Role::new("a") }],
        &["a"],
        &[2.5],
    );
}

#[test]
fn the_dominant_resource_counts_also_for_an_inactive_client() {
    let mut round = cluster(vec![], &["a", "a", "b"]);
    round.clients[0] = Client {
        is_active: false,
        unreserved: Quantities::new(1.0, 40.0 * 1024.0),
        ..Client::new("a")
    };
    assert_eq!(divide(&round, &mut |_| true), [0.0, 40.0, 80.0]);
}

#[test]
fn a_refused_agent_goes_to_the_next_client() {
    let round = cluster(vec![], &["a", "b"]);
    assert_eq!(
        divide(&round, &mut |grant| grant.agent < 100 && (grant.client == 1 || grant.agent < 10)),
        [5.0, 95.0]
    );
}

#[test]
fn a_reservation_goes_only_to_its_role_or_a_descendant() {
    let mut round = cluster(vec![], &["other", "dbx", "db/main"]);
    round.agents =
        vec![Agent { unreserved: nodes(1), reserved: vec![("web", nodes(1)), ("db", nodes(1))] }];
    let grant = |client, unreserved, reserved| Grant { agent: 0, client, unreserved, reserved };
    assert_eq!(
        allocate(&round, &mut |_| true),
        [grant(0, nodes(1), vec![]), grant(2, nodes(0), vec![1])]
    );
}

#[test]
fn a_round_asks_once_for_each_agent_if_nobody_refuses() {
    let names: Vec<_> = (0..50).map(|index| format!("team-{}/{index}", index % 7)).collect();
    let mut questions = 0;
    allocate(&cluster(vec![], &names.iter().map(String::as_str).collect::<Vec<_>>()), &mut |_| {
        questions += 1;
        true
    });
    assert_eq!(questions, 120);
}

//! The share of `isopod explain` that comes from `isopod status`: backups, disks, the site, and every
//! other part that has no diagnosis of its own. So each line of `status` has an explanation.

use anyhow::{Result, bail};
use isopod_command::Parsed;
use isopod_diagnosis::{Cause, Problem, Report};

use crate::connection::Connection;
use crate::status::{self, Depth, Machine, State};

/// Returns the faults of the parts, apart from those that are among the `known` problems.
pub(crate) fn explain(
    flags: &Parsed,
    connection: &Connection,
    known: &[&Problem],
) -> Result<Report> {
    let machine = Machine::from_flags(flags);
    let cluster: status::ClusterProbe = match connection.is_named {
        true => |_| status::Report::stopped("cluster"),
        false => crate::cluster::full_report,
    };

    // The examination starts a runtime of its own.
    let collect = || {
        let mut parts = status::collect(flags, &machine, cluster, Depth::WithoutContainers)?;
        if matches!(machine, Machine::Local) {
            parts.extend(crate::parts::site());
        }
        anyhow::Ok(parts)
    };
    let Ok(parts) = std::thread::scope(|scope| scope.spawn(collect).join()) else {
        bail!("a part could not be examined")
    };
    Ok(translate(&parts?, known))
}

fn translate(parts: &[status::Report], known: &[&Problem]) -> Report {
    let mut report = Report::default();
    for status::Report { part, state, summary, faults, .. } in parts {
        match state {
            State::Stopped => continue,
            State::Unknown => report.add(cause(part, &format!("it cannot be examined: {summary}"))),
            State::Degraded if faults.is_empty() => report.add(cause(part, summary)),
            State::Degraded | State::Running => {}
        }
        report.check(part);

        // The cluster's diagnosis has said more about these workloads.
        let is_known =
            |key: &str| known.iter().any(|it| key == format!("{}/{}", it.namespace, it.subject));
        for fault in faults.iter().filter(|fault| !is_known(&fault.key)) {
            report.add(cause(part, &fault.line));
        }
    }
    report
}

/// Returns the problem for a line of `status`, which may end in the command that helps.
fn cause(part: &str, line: &str) -> Problem {
    let commands = ["isopod ", "run `isopod "];
    let split =
        line.rsplit_once(": ").filter(|(_, end)| commands.iter().any(|it| end.starts_with(it)));
    let cause = match split {
        Some((problem, command)) => {
            let command = command.trim_start_matches("run ").trim_matches('`');
            Cause::new(problem, format!("Run `{command}`."))
        }
        None => Cause::new(line, advice(part)),
    };
    cause.of(part)
}

fn advice(part: &str) -> &'static str {
    match part {
        "backup" => "Correct the cause, and run `isopod backup`. Keep the earlier backups.",
        "certificates" => {
            "Check that the name leads to this server, and that ports 80 and 443 are open."
        }
        "cluster" => "`isopod cluster status` shows more.",
        "host" => "`isopod host status` shows more.",
        "site" => "`isopod site show` shows its settings.",
        _ => "Its log should say why.",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::status::Fault;

    #[test]
    fn every_fault_of_status_is_a_problem() {
        let with = |part, key: &str, line: &str| {
            status::Report::running(
                part,
                String::new(),
                vec![Fault::new(key, line.into())],
                Value::Null,
            )
        };
        let parts = [
            status::Report::new("engine", State::Running, ""),
            status::Report::stopped("swarm"),
            status::Report::new("store", State::Unknown, "no answer"),
            with("backup", "late", "the last complete backup was 3 days ago"),
            with("disk", "/d", "/d is 95% full: isopod system df"),
            with("cluster", "shop/deployment/web", "deployment/web: it crashes"),
            with("cluster", "b", "server b is down"),
        ];
        let known = Problem {
            namespace: "shop".into(),
            subject: "deployment/web".into(),
            ..Problem::default()
        };

        assert_eq!(
            translate(&parts, &[&known]).lines("", false),
            [
                "store: it cannot be examined: no answer",
                "  Its log should say why.",
                "backup: the last complete backup was 3 days ago",
                "  Correct the cause, and run `isopod backup`. Keep the earlier backups.",
                "disk: /d is 95% full",
                "  Run `isopod system df`.",
                "cluster: server b is down",
                "  `isopod cluster status` shows more.",
            ]
        );
    }
}

//! `create` for roles, quotas, disruption budgets and priority classes, and `autoscale`.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Flag, Operands, Parsed, boolean, list, text};
use isopod_kube_client::Object;
use serde_json::{Value, json};

use super::{RBAC_GROUP, int_or_string, named, number, pairs, required, words};
use crate::create::{NAMESPACE, OUTCOME, create, generate};
use crate::session::{CONNECTION, Session};
use crate::{Action, manifests};

const RULE: &[Flag] = &[
    list("resource", ' ', "Resource of the rule: TYPE[.GROUP][/SUBRESOURCE]"),
    list("resource-name", ' ', "Name of an object to which the rule is limited"),
    list("verb", ' ', "Verb of the rule"),
];

pub(crate) static COMMANDS: &[&Action] = &[
    &Action {
        names: &["create role"],
        summary: "Create a Role with one rule",
        flags: &[CONNECTION, OUTCOME, RULE],
        run: |(), flags| crate::run(flags, async |session| role(&session, "Role").await),
        ..NAMESPACE
    },
    &Action {
        names: &["create clusterrole"],
        summary: "Create a ClusterRole with one rule",
        flags: &[CONNECTION, OUTCOME, RULE, &[list("non-resource-url", ' ', "Path of the rule")]],
        run: |(), flags| crate::run(flags, async |session| role(&session, "ClusterRole").await),
        ..NAMESPACE
    },
    &Action {
        names: &["create quota", "create resourcequota"],
        summary: "Create a ResourceQuota",
        flags: &[
            CONNECTION,
            OUTCOME,
            &[
                text("hard", ' ', "Limits: RESOURCE=QUANTITY,..."),
                text("scopes", ' ', "Scopes that an object must match, such as BestEffort"),
            ],
        ],
        run: |(), flags| generate(flags, quota),
        ..NAMESPACE
    },
    &Action {
        names: &["create poddisruptionbudget", "create pdb"],
        summary: "Create a PodDisruptionBudget",
        flags: &[
            CONNECTION,
            OUTCOME,
            &[
                text("max-unavailable", ' ', "Most pods, or percent, that may be unavailable"),
                text("min-available", ' ', "Fewest pods, or percent, that must be available"),
                text("selector", ' ', "Labels of the pods: KEY=VALUE,..."),
            ],
        ],
        run: |(), flags| generate(flags, disruption_budget),
        ..NAMESPACE
    },
    &Action {
        names: &["create priorityclass", "create pc"],
        summary: "Create a PriorityClass",
        flags: &[
            CONNECTION,
            OUTCOME,
            &[
                text("description", ' ', "Advice on when to use the class"),
                boolean("global-default", ' ', "Use it for pods without a class"),
                text("preemption-policy", ' ', "PreemptLowerPriority or Never")
                    .default("PreemptLowerPriority"),
                text("value", ' ', "Priority").default("0"),
            ],
        ],
        run: |(), flags| generate(flags, priority_class),
        ..NAMESPACE
    },
    &Action {
        names: &["autoscale"],
        usage: "TYPE/NAME --max N",
        summary: "Create a HorizontalPodAutoscaler for a workload",
        flags: &[
            CONNECTION,
            OUTCOME,
            manifests::FILES,
            &[
                text(
                    "cpu",
                    ' ',
                    "Target use of CPU per pod: a percentage such as 70%, or a quantity",
                ),
                text("cpu-percent", ' ', "Target use of CPU, in percent of the request"),
                text("max", ' ', "Most replicas"),
                text("memory", ' ', "Target use of memory per pod: a percentage or a quantity"),
                text("min", ' ', "Fewest replicas"),
                text("name", ' ', "Name of the autoscaler (default: the workload's)"),
            ],
        ],
        operands: Operands::AtLeast(0),
        run: |(), flags| crate::run(flags, autoscale),
        ..Action::DEFAULT
    },
];

async fn role(session: &Session, kind: &str) -> Result<()> {
    let flags = &session.flags;
    let verbs = words(flags, "verb");
    let paths = words(flags, "non-resource-url");
    ensure!(!verbs.is_empty(), "at least one verb must be specified");

    let mut by_group: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for given in words(flags, "resource") {
        let (name, subresource) = given.split_at(given.find('/').unwrap_or(given.len()));
        let (group, plural) = match name.split_once('.').unwrap_or((name, "")) {
            ("*", group) => (group, "*"),
            _ => session.resource(name).map(|found| (found.group(), &*found.plural))?,
        };
        by_group.entry(group).or_default().push(format!("{plural}{subresource}"));
    }
    ensure!(!by_group.is_empty() || !paths.is_empty(), "at least one resource must be specified");

    let mut rules = Vec::new();
    for (group, resources) in by_group {
        let mut rule = json!({"apiGroups": [group], "resources": resources, "verbs": verbs});
        if flags.given("resource-name") {
            rule["resourceNames"] = flags.list("resource-name").into();
        }
        rules.push(rule);
    }
    if !paths.is_empty() {
        rules.push(json!({"nonResourceURLs": paths, "verbs": verbs}));
    }

    let mut object = named(&format!("{RBAC_GROUP}/v1"), kind, &flags.operands[0]);
    object["rules"] = rules.into();
    create(session, object, "created").await
}

fn quota(flags: &Parsed) -> Result<Value> {
    let mut object = named("v1", "ResourceQuota", &flags.operands[0]);
    object["spec"]["hard"] = pairs(flags.list("hard"), "limit")?.into();
    if flags.given("scopes") {
        object["spec"]["scopes"] = words(flags, "scopes").into();
    }
    Ok(object)
}

fn disruption_budget(flags: &Parsed) -> Result<Value> {
    let (field, amount) = match (flags.get("min-available"), flags.get("max-unavailable")) {
        (Some(amount), None) => ("minAvailable", amount),
        (None, Some(amount)) => ("maxUnavailable", amount),
        _ => bail!("exactly one of min-available or max-unavailable must be specified"),
    };
    let selector = required(flags, "selector")?.replace("==", "=");
    ensure!(!selector.contains(['!', '(']), "--selector takes only KEY=VALUE; use a manifest");

    let mut object = named("policy/v1", "PodDisruptionBudget", &flags.operands[0]);
    object["spec"][field] = int_or_string(amount);
    object["spec"]["selector"]["matchLabels"] = pairs(&[selector], "selector")?.into();
    Ok(object)
}

fn priority_class(flags: &Parsed) -> Result<Value> {
    let value: i32 = flags.get("value").unwrap_or("0").parse().context("invalid --value")?;
    let mut object = named("scheduling.k8s.io/v1", "PriorityClass", &flags.operands[0]);
    object["value"] = value.into();
    object["preemptionPolicy"] =
        flags.get("preemption-policy").unwrap_or("PreemptLowerPriority").into();
    if flags.on("global-default") {
        object["globalDefault"] = true.into();
    }
    if let Some(description) = flags.get("description") {
        object["description"] = description.into();
    }
    Ok(object)
}

async fn autoscale(session: Session) -> Result<()> {
    let flags = &session.flags;
    session.require_names()?;
    let mut spec = json!({"maxReplicas": number(flags, "max")?.context("--max is required")?});
    if let Some(fewest) = number(flags, "min")? {
        spec["minReplicas"] = fewest.into();
    }

    ensure!(
        !flags.given("cpu") || !flags.given("cpu-percent"),
        "--cpu-percent and --cpu are mutually exclusive"
    );
    let percent = flags.get("cpu-percent").map(|percent| format!("{percent}%"));
    let goals = [("cpu", flags.get("cpu").or(percent.as_deref())), ("memory", flags.get("memory"))];
    let metrics = goals.into_iter().filter_map(|(name, goal)| Some(metric(name, goal?)));
    let metrics = metrics.collect::<Result<Vec<_>>>()?;
    if !metrics.is_empty() {
        spec["metrics"] = metrics.into();
    }

    for (target, workload) in session.objects().await? {
        let found = session.discovery.of_kind(&target.resource.api_version, &target.resource.kind);
        let scales = found.is_some_and(|found| found.subresources.iter().any(|it| it == "scale"));
        ensure!(scales, "cannot autoscale a {}", target.resource.kind);

        let name = flags.get("name").unwrap_or(workload.name());
        let mut object = named("autoscaling/v2", "HorizontalPodAutoscaler", name);
        object["metadata"]["namespace"] = workload.namespace().into();
        object["spec"] = spec.clone();
        object["spec"]["scaleTargetRef"] = json!({"apiVersion": workload["apiVersion"],
            "kind": workload["kind"], "name": workload.name()});
        create(&session, object, "autoscaled").await?;
    }
    Ok(())
}

fn metric(resource: &str, goal: &str) -> Result<Value> {
    let target = match goal.strip_suffix('%') {
        Some(percent) => {
            let percent: u32 =
                percent.parse().with_context(|| format!("invalid percentage {goal}"))?;
            json!({"type": "Utilization", "averageUtilization": percent})
        }
        None => {
            // kubectl reads a bare number as millicores or mebibytes.
            let unit = if resource == "cpu" { "m" } else { "Mi" };
            let unit = if goal.parse::<f64>().is_ok() { unit } else { "" };
            json!({"type": "AverageValue", "averageValue": format!("{goal}{unit}")})
        }
    };
    Ok(json!({"type": "Resource", "resource": {"name": resource, "target": target}}))
}

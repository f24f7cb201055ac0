//! A task goes only to a node that has its volume plugins.

use isopod_swarm_model::plugins::VOLUME_DRIVERS;
use isopod_swarm_model::slots::{self, Step};
use isopod_swarm_model::{Node, Observed, labels, node_id};
use serde_json::{Value, json};

use crate::{World, at};

/// Returns the nodes that a task with a volume of `nfs` must avoid, or the error that it waits with.
/// The nodes `0`, `1` and so on report these drivers.
fn place(drivers: &[Option<&str>]) -> Result<Vec<Value>, Value> {
    let node = |(index, drivers): (usize, &Option<&str>)| {
        let name = index.to_string();
        let member = format!("{}node.id", labels::ATTRIBUTE_PREFIX);
        let mut node = json!({"metadata": {"name": name,
            "labels": {labels::HOSTNAME: name, member: node_id(&name)}}});
        if let Some(drivers) = drivers {
            node["metadata"]["annotations"] = json!({VOLUME_DRIVERS: drivers});
        }
        node
    };
    let nodes = Node::all(drivers.iter().enumerate().map(node).collect(), &[]);

    let mut world = World::new(&json!({}), &json!({}));
    let mount = json!({"Type": "volume", "VolumeOptions": {"DriverConfig": {"Name": "nfs"}}});
    let metadata = &mut world.gated("new")["metadata"];
    metadata["annotations"][labels::TASK_SPEC] =
        json!({"ContainerSpec": {"Mounts": [mount]}}).to_string().into();
    metadata["annotations"][labels::CREATED] = at(1).rfc3339().into();
    metadata["labels"][labels::TASK] = "new".into();
    metadata["labels"][labels::SLOT] = "1".into();

    let observed = Observed::new(&world.service, &nodes, &world.pods, &[], at(100));
    match &slots::plan(&observed, 3, at(100)).steps[..] {
        [Step::PatchPod(_, patch)] => {
            let required = &patch["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
            let fields = required["nodeSelectorTerms"][0]["matchFields"].as_array();
            let avoided = fields.into_iter().flatten().filter(|it| it["operator"] == "NotIn");
            Ok(avoided.map(|it| it["values"][0].clone()).collect())
        }
        [] => {
            let task = &observed.live[0];
            assert_eq!((task.state(), task.desired.as_str()), ("pending", "running"));
            Err(task.status["Err"].clone())
        }
        steps => panic!("{steps:?}"),
    }
}

#[test]
fn a_task_waits_until_a_node_has_its_plugin() {
    let missing = |nodes| Err(json!(format!("no suitable node (missing plugin on {nodes})")));
    assert_eq!(place(&[Some("local")]), missing("1 node"));
    assert_eq!(place(&[Some("local"), Some("local,nfs4")]), missing("2 nodes"));
    assert_eq!(place(&[Some("local,nfs")]), Ok(vec![]));
}

#[test]
fn a_task_avoids_only_the_nodes_that_are_known_to_lack_its_plugin() {
    let drivers = [Some("local"), Some("local,nfs"), None, Some("local")];
    assert_eq!(place(&drivers), Ok(vec![json!("0"), json!("3")]));
    assert_eq!(place(&[Some("local"), None]), Ok(vec![json!("0")]));
}

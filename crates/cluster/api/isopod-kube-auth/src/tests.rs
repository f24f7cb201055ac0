//! Tables of decisions: RBAC, the Node authorizer, audit policies and bootstrap tokens.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use crate::defaults::parse_rule;
use crate::{
    Attributes, AuditLevel, AuditPolicy, Decision, NodeAuthorizer, Rbac, User, bootstrap_user,
    pod_references,
};

fn yaml<T: serde::de::DeserializeOwned>(text: &str) -> T {
    isopod_yaml::from_str(text).expect("valid YAML")
}

/// Reads `VERB RESOURCE[.GROUP][/SUBRESOURCE] [[NAMESPACE/]NAME] [SELECTED_NODE]`, or `VERB /PATH`.
fn action(text: &str) -> Attributes<'_> {
    let mut words = text.split(' ');
    let mut next = || words.next().unwrap_or_default();
    let [verb, target, object, selected_node] = [next(), next(), next(), next()];
    if target.starts_with('/') {
        return Attributes { verb, path: Some(target), namespace: object, ..Default::default() };
    }

    let (resource, subresource) = target.split_once('/').unwrap_or((target, ""));
    let (resource, group) = resource.split_once('.').unwrap_or((resource, ""));
    let (namespace, name) = object.split_once('/').unwrap_or(("", object));
    Attributes { verb, namespace, group, resource, subresource, name, path: None, selected_node }
}

/// Checks lines of the form `ACTION => yes|no [PART OF THE REASON]`.
fn check(table: &str, authorize: impl Fn(&Attributes<'_>) -> Decision) {
    for line in table.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (input, expected) = line.split_once(" => ").expect("an expectation");
        let (answer, reason) = expected.split_once(' ').unwrap_or((expected, ""));
        let decision = authorize(&action(input));
        assert_eq!(decision.allowed, answer == "yes", "{line}: {decision:?}");
        assert!(decision.reason.contains(reason), "{line}: {decision:?}");
    }
}

fn roles() -> Vec<Value> {
    yaml(
        "
- {kind: ClusterRole, metadata: {name: reader}, rules: [{verbs: [get], apiGroups: [''], resources: [pods]}, {verbs: [get], nonResourceURLs: [/logs]}]}
- {kind: Role, metadata: {namespace: a, name: writer}, rules: [{verbs: [create], apiGroups: [apps], resources: [deployments]}]}
- {kind: Role, metadata: {namespace: a, name: odd}, rules: [{verbs: [get], apiGroups: [''], resources: [secrets], resourceNames: one}]}
- {kind: ClusterRoleBinding, metadata: {name: all}, roleRef: {kind: ClusterRole, name: reader}, subjects: [{kind: Group, name: ops}]}
- {kind: RoleBinding, metadata: {namespace: a, name: read}, roleRef: {kind: ClusterRole, name: reader}, subjects: [{kind: User, name: ann}, {kind: ServiceAccount, name: bot}, {kind: ServiceAccount, namespace: b, name: guest}, {kind: Team, name: ops}]}
- {kind: RoleBinding, metadata: {namespace: a, name: write}, roleRef: {kind: Role, name: writer}, subjects: [{kind: User, name: ann}]}
- {kind: RoleBinding, metadata: {namespace: a, name: odd}, roleRef: {kind: Role, name: odd}, subjects: [{kind: User, name: odd}]}
- {kind: RoleBinding, metadata: {namespace: b, name: write}, roleRef: {kind: Role, name: writer}, subjects: [{kind: User, name: ann}]}
- {kind: RoleBinding, metadata: {namespace: b, name: typo}, roleRef: {kind: Rule, name: writer}, subjects: [{kind: User, name: ann}]}",
    )
}

#[test]
fn a_binding_grants_its_role_to_its_subjects_in_its_scope() {
    let cluster = roles();
    let check =
        |user: User, table| check(table, |action| Rbac::new(&cluster, &user).authorize(action));

    check(
        User::authenticated("ann", []),
        r#"get pods a/p => yes RBAC: allowed by RoleBinding "read/a" of ClusterRole "reader" to User "ann"
           get pods c/p => no
           get pods p => no
           get /logs a => no
           create deployments.apps a/ => yes
           create deployments.apps b/ => no RBAC: [role.rbac.authorization.k8s.io "writer" not found, unsupported role reference kind: "Rule"]"#,
    );
    check(
        User::authenticated("bob", ["ops".into()]),
        r#"get pods c/p => yes ClusterRoleBinding "all" of ClusterRole "reader" to Group "ops"
           get /logs => yes
           delete pods c/p => no"#,
    );
    check(User::authenticated("ops", ["ann".into()]), "get pods a/p => no");
    check(User::service_account("a", "bot"), r#"get pods a/p => yes ServiceAccount "bot/a""#);
    check(User::service_account("b", "bot"), "get pods a/p => no");
    check(User::service_account("b", "guest"), "get pods a/p => yes");
    check(User::service_account("a", "guest"), "get pods a/p => no");
    // Names that are not a list must not read as "all names".
    check(User::authenticated("odd", []), "get secrets a/other => no");
}

#[test]
fn a_user_grants_only_what_they_hold() {
    let cluster = roles();
    let ann = User::authenticated("ann", []);
    let check = |namespace, rule, expected: Option<&str>| {
        let result = Rbac::new(&cluster, &ann).check_held(namespace, &[parse_rule(rule)]);
        let missing = result.err().map(|error| error.to_string());
        let missing = missing.as_ref().map(|text| text.split_once('\n').unwrap().1);
        assert_eq!(missing, expected, "{rule}");
    };

    check("a", "get core pods p", None);
    check(
        "a",
        "READ core pods",
        Some(r#"{APIGroups:[""], Resources:["pods"], Verbs:["list" "watch"]}"#),
    );
    check("", "get url /logs", Some(r#"{NonResourceURLs:["/logs"], Verbs:["get"]}"#));
    check(
        "c",
        "get core pods p",
        Some(r#"{APIGroups:[""], Resources:["pods"], ResourceNames:["p"], Verbs:["get"]}"#),
    );
}

#[test]
fn a_node_reaches_its_own_objects_and_those_of_its_pods() {
    let cluster: Vec<Value> = yaml(
        "
- {kind: Pod, metadata: {namespace: a, name: here}, spec: {nodeName: own, serviceAccountName: used, resourceClaims: [{resourceClaimName: used}], volumes: [{secret: {secretName: used}}, {configMap: {name: map}}, {persistentVolumeClaim: {claimName: used}}]}}
- {kind: Pod, metadata: {namespace: a, name: there}, spec: {nodeName: other, imagePullSecrets: [{name: theirs}]}}
- {kind: Pod, metadata: {namespace: a, name: mirror, annotations: {kubernetes.io/config.mirror: x}}, spec: {nodeName: own, imagePullSecrets: [{name: mirrored}]}}
- {kind: PersistentVolume, metadata: {name: used}, spec: {claimRef: {namespace: a, name: used}, rbd: {secretRef: {name: rbd}}, csi: {nodeStageSecretRef: {namespace: b, name: stage}, nodePublishSecretRef: {namespace: b, name: publish}, nodeExpandSecretRef: {namespace: b, name: expand}, controllerPublishSecretRef: {namespace: b, name: controller}}}}
- {kind: PersistentVolume, metadata: {name: idle}, spec: {claimRef: {namespace: a, name: idle}, rbd: {secretRef: {name: idle}}}}
- {kind: VolumeAttachment, metadata: {name: here}, spec: {nodeName: own}}
- {kind: VolumeAttachment, metadata: {name: there}, spec: {nodeName: other}}
- {kind: ResourceSlice, metadata: {name: here}, spec: {nodeName: own}}
- {kind: ResourceSlice, metadata: {name: there}, spec: {nodeName: other}}",
    );

    check("create nodes => no unknown node", |action| {
        NodeAuthorizer::new(&cluster, "").authorize(action)
    });
    check(
        "watch secrets a/used => yes
         get secrets b/used => no no relationship
         get secrets a/map => no no relationship
         get secrets a/theirs => no no relationship
         get secrets a/mirrored => no no relationship
         list secrets a/ => no No Object name
         get secrets used => no only read namespaced
         update secrets a/used => no can only read
         get secrets/status a/used => no cannot read subresource
         get configmaps a/map => yes
         get secrets a/rbd => yes
         get secrets b/rbd => no
         get secrets a/idle => no
         get secrets b/stage => yes
         get secrets b/publish => yes
         get secrets b/expand => yes
         get secrets a/stage => no
         get secrets b/controller => no

         get persistentvolumeclaims a/used => yes
         patch persistentvolumeclaims a/used => no can only get individual
         patch persistentvolumeclaims/status a/used => yes
         patch persistentvolumeclaims/status a/idle => no no relationship
         delete persistentvolumeclaims/status a/used => no can only get/update/patch
         get persistentvolumes used => yes
         get persistentvolumes idle => no
         get persistentvolumes/status used => no cannot get subresource
         get resourceclaims.resource.k8s.io a/used => yes
         get resourceclaims.resource.k8s.io a/idle => no
         get volumeattachments.storage.k8s.io here => yes
         get volumeattachments.storage.k8s.io there => no

         get serviceaccounts a/used => yes
         get serviceaccounts a/idle => no
         get serviceaccounts/token a/used => no can only create tokens
         create serviceaccounts/token a/used => yes
         create serviceaccounts/token a/idle => no no relationship
         create serviceaccounts/token a/ => no can only create tokens
         create serviceaccounts a/used => no token subresource

         update leases.coordination.k8s.io kube-node-lease/own => yes
         create leases.coordination.k8s.io kube-node-lease/ => yes
         update leases.coordination.k8s.io kube-node-lease/other => no same name
         update leases.coordination.k8s.io a/own => no system namespace
         list leases.coordination.k8s.io kube-node-lease/own => no can only get, create
         get csinodes.storage.k8s.io own => yes
         get csinodes.storage.k8s.io other => no
         get csinodes.storage.k8s.io/status own => no

         create resourceslices.resource.k8s.io => yes
         delete resourceslices.resource.k8s.io here => yes
         delete resourceslices.resource.k8s.io there => no
         get resourceslices.resource.k8s.io/status here => no subresources
         list resourceslices.resource.k8s.io / own => yes
         list resourceslices.resource.k8s.io / other => no field selector
         bind resourceslices.resource.k8s.io / own => no

         create nodes => yes
         patch nodes/status own => yes
         get nodes own => yes
         get nodes other => no cannot read 'other'
         list nodes => no cannot read all nodes
         delete nodes own => no
         get nodes/proxy own => no

         create pods a/ => yes
         patch pods/status a/here => yes
         create pods/eviction a/here => yes
         patch pods a/here => no
         create pods/exec a/here => no
         list pods / own => yes
         list pods / other => no field selector
         watch pods a/here => yes
         get pods a/there => no no relationship

         list services => yes
         delete services a/s => no",
        |action| NodeAuthorizer::new(&cluster, "own").authorize(action),
    );
}

#[test]
fn every_reference_of_a_pod_is_found() {
    let check = |pod: &str, expected: &str| {
        let references = pod_references(&yaml(pod));
        let references = references.iter().map(|(resource, name)| format!("{resource}/{name}"));
        assert_eq!(Vec::from_iter(references).join(" "), expected, "{pod}");
    };

    check("spec: {containers: [{env: [{name: a}]}], volumes: [{name: a, emptyDir: {}}]}", "");
    check("spec: {imagePullSecrets: [{name: a}]}", "secrets/a");
    check("status: {resourceClaimStatuses: [{resourceClaimName: a}]}", "resourceclaims/a");
    for list in ["initContainers", "containers", "ephemeralContainers"] {
        let container = "{envFrom: [{secretRef: {name: a}}, {configMapRef: {name: b}}], \
            env: [{valueFrom: {secretKeyRef: {name: c}}}, {valueFrom: {configMapKeyRef: {name: d}}}]}";
        check(
            &format!("spec: {{{list}: [{container}]}}"),
            "secrets/a configmaps/b secrets/c configmaps/d",
        );
    }
    for (source, expected) in [
        (
            "projected: {sources: [{secret: {name: a}}, {configMap: {name: b}}]}",
            "secrets/a configmaps/b",
        ),
        ("azureFile: {secretName: a}", "secrets/a"),
        ("csi: {nodePublishSecretRef: {name: a}}", "secrets/a"),
        ("cephfs: {secretRef: {name: a}}", "secrets/a"),
        ("ephemeral: {}", "persistentvolumeclaims/p-v"),
    ] {
        check(
            &format!("{{metadata: {{name: p}}, spec: {{volumes: [{{name: v, {source}}}]}}}}"),
            expected,
        );
    }
}

#[test]
fn an_audit_rule_matches_only_what_it_names() {
    let ann = User::authenticated("ann", ["ops".into()]);
    let check = |rule: &str, input: &str, expected: bool| {
        let policy = format!(
            "{{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{{level: None, {rule}}}, {{level: Request}}]}}"
        );
        let decision = AuditPolicy::parse(yaml(&policy)).unwrap().decide(&ann, &action(input));
        let level = decision.map(|decision| decision.level);
        assert_eq!(level, (!expected).then_some(AuditLevel::Request), "{rule}: {input}");
    };

    check("users: [ann], userGroups: [ops]", "get pods", true);
    check("users: [bob]", "get pods", false);
    check("userGroups: [dev]", "get pods", false);
    for (rule, matching, other) in [
        ("verbs: [get]", "get /a", "list pods"),
        ("namespaces: [a]", "get pods a/p", "get pods b/p"),
        ("namespaces: [a]", "get pods a/p", "get /a"),
        ("nonResourceURLs: [/a]", "get /a", "get pods"),
        ("nonResourceURLs: ['/a/*']", "get /a/b", "get /b"),
        ("resources: [{group: apps}]", "get deployments.apps", "get pods"),
        ("resources: [{resources: ['*']}]", "get pods/log", "get /a"),
        ("resources: [{resources: [pods]}]", "get pods", "get pods/log"),
        ("resources: [{resources: [pods/log]}]", "get pods/log", "get nodes/log"),
        ("resources: [{resources: ['pods/*']}]", "get pods/log", "get nodes/log"),
        ("resources: [{resources: ['*/log']}]", "get pods/log", "get pods/exec"),
        ("resources: [{resourceNames: [p]}]", "get pods a/p", "get pods a/q"),
    ] {
        check(rule, matching, true);
        check(rule, other, false);
    }
}

#[test]
fn a_bootstrap_token_needs_each_part_of_its_secret() {
    let groups = |change: &dyn Fn(&mut Value)| {
        let mut secret = json!({"kind": "Secret", "type": "bootstrap.kubernetes.io/token",
            "metadata": {"namespace": "kube-system", "name": "bootstrap-token-abcdef"},
            "data": {"token-id": "abcdef", "token-secret": "0123456789abcdef",
                "usage-bootstrap-authentication": "true"}});
        change(&mut secret);
        for value in secret["data"].as_object_mut().unwrap().values_mut() {
            *value = BASE64_STANDARD.encode(value.as_str().unwrap()).into();
        }
        let user = bootstrap_user(&vec![secret], "abcdef.0123456789abcdef", 60)?;
        assert_eq!(user.name, "system:bootstrap:abcdef");
        Some(user.groups.len())
    };

    assert_eq!(groups(&|secret| secret["type"] = "Opaque".into()), None);
    assert_eq!(groups(&|secret| secret["metadata"]["deletionTimestamp"] = "now".into()), None);
    for (key, value, expected) in [
        ("token-id", "abcdeg", None),
        ("token-secret", "0123456789abcdeg", None),
        ("usage-bootstrap-authentication", "false", None),
        ("expiration", "1970-01-01T00:01:01Z", Some(2)),
        ("expiration", "1970-01-01T00:01:00Z", None),
        ("expiration", "tomorrow", None),
        ("auth-extra-groups", "system:bootstrappers:a", Some(3)),
        ("auth-extra-groups", "system:bootstrappers:a,system:masters", None),
        ("auth-extra-groups", "system:bootstrappers:kubeadm:default-node-token", Some(3)),
        ("auth-extra-groups", "", Some(2)),
        ("auth-extra-groups", "system:bootstrappers:a,", None),
        ("auth-extra-groups", "system:bootstrappers:", None),
        ("auth-extra-groups", "system:bootstrappers:a-", None),
        ("auth-extra-groups", "system:bootstrappers:Ab", None),
    ] {
        assert_eq!(groups(&|secret| secret["data"][key] = value.into()), expected, "{key}={value}");
    }
}

#[test]
fn a_node_needs_both_its_name_and_its_group() {
    let user = |name, group: &str| User::authenticated(name, [group.to_owned()]);
    assert_eq!(user("system:node:a", "system:nodes").node(), Some("a"));
    assert_eq!(user("system:node:a", "ops").node(), None);
    assert_eq!(user("a", "system:nodes").node(), None);

    assert_eq!(user("system:isopod-network:a", "system:isopod-network").addons_node(), Some("a"));
    assert_eq!(user("system:isopod-network:a", "ops").addons_node(), None);

    assert!(user("a", "system:masters").is_privileged() && !user("a", "ops").is_privileged());
    assert_eq!(User::anonymous().groups, ["system:unauthenticated"]);
    for name in
        ["system:serviceaccount::a", "system:serviceaccount:a:", "system:serviceaccount:a:b:c"]
    {
        assert_eq!(user(name, "ops").account(), None, "{name}");
    }
}

# The kinds of the random sequences, and templates of their objects.
#
#   name: X       a member of every whole object        {any: [X, Y]}   one of the values
#   name?: X      a member of about half of them        {some: [X, Y]}  a list of some, in any order
#   name??: X     a rare member
#
# A subresource with a `method` gets exactly that request. Any other is applied, patched or replaced.

parts:
  - &word {any: [one, two]}
  - &count {any: [0, 1, 2]}
  - &flag {any: [true, false]}
  - &words {"k?": *word, "l?": *word}
  - &quantity {any: [500m, "0.5", 1, 1000m, 1Gi, 1024Mi]}
  - &selector {matchLabels: {app: x}}
  - &conditions
    some:
      - {type: First, status: {any: ["True", "False"]}, "reason?": *word}
      - {type: Second, status: "True"}
  - &containers
    some:
      - name: web
        image: {any: [web, "web:1"]}
        args?: {some: [x, z]}
        env?: {some: [{name: A, value: *word}, {name: B, "value?": {any: ["", two]}}, {name: C, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]}
        ports?: {some: [{containerPort: 80, "name?": http}, {containerPort: 53, protocol: UDP}, {containerPort: 53, "protocol?": TCP}]}
        resources?: {"limits?": {cpu: *quantity}, "requests??": {cpu: 100m}}
        readinessProbe??: {httpGet: {port: {any: [80, http]}}, "periodSeconds?": 5}
        stdin??: *flag
      - {name: log, image: "log:1", "securityContext??": {"runAsUser?": *count}}
  - &pod
    containers: *containers
    nodeSelector??: *words
    tolerations??: {some: [{key: a, operator: Exists}, {key: b, value: *word}]}
    volumes?: {some: [{name: v, emptyDir: {}}, {name: w, configMap: {name: *word}}]}
    hostNetwork??: false
    terminationGracePeriodSeconds??: {any: [0, 10]}
  - &template {metadata: {labels: {app: x, "v?": *word}}, spec: *pod}
  - &jobTemplate {spec: {containers: *containers, restartPolicy: Never}}
  - &scale {path: scale, apiVersion: autoscaling/v1, kind: Scale, body: {spec: {replicas: {any: [0, 1, 3]}}}}

  - &string {type: string}
  - &integer {type: integer}
  - &tuning {type: object, properties: {level: {type: integer, default: 1}, cache: {type: boolean}}}
  - &commonSchema
    replicas: {type: integer, minimum: 0, default: 1}
    mode: {type: string, enum: [one, two], default: one}
    note: {type: string, nullable: true}
    tags: {type: array, x-kubernetes-list-type: set, items: *string}
    args: {type: array, items: *string}
    selector: {type: object, x-kubernetes-map-type: atomic, additionalProperties: *string}
    limits: {type: object, additionalProperties: *string}
    extra: {type: object, x-kubernetes-preserve-unknown-fields: true}
    ports:
      type: array
      x-kubernetes-list-type: map
      x-kubernetes-list-map-keys: [name]
      items: {type: object, required: [name], properties: {name: *string, port: *integer, protocol: {type: string, default: TCP}}}
  - &statusSchema
    type: object
    properties:
      phase: *string
      replicas: *integer
      conditions:
        type: array
        x-kubernetes-list-type: map
        x-kubernetes-list-map-keys: [type]
        items: {type: object, required: [type], properties: {type: *string, status: *string, reason: *string}}
  - &v1
    name: v1
    served: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec: {type: object, properties: {<<: *commonSchema, size: *integer, tuning: *tuning}}
          status: *statusSchema
  - &v2
    name: v2
    served: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec: {type: object, properties: {<<: *commonSchema, capacity: {type: object, properties: {gigabytes: *integer}}, options: *tuning}}
          status: *statusSchema
  - &withSubresources
    subresources: {status: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}
  - &common
    replicas??: *count
    mode?: *word
    note??: {any: [one, null]}
    tags?: {some: [x, z, w]}
    args??: {some: [x, z]}
    selector??: *words
    limits?: *words
    extra??: {"a?": {any: [1, {"b?": *word}, [1]]}, "c?": *word}
    ports?: {some: [{name: p, "port?": *count}, {name: q, "protocol?": UDP}, {name: r}]}
  - &status {"phase?": *word, "replicas?": *count, "conditions?": *conditions}
  - &tuned {"level?": *count, "cache?": *flag}
  - &customVersions
    test.example/v1: &first {spec: {<<: *common, "size?": *count, "tuning?": *tuned}, "status??": *status}
    test.example/v2: {spec: {<<: *common, "capacity?": {gigabytes: *count}, "options?": *tuned}, "status??": *status}

metadata:
  labels?: {"a?": {any: ["1", "2"]}, "b?": {any: ["1", "2"]}, "verdict??": {any: [deny, warn]}}
  annotations??: *words
  finalizers??: {some: [test.example/a, test.example/b]}
  ownerReferences??: {some: [{apiVersion: v1, kind: ConfigMap, name: o, uid: "1", "controller?": true}, {apiVersion: v1, kind: ConfigMap, name: p, uid: "2"}]}

custom:
  - plural: disks
    kind: Disk
    definition:
      conversion: {strategy: Webhook}
      versions: [{<<: [*v1, *withSubresources], storage: true}, {<<: [*v2, *withSubresources], storage: false}]
    versions: *customVersions
    subresources: [{path: status, body: {status: *status}}, *scale]
  - plural: tapes
    kind: Tape
    scope: Cluster
    definition:
      conversion: {strategy: Webhook}
      versions: [{<<: *v1, storage: false}, {<<: *v2, storage: true}]
    versions: *customVersions
  # Without a conversion webhook, the versions have the same fields.
  - plural: notes
    kind: Note
    definition:
      versions: [{<<: [*v1, *withSubresources], storage: true}, {<<: [*v1, *withSubresources], name: v2, storage: false}]
    versions: {test.example/v1: *first, test.example/v2: *first}
    subresources: [{path: status, body: {status: *status}}, *scale]

builtin:
  - {plural: configmaps, kind: ConfigMap, versions: {v1: {"data?": *words, "binaryData??": {m: YQ==}, "immutable??": *flag}}}
  - {plural: secrets, kind: Secret, versions: {v1: {"data?": {"k?": {any: [YQ==, Yg==]}}, "stringData?": *words, "type??": {any: [Opaque, test]}}}}
  - plural: serviceaccounts
    kind: ServiceAccount
    versions: {v1: {"secrets?": {some: [{name: s}, {name: t}]}, "imagePullSecrets?": {some: [{name: s}, {name: t}]}, "automountServiceAccountToken?": *flag}}
    subresources: [{path: token, method: POST, apiVersion: authentication.k8s.io/v1, kind: TokenRequest, body: {spec: {"audiences?": [vault], "expirationSeconds?": 600}}}]
  - plural: services
    kind: Service
    versions:
      v1:
        spec:
          type?: {any: [ClusterIP, NodePort, LoadBalancer]}
          selector?: *words
          sessionAffinity??: {any: [None, ClientIP]}
          externalTrafficPolicy??: {any: [Cluster, Local]}
          ports: {some: [{name: http, port: 80, "targetPort?": {any: [8080, http]}}, {name: udp, port: 53, protocol: UDP}, {name: tcp, port: 53, "protocol?": TCP}]}
    subresources:
      - {path: status, body: {status: {"loadBalancer?": {ingress: {some: [{hostname: a.example}, {hostname: b.example}]}}}}}
  - plural: pods
    kind: Pod
    versions: {v1: {spec: {any: [*pod, {containers: [{name: web, image: {any: ["web:1", "web:2"]}}], "activeDeadlineSeconds??": {any: [5, 9]}}]}}}
    subresources:
      - {path: status, body: {status: {"phase?": {any: [Running, Failed]}, "conditions?": *conditions}}}
      - {path: ephemeralcontainers, body: {spec: {ephemeralContainers: [{name: debug, image: "debug:1"}]}}}
      - {path: resize, body: {spec: {containers: [{name: web, resources: {limits: {cpu: *quantity}}}]}}}
      - {path: binding, method: POST, apiVersion: v1, kind: Binding, body: {target: {name: absent}}}
      - {path: eviction, method: POST, apiVersion: policy/v1, kind: Eviction, body: {"deleteOptions?": {gracePeriodSeconds: 5}}}
      - {path: "exec?command=a&stdout=true&container=web", method: POST}
      - {path: "attach?stdin=true&container=web", method: POST}
      - {path: proxy/a, method: GET}
      - {path: "portforward?ports=80", method: POST}
  - plural: persistentvolumeclaims
    kind: PersistentVolumeClaim
    versions: {v1: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: {any: [1Gi, 1024Mi, 1Gi, 2Gi]}}}, "volumeName??": v}}}
    subresources: [{path: status, body: {status: {"phase?": Bound, "capacity?": {storage: 1Gi}}}}]
  - plural: replicationcontrollers
    kind: ReplicationController
    versions: {v1: {spec: {"replicas?": *count, selector: {app: x}, template: *template}}}
    subresources: [*scale]
  - plural: nodes
    kind: Node
    scope: Cluster
    versions: {v1: {"spec?": {"unschedulable?": *flag, "taints?": {some: [{key: a, effect: NoSchedule}, {key: b, effect: NoSchedule}]}}}}
    subresources: [{path: status, body: {status: {"conditions?": *conditions, "capacity?": {cpu: *quantity}}}}]
  - plural: namespaces
    kind: Namespace
    scope: Cluster
    versions: {v1: {"spec??": {"finalizers?": [test.example/c]}}}
  - plural: deployments
    kind: Deployment
    versions:
      apps/v1:
        spec:
          replicas?: *count
          paused??: *flag
          strategy??: {any: [{type: Recreate}, {rollingUpdate: {"maxSurge?": {any: [1, 50%]}}}]}
          selector: *selector
          template: *template
    subresources: [{path: status, body: {status: {"replicas?": *count, "conditions?": *conditions}}}, *scale]
  - plural: statefulsets
    kind: StatefulSet
    versions:
      apps/v1:
        spec:
          replicas?: *count
          serviceName: web
          updateStrategy??: {type: {any: [OnDelete, RollingUpdate]}}
          selector: *selector
          template: *template
          volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: {any: [1Gi, 1Gi, 1Gi, 1Gi, 1024Mi]}}}}}]
    subresources: [*scale]
  - plural: daemonsets
    kind: DaemonSet
    versions: {apps/v1: {spec: {"minReadySeconds?": *count, selector: *selector, template: *template}}}
    subresources: [{path: status, body: {status: {numberReady: *count}}}]
  - plural: jobs
    kind: Job
    versions: {batch/v1: {spec: {"parallelism?": *count, "suspend?": *flag, "ttlSecondsAfterFinished??": *count, template: {spec: {containers: [{name: job, image: "job:1"}], restartPolicy: Never}}}}}
    subresources: [{path: status, body: {status: {"active?": *count}}}]
  - plural: cronjobs
    kind: CronJob
    versions: {batch/v1: {spec: {schedule: {any: ["@daily", "5 * * * *"]}, "suspend?": *flag, jobTemplate: {spec: {template: *jobTemplate}}}}}
  - plural: horizontalpodautoscalers
    kind: HorizontalPodAutoscaler
    versions:
      autoscaling/v1: {spec: {scaleTargetRef: &target {apiVersion: apps/v1, kind: Deployment, name: *word}, maxReplicas: {any: [3, 5]}, "minReplicas?": 2, "targetCPUUtilizationPercentage?": {any: [50, 70]}}}
      autoscaling/v2: {spec: {scaleTargetRef: *target, maxReplicas: {any: [3, 5]}, "minReplicas?": 2, "metrics?": [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: {any: [50, 70]}}}}]}}
  - plural: ingresses
    kind: Ingress
    versions:
      networking.k8s.io/v1:
        spec:
          defaultBackend: {service: {name: *word, port: {number: 80}}}
          ingressClassName?: *word
          tls?: {some: [{hosts: [a.example]}, {secretName: s}]}
  - plural: poddisruptionbudgets
    kind: PodDisruptionBudget
    versions: {policy/v1: {spec: {"minAvailable?": {any: [1, 50%]}, selector: {matchLabels: {app: other, "v?": *word}}}}}
  - plural: roles
    kind: Role
    versions: {rbac.authorization.k8s.io/v1: {"rules?": {some: [{apiGroups: [""], resources: [pods], verbs: {some: [get, list]}}, {apiGroups: [apps], resources: ["*"], verbs: [get]}]}}}

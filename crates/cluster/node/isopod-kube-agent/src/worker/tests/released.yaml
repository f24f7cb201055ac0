# Two running pods as a node of release 50d14307 left them: each with the status in the API, and with
# the annotations of its containers in the runtime. Do not regenerate this file.
- pod:
    apiVersion: v1
    kind: Pod
    metadata: {creationTimestamp: '2026-12-27T13:01:47Z', generation: 1, name: web, namespace: default, resourceVersion: '245',
      uid: b7d0188e-8043-4f93-b04f-12f13f1e3731}
    spec:
      automountServiceAccountToken: false
      containers:
      - command: [sleep, '9999']
        image: bb
        imagePullPolicy: Always
        lifecycle:
          preStop:
            httpGet:
              httpHeaders:
              - {name: A, value: b}
              path: /stop
              port: http
              scheme: HTTP
        name: web
        ports:
        - {containerPort: 8080, name: http, protocol: TCP}
        readinessProbe:
          exec:
            command: ['true']
          failureThreshold: 3
          periodSeconds: 10
          successThreshold: 1
          timeoutSeconds: 1
        resources:
          limits: {memory: 1Gi}
          requests: {cpu: 100m, memory: 512Mi}
        terminationMessagePath: /dev/termination-log
        terminationMessagePolicy: File
        volumeMounts:
        - {mountPath: /v, name: v, readOnly: true}
      dnsPolicy: ClusterFirst
      enableServiceLinks: true
      initContainers:
      - command: ['true']
        image: bb
        imagePullPolicy: Always
        name: setup
        resources: {}
        terminationMessagePath: /dev/termination-log
        terminationMessagePolicy: File
      nodeName: node
      preemptionPolicy: PreemptLowerPriority
      priority: 0
      restartPolicy: Always
      schedulerName: default-scheduler
      securityContext: {}
      serviceAccount: default
      serviceAccountName: default
      terminationGracePeriodSeconds: 1
      tolerations:
      - {effect: NoExecute, key: node.kubernetes.io/not-ready, operator: Exists, tolerationSeconds: 300}
      - {effect: NoExecute, key: node.kubernetes.io/unreachable, operator: Exists, tolerationSeconds: 300}
      volumes:
      - emptyDir: {}
        name: v
    status:
      conditions:
      - {lastProbeTime: null, lastTransitionTime: '2026-12-27T13:01:47Z', observedGeneration: 1, status: 'True',
        type: PodReadyToStartContainers}
      - {lastProbeTime: null, lastTransitionTime: '2026-12-27T13:01:47Z', observedGeneration: 1, status: 'True',
        type: Initialized}
      - {lastProbeTime: null, lastTransitionTime: '2026-12-27T13:01:48Z', observedGeneration: 1, status: 'True',
        type: Ready}
      - {lastProbeTime: null, lastTransitionTime: '2026-12-27T13:01:48Z', observedGeneration: 1, status: 'True',
        type: ContainersReady}
      - {lastProbeTime: null, lastTransitionTime: '2026-12-27T13:01:47Z', observedGeneration: 1, status: 'True',
        type: PodScheduled}
      containerStatuses:
      - allocatedResources: {cpu: 100m, memory: 512Mi}
        containerID: isopod://2c699f1face691cca24d7945aa32021529bf97eff5d4cadb2d838284887e2736
        image: docker.io/library/bb:latest
        imageID: docker.io/library/bb@sha256:787cb3d97321e9bb0c998658045a9cec5e0b6f81e59931e1bc7f78ab7220119d
        lastState: {}
        name: web
        ready: true
        resources:
          limits: {memory: 1Gi}
          requests: {cpu: 100m, memory: 512Mi}
        restartCount: 0
        started: true
        state:
          running: {startedAt: '2026-12-27T13:01:48Z'}
        volumeMounts:
        - {mountPath: /v, name: v, readOnly: true, recursiveReadOnly: Disabled}
      hostIP: 192.0.2.1
      hostIPs:
      - {ip: 192.0.2.1}
      initContainerStatuses:
      - containerID: isopod://a4ceea6d3e64a49bb8248a9eb3bb3c7e749f9766d8077967226c4dba81f7c537
        image: docker.io/library/bb:latest
        imageID: docker.io/library/bb@sha256:787cb3d97321e9bb0c998658045a9cec5e0b6f81e59931e1bc7f78ab7220119d
        lastState: {}
        name: setup
        ready: true
        resources: {}
        restartCount: 0
        started: false
        state:
          terminated: {containerID: 'isopod://a4ceea6d3e64a49bb8248a9eb3bb3c7e749f9766d8077967226c4dba81f7c537',
            exitCode: 0, finishedAt: '2026-12-27T13:01:47Z', reason: Completed, startedAt: '2026-12-27T13:01:47Z'}
      observedGeneration: 1
      phase: Running
      podIP: 10.42.0.3
      podIPs:
      - {ip: 10.42.0.3}
      qosClass: Burstable
      startTime: '2026-12-27T13:01:47Z'
  annotations:
    setup: {dev.isopod.container.crashes: '0', dev.isopod.container.resources: '{}', io.kubernetes.container.hash: 8ff131c0,
      io.kubernetes.container.restartCount: '0', io.kubernetes.pod.terminationGracePeriod: '1'}
    web: {dev.isopod.container.crashes: '0', dev.isopod.container.resources: '{"limits":{"memory":"1Gi"},"requests":{"cpu":"100m","memory":"512Mi"}}',
      io.kubernetes.container.hash: 5aaeaa84, io.kubernetes.container.preStopHandler: '{"httpGet":{"host":"10.42.0.3","httpHeaders":[{"name":"A","value":"b"}],"path":"/stop","port":8080,"scheme":"HTTP"}}',
      io.kubernetes.container.restartCount: '0', io.kubernetes.pod.terminationGracePeriod: '1'}
- pod:
    apiVersion: v1
    kind: Pod
    metadata: {name: web-node, namespace: default, uid: 6b1ea3b58e832f529b45c2f6e7dd5bac}
    spec:
      containers:
      - command: [sleep, '9999']
        image: bb
        imagePullPolicy: Always
        name: a
        resources:
          limits: {cpu: '1.500', memory: 1G}
          requests: {cpu: '1.500', memory: 1G}
        terminationMessagePath: /dev/termination-log
        terminationMessagePolicy: File
      dnsPolicy: ClusterFirst
      enableServiceLinks: true
      nodeName: node
      preemptionPolicy: PreemptLowerPriority
      priority: 0
      restartPolicy: Always
      schedulerName: default-scheduler
      securityContext: {}
      terminationGracePeriodSeconds: 30
      tolerations:
      - {effect: NoExecute, operator: Exists}
    status:
      conditions:
      - {lastProbeTime: null, lastTransitionTime: '2026-12-27T13:01:46Z', status: 'True', type: PodReadyToStartContainers}
      - {lastProbeTime: null, lastTransitionTime: '2026-12-27T13:01:46Z', status: 'True', type: Initialized}
      - {lastProbeTime: null, lastTransitionTime: '2026-12-27T13:01:47Z', status: 'True', type: Ready}
      - {lastProbeTime: null, lastTransitionTime: '2026-12-27T13:01:47Z', status: 'True', type: ContainersReady}
      - {lastProbeTime: null, lastTransitionTime: '2026-12-27T13:01:46Z', status: 'True', type: PodScheduled}
      containerStatuses:
      - allocatedResources: {cpu: '1.500', memory: 1G}
        containerID: isopod://1227de9085a8b871951913227f902bb469735708c68b58f0dc352cd45ce2175a
        image: docker.io/library/bb:latest
        imageID: docker.io/library/bb@sha256:787cb3d97321e9bb0c998658045a9cec5e0b6f81e59931e1bc7f78ab7220119d
        lastState: {}
        name: a
        ready: true
        resources:
          limits: {cpu: '1.500', memory: 1G}
          requests: {cpu: '1.500', memory: 1G}
        restartCount: 0
        started: true
        state:
          running: {startedAt: '2026-12-27T13:01:46Z'}
      hostIP: 192.0.2.1
      hostIPs:
      - {ip: 192.0.2.1}
      phase: Running
      podIP: 10.42.0.2
      podIPs:
      - {ip: 10.42.0.2}
      qosClass: Guaranteed
      startTime: '2026-12-27T13:01:46Z'
  annotations:
    a: {dev.isopod.container.crashes: '0', dev.isopod.container.resources: '{"limits":{"cpu":"1.500","memory":"1G"},"requests":{"cpu":"1.500","memory":"1G"}}',
      io.kubernetes.container.hash: 084d2a71, io.kubernetes.container.restartCount: '0', io.kubernetes.pod.terminationGracePeriod: '30'}

# Pods that check their own environment, and succeed only if it is right.
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {color: blue, size: "2"}
---
apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {password: swordfish}
---
apiVersion: v1
kind: Pod
metadata: {name: environment, labels: {tier: back}}
spec:
  restartPolicy: Never
  containers:
  - name: main
    image: bb
    resources: {requests: {cpu: 10m, memory: 16Mi}, limits: {cpu: 1250m, memory: 64Mi}}
    envFrom:
    - {configMapRef: {name: settings}, prefix: C_}
    - {secretRef: {name: login}}
    - {secretRef: {name: absent, optional: true}}
    env:
    - {name: A, value: one}
    - {name: B, value: "$(A)-$(C_color)-$(NONE)"}
    - {name: KEY, valueFrom: {secretKeyRef: {name: login, key: password}}}
    - {name: GONE, valueFrom: {configMapKeyRef: {name: settings, key: gone, optional: true}}}
    - {name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
    - {name: TIER, valueFrom: {fieldRef: {fieldPath: "metadata.labels['tier']"}}}
    - {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
    - {name: CPU, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
    - {name: MEMORY, valueFrom: {resourceFieldRef: {resource: requests.memory, divisor: 1Mi}}}
    workingDir: /tmp
    command: [sh, -exc]
    args:
    - |
      test "$B" = 'one-blue-$''(NONE)'
      test "$(A) $KEY $password $C_size ${GONE-unset}" = "one swordfish swordfish 2 unset"
      test "$NAME $TIER $CPU $MEMORY $PWD" = "environment back 2 16 /tmp"
      test "$KUBERNETES_SERVICE_PORT" = 443
      ip address | grep -F "$IP/"
---
apiVersion: v1
kind: Pod
metadata: {name: names}
spec:
  restartPolicy: Never
  hostname: web
  subdomain: shop
  hostAliases: [{ip: 192.0.2.9, hostnames: [one, two]}]
  dnsConfig: {searches: [extra.test], options: [{name: ndots, value: "2"}]}
  containers:
  - name: main
    image: bb
    command: [sh, -exc]
    args:
    - |
      test `hostname` = web
      grep 'Kubernetes-managed' /etc/hosts
      grep 'web.shop.*.svc.cluster.local.web$' /etc/hosts
      grep '^192.0.2.9.one.two$' /etc/hosts
      grep '^search .* svc.cluster.local cluster.local.* extra.test$' /etc/resolv.conf
      grep '^options ndots:2$' /etc/resolv.conf
---
apiVersion: v1
kind: Pod
metadata: {name: security}
spec:
  restartPolicy: Never
  securityContext:
    runAsUser: 1001
    runAsGroup: 2002
    supplementalGroups: [3003]
    sysctls: [{name: kernel.shm_rmid_forced, value: "1"}]
  containers:
  - name: confined
    image: bb
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      seccompProfile: {type: RuntimeDefault}
      capabilities: {drop: [ALL]}
    command: [sh, -exc]
    args:
    - |
      test "`id -u` `id -g`" = "1001 2002"
      id -G | grep 3003
      grep '^NoNewPrivs:.1' /proc/self/status
      grep '^Seccomp:.2' /proc/self/status
      grep '^CapBnd:.0*$' /proc/self/status
      grep 1 /proc/sys/kernel/shm_rmid_forced
      if touch /tmp/file; then exit 1; fi
  - name: overridden
    image: bb
    securityContext: {runAsUser: 1002}
    command: [sh, -exc, 'test `id -u` = 1002; grep "^NoNewPrivs:.0" /proc/self/status']
---
apiVersion: v1
kind: Pod
metadata: {name: limits}
spec:
  restartPolicy: Never
  containers:
  - name: main
    image: bb
    resources: {requests: {cpu: 10m}, limits: {cpu: 500m, memory: 64Mi}}
    command: [sh, -exc]
    args:
    - |
      cd /sys/fs/cgroup
      cat memory.max memory/memory.limit_in_bytes | grep -x 67108864
      cat cpu.max cpu/cpu.cfs_quota_us | grep -w 50000
---
apiVersion: v1
kind: Pod
metadata: {name: order}
spec:
  restartPolicy: Never
  volumes: [{name: shared, emptyDir: {}}]
  initContainers:
  - name: first
    image: bb
    volumeMounts: &shared [{name: shared, mountPath: /shared}]
    command: [sh, -c, echo first >>/shared/order]
  - name: sidecar
    image: bb
    restartPolicy: Always
    volumeMounts: *shared
    startupProbe: {exec: {command: [grep, sidecar, /shared/order]}, timeoutSeconds: 30}
    command: [sh, -c, 'trap exit TERM; sleep 0.3; echo sidecar >>/shared/order; sleep 999 & wait']
  - name: second
    image: bb
    volumeMounts: *shared
    command: [sh, -c, echo second >>/shared/order]
  containers:
  - name: main
    image: bb
    volumeMounts: *shared
    lifecycle: {postStart: {exec: {command: [touch, /shared/hook]}}}
    command: [sh, -exc]
    args:
    - |
      test "`xargs </shared/order`" = "first sidecar second"
      until test -e /shared/hook; do sleep 0.1; done
      sleep 1
---
apiVersion: v1
kind: Pod
metadata: {name: shared-processes}
spec:
  restartPolicy: Never
  shareProcessNamespace: true
  containers:
  - {name: sleeper, image: bb, command: [sh, -c, 'sleep 987; true']}
  - {name: waker, image: bb, command: [sh, -c, 'until killall sleep; do usleep 100000; done']}

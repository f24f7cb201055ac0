# Pods that check their own volumes, and succeed only if they are right.
apiVersion: v1
kind: ConfigMap
metadata: {name: files}
data: {color: blue, size: "2"}
binaryData: {raw: AAEC}
---
apiVersion: v1
kind: Secret
metadata: {name: keys}
stringData: {password: swordfish}
---
apiVersion: v1
kind: Pod
metadata: {name: projections, labels: {a: "1", b: two}}
spec:
  restartPolicy: Never
  volumes:
  - {name: all, configMap: {name: files}}
  - {name: items, configMap: {name: files, items: [{key: color, path: deep/er/color, mode: 0400}]}}
  - {name: secret, secret: {secretName: keys, defaultMode: 0440}}
  - {name: absent, secret: {secretName: absent, optional: true}}
  - name: downward
    downwardAPI:
      items:
      - {path: labels, fieldRef: {fieldPath: metadata.labels}}
      - {path: cpu, resourceFieldRef: {containerName: main, resource: requests.cpu, divisor: 1m}}
      - {path: memory, resourceFieldRef: {containerName: main, resource: limits.memory}}
  - name: projected
    projected:
      sources:
      - configMap: {name: files}
      - secret: {name: keys}
      - downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}}]}
      - serviceAccountToken: {path: token, audience: vault}
  containers:
  - name: main
    image: bb
    resources: {requests: {cpu: 15m}}
    volumeMounts:
    - {name: all, mountPath: /all}
    - {name: items, mountPath: /items}
    - {name: secret, mountPath: /secret}
    - {name: absent, mountPath: /absent}
    - {name: downward, mountPath: /downward}
    - {name: projected, mountPath: /projected}
    command: [sh, -exc]
    args:
    - |
      test "`ls /all | xargs` `cat /all/color` `xxd -p /all/raw`" = "color raw size blue 000102"
      test "`ls /items` `stat -Lc %a /all/color /items/deep/er/color /secret/password | xargs`" = "deep 644 400 440"
      test "`cat /secret/password` `stat -fc %T /secret`" = "swordfish tmpfs"
      test -z "`ls /absent`"
      grep -x 'b="two"' /downward/labels
      test `cat /downward/cpu` = 15 -a `cat /downward/memory` -gt 1000000
      test "`ls /projected | xargs`" = "color name password raw size token"
      cut -d. -f2 /projected/token | base64 -d | grep vault
      test "`ls /var/run/secrets/kubernetes.io/serviceaccount | xargs`" = "ca.crt namespace token"
      if touch /all/new; then exit 1; fi
---
apiVersion: v1
kind: Pod
metadata: {name: empty-dirs}
spec:
  restartPolicy: Never
  volumes:
  - {name: disk, emptyDir: {}}
  - {name: memory, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
  containers:
  - name: main
    image: bb
    securityContext: {runAsUser: 1001}
    volumeMounts: [{name: disk, mountPath: /disk}, {name: memory, mountPath: /memory}]
    command: [sh, -exc]
    args:
    - |
      test "`stat -c %a /disk` `stat -fc %T /memory`" = "777 tmpfs"
      touch /disk/file /memory/file
      if head -c 2000000 /dev/zero >/memory/file; then exit 1; fi
---
apiVersion: v1
kind: Pod
metadata: {name: fs-group}
spec:
  restartPolicy: Never
  securityContext: {runAsUser: 1001, fsGroup: 4004}
  volumes:
  - {name: disk, emptyDir: {}}
  - {name: secret, secret: {secretName: keys, defaultMode: 0400}}
  containers:
  - name: main
    image: bb
    volumeMounts: [{name: disk, mountPath: /disk}, {name: secret, mountPath: /secret}]
    command: [sh, -exc]
    args:
    - |
      touch /disk/file
      test "`stat -c %g /disk/file` `stat -Lc %g:%a /secret/password`" = "4004 4004:440"
      cat /secret/password /var/run/secrets/kubernetes.io/serviceaccount/token >/dev/null
---
apiVersion: v1
kind: Pod
metadata: {name: subpaths}
spec:
  restartPolicy: Never
  volumes:
  - {name: disk, emptyDir: {}}
  - {name: files, configMap: {name: files}}
  - {name: host, hostPath: {path: /proc/sys/kernel, type: Directory}}
  containers:
  - name: main
    image: bb
    env: [{name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
    volumeMounts:
    - {name: disk, mountPath: /disk}
    - {name: disk, mountPath: /part, subPathExpr: "pods/$(NAME)"}
    - {name: files, mountPath: /etc/color, subPath: color}
    - {name: host, mountPath: /host, readOnly: true}
    command: [sh, -exc]
    args:
    - |
      touch /part/file
      test -e /disk/pods/subpaths/file
      test "`cat /etc/color` `cat /host/ostype`" = "blue Linux"

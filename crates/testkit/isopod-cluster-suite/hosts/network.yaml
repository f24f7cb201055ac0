# A web server on each of the nodes a and b. / gives the pod's name, /large a file of many packets,
# and /cgi-bin/client the client's address. The Service web has both, and only-b has one.
apiVersion: v1
kind: Pod
metadata: {name: web-a, labels: {app: web, node: a}}
spec:
  nodeName: a
  terminationGracePeriodSeconds: 0
  containers:
  - name: web
    image: bb
    command:
    - sh
    - -c
    - |
      cd /tmp; mkdir cgi-bin; hostname >index.html; head -c 300000 /bin/busybox >large
      printf '#!/bin/sh\necho; echo $REMOTE_ADDR | sed "s/.*ffff://; s/[][]//g"\n' >cgi-bin/client
      chmod +x cgi-bin/client; exec httpd -f -p 8080
    readinessProbe: {tcpSocket: {port: 8080}, timeoutSeconds: 5}
---
apiVersion: v1
kind: Pod
metadata: {name: web-b, labels: {app: web, node: b}}
spec:
  nodeName: b
  terminationGracePeriodSeconds: 0
  containers:
  - name: web
    image: bb
    command:
    - sh
    - -c
    - |
      cd /tmp; mkdir cgi-bin; hostname >index.html; head -c 300000 /bin/busybox >large
      printf '#!/bin/sh\necho; echo $REMOTE_ADDR | sed "s/.*ffff://; s/[][]//g"\n' >cgi-bin/client
      chmod +x cgi-bin/client; exec httpd -f -p 8080
    readinessProbe: {tcpSocket: {port: 8080}, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ipFamilyPolicy: PreferDualStack, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: only-b}
spec:
  type: LoadBalancer
  selector: {node: b}
  ipFamilyPolicy: PreferDualStack
  ports: [{port: 8100, targetPort: 8080, nodePort: 30100}]

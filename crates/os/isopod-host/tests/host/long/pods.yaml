apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: isopod/toolbox
          imagePullPolicy: Never
          command: [sh, -c, "echo served >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"]
          resources: {requests: {cpu: 100m}, limits: {cpu: 500m, memory: 64Mi}}
          readinessProbe: {tcpSocket: {port: 8080}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  restartPolicy: Never
  containers:
    - name: client
      image: isopod/toolbox
      imagePullPolicy: Never
      command: [sh, -c, "until wget -T 5 -qO- http://web/; do sleep 1; done"]
---
apiVersion: v1
kind: Pod
metadata: {name: greedy}
spec:
  restartPolicy: Never
  containers:
    - name: greedy
      image: isopod/toolbox
      imagePullPolicy: Never
      command: [dd, if=/dev/zero, of=/dev/null, bs=100M, count=1]
      resources: {limits: {memory: 32Mi}}

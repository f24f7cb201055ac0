# Three web servers that answer with their pod's and node's names, on port 30080 of every node.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 3
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: web}
      containers:
        - name: web
          # The host OS holds this image.
          image: isopod/toolbox
          imagePullPolicy: Never
          command:
            - sh
            - -c
            - echo "Hello from $HOSTNAME on $NODE" >/tmp/index.html; trap exit TERM; httpd -f -p 8080 -h /tmp & wait
          env:
            - name: NODE
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
          resources:
            limits: {memory: 64Mi}
          readinessProbe:
            tcpSocket: {port: 8080}
          lifecycle:
            # Serves until every node has stopped sending requests here.
            preStop:
              sleep: {seconds: 3}
---
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  type: NodePort
  selector: {app: web}
  ports:
    - {port: 80, targetPort: 8080, nodePort: 30080}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: web
spec:
  minAvailable: 1
  selector:
    matchLabels: {app: web}

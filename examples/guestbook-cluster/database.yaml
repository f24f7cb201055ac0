apiVersion: v1
kind: Secret
metadata:
  name: database
stringData:
  password: only-an-example
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: database
spec:
  serviceName: database
  selector:
    matchLabels: {app: database}
  template:
    metadata:
      labels: {app: database}
    spec:
      containers:
      - name: postgres
        image: database
        env:
        - name: PASSWORD
          valueFrom:
            secretKeyRef: {name: database, key: password}
        readinessProbe:
          tcpSocket: {port: 5432}
          periodSeconds: 1
        volumeMounts:
        - {name: entries, mountPath: /data}
  volumeClaimTemplates:
  - metadata:
      name: entries
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 256Mi}
---
apiVersion: v1
kind: Service
metadata:
  name: database
spec:
  clusterIP: None
  selector: {app: database}
  ports:
  - port: 5432
---
# Only the web servers may connect to the database.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: database
spec:
  podSelector:
    matchLabels: {app: database}
  ingress:
  - from:
    - podSelector:
        matchLabels: {app: web}
    ports:
    - port: 5432

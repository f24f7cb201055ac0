# The guest book on Kubernetes: two replicas of a web server behind an Ingress, a cache and a
# database. The image `guestbook-base` is Debian with Python, Redis and PostgreSQL
# (`scripts/demo cluster` makes it).
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 2
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      containers:
      - name: web
        image: web
        env:
        - {name: DATABASE, value: database}
        - {name: CACHE, value: cache}
        - name: PASSWORD
          valueFrom:
            secretKeyRef: {name: database, key: password}
        ports:
        - {name: http, containerPort: 8000}
        readinessProbe:
          httpGet: {path: /health, port: http}
          periodSeconds: 1
        # Requests in progress finish before the server gets SIGTERM.
        lifecycle:
          preStop:
            sleep: {seconds: 3}
        resources:
          requests: {cpu: 50m, memory: 32Mi}
          limits: {memory: 128Mi}
---
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  selector: {app: web}
  ports:
  - {port: 80, targetPort: http}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: guestbook
spec:
  rules:
  - http:
      paths:
      - path: /
        pathType: Prefix
        backend:
          service:
            name: web
            port: {number: 80}

# The pods need the secret "jobs", which no file in this folder sets:
#   kubectl create secret generic jobs --from-file=cluster.key
apiVersion: v1
kind: ConfigMap
metadata:
  name: jobs
data:
  cluster.toml: |
    [[pool]]
    name = "resize"
    endpoints = ["dns://jobs-workers:6001"]
---
apiVersion: v1
kind: Service
metadata:
  name: jobs
  labels: {app: jobs-balancer}
spec:
  selector: {app: jobs-balancer}
  ports:
    - {name: clients, port: 5555}
    - {name: dashboard, port: 8080}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: jobs-balancer
spec:
  # A worker serves one balancer at a time.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: jobs-balancer}
  template:
    metadata:
      labels: {app: jobs-balancer}
    spec:
      terminationGracePeriodSeconds: 50  # enough for drain_timeout and stop_grace
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001  # lets the user of the image read the secret
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: balancer
          image: jobs:1
          command: [failover-cluster]
          args:
            - --config=/etc/config/cluster.toml
            - --bind=tcp://0.0.0.0:5555
            - --key=/etc/secret/cluster.key
            - --dashboard=0.0.0.0:8080
            - --allow-plain-http  # for the metrics and probes; the page stays closed
            - --log-format=json
          ports:
            - {name: clients, containerPort: 5555}
            - {name: dashboard, containerPort: 8080}
          # Not /readyz: without a worker, requests must still reach the queue and wait there.
          readinessProbe:
            httpGet: {path: /healthz, port: 8080}
            periodSeconds: 2
          livenessProbe:
            exec:
              command: [failover-cluster, status]
            initialDelaySeconds: 10
            timeoutSeconds: 10
          resources:
            requests: {cpu: "1", memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: secret, mountPath: /etc/secret, readOnly: true}
            - {name: config, mountPath: /etc/config, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: secret, secret: {secretName: jobs, defaultMode: 0440}}
        - {name: config, configMap: {name: jobs}}

# The name of a headless service has the address of each ready pod.
apiVersion: v1
kind: Service
metadata:
  name: jobs-workers
spec:
  clusterIP: None
  selector: {app: jobs-worker}
  ports:
    - {name: worker, port: 6001}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: jobs-workers
spec:
  # The port opens before the handler is imported. Set this to the time that the import takes.
  minReadySeconds: 10
  strategy:
    rollingUpdate: {maxUnavailable: 0}
  selector:
    matchLabels: {app: jobs-worker}
  template:
    metadata:
      labels: {app: jobs-worker}
    spec:
      terminationGracePeriodSeconds: 80  # longer than preStop plus the deadline of a request
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001  # lets the user of the image read the secret
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: worker
          image: jobs:1
          command: [failover-cluster, worker]
          args:
            - jobs:resize
            - --bind=tcp://0.0.0.0:6001
            - --key=/etc/secret/cluster.key
          ports:
            - {name: worker, containerPort: 6001}
          readinessProbe:
            tcpSocket: {port: 6001}
            periodSeconds: 2
          livenessProbe:
            tcpSocket: {port: 6001}
            initialDelaySeconds: 10
          lifecycle:
            # The worker serves until DNS caches have dropped its address. SIGTERM comes after that.
            preStop:
              exec:
                command: [sleep, "45"]
          resources:
            requests: {cpu: "1", memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: secret, mountPath: /etc/secret, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: secret
          secret:
            secretName: jobs
            defaultMode: 0440
            items: [{key: cluster.key, path: cluster.key}]

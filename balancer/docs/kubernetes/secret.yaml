# The values are empty, and the pods refuse to start with them. Fill in a private copy, or run:
#   kubectl create secret generic jobs --from-file=cluster.key --from-file=cluster.token \
#     --from-file=tls.crt --from-file=tls.key
apiVersion: v1
kind: Secret
metadata:
  name: jobs
stringData:
  cluster.key: ""  # failover-cluster key
  cluster.token: ""  # openssl rand -hex 24
  tls.crt: ""  # the certificate of the dashboard and the metrics
  tls.key: ""

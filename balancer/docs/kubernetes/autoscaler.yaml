# Needs an adapter that offers the balancer's Prometheus metrics as those of the service "jobs".
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: jobs-workers
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: jobs-workers}
  minReplicas: 2
  maxReplicas: 32
  metrics:
    # Adds workers while more than one request waits for every two of them.
    - type: Object
      object:
        describedObject: {apiVersion: v1, kind: Service, name: jobs}
        metric: {name: failover_queue_length}
        target: {type: AverageValue, averageValue: 500m}
    # Keeps busy workers while the queue is empty.
    - type: Object
      object:
        describedObject: {apiVersion: v1, kind: Service, name: jobs}
        metric: {name: failover_requests_in_flight}
        target: {type: AverageValue, averageValue: 800m}

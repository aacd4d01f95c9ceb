# Three brokers, each with its own volume, spread across nodes and zones where possible.
#   kubectl apply -f examples/cluster.yaml -f examples/orders.yaml
apiVersion: weir.dev/v1alpha1
kind: Cluster
metadata:
  name: main
spec:
  replicas: 3
  storage:
    size: 2Gi
  # A broker in zone eu-1 gets the server tag zone:eu-1, which streams can use for placement.
  serverTags:
    fromNodeLabels:
      zone: topology.kubernetes.io/zone
  # In production, with at least three nodes:
  # podTemplate: {onePerNode: true}
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 1Gi

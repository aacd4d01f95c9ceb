apiVersion: weir.dev/v1
kind: Cluster
metadata:
  name: main
spec:
  replicas: 3
  storage:
    size: 2Gi
  allowedNamespaces: [shop]

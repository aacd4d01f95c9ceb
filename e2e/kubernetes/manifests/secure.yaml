# Brokers that encrypt everything, with a Secret that does not exist yet.
apiVersion: v1
kind: Namespace
metadata:
  name: secure
---
apiVersion: weir.dev/v1
kind: Cluster
metadata:
  name: safe
  namespace: secure
spec:
  replicas: 3
  storage:
    size: 1Gi
    retention:
      whenDeleted: Delete
  listeners:
    client:
      tls:
        secretName: certificates
    cluster:
      tls:
        secretName: certificates
    websocket:
      tls:
        secretName: certificates
---
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: vault
  namespace: secure
spec:
  jetstreamLimits:
    fileStore: 64Mi
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: keeper
  namespace: secure
spec:
  accountRef:
    name: vault

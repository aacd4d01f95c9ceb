# What `weir up` applies when it is given no manifest.
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: default
spec:
  # Every replica counts: 1Gi on disk and 64Mi in memory at three replicas.
  jetstreamLimits:
    fileStore: 3Gi
    memoryStore: 192Mi
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: default
spec:
  accountRef:
    name: default
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: device
spec:
  accountRef:
    name: default
  authMethod: Password

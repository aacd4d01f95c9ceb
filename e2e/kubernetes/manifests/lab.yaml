# One broker in a namespace of its own, to try on what would disturb the others.
apiVersion: weir.dev/v1
kind: Cluster
metadata:
  name: bench
  namespace: lab
spec:
  replicas: 1
  storage:
    size: 1Gi
    retention:
      whenDeleted: Delete
      whenScaled: Delete
---
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: tests
  namespace: lab
spec:
  jetstreamLimits:
    fileStore: 512Mi
    memoryStore: 64Mi
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: tester
  namespace: lab
spec:
  accountRef:
    name: tests
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: sample
  namespace: lab
spec:
  accountRef:
    name: tests
  name: SAMPLE
  subjects: [sample]
  replicas: 1

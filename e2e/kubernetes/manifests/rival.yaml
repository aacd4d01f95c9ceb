# Another tenant on the same brokers.
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: rival
spec:
  jetstreamLimits:
    fileStore: 64Mi
    streams: 5
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: spy
spec:
  accountRef:
    name: rival

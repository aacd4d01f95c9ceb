apiVersion: weir.dev/v1
kind: Account
metadata:
  name: shop
spec:
  clusterRef: {name: main, namespace: messaging}
  jetstreamLimits:
    fileStore: 1Gi
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: clerk
spec:
  accountRef: {name: shop}

apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: kept
spec:
  accountRef:
    name: shop
  name: KEPT
  subjects: [deletion.kept]
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: dropped
spec:
  accountRef:
    name: shop
  name: DROPPED
  subjects: [deletion.dropped]
  deletionPolicy: Delete

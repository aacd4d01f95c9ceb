# Pruning this Stream keeps its messages. With spec.name set, the resource can be renamed.
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: orders
spec:
  accountRef: {name: shop}
  name: ORDERS
  subjects: ["orders.>"]
  replicas: 3
  limits:
    maxAge: 7d
---
apiVersion: weir.dev/v1
kind: Consumer
metadata:
  name: shipping
spec:
  streamRef: {name: orders}

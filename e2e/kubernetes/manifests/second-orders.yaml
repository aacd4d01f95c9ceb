# Claims the stream that examples/orders.yaml has already.
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: second-orders
spec:
  accountRef:
    name: shop
  name: ORDERS
  subjects: ["orders.>"]
  replicas: 1
  limits:
    maxAge: 1h
  deletionPolicy: Delete
  adoptionPolicy: Always

# One replica; the scenario says where.
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: placed
spec:
  accountRef:
    name: shop
  name: PLACED
  subjects: [placed]
  replicas: 1
  deletionPolicy: Delete

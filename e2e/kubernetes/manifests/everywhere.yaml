# More replicas than there are zones.
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: everywhere
spec:
  accountRef:
    name: shop
  name: EVERYWHERE
  subjects: [everywhere]
  replicas: 5
  deletionPolicy: Delete

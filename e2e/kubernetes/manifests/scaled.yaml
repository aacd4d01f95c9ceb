# Made when there are five brokers; a broker that leaves has its replica moved first.
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: scaled
spec:
  accountRef:
    name: shop
  name: SCALED
  subjects: [scaled]
  replicas: 3
  deletionPolicy: Delete

# An account on the brokers of another namespace.
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: guest
  namespace: lab
spec:
  clusterRef:
    name: main
    namespace: default
  deletionPolicy: Delete

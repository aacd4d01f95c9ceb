# An account with a key that exists already, in a Secret that does not exist yet.
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: moved
  namespace: lab
spec:
  keySecretRef:
    name: given
    key: seed
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: mover
  namespace: lab
spec:
  accountRef:
    name: moved

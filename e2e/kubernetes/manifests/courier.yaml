# An account whose users are signed by keys that take turns, and a user whose credentials do not last.
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: depot
spec:
  signingKeys:
    rotation: {every: 60s, overlap: 30s}
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: courier
spec:
  accountRef:
    name: depot
  expiresAfter: 60s
  rotateBefore: 50s

# A stream that is to hold less than it has.
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: trimmed
spec:
  accountRef:
    name: shop
  name: TRIMMED
  subjects: [trimmed]
  deletionPolicy: Delete

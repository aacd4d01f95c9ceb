# Pruning this bucket deletes it if it is empty, and asks for approval otherwise.
apiVersion: weir.dev/v1
kind: KVBucket
metadata:
  name: sessions
spec:
  accountRef: {name: shop}
  bucket: sessions
  replicas: 3
  deletionPolicy: DeleteIfEmpty

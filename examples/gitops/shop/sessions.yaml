# Pruning this bucket deletes it with its values.
apiVersion: weir.dev/v1alpha1
kind: KVBucket
metadata:
  name: sessions
spec:
  accountRef: {name: shop}
  bucket: sessions
  replicas: 3
  deletionPolicy: Delete

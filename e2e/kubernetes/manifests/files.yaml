# Objects live on the servers of one pool.
apiVersion: weir.dev/v1
kind: ObjectStore
metadata:
  name: files
  namespace: lab
spec:
  accountRef:
    name: tests
  bucket: files
  placement:
    tags: ["tier:archive"]
  deletionPolicy: Delete

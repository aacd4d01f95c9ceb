# The resources that the programs in this directory use. See docs/develop/applications.md.
#   weir up examples/clients/bookshop.yaml
apiVersion: weir.dev/v1
kind: Account
metadata: {name: bookshop}
spec:
  jetstreamLimits: {fileStore: 1Gi}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: backend}
spec:
  accountRef: {name: bookshop}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: book-orders}
spec:
  accountRef: {name: bookshop}
  name: ORDERS
  subjects: ["orders.>"]
  replicas: 3
  limits: {maxAge: 7d, maxMessageSize: 16Ki}
  duplicateWindow: 2m
---
apiVersion: weir.dev/v1
kind: Consumer
metadata: {name: packing}
spec:
  streamRef: {name: book-orders}
  filterSubjects: [orders.placed]
  ack: {wait: 30s, maxDeliver: 20}
  deadLetter: {stream: FAILED}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: failed-book-orders}
spec:
  accountRef: {name: bookshop}
  name: FAILED
  replicas: 3
  limits: {maxAge: 30d}
  acceptDeadLettersFrom: [ORDERS]
---
apiVersion: weir.dev/v1
kind: KVBucket
metadata: {name: stock}
spec:
  accountRef: {name: bookshop}
  replicas: 3
---
apiVersion: weir.dev/v1
kind: ObjectStore
metadata: {name: covers}
spec:
  accountRef: {name: bookshop}
  replicas: 3

# The resources of test_grants.py. Each stream has one replica, so that a read sees the last write, and two of the three
# brokers reach it over a route.
apiVersion: weir.dev/v1
kind: Account
metadata: {name: shop}
spec:
  jetstreamLimits: {fileStore: 1Gi}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: owner}
spec:
  accountRef: {name: shop}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: publisher}
spec:
  accountRef: {name: shop}
  grants:
    streams: [{name: ORDERS}]
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: auditor}
spec:
  accountRef: {name: shop}
  grants:
    streams: [{name: AUDIT, subjects: ["audit.web.>"]}]
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: worker}
spec:
  accountRef: {name: shop}
  grants:
    consumers: [{stream: ORDERS, name: shipping}]
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: listener}
spec:
  accountRef: {name: shop}
  grants:
    consumers: [{stream: ORDERS, name: labels}, {stream: ORDERS, name: mailers}]
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: bucket-reader}
spec:
  accountRef: {name: shop}
  grants:
    buckets: [{name: settings, read: [">"]}]
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: bucket-writer}
spec:
  accountRef: {name: shop}
  grants:
    buckets: [{name: settings, write: [">"]}]
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: key-reader}
spec:
  accountRef: {name: shop}
  grants:
    buckets: [{name: settings, read: ["flags.web.*"]}]
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: key-writer}
spec:
  accountRef: {name: shop}
  grants:
    buckets: [{name: settings, write: ["flags.web.*"]}]
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: editor}
spec:
  accountRef: {name: shop}
  grants:
    buckets: [{name: settings, read: [">"], write: ["flags.web.*"]}]
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: orders}
spec:
  accountRef: {name: shop}
  name: ORDERS
  subjects: ["orders.>"]
  replicas: 1
  allow: {direct: true, rollup: true}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: audit}
spec:
  accountRef: {name: shop}
  name: AUDIT
  subjects: ["audit.>"]
  replicas: 1
  allow: {direct: true, rollup: true}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: payroll}
spec:
  accountRef: {name: shop}
  name: PAYROLL
  subjects: ["payroll.>"]
  replicas: 1
  allow: {direct: true, rollup: true}
---
apiVersion: weir.dev/v1
kind: Consumer
metadata: {name: shipping}
spec:
  streamRef: {name: orders}
  filterSubjects: [orders.shipping]
---
apiVersion: weir.dev/v1
kind: Consumer
metadata: {name: labels}
spec:
  streamRef: {name: orders}
  filterSubjects: [orders.labels]
  type: Push
  push: {subject: deliver.labels, flowControl: true, heartbeat: 1s}
---
apiVersion: weir.dev/v1
kind: Consumer
metadata: {name: mailers}
spec:
  streamRef: {name: orders}
  filterSubjects: [orders.mailers]
  type: Push
  push: {subject: deliver.mailers, group: mailers}
---
apiVersion: weir.dev/v1
kind: Consumer
metadata: {name: billing}
spec:
  streamRef: {name: orders}
  filterSubjects: [orders.billing]
---
apiVersion: weir.dev/v1
kind: Consumer
metadata: {name: invoices}
spec:
  streamRef: {name: orders}
  filterSubjects: [orders.invoices]
  type: Push
  push: {subject: deliver.invoices}
---
apiVersion: weir.dev/v1
kind: KVBucket
metadata: {name: settings}
spec:
  accountRef: {name: shop}
  history: 16
  replicas: 1
---
apiVersion: weir.dev/v1
kind: KVBucket
metadata: {name: vault}
spec:
  accountRef: {name: shop}
  history: 16
  replicas: 1
---
apiVersion: weir.dev/v1
kind: Consumer
metadata: {name: indexer}
spec:
  accountRef: {name: shop}
  streamName: KV_settings

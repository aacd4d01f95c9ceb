# A shop's order flow: one account, two users, a replicated stream with a consumer, and a key-value bucket.
# Start it on this machine:  cargo run --release -- up examples/orders.yaml
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: shop
spec:
  displayName: The shop
  jetstreamLimits:
    fileStore: 1Gi
    memoryStore: 64Mi
    streams: 20
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: clerk
spec:
  accountRef:
    name: shop
---
# May only publish orders and receive replies.
apiVersion: weir.dev/v1
kind: User
metadata:
  name: web
spec:
  accountRef:
    name: shop
  grants:
    streams:
    - name: ORDERS
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: orders
spec:
  accountRef:
    name: shop
  name: ORDERS
  subjects: ["orders.>"]
  replicas: 3
  limits:
    maxAge: 7d
    maxBytes: 256Mi
  duplicateWindow: 2m
---
apiVersion: weir.dev/v1
kind: Consumer
metadata:
  name: shipping
spec:
  accountRef:
    name: shop
  streamRef:
    name: orders
  filterSubjects: ["orders.placed"]
  ack:
    policy: Explicit
    wait: 30s
---
apiVersion: weir.dev/v1
kind: KVBucket
metadata:
  name: settings
spec:
  accountRef:
    name: shop
  bucket: settings
  history: 5
  replicas: 3

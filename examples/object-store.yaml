# An object store: the brokers store files of any size as chunks in a replicated stream.
#
# On this machine:   cargo run --release -- up examples/object-store.yaml
# On Kubernetes:     kubectl apply -f examples/cluster.yaml -f examples/object-store.yaml
#
# Any NATS client can use it with the credentials of `photographer`:
#
#   nats object put photos holiday.jpg
#   nats object ls photos
#   nats object get photos holiday.jpg
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: gallery
spec:
  # The limit counts all replicas: three replicas of 256Mi use 768Mi.
  jetstreamLimits:
    fileStore: 768Mi
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: photographer
spec:
  accountRef:
    name: gallery
---
apiVersion: weir.dev/v1
kind: ObjectStore
metadata:
  name: photos
spec:
  accountRef:
    name: gallery
  description: Pictures of the last year
  replicas: 3
  # When the store is full, new objects are rejected; existing ones are not discarded.
  limits: {maxBytes: 256Mi}
  # Objects expire at this age. Omit to keep them indefinitely.
  ttl: 365d
  # S2 helps with text; pictures are already compressed.
  compression: None
  # Deleting this resource keeps the objects on the brokers. `Delete` would delete them.
  deletionPolicy: Retain

apiVersion: jetstream.nats.io/v1beta2
kind: Account
metadata: {name: shop}
spec:
  name: shop
  servers: ["nats://nats.old.svc:4222"]
  user: {secret: {name: nack}, user: name, password: pass}
---
# As `kubectl get -o yaml` prints it, with the defaults filled in.
apiVersion: v1
kind: List
metadata: {resourceVersion: ""}
items:
  - apiVersion: jetstream.nats.io/v1beta2
    kind: Stream
    metadata:
      name: orders
      annotations:
        kubectl.kubernetes.io/last-applied-configuration: '{"spec":{"servers":["nats://old:hunter2@nats"]}}'
      labels: {team: shop}
      creationTimestamp: "2025-03-01T10:00:00Z"
      finalizers: [stream.nats.io/finalizer]
      generation: 2
      resourceVersion: "4711"
      uid: 0b9c6f0e-5d55-4c0e-9d5e-3f1f6a2f7c11
    spec:
      account: shop
      name: ORDERS
      subjects: [orders.>]
      storage: file
      replicas: 3
      retention: limits
      discard: old
      maxAge: 168h
      maxBytes: 1073741824
      maxConsumers: -1
      maxMsgs: -1
      maxMsgSize: -1
      maxMsgsPerSubject: 0
      firstSequence: 0
      compression: ""
      creds: ""
      nkey: ""
      noAck: false
      allowDirect: true
      persistMode: ""
      preventDelete: true
      preventUpdate: false
      tlsFirst: false
      subjectDeleteMarkerTtl: 1m
      republish: {source: orders.>, destination: seen.orders.>}
    status:
      observedGeneration: 2
      conditions: [{type: Ready, status: "True"}]
---
apiVersion: jetstream.nats.io/v1beta2
kind: Stream
metadata: {name: audit}
spec:
  account: shop
  name: AUDIT
  maxBytes: 1000000
  preventUpdate: true
  futureField: 7
  sources:
    - name: ORDERS
      optStartSeq: 1
      subjectTransforms: [{source: orders.>, dest: audit.>}]
---
apiVersion: jetstream.nats.io/v1beta2
kind: Consumer
metadata: {name: shipping}
spec:
  account: shop
  streamName: ORDERS
  durableName: SHIPPING
  deliverPolicy: byStartSequence
  optStartSeq: 5
  filterSubject: orders.placed
  ackPolicy: explicit
  ackWait: 1ns
  maxDeliver: 5
  sampleFreq: 50%
  maxRequestBatch: 100
  priorityPolicy: pinned_client
  priorityGroups: [packers]
  pinnedTtl: 30s
---
apiVersion: jetstream.nats.io/v1beta1
kind: Consumer
metadata: {name: feed}
spec:
  account: shop
  streamName: ORDERS
  durableName: feed
  deliverSubject: feed.orders
  flowControl: true
  heartbeatInterval: 5s
  maxDeliver: 3
---
apiVersion: jetstream.nats.io/v1beta2
kind: KeyValue
metadata: {name: settings}
spec:
  servers: ["nats://app:hunter2%2Furl@nats.old.svc:4222"]
  bucket: settings
  history: 5
  limitMarkerTtl: 60000000000
  compression: true
---
apiVersion: jetstream.nats.io/v1beta2
kind: ObjectStore
metadata: {name: invoices}
spec:
  account: shop
  bucket: invoices
  ttl: 720h
  compression: false
  creds: /etc/nack/user.creds

# A work queue whose failed jobs go to a dead-letter stream. See docs/develop/dead-letters.md.
# Start it on this machine:  cargo run --release -- up examples/dead-letters.yaml
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: billing
spec:
  jetstreamLimits:
    fileStore: 1Gi
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: accountant
spec:
  accountRef:
    name: billing
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: open-invoices
spec:
  accountRef:
    name: billing
  name: INVOICES
  subjects: ["invoices.>"]
  retention: Workqueue
  replicas: 3
  limits:
    maxBytes: 64Mi
  # A full queue refuses new jobs instead of dropping old ones.
  discard:
    policy: New
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: failed-invoices
spec:
  accountRef:
    name: billing
  name: FAILED
  acceptDeadLettersFrom: [INVOICES]
  replicas: 3
  limits:
    maxBytes: 64Mi
---
apiVersion: weir.dev/v1
kind: Consumer
metadata:
  name: mailer
spec:
  accountRef:
    name: billing
  streamRef:
    name: open-invoices
  ack:
    wait: 30s
    maxDeliver: 5
  deadLetter:
    stream: FAILED

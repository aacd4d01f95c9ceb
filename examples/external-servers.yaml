# Streams on external NATS servers that the operator does not manage, such as another team's, a provider's or an
# existing installation. Each resource sets `connection` instead of `accountRef`.
# The operator's Helm value secretPolicy.allowedServers must list each URL.
#
# Store a credentials file (as written by `nats` or `nsc`) that is allowed to create streams in a Secret:
#
#   kubectl create secret generic old-servers --from-file=user.creds=me.creds
#   kubectl apply -f examples/external-servers.yaml
#
# `kubectl weir export` generates such manifests from existing streams; see docs/migrate/migration.md.
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: invoices
spec:
  connection:
    servers:
    - nats://nats.old.svc:4222
    credsSecretRef:
      name: old-servers
      key: user.creds
    # If a private CA signed the servers' certificates, name a Secret with its ca.crt.
    # tls:
    #   secretName: old-servers-tls
  name: INVOICES
  subjects: ["invoices.>"]
  replicas: 3
  limits:
    maxAge: 30d
  # The default: adopt an existing stream of this name if its configuration matches the spec.
  # `Always` adopts and updates it; `Never` reports a conflict.
  adoptionPolicy: IfIdentical
---
apiVersion: weir.dev/v1
kind: Consumer
metadata:
  name: bookkeeping
spec:
  connection:
    servers:
    - nats://nats.old.svc:4222
    credsSecretRef:
      name: old-servers
      key: user.creds
  streamRef:
    name: invoices
  ack:
    wait: 1m
---
# Observe changes nothing on the server; `kubectl weir diff` shows drift from this spec.
apiVersion: weir.dev/v1
kind: KVBucket
metadata:
  name: rates
spec:
  connection:
    servers:
    - nats://nats.old.svc:4222
    credsSecretRef:
      name: old-servers
      key: user.creds
  bucket: rates
  history: 10
  replicas: 3
  managementPolicy: Observe

# A central cluster that accepts leafnodes: it collects the sales of edge.yaml, and standby.yaml mirrors its payments.
# Links need Kubernetes; see docs/multi-site/edge.md.
#
#   kubectl apply -f examples/hub.yaml -f examples/edge.yaml -f examples/standby.yaml
apiVersion: weir.dev/v1
kind: Cluster
metadata:
  name: hub
spec:
  replicas: 3
  storage:
    size: 2Gi
  jetstream:
    domain: hub
  listeners:
    leafnode:
      # Stores do not see each other's subscriptions.
      isolate: true
      # For leafnodes in other Kubernetes clusters:
      # expose: {type: LoadBalancer, advertise: hub.example.com}
---
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: retail
spec:
  clusterRef:
    name: hub
  jetstreamLimits:
    fileStore: 1Gi
---
# For applications at the hub.
apiVersion: weir.dev/v1
kind: User
metadata:
  name: office
spec:
  accountRef:
    name: retail
---
# One User for each leafnode, so that each can be revoked alone.
apiVersion: weir.dev/v1
kind: User
metadata:
  name: store-1-link
spec:
  accountRef:
    name: retail
  limits:
    allowedConnectionTypes: [Leafnode]
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: standby-link
spec:
  accountRef:
    name: retail
  limits:
    allowedConnectionTypes: [Leafnode]
---
# Store-and-forward: one source for each store. It resumes where it stopped when the store's link returns.
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: all-sales
spec:
  accountRef:
    name: retail
  name: ALL_SALES
  replicas: 3
  limits:
    maxAge: 30d
  sources:
  - name: SALES
    domain: store-1
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: payments
spec:
  accountRef:
    name: retail
  name: PAYMENTS
  subjects: ["payments.>"]
  replicas: 3
  limits:
    maxAge: 30d

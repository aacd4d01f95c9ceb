# A standby that mirrors the stream PAYMENTS of hub.yaml, and can be promoted if the hub is lost. Links need Kubernetes;
# docs/multi-site/edge.md has the promotion procedure.
#
#   kubectl apply -f examples/hub.yaml -f examples/standby.yaml
#   kubectl get stream.weir.dev standby-payments -o jsonpath={.status.mirror}
#
# In another Kubernetes cluster, set `urls` to the hub's external address and copy the Secret standby-link there.
apiVersion: weir.dev/v1
kind: Cluster
metadata:
  name: standby
spec:
  replicas: 3
  storage:
    size: 2Gi
  jetstream:
    domain: standby
  leafnodeRemotes:
  - name: hub
    accountRef:
      name: standby-retail
    urls: ["tls://hub-leafnode:7422"]
    credentialsSecretName: standby-link
---
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: standby-retail
spec:
  clusterRef:
    name: standby
  jetstreamLimits:
    fileStore: 1Gi
---
# Give applications these credentials before they need them.
apiVersion: weir.dev/v1
kind: User
metadata:
  name: standby-office
spec:
  accountRef:
    name: standby-retail
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: standby-payments
spec:
  accountRef:
    name: standby-retail
  name: PAYMENTS
  replicas: 3
  limits:
    maxAge: 30d
  # To promote it, replace `mirror` with subjects: ["payments.>"].
  mirror:
    name: PAYMENTS
    domain: hub

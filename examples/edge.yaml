# A store with one broker, which keeps accepting sales while its link to hub.yaml is down. Links need Kubernetes; see
# docs/multi-site/edge.md.
#
#   kubectl apply -f examples/hub.yaml -f examples/edge.yaml
#   kubectl wait --for condition=LinksConnected --timeout 5m cluster.weir.dev/store-1
#
# In another Kubernetes cluster, set `urls` to the hub's external address and copy the Secret store-1-link there.
apiVersion: weir.dev/v1
kind: Cluster
metadata:
  name: store-1
spec:
  replicas: 1
  storage:
    size: 2Gi
  jetstream:
    domain: store-1
  leafnodeRemotes:
  - name: hub
    # The local account. The credentials select the account at the hub.
    accountRef:
      name: store
    urls: ["tls://hub-leafnode:7422"]
    # It also has the leafnode-ca.crt that verifies the hub.
    credentialsSecretName: store-1-link
---
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: store
spec:
  clusterRef:
    name: store-1
  jetstreamLimits:
    fileStore: 1Gi
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: till
spec:
  accountRef:
    name: store
---
# The buffer. Its limits decide how long an outage can last without loss.
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: sales
spec:
  accountRef:
    name: store
  name: SALES
  subjects: ["sales.store-1.>"]
  replicas: 1
  limits:
    maxAge: 30d
    maxBytes: 512Mi

# A super-cluster of two Clusters that share their accounts. Gateways need Kubernetes; see docs/multi-site/edge.md.
#
#   kubectl apply -f examples/gateways.yaml
#   kubectl wait --for condition=LinksConnected --timeout 5m cluster.weir.dev/east cluster.weir.dev/west
#
# With west in another Kubernetes cluster, copy the Secret east-keys there, set `expose` on both, and set `urls` to the
# external addresses. The gateways use mutual TLS, from a CA that is derived from those keys.
apiVersion: weir.dev/v1
kind: Cluster
metadata:
  name: east
spec:
  replicas: 3
  storage:
    size: 2Gi
  gateway:
    remotes:
    - name: west
      urls: ["tls://west-gateway:7222"]
    # expose: {type: LoadBalancer, advertise: east.example.com}
---
apiVersion: weir.dev/v1
kind: Cluster
metadata:
  name: west
spec:
  replicas: 3
  storage:
    size: 2Gi
  keysFrom:
    secretName: east-keys
  gateway:
    remotes:
    - name: east
      urls: ["tls://east-gateway:7222"]
---
# Declared once, on one Cluster. Its Users can connect to both.
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: global
spec:
  clusterRef:
    name: east
  jetstreamLimits:
    fileStore: 1Gi
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: traveller
spec:
  accountRef:
    name: global

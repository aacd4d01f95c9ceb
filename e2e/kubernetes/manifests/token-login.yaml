# A pod that logs in with its ServiceAccount, and a tenant whose User names a ServiceAccount of the same name.
apiVersion: v1
kind: Namespace
metadata: {name: tokens}
---
apiVersion: v1
kind: Namespace
metadata: {name: tokens-rival}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: web, namespace: tokens}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: web, namespace: tokens-rival}
---
apiVersion: weir.dev/v1
kind: Cluster
metadata: {name: main, namespace: tokens}
spec:
  replicas: 1
  storage: {size: 1Gi, retention: {whenDeleted: Delete, whenScaled: Delete}}
  # The scenario speaks both protocols on raw sockets.
  listeners: {client: {plaintext: true}, mqtt: {plaintext: true}}
  allowedNamespaces: [tokens-rival]
  tokenLogin: {serviceAccounts: {}}
---
apiVersion: weir.dev/v1
kind: Account
metadata: {name: shop, namespace: tokens}
spec:
  jetstreamLimits: {fileStore: 64Mi}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: web, namespace: tokens}
spec:
  accountRef: {name: shop}
  authMethod: ServiceAccount
  serviceAccountName: web
  permissions: {publish: {allow: ["orders.>"]}}
---
apiVersion: weir.dev/v1
kind: Account
metadata: {name: rival, namespace: tokens-rival}
spec:
  clusterRef: {name: main, namespace: tokens}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: web, namespace: tokens-rival}
spec:
  accountRef: {name: rival}
  authMethod: ServiceAccount
  serviceAccountName: web
  permissions: {publish: {allow: ["rival.>"]}}
---
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: tokens}
spec:
  serviceAccountName: web
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 1
  containers:
  - name: app
    image: localhost/pause:1
    volumeMounts: [{name: weir, mountPath: /var/run/secrets/weir}]
  volumes:
  - name: weir
    projected:
      sources:
      # The shortest lifetime that Kubernetes allows.
      - serviceAccountToken: {audience: weir.dev/tokens/main, expirationSeconds: 600, path: token}

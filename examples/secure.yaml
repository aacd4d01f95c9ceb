# Brokers that encrypt every connection, and two tenants of which one sees just what the other one shows.
#
# The Secret with the certificate comes first. Yours may come from wherever it likes; this makes one to try it with:
#
#   openssl req -x509 -newkey rsa:2048 -nodes -days 3650 -subj "/CN=authority" -keyout ca.key -out ca.crt
#   openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj "/CN=secure" -keyout tls.key -out tls.crt \
#     -CA ca.crt -CAkey ca.key -addext "basicConstraints=critical,CA:FALSE" \
#     -addext "subjectAltName=DNS:secure.default.svc,DNS:*.secure-servers.default.svc"
#   kubectl create secret generic secure-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
#   kubectl apply -f examples/secure.yaml
#
# Clients connect to the first of these names, brokers to each other by the second: CLUSTER.NAMESPACE.svc and
# *.CLUSTER-servers.NAMESPACE.svc. Put a new certificate into the Secret, and brokers use it without a restart.
apiVersion: weir.dev/v1alpha1
kind: Cluster
metadata:
  name: secure
spec:
  replicas: 3
  storage:
    size: 2Gi
  listeners:
    client:
      tls:
        secretName: secure-tls
    # Between brokers. Optional: without it they use a certificate from a CA that the operator manages.
    cluster:
      tls:
        secretName: secure-tls
  # Who is let through to the brokers at all. The operator always is.
  networkPolicy:
    clientsFrom:
    - podSelector:
        matchLabels:
          messaging: "yes"
---
# A tenant. What its users publish stays with them, but for what is exported.
apiVersion: weir.dev/v1alpha1
kind: Account
metadata:
  name: payments
spec:
  # Needed only where the namespace has several Clusters.
  clusterRef:
    name: secure
  jetstreamLimits:
    fileStore: 512Mi
  exports:
  - subject: payments.settled
    importers:
    - accountRef:
        name: audit
---
# Its credentials are in the Secret `cashier`: user.creds, url, and ca.crt, by which clients know the brokers. New ones
# are there ten days before the old ones end. Deleting the User locks out whoever still has them. Deleting the
# Secret rotates them: the old ones are revoked two minutes later (rotationOverlap).
apiVersion: weir.dev/v1alpha1
kind: User
metadata:
  name: cashier
spec:
  accountRef:
    name: payments
  expiresAfter: 30d
  permissions:
    publish:
      allow: ["payments.>"]
    subscribe:
      allow: ["_INBOX.>"]
---
# Another tenant. It hears of settled payments, under a subject of its own, and of nothing else.
apiVersion: weir.dev/v1alpha1
kind: Account
metadata:
  name: audit
spec:
  clusterRef:
    name: secure
  imports:
  - accountRef:
      name: payments
    subject: payments.settled
    localSubject: audit.payments
---
# May listen, and say nothing.
apiVersion: weir.dev/v1alpha1
kind: User
metadata:
  name: auditor
spec:
  accountRef:
    name: audit
  permissions:
    publish:
      deny: [">"]
    subscribe:
      allow: ["audit.>"]

# A cluster with your own certificate instead of the managed ones, and two accounts, one of which imports a subject from
# the other.
#
# Create the TLS Secret first. Any CA will do; these commands create a test CA and certificate:
#
#   openssl req -x509 -newkey rsa:2048 -nodes -days 3650 -subj "/CN=authority" -keyout ca.key -out ca.crt
#   openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj "/CN=secure" -keyout tls.key -out tls.crt \
#     -CA ca.crt -CAkey ca.key -addext "basicConstraints=critical,CA:FALSE" \
#     -addext "subjectAltName=DNS:secure.default.svc,DNS:*.secure-servers.default.svc"
#   kubectl create secret generic secure-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
#   kubectl apply -f examples/secure.yaml
#
# Clients use the first name (CLUSTER.NAMESPACE.svc), routes between brokers the second (*.CLUSTER-servers.NAMESPACE.svc).
# To rotate the certificate, update the Secret: brokers reload it without a restart.
apiVersion: weir.dev/v1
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
    # TLS for routes. Optional: by default the certificate comes from a CA that the operator manages (docs/secure/cluster-tls.md).
    cluster:
      tls:
        secretName: secure-tls
  # Pods that may reach the client port. The operator is always allowed.
  networkPolicy:
    clientsFrom:
    - podSelector:
        matchLabels:
          messaging: "yes"
---
# An account's subjects are isolated from other accounts, except those it exports.
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: payments
spec:
  # Required only if the namespace has several Clusters.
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
# The Secret `cashier` holds user.creds, url, and the ca.crt that verifies the brokers. Credentials are renewed ten
# days before they expire. Deleting the User revokes them. Deleting the Secret rotates them: the old ones are
# revoked two minutes later (rotationOverlap). See docs/secure/authentication.md.
apiVersion: weir.dev/v1
kind: User
metadata:
  name: cashier
spec:
  accountRef:
    name: payments
  expiresAfter: 30d
  # May only publish to this stream and receive replies.
  grants:
    streams:
    - name: PAYMENTS
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: secure-payments
spec:
  accountRef:
    name: payments
  name: PAYMENTS
  subjects: ["payments.>"]
  limits:
    maxBytes: 128Mi
---
# A second account. It imports only settled payments, under a local subject.
apiVersion: weir.dev/v1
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
# May subscribe but not publish.
apiVersion: weir.dev/v1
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

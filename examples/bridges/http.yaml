# Orders to a signed webhook, and an endpoint that stores events.
# Replace the addresses and credentials with your own. The Account and the stream ORDERS are in ../orders.yaml:
#   weir up examples/orders.yaml examples/bridges/http.yaml
apiVersion: v1
kind: Secret
metadata:
  name: http
stringData:
  tokens: change-me
  signing-key: change-me-too
---
apiVersion: weir.dev/v1
kind: Bridge
metadata:
  name: orders-to-webhook
spec:
  accountRef:
    name: shop
  source:
    stream:
      name: ORDERS
  sink:
    http:
      url: http://localhost:3000/orders
      signingSecretRef:
        name: http
        key: signing-key
---
# curl -H 'Authorization: Bearer change-me' -d hello http://localhost:8080/publish/signup
# On Kubernetes, the host is the Service events-bridge.
apiVersion: weir.dev/v1
kind: Bridge
metadata:
  name: events
spec:
  accountRef:
    name: shop
  source:
    http:
      tokenSecretRef:
        name: http
        key: tokens
  sink:
    stream:
      name: EVENTS
      subject: "events.{subject}"
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: events
spec:
  accountRef:
    name: shop
  name: EVENTS
  subjects: ["events.>"]
  replicas: 3
  limits:
    maxBytes: 8Mi

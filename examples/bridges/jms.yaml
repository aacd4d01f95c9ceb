# Orders to a JMS queue as text messages, and shipments from a topic. The broker, such as Artemis, must accept AMQP 1.0.
# Replace the addresses and credentials with your own. The Account and the stream ORDERS are in ../orders.yaml:
#   weir up examples/orders.yaml examples/bridges/jms.yaml
apiVersion: v1
kind: Secret
metadata:
  name: jms
stringData:
  username: weir
  password: change-me
---
apiVersion: weir.dev/v1
kind: Bridge
metadata:
  name: orders-to-jms
spec:
  accountRef:
    name: shop
  source:
    stream:
      name: ORDERS
  sink:
    jms:
      url: amqp://localhost:5672
      credentials:
        secretName: jms
      destination: orders
      messageType: text
---
apiVersion: weir.dev/v1
kind: Bridge
metadata:
  name: shipments-from-jms
spec:
  accountRef:
    name: shop
  source:
    jms:
      url: amqp://localhost:5672
      credentials:
        secretName: jms
      destination: shipments
      destinationType: topic
  sink:
    stream:
      name: SHIPMENTS
      subject: "shipments.{header.region|all}"
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: shipments
spec:
  accountRef:
    name: shop
  name: SHIPMENTS
  subjects: ["shipments.>"]
  replicas: 3
  limits:
    maxBytes: 8Mi

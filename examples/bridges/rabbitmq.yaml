# Orders to a RabbitMQ exchange, with the subject as routing key, and invoices from an existing queue.
# Replace the addresses and credentials with your own. The Account and the stream ORDERS are in ../orders.yaml:
#   weir up examples/orders.yaml examples/bridges/rabbitmq.yaml
apiVersion: v1
kind: Secret
metadata:
  name: rabbitmq
stringData:
  username: weir
  password: change-me
---
apiVersion: weir.dev/v1
kind: Bridge
metadata:
  name: orders-to-rabbitmq
spec:
  accountRef:
    name: shop
  source:
    stream:
      name: ORDERS
  sink:
    rabbitmq:
      url: amqp://localhost:5672
      credentials:
        secretName: rabbitmq
      exchange: amq.topic
---
apiVersion: weir.dev/v1
kind: Bridge
metadata:
  name: invoices-from-rabbitmq
spec:
  accountRef:
    name: shop
  source:
    rabbitmq:
      url: amqp://localhost:5672
      credentials:
        secretName: rabbitmq
      queue: invoices
  sink:
    stream:
      name: INVOICES
      subject: "invoices.{subject}"
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: imported-invoices
spec:
  accountRef:
    name: shop
  name: INVOICES
  subjects: ["invoices.>"]
  replicas: 3
  limits:
    maxBytes: 8Mi

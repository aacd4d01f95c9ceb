# Orders to a Kafka topic, and payments from one. Add `tls: {}` beside `brokers` for TLS.
# Replace the addresses and credentials with your own. The Account and the stream ORDERS are in ../orders.yaml:
#   weir up examples/orders.yaml examples/bridges/kafka.yaml
apiVersion: v1
kind: Secret
metadata:
  name: kafka
stringData:
  username: weir
  password: change-me
---
apiVersion: weir.dev/v1
kind: Bridge
metadata:
  name: orders-to-kafka
spec:
  accountRef:
    name: shop
  source:
    stream:
      name: ORDERS
  sink:
    kafka:
      brokers: ["localhost:9092"]
      sasl:
        mechanism: SCRAM-SHA-512
        credentials:
          secretName: kafka
      topic: orders
      compression: zstd
  deadLetter:
    stream: KAFKA_DEAD_LETTERS
    subject: kafka-dead-letters.orders
---
apiVersion: weir.dev/v1
kind: Bridge
metadata:
  name: payments-from-kafka
spec:
  accountRef:
    name: shop
  source:
    kafka:
      brokers: ["localhost:9092"]
      sasl:
        mechanism: SCRAM-SHA-512
        credentials:
          secretName: kafka
      topics: [payments]
  sink:
    stream:
      name: PAYMENTS
      subject: "payments.{key|unknown}"
  deadLetter:
    stream: KAFKA_DEAD_LETTERS
    subject: kafka-dead-letters.payments
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: imported-payments
spec:
  accountRef:
    name: shop
  name: PAYMENTS
  subjects: ["payments.>"]
  replicas: 3
  limits:
    maxBytes: 8Mi
---
# Takes what a bridge cannot deliver. Without one, the bridge stops at such a message.
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: kafka-dead-letters
spec:
  accountRef:
    name: shop
  name: KAFKA_DEAD_LETTERS
  subjects: ["kafka-dead-letters.>"]
  replicas: 3
  limits:
    maxBytes: 8Mi

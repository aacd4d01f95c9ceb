# Orders to a Redis stream, clicks from one, and notifications from Redis pub/sub.
# Replace the addresses and credentials with your own. The Account and the stream ORDERS are in ../orders.yaml:
#   weir up examples/orders.yaml examples/bridges/redis.yaml
apiVersion: v1
kind: Secret
metadata:
  name: redis
stringData:
  password: change-me
---
apiVersion: weir.dev/v1
kind: Bridge
metadata:
  name: orders-to-redis
spec:
  accountRef:
    name: shop
  source:
    stream:
      name: ORDERS
  sink:
    redisStream:
      url: redis://localhost:6379
      credentials:
        secretName: redis
      key: orders
      maxLength: 100000
---
apiVersion: weir.dev/v1
kind: Bridge
metadata:
  name: clicks-from-redis
spec:
  accountRef:
    name: shop
  source:
    redisStream:
      url: redis://localhost:6379
      credentials:
        secretName: redis
      key: clicks
  sink:
    stream:
      name: CLICKS
      subject: clicks.web
---
# At most once: Redis keeps nothing for a subscriber that is away.
apiVersion: weir.dev/v1
kind: Bridge
metadata:
  name: notifications-from-redis
spec:
  accountRef:
    name: shop
  source:
    redisPubSub:
      url: redis://localhost:6379
      credentials:
        secretName: redis
      patterns: ["notify.*"]
  sink:
    nats:
      subject: "redis.{subject}"
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: clicks
spec:
  accountRef:
    name: shop
  name: CLICKS
  subjects: ["clicks.>"]
  replicas: 3
  limits:
    maxBytes: 8Mi

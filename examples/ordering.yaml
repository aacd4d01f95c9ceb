# Parallel workers that get the events of each parcel in order, with fairness between carriers. See docs/develop/ordering.md.
# Start it on this machine:  cargo run --release -- up examples/ordering.yaml
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: logistics
spec:
  jetstreamLimits:
    fileStore: 1Gi
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: dispatcher
spec:
  accountRef:
    name: logistics
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: parcels
spec:
  accountRef:
    name: logistics
  name: PARCELS
  # parcels.CARRIER.PARCEL.EVENT
  subjects: ["parcels.*.*.*"]
  replicas: 3
  limits:
    maxBytes: 64Mi
---
apiVersion: weir.dev/v1
kind: Consumer
metadata:
  name: tracker
spec:
  streamRef:
    name: parcels
  ack:
    wait: 30s
    maxDeliver: 3
  scheduling:
    orderBy:
      tokens: [2, 3]
    fairBy: 2
    maxInFlightPerTenant: 100

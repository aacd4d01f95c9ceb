# A tenant with MQTT devices and an ordered queue.
apiVersion: weir.dev/v1
kind: Account
metadata: {name: plant, namespace: plant}
spec:
  clusterRef: {name: main, namespace: messaging}
  jetstreamLimits: {fileStore: 192Mi, streams: 20}
  limits: {connections: 100, maxState: 64Mi}
  rateLimits: {messages: 5000, bytes: 20Mi}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: app, namespace: plant}
spec:
  accountRef: {name: plant}
  permissions:
    publish: {allow: ["jobs.>", "$JS.>"]}
    subscribe: {allow: ["_INBOX.>"]}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: device, namespace: plant}
spec:
  accountRef: {name: plant}
  authMethod: Password
  limits: {allowedConnectionTypes: [Mqtt]}
  permissions:
    publish: {allow: ["readings.>"]}
    subscribe: {allow: ["readings.>"]}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: readings, namespace: plant}
spec:
  accountRef: {name: plant}
  name: READINGS
  subjects: ["readings.>"]
  duplicateWindow: 5m
  limits:
    maxAge: 30d
    maxMessages: ${retained}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: jobs, namespace: plant}
spec:
  accountRef: {name: plant}
  name: JOBS
  subjects: ["jobs.*"]
  retention: Workqueue
  duplicateWindow: 5m
  discard: {policy: New}
  limits: {maxBytes: 16Mi}
---
apiVersion: weir.dev/v1
kind: Consumer
metadata: {name: jobs-worker, namespace: plant}
spec:
  accountRef: {name: plant}
  streamRef: {name: jobs}
  ack: {wait: 15s, maxDeliver: 20}
  deadLetter: {stream: FAILED}
  scheduling: {orderBy: {subject: true}}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: failed, namespace: plant}
spec:
  accountRef: {name: plant}
  name: FAILED
  acceptDeadLettersFrom: [JOBS]
  limits: {maxBytes: 32Mi}

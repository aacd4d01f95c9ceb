# A tenant without limits.maxState, so that it can take the brokers to their memory limit.
apiVersion: weir.dev/v1
kind: Account
metadata: {name: cache, namespace: cache}
spec:
  clusterRef: {name: main, namespace: messaging}
  jetstreamLimits: {fileStore: 640Mi, streams: 20}
  limits: {connections: 100}
  rateLimits: {messages: 5000, bytes: 20Mi}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: app, namespace: cache}
spec:
  accountRef: {name: cache}
  permissions:
    publish: {allow: ["pages.>", "$JS.>"]}
    subscribe: {allow: ["_INBOX.>"]}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: pages, namespace: cache}
spec:
  accountRef: {name: cache}
  name: PAGES
  subjects: ["pages.>"]
  limits: {maxAge: 30d}

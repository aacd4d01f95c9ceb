config:
  cluster:
    enabled: true
    replicas: 3
    routeURLs: {user: route, password: hunter2-route}
  jetstream:
    enabled: true
    fileStore:
      pvc: {size: 20Gi, storageClassName: fast}
    memoryStore: {enabled: true, maxSize: 256Mi}
    merge: {max_outstanding_catchup: << 64MB >>}
  websocket:
    enabled: true
    tls: {enabled: true, secretName: websocket-tls}
  mqtt: {enabled: false, port: 1884}
  leafnodes:
    enabled: true
    merge:
      remotes: [{url: "nats://leaf:hunter2-leaf@hub.example:7422"}]
  merge:
    max_payload: << 2MB >>
    write_deadline: 5s
    ping_max: 3
    system_account: SYS
    no_auth_user: guest
    accounts:
      SYS:
        users: [{user: admin, password: hunter2-admin}]
      SHOP:
        jetstream: {max_file: << 5GB >>}
        exports: [{stream: orders.>, accounts: [Data_Lab]}]
        users:
          - {user: web, password: hunter2-web, permissions: {publish: [orders.>], subscribe: _INBOX.>}}
          - {user: worker, password: << $WORKER_PASSWORD >>}
          - {user: batch, password: << $BATCH_PASSWORD >>}
          - {user: odd, password: hunter2-odd, permissions: << $RESTRICTED >>}
          - {user: guest, permissions: {publish: {deny: ">"}}}
      Data_Lab:
        imports: [{stream: {account: SHOP, subject: orders.>}, prefix: shop}]
container:
  env:
    GOMEMLIMIT: 900MiB
    BATCH_PASSWORD: hunter2-batch
    WORKER_PASSWORD: {valueFrom: {secretKeyRef: {name: worker, key: password}}}
  resources:
    requests: {cpu: 0.5, memory: 1Gi}
podTemplate:
  topologySpreadConstraints:
    kubernetes.io/hostname: {maxSkew: 1, whenUnsatisfiable: DoNotSchedule}
  merge:
    spec:
      nodeSelector: {ssd: "on"}
promExporter: {enabled: true}

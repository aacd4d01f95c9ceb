# Three servers with the settings, probes and stop command that the official chart gives them.
apiVersion: v1
kind: ConfigMap
metadata:
  name: nats-config
data:
  nats.conf: |
    server_name: $SERVER_NAME
    port: 4222
    http_port: 8222
    pid_file: /var/run/nats/nats.pid
    lame_duck_grace_period: 10s
    lame_duck_duration: 30s
    jetstream { store_dir: /data, max_file_store: 1Gi }
    cluster {
      name: nats
      port: 6222
      no_advertise: true
      routes: [nats://nats-0.nats-headless:6222, nats://nats-1.nats-headless:6222, nats://nats-2.nats-headless:6222]
    }
---
apiVersion: v1
kind: Service
metadata:
  name: nats-headless
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: nats }
  ports: [{ name: cluster, port: 6222 }]
---
apiVersion: v1
kind: Service
metadata:
  name: nats
spec:
  selector: { app: nats }
  ports: [{ name: nats, port: 4222 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: nats
spec:
  replicas: 3
  serviceName: nats-headless
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: nats }
  template:
    metadata:
      labels: { app: nats }
    spec:
      terminationGracePeriodSeconds: 60
      containers:
        - name: nats
          image: localhost/nats:import
          imagePullPolicy: IfNotPresent
          args: [--config, /etc/nats-config/nats.conf]
          env:
            - name: SERVER_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
          lifecycle:
            preStop: { exec: { command: [nats-server, -sl=ldm=/var/run/nats/nats.pid] } }
          startupProbe:
            httpGet: { path: /healthz, port: 8222 }
            initialDelaySeconds: 10
            periodSeconds: 10
            failureThreshold: 90
          readinessProbe:
            httpGet: { path: "/healthz?js-server-only=true", port: 8222 }
            initialDelaySeconds: 10
            periodSeconds: 10
          livenessProbe:
            httpGet: { path: "/healthz?js-enabled-only=true", port: 8222 }
            initialDelaySeconds: 10
            periodSeconds: 30
          volumeMounts:
            - { name: config, mountPath: /etc/nats-config }
            - { name: pid, mountPath: /var/run/nats }
            - { name: store, mountPath: /data }
      volumes:
        - { name: config, configMap: { name: nats-config } }
        - { name: pid, emptyDir: {} }
  volumeClaimTemplates:
    - metadata: { name: store }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 1Gi } }

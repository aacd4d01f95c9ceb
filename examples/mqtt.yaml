# MQTT devices that log in with a username and a password, and a NATS application that stores what they publish.
# docs/develop/mqtt.md uses this example. Locally: weir up examples/mqtt.yaml
#
# On Kubernetes, devices connect with TLS on port 8883:
#
#   kubectl apply -f examples/mqtt.yaml
#   kubectl get secret sensor-1 -o jsonpath='{.data.password}' | base64 -d     # also username, mqtt-url, mqtt-ca.crt
apiVersion: weir.dev/v1
kind: Cluster
metadata:
  name: fleet
spec:
  replicas: 3
  storage:
    size: 2Gi
  listeners:
    mqtt:
      # For devices outside Kubernetes, add:
      # expose: {type: LoadBalancer}
      # Discard the session and queue of a device that stays away for longer.
      maxSessionExpiry: 7d
      limits:
        # Storage for the messages that wait for each account's devices. The default is half of the Account's.
        maxBacklogBytes: 256Mi
---
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: plant
spec:
  clusterRef:
    name: fleet
  # MQTT sessions are stored in the stream $MQTT_state, which counts against these limits.
  jetstreamLimits:
    fileStore: 3Gi
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: sensor-1
spec:
  accountRef:
    name: plant
  authMethod: Password
  # Permissions name subjects: the topic sensors/1/temperature is the subject sensors.1.temperature.
  permissions:
    publish:
      allow: ["sensors.1.>"]
    subscribe:
      # The filter commands/1/# also matches commands/1.
      allow: ["commands.1", "commands.1.>"]
  limits:
    allowedConnectionTypes: [Mqtt, MqttWs]
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: control-room
spec:
  accountRef:
    name: plant
---
apiVersion: weir.dev/v1
kind: Stream
metadata:
  name: readings
spec:
  accountRef:
    name: plant
  name: READINGS
  subjects: ["sensors.>"]
  replicas: 3
  limits:
    maxAge: 1d

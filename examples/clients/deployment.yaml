# A pod with the credentials of the User `backend` in bookshop.yaml. Replace the image with your own.
apiVersion: apps/v1
kind: Deployment
metadata: {name: backend}
spec:
  replicas: 2
  selector:
    matchLabels: {app: backend}
  template:
    metadata:
      labels: {app: backend}
    spec:
      containers:
      - name: backend
        image: REGISTRY/backend
        env:
        - name: NATS_URL
          valueFrom:
            secretKeyRef: {name: backend, key: url}
        - {name: NATS_CREDS, value: /etc/nats/user.creds}
        - {name: NATS_CA, value: /etc/nats/ca.crt}
        volumeMounts:
        - {name: nats, mountPath: /etc/nats, readOnly: true}
      volumes:
      - name: nats
        secret: {secretName: backend}

# A cluster exposed to clients outside Kubernetes through load balancers. Clients first connect to
# nats.example.com, and learn there the address of each broker.
#
# Before applying, replace example.com with your domain. Browsers do not know the Cluster's own CA, so replace `internal`
# with a cert-manager issuer that they trust. It must also sign in-cluster DNS names, so use a CA or Vault issuer. Without
# cert-manager, use `secretName` instead of `issuerRef`, as in examples/secure.yaml.
#
#   kubectl apply -f examples/exposed.yaml
#   kubectl get cluster.weir.dev exposed -o jsonpath={.status.endpoints}       # the load balancers' addresses
#
# Connect from outside Kubernetes:
#
#   kubectl get secret visitor -o jsonpath='{.data.user\.creds}' | base64 -d > visitor.creds
#   kubectl get secret visitor -o jsonpath='{.data.ca\.crt}' | base64 -d > ca.crt
#   nats --server tls://nats.example.com:4222 --creds visitor.creds --tlsca ca.crt sub "news.>"
apiVersion: weir.dev/v1
kind: Cluster
metadata:
  name: exposed
spec:
  replicas: 3
  storage:
    size: 2Gi
  listeners:
    client:
      expose:
        # Use NodePort where no load balancer is available.
        type: LoadBalancer
        # The shared Service's name, which the certificate then includes.
        advertise: nats.example.com
        # Service annotations, here for external-dns to create the DNS record.
        annotations:
          external-dns.alpha.kubernetes.io/hostname: nats.example.com
        # Allowed client CIDRs. Omit to accept any address; credentials are still required.
        loadBalancerSourceRanges:
        - 203.0.113.0/24
        # One more load balancer for each broker. Without this, clients reconnect through the shared one.
        perBroker:
          # Without it, a broker advertises its load balancer's address.
          advertise: "{broker}.nats.example.com"
          annotations:
            external-dns.alpha.kubernetes.io/hostname: "{broker}.nats.example.com"
    # For browsers, at wss://nats.example.com:8080.
    websocket:
      tls:
        issuerRef:
          name: internal
          kind: ClusterIssuer
        dnsNames:
        - nats.example.com
      allowedOrigins:
      - https://www.example.com
---
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: public
spec:
  # Required only if the namespace has several Clusters.
  clusterRef:
    name: exposed
  # Limits keep one misbehaving client from exhausting the brokers.
  limits:
    maxConnections: 1000
    maxPayload: 64Ki
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: visitor
spec:
  accountRef:
    name: public
  permissions:
    publish:
      deny: [">"]
    subscribe:
      allow: ["news.>"]

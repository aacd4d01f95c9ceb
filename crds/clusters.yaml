# Generated from operator/api; UPDATE_CRDS=1 cargo test -p api writes it again.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: clusters.weir.dev
spec:
  group: weir.dev
  names:
    categories:
    - weir
    kind: Cluster
    plural: clusters
    shortNames:
    - wcl
    singular: cluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.servers
      name: Servers
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.metaLeader
      name: Meta leader
      priority: 1
      type: string
    - jsonPath: .status.image
      name: Image
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A cluster of brokers: pods, their volumes, their configuration, and how they change.'
        properties:
          spec:
            description: Brokers that form one cluster.
            properties:
              allowedNamespaces:
                description: |-
                  Other namespaces whose Accounts may be on these servers. `*` stands for all. Removing one suspends its accounts and
                  revokes their credentials; their data stay. Default: none.
                items:
                  maxLength: 63
                  minLength: 1
                  type: string
                maxItems: 256
                type: array
              configOverrides:
                description: |-
                  Options of the servers' configuration that have no field here, named and nested as in nats-server's
                  configuration file, such as `max_control_line: 8192` or `websocket: {handshake_timeout: 5s}`. Those that
                  have a field, and those that the operator needs, are refused. Servers get nothing that they could not read.
                maxProperties: 64
                type: object
                x-kubernetes-preserve-unknown-fields: true
              deletionProtection:
                default: false
                description: |-
                  Whether the Cluster, its volumes and its keys can not be deleted until this is taken back. Who deletes the namespace
                  stops the servers nevertheless, and ends with a namespace in which nothing can be made any more: give the
                  namespace the label `weir.dev/protected: "true"`, by which the chart's policy protects it, too.
                type: boolean
              hibernated:
                default: false
                description: |-
                  Whether all servers are stopped. Their volumes stay, and they start again when this is taken
                  back.
                type: boolean
              image:
                description: 'The brokers'' image. Default: the one that belongs to the operator.'
                maxLength: 1024
                minLength: 1
                type: string
              imagePullPolicy:
                description: When nodes fetch an image.
                enum:
                - Always
                - IfNotPresent
                - Never
                type: string
              imagePullSecrets:
                description: Names of Secrets to fetch the image with.
                items:
                  maxLength: 253
                  minLength: 1
                  type: string
                maxItems: 16
                type: array
              jetstream:
                default: {}
                description: What streams may use on one server.
                properties:
                  archive:
                    description: |-
                      Keeps old messages in object storage, and the volumes for new ones. Default: all are on the volumes. What is there is
                      missed while this says another place, or none: who changes `bucket` or `prefix` has to bring the objects along.
                    properties:
                      after:
                        description: 'Age at which messages go there. A stream says otherwise with the metadata `weir.archive.after`. Default: 24h.'
                        maxLength: 64
                        pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                        type: string
                      bucket:
                        description: The bucket's name.
                        maxLength: 255
                        minLength: 1
                        pattern: ^[^\s"\\]+$
                        type: string
                      endpoint:
                        description: Where the service is, if it is not Amazon's, such as `https://minio.example:9000`.
                        maxLength: 1024
                        minLength: 1
                        type: string
                      maxCache:
                        description: 'Bytes of messages that were brought back to be read and stay on a volume. Default: 1Gi.'
                        minimum: 0.0
                        pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                        x-kubernetes-int-or-string: true
                      prefix:
                        description: 'A folder in the bucket, in which nothing else may write. Default: the whole bucket.'
                        maxLength: 512
                        minLength: 1
                        pattern: ^[^\s"\\/]([^\s"\\]*[^\s"\\/])?$
                        type: string
                      region:
                        description: 'The bucket''s region. Default: us-east-1.'
                        maxLength: 64
                        minLength: 1
                        pattern: ^[-a-zA-Z0-9]+$
                        type: string
                      secretName:
                        description: |-
                          Name of a Secret in the same namespace whose entries `accessKeyId` and `secretAccessKey` may read, write, list
                          and delete objects. Servers are restarted one after the other when it changes. Default: the role that the nodes have.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: write the name of the bucket alone, without s3://; a folder in it is prefix, and the address of a service that is not Amazon's endpoint
                      rule: '!self.bucket.contains(''/'')'
                    - message: endpoint is a URL, such as https://minio.example:9000; for Amazon's S3 write region instead
                      rule: '!has(self.endpoint) || self.endpoint.startsWith(''https://'') || self.endpoint.startsWith(''http://'')'
                  domain:
                    description: The JetStream domain.
                    maxLength: 64
                    minLength: 1
                    pattern: ^[-_A-Za-z0-9]+$
                    type: string
                  encryption:
                    description: |-
                      Encrypts what servers store, also what they have stored already. Default: nothing is encrypted. It
                      can not be taken back.
                    properties:
                      cipher:
                        default: ChaCha
                        description: How it is encrypted. Another one is for what is stored from then on, and for the rest by and by.
                        enum:
                        - ChaCha
                        - AES
                        type: string
                      secretName:
                        description: |-
                          Name of a Secret in the same namespace whose entry `key` is the key, any text that is hard to guess.
                          Without it nobody can read the volumes any more: keep a copy elsewhere. To change the key, put the
                          present one into `previousKey` and a new one into `key`. Servers are restarted one after the other;
                          then `previousKey` may go.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                  fileStore:
                    description: 'Bytes of streams in files, those in the archive included. Default: nine tenths of the volume.'
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  limits:
                    description: Ceilings for streams and consumers.
                    properties:
                      duplicateWindow:
                        description: Longest `duplicateWindow` of a stream.
                        maxLength: 64
                        pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                        type: string
                      maxAckPending:
                        description: Largest `ack.maxPending` of a consumer.
                        maximum: 4294967295.0
                        minimum: 1.0
                        type: integer
                      maxReplicasPerServer:
                        description: Largest number of replicas on one server.
                        maximum: 4294967295.0
                        minimum: 1.0
                        type: integer
                      maxRequestBatch:
                        description: Largest batch of one request for messages.
                        maximum: 4294967295.0
                        minimum: 1.0
                        type: integer
                    type: object
                  memoryStore:
                    description: 'Bytes of streams in memory; they also count as bytes in files. Default: servers take three quarters of their memory.'
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  syncInterval:
                    description: |-
                      How often data are made durable. Default: before every acknowledgement. With a time, a crash
                      of a node can lose what was acknowledged since the last fsync. Replicas make that less likely,
                      but do not rule it out.
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  uniqueTag:
                    description: |-
                      Replicas of one stream are put on servers that differ in tags with this beginning, such as
                      `zone:`.
                    maxLength: 64
                    minLength: 1
                    pattern: ^[^\s"\\]+$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'say in fileStore what the volume and the archive of one server may hold together: unless set that is nine tenths of the volume, and an archive would be of no use'
                  rule: '!has(self.archive) || has(self.fileStore)'
              limits:
                description: Limits of one server's connections.
                properties:
                  maxConnections:
                    description: 'Client connections. Default: 65536.'
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxPayload:
                    description: 'Size of one message, at most `maxPending`. Default: 1Mi.'
                    maxLength: 32
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    type: string
                  maxPending:
                    description: 'Bytes that wait for one slow connection. Default: 64Mi.'
                    maxLength: 32
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    type: string
                  maxSubscriptions:
                    description: 'Subscriptions of one connection. Default: unlimited.'
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  writeDeadline:
                    description: 'How long a write may wait before a connection counts as slow. Default: 10s.'
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'a message has to fit into what may wait for a connection: raise maxPending (64Mi unless set), or lower maxPayload (1Mi unless set)'
                  rule: '(has(self.maxPayload) ? quantity(self.maxPayload) : quantity(''1Mi'')).compareTo(has(self.maxPending) ? quantity(self.maxPending) : quantity(''64Mi'')) <= 0'
              listeners:
                default:
                  client: {}
                  cluster: {}
                description: Where connections are accepted.
                properties:
                  client:
                    default: {}
                    description: Clients, on port 4222.
                    properties:
                      expose:
                        description: |-
                          Lets clients outside Kubernetes connect: the Service that has the Cluster's name. Default: it is
                          reached from inside Kubernetes only.
                        properties:
                          advertise:
                            description: |-
                              The host, and optionally the port, that servers tell clients as their address, such as `nats.example:4222`:
                              where the load balancer is found. Default: each server's name inside Kubernetes; but none with `noAdvertise`, or
                              if servers are reached from outside, where nobody could use these names.
                            maxLength: 260
                            minLength: 1
                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?|\[[0-9a-fA-F:.]+\])(:[1-9][0-9]{0,4})?$
                            type: string
                          annotations:
                            additionalProperties:
                              type: string
                            description: Annotations of the Service, which load balancers and DNS controllers read.
                            maxProperties: 64
                            type: object
                          externalTrafficPolicy:
                            description: Which nodes connections from outside may go through.
                            enum:
                            - Cluster
                            - Local
                            type: string
                          loadBalancerClass:
                            description: 'Who provides the load balancer, such as `service.k8s.aws/nlb`. Default: Kubernetes decides.'
                            maxLength: 317
                            minLength: 1
                            pattern: ^([-a-z0-9.]+/)?[A-Za-z0-9]([-_.A-Za-z0-9]*[A-Za-z0-9])?$
                            type: string
                          loadBalancerSourceRanges:
                            description: 'Networks that the load balancer lets in, such as `203.0.113.0/24`. Default: all.'
                            items:
                              maxLength: 64
                              pattern: ^[0-9a-fA-F.:]+/[0-9]{1,3}$
                              type: string
                            maxItems: 64
                            type: array
                          type:
                            default: ClusterIP
                            description: The Service's type.
                            enum:
                            - ClusterIP
                            - NodePort
                            - LoadBalancer
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: 'loadBalancerClass and loadBalancerSourceRanges are for load balancers: set type: LoadBalancer, or remove them'
                          rule: self.type == 'LoadBalancer' || !has(self.loadBalancerClass) && !has(self.loadBalancerSourceRanges)
                        - message: 'externalTrafficPolicy is for connections from outside: set type to LoadBalancer or NodePort, or remove it'
                          rule: self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)
                        - message: 'loadBalancerClass is fixed for a load balancer that exists: set type: ClusterIP first, then LoadBalancer with the other class'
                          rule: self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass) && (!has(self.loadBalancerClass) || self.loadBalancerClass == oldSelf.loadBalancerClass)
                      noAdvertise:
                        description: |-
                          Whether servers do not tell clients the names of the others. For clients outside Kubernetes,
                          which can not use them.
                        type: boolean
                      tls:
                        description: 'Encrypts connections. Default: they are not encrypted.'
                        properties:
                          dnsNames:
                            description: |-
                              More names that clients connect to, such as `nats.example`. What `expose` advertises, and the addresses
                              of load balancers, are in the certificate anyway.
                            items:
                              maxLength: 253
                              minLength: 1
                              pattern: ^(\*\.)?[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$
                              type: string
                            maxItems: 32
                            type: array
                          issuerRef:
                            description: |-
                              An issuer of cert-manager, in place of a Secret. The operator has a certificate made for the names and
                              addresses at which clients find the servers, and renewed. Issuers that everybody trusts do not sign names
                              inside Kubernetes: with one of those make the certificate yourself, and name its Secret.
                            properties:
                              group:
                                default: cert-manager.io
                                description: Its API group. Others than cert-manager's have kinds of their own.
                                maxLength: 253
                                minLength: 1
                                type: string
                              kind:
                                default: Issuer
                                description: '`Issuer`, which is in the same namespace, or `ClusterIssuer`.'
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z][A-Za-z0-9]*$
                                type: string
                              name:
                                description: Its name.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                            x-kubernetes-validations:
                            - message: cert-manager's own issuers are of kind Issuer, for one namespace, or ClusterIssuer, for all; for those of others write their group, too
                              rule: self.group != 'cert-manager.io' || self.kind == 'Issuer' || self.kind == 'ClusterIssuer'
                          secretName:
                            description: |-
                              Name of a Secret in the same namespace with `tls.crt`, `tls.key` and, if clients show
                              certificates, `ca.crt`. When it changes, servers use the new one without a restart. What they could
                              not use is reported, and they keep the one they have.
                            maxLength: 253
                            minLength: 1
                            type: string
                          verify:
                            default: false
                            description: |-
                              Whether clients must show a certificate that `ca.crt` signed. The operator shows `tls.crt`, so that has to
                              be issued for clients, too.
                            type: boolean
                        type: object
                        x-kubernetes-validations:
                        - message: 'say where the certificate comes from: write either secretName, for a Secret that holds one, or issuerRef, for an issuer of cert-manager'
                          rule: has(self.secretName) != has(self.issuerRef)
                        - message: dnsNames are put into certificates that issuerRef signs; remove them, and have the Secret's certificate made for these names
                          rule: '!has(self.dnsNames) || has(self.issuerRef)'
                    type: object
                    x-kubernetes-validations:
                    - message: 'expose.advertise says what clients are told, and noAdvertise that they are told nothing: remove one of them'
                      rule: '!has(self.noAdvertise) || !self.noAdvertise || !has(self.expose) || !has(self.expose.advertise)'
                  cluster:
                    default: {}
                    description: Other servers of the cluster, on port 6222.
                    properties:
                      tls:
                        description: |-
                          The certificate for mutual TLS between servers. Default: one from a CA that the operator manages. Can be added,
                          changed or removed while the cluster runs.
                        properties:
                          issuerRef:
                            description: |-
                              An issuer of cert-manager, in place of a Secret. It has to say who it is (`ca.crt`), as those of kind CA
                              and Vault do.
                            properties:
                              group:
                                default: cert-manager.io
                                description: Its API group. Others than cert-manager's have kinds of their own.
                                maxLength: 253
                                minLength: 1
                                type: string
                              kind:
                                default: Issuer
                                description: '`Issuer`, which is in the same namespace, or `ClusterIssuer`.'
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z][A-Za-z0-9]*$
                                type: string
                              name:
                                description: Its name.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                            x-kubernetes-validations:
                            - message: cert-manager's own issuers are of kind Issuer, for one namespace, or ClusterIssuer, for all; for those of others write their group, too
                              rule: self.group != 'cert-manager.io' || self.kind == 'Issuer' || self.kind == 'ClusterIssuer'
                          secretName:
                            description: |-
                              Name of a Secret in the same namespace with `tls.crt`, `tls.key` and `ca.crt`, for the names
                              `*.CLUSTER-servers.NAMESPACE.svc`. Each server presents it and pins its key: other certificates of the same CA are refused. What
                              servers could not use is reported, and they keep the one they have.
                            maxLength: 253
                            minLength: 1
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: 'say where the certificate comes from: write either secretName, for a Secret that holds one, or issuerRef, for an issuer of cert-manager'
                          rule: has(self.secretName) != has(self.issuerRef)
                    type: object
                  websocket:
                    description: 'Clients that speak WebSocket, such as browsers, on port 8080. Default: none are accepted.'
                    properties:
                      allowedOrigins:
                        description: |-
                          Origins of the pages that may connect, such as `https://shop.example`. Default: all, as far as
                          `sameOrigin` does not forbid it.
                        items:
                          maxLength: 256
                          pattern: ^https?://[^\s"\\/]+$
                          type: string
                        maxItems: 64
                        type: array
                      compression:
                        description: Whether messages are compressed for clients that ask for it.
                        type: boolean
                      expose:
                        description: |-
                          Gives this listener a Service of its own, called `CLUSTER-websocket`. Default: it is a port of the
                          clients' Service, and exposed as that is.
                        properties:
                          advertise:
                            description: |-
                              The host, and optionally the port, that servers tell clients as their address, such as `nats.example:4222`:
                              where the load balancer is found. Default: each server's name inside Kubernetes; but none with `noAdvertise`, or
                              if servers are reached from outside, where nobody could use these names.
                            maxLength: 260
                            minLength: 1
                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?|\[[0-9a-fA-F:.]+\])(:[1-9][0-9]{0,4})?$
                            type: string
                          annotations:
                            additionalProperties:
                              type: string
                            description: Annotations of the Service, which load balancers and DNS controllers read.
                            maxProperties: 64
                            type: object
                          externalTrafficPolicy:
                            description: Which nodes connections from outside may go through.
                            enum:
                            - Cluster
                            - Local
                            type: string
                          loadBalancerClass:
                            description: 'Who provides the load balancer, such as `service.k8s.aws/nlb`. Default: Kubernetes decides.'
                            maxLength: 317
                            minLength: 1
                            pattern: ^([-a-z0-9.]+/)?[A-Za-z0-9]([-_.A-Za-z0-9]*[A-Za-z0-9])?$
                            type: string
                          loadBalancerSourceRanges:
                            description: 'Networks that the load balancer lets in, such as `203.0.113.0/24`. Default: all.'
                            items:
                              maxLength: 64
                              pattern: ^[0-9a-fA-F.:]+/[0-9]{1,3}$
                              type: string
                            maxItems: 64
                            type: array
                          type:
                            default: ClusterIP
                            description: The Service's type.
                            enum:
                            - ClusterIP
                            - NodePort
                            - LoadBalancer
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: 'loadBalancerClass and loadBalancerSourceRanges are for load balancers: set type: LoadBalancer, or remove them'
                          rule: self.type == 'LoadBalancer' || !has(self.loadBalancerClass) && !has(self.loadBalancerSourceRanges)
                        - message: 'externalTrafficPolicy is for connections from outside: set type to LoadBalancer or NodePort, or remove it'
                          rule: self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)
                        - message: 'loadBalancerClass is fixed for a load balancer that exists: set type: ClusterIP first, then LoadBalancer with the other class'
                          rule: self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass) && (!has(self.loadBalancerClass) || self.loadBalancerClass == oldSelf.loadBalancerClass)
                      sameOrigin:
                        description: Whether pages may connect only to the host that they came from.
                        type: boolean
                      tls:
                        description: |-
                          Encrypts connections. Default: they are not encrypted, for an Ingress or a gateway that does
                          so itself.
                        properties:
                          dnsNames:
                            description: |-
                              More names that clients connect to, such as `nats.example`. What `expose` advertises, and the addresses
                              of load balancers, are in the certificate anyway.
                            items:
                              maxLength: 253
                              minLength: 1
                              pattern: ^(\*\.)?[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$
                              type: string
                            maxItems: 32
                            type: array
                          issuerRef:
                            description: |-
                              An issuer of cert-manager, in place of a Secret. The operator has a certificate made for the names and
                              addresses at which clients find the servers, and renewed. Issuers that everybody trusts do not sign names
                              inside Kubernetes: with one of those make the certificate yourself, and name its Secret.
                            properties:
                              group:
                                default: cert-manager.io
                                description: Its API group. Others than cert-manager's have kinds of their own.
                                maxLength: 253
                                minLength: 1
                                type: string
                              kind:
                                default: Issuer
                                description: '`Issuer`, which is in the same namespace, or `ClusterIssuer`.'
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z][A-Za-z0-9]*$
                                type: string
                              name:
                                description: Its name.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                            x-kubernetes-validations:
                            - message: cert-manager's own issuers are of kind Issuer, for one namespace, or ClusterIssuer, for all; for those of others write their group, too
                              rule: self.group != 'cert-manager.io' || self.kind == 'Issuer' || self.kind == 'ClusterIssuer'
                          secretName:
                            description: |-
                              Name of a Secret in the same namespace with `tls.crt`, `tls.key` and, if clients show
                              certificates, `ca.crt`. When it changes, servers use the new one without a restart. What they could
                              not use is reported, and they keep the one they have.
                            maxLength: 253
                            minLength: 1
                            type: string
                          verify:
                            default: false
                            description: |-
                              Whether clients must show a certificate that `ca.crt` signed. The operator shows `tls.crt`, so that has to
                              be issued for clients, too.
                            type: boolean
                        type: object
                        x-kubernetes-validations:
                        - message: 'say where the certificate comes from: write either secretName, for a Secret that holds one, or issuerRef, for an issuer of cert-manager'
                          rule: has(self.secretName) != has(self.issuerRef)
                        - message: dnsNames are put into certificates that issuerRef signs; remove them, and have the Secret's certificate made for these names
                          rule: '!has(self.dnsNames) || has(self.issuerRef)'
                    type: object
                type: object
              logLevel:
                default: Info
                description: What servers log.
                enum:
                - Info
                - Debug
                - Trace
                type: string
              namespaceQuotas:
                description: 'Quotas for the Accounts of each namespace. Default: Accounts choose their own limits.'
                items:
                  description: Caps the sum of the limits of a namespace's Accounts. An omitted field caps nothing.
                  properties:
                    connections:
                      description: Number of client connections.
                      maximum: 4294967295.0
                      minimum: 0.0
                      type: integer
                    fileStore:
                      description: Bytes of file storage, all replicas counted.
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    memoryStore:
                      description: Bytes of memory storage, all replicas counted.
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    namespace:
                      description: The namespace. `*` applies separately to each namespace without an entry, except the Cluster's own.
                      maxLength: 63
                      minLength: 1
                      pattern: ^(\*|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                      type: string
                    streams:
                      description: Number of streams, buckets included.
                      maximum: 4294967295.0
                      minimum: 0.0
                      type: integer
                  required:
                  - namespace
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - namespace
                x-kubernetes-list-type: map
              networkPolicy:
                default:
                  enabled: true
                description: Who may connect.
                properties:
                  clientsFrom:
                    description: 'Who may connect as a client. Default: everybody.'
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                      type: object
                    maxItems: 64
                    type: array
                  enabled:
                    default: true
                    description: Whether there is a policy.
                    type: boolean
                  monitorFrom:
                    description: 'Who may read monitoring pages and metrics, besides the operator. Default: all pods.'
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                      type: object
                    maxItems: 64
                    type: array
                type: object
              nodeSelector:
                additionalProperties:
                  type: string
                description: Labels of the nodes that may run servers of the default pool, and of pools that name none.
                maxProperties: 32
                type: object
              paused:
                default: false
                description: Whether nothing is changed until this is taken back. Servers go on.
                type: boolean
              podDisruptionBudget:
                default:
                  enabled: true
                description: How many servers others, such as a node's drain, may stop at once.
                properties:
                  enabled:
                    default: true
                    description: Whether there is a budget.
                    type: boolean
                type: object
              podTemplate:
                description: More about the pods.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations.
                    maxProperties: 32
                    type: object
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels, besides those that Weir writes.
                    maxProperties: 32
                    type: object
                  nodeAffinity:
                    description: |-
                      Nodes that servers must or should run on, where `nodeSelector` does not say enough: all but those of a kind,
                      for example.
                    properties:
                      preferredDuringSchedulingIgnoredDuringExecution:
                        description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node matches the corresponding matchExpressions; the node(s) with the highest sum are the most preferred.
                        items:
                          description: An empty preferred scheduling term matches all objects with implicit weight 0 (i.e. it's a no-op). A null preferred scheduling term matches no objects (i.e. is also a no-op).
                          properties:
                            preference:
                              description: A node selector term, associated with the corresponding weight.
                              properties:
                                matchExpressions:
                                  description: A list of node selector requirements by node's labels.
                                  items:
                                    description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchFields:
                                  description: A list of node selector requirements by node's fields.
                                  items:
                                    description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                              type: object
                            weight:
                              description: Weight associated with matching the corresponding nodeSelectorTerm, in the range 1-100.
                              format: int32
                              type: integer
                          required:
                          - preference
                          - weight
                          type: object
                        type: array
                      requiredDuringSchedulingIgnoredDuringExecution:
                        description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to an update), the system may or may not try to eventually evict the pod from its node.
                        properties:
                          nodeSelectorTerms:
                            description: Required. A list of node selector terms. The terms are ORed.
                            items:
                              description: A null or empty node selector term matches no objects. The requirements of them are ANDed. The TopologySelectorTerm type implements a subset of the NodeSelectorTerm.
                              properties:
                                matchExpressions:
                                  description: A list of node selector requirements by node's labels.
                                  items:
                                    description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchFields:
                                  description: A list of node selector requirements by node's fields.
                                  items:
                                    description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                              type: object
                            type: array
                        required:
                        - nodeSelectorTerms
                        type: object
                    type: object
                  onePerNode:
                    description: 'Whether two servers never share a node. Default: they do so only if there is no other way.'
                    type: boolean
                  priorityClassName:
                    description: Name of the pods' PriorityClass.
                    maxLength: 253
                    minLength: 1
                    type: string
                  spreadOver:
                    description: 'Node labels over whose values servers are spread. Default: `topology.kubernetes.io/zone`.'
                    items:
                      maxLength: 317
                      minLength: 1
                      type: string
                    maxItems: 4
                    type: array
                  terminationGracePeriodSeconds:
                    description: 'Seconds that a server has for handing over and writing out before it is killed. Default: 60.'
                    maximum: 3600.0
                    minimum: 10.0
                    type: integer
                type: object
              pools:
                default: []
                description: More servers that differ from those of the default pool in what they say here.
                items:
                  description: Servers of one cluster that differ from the others.
                  properties:
                    name:
                      description: Becomes part of the servers' names. A pool that is renamed is another one.
                      maxLength: 15
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    nodeSelector:
                      additionalProperties:
                        type: string
                      description: 'Labels of the nodes that may run them. Default: those of the cluster.'
                      type: object
                    replicas:
                      description: Servers of the pool.
                      maximum: 64.0
                      minimum: 0.0
                      type: integer
                    resources:
                      description: 'What each asks of its node. Default: the same as in the cluster.'
                      properties:
                        limits:
                          additionalProperties:
                            x-kubernetes-int-or-string: true
                          description: What is not exceeded. Servers plan with the limit of memory.
                          maxProperties: 16
                          type: object
                        requests:
                          additionalProperties:
                            x-kubernetes-int-or-string: true
                          description: 'What is set aside, such as `cpu: 500m` and `memory: 1Gi`.'
                          maxProperties: 16
                          type: object
                      type: object
                    storage:
                      description: 'The volume of each. Default: the same as in the cluster.'
                      properties:
                        className:
                          description: 'Storage class. Default: the one of the Kubernetes cluster.'
                          maxLength: 253
                          minLength: 1
                          type: string
                        retention:
                          default:
                            whenDeleted: Retain
                            whenScaled: Retain
                          description: What becomes of volumes that no server uses any more.
                          properties:
                            whenDeleted:
                              default: Retain
                              description: When the Cluster is deleted.
                              enum:
                              - Retain
                              - Delete
                              type: string
                            whenScaled:
                              default: Retain
                              description: |-
                                When a server is taken away, after its data were moved to others. A volume that stays is emptied
                                when a server of that name is added again.
                              enum:
                              - Retain
                              - Delete
                              type: string
                          type: object
                        size:
                          default: 10Gi
                          description: Size of the volume, which memory streams use too. It can grow if the storage class allows it.
                          maxLength: 32
                          pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - message: className is fixed for volumes that exist; add a pool with the other class, and scale the old one down
                        rule: has(self.className) == has(oldSelf.className) && (!has(self.className) || self.className == oldSelf.className)
                      - message: volumes can not shrink; add a pool with smaller volumes, and scale the old one down
                        rule: quantity(self.size).compareTo(quantity(oldSelf.size)) >= 0
                    tags:
                      description: Tags of its servers, besides those of `serverTags`.
                      items:
                        maxLength: 128
                        minLength: 1
                        pattern: ^[^\s"\\]+$
                        type: string
                      maxItems: 32
                      type: array
                    tolerations:
                      description: 'Taints they may live with. Default: those of the cluster.'
                      items:
                        description: The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.
                        properties:
                          effect:
                            description: Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                            type: string
                          key:
                            description: Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.
                            type: string
                          operator:
                            description: Operator represents a key's relationship to the value. Valid operators are Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category.
                            type: string
                          tolerationSeconds:
                            description: TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.
                            format: int64
                            type: integer
                          value:
                            description: Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.
                            type: string
                        type: object
                      maxItems: 32
                      type: array
                  required:
                  - name
                  - replicas
                  type: object
                  x-kubernetes-validations:
                  - message: the servers that spec.replicas counts are the pool default; choose another name
                    rule: self.name != 'default'
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              replicas:
                default: 3
                description: Servers of the default pool. 3 survive the loss of one, 5 of two. May be 0 if there are `pools`.
                maximum: 64.0
                minimum: 0.0
                type: integer
              resources:
                description: |-
                  What each server asks of its node. Default: `requests` of `cpu: 100m` and `memory: 256Mi`, so that it is not the
                  first to go when the node has no room.
                properties:
                  limits:
                    additionalProperties:
                      x-kubernetes-int-or-string: true
                    description: What is not exceeded. Servers plan with the limit of memory.
                    maxProperties: 16
                    type: object
                  requests:
                    additionalProperties:
                      x-kubernetes-int-or-string: true
                    description: 'What is set aside, such as `cpu: 500m` and `memory: 1Gi`.'
                    maxProperties: 16
                    type: object
                type: object
              scaleDown:
                default:
                  policy: Evacuate
                  timeout: 30m
                description: What happens to the data of servers that are taken away.
                properties:
                  policy:
                    default: Evacuate
                    description: What is done with replicas of streams on a server that is to leave.
                    enum:
                    - Evacuate
                    - Refuse
                    type: string
                  timeout:
                    default: 30m
                    description: An evacuation that takes longer is reported as stalled. It goes on.
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                type: object
              serverTags:
                description: Tags of the servers, by which streams are placed.
                properties:
                  fromNodeLabels:
                    additionalProperties:
                      type: string
                    description: |-
                      Tags from labels of the node that a server runs on: `zone: topology.kubernetes.io/zone` gives the
                      tag `zone:eu-1` where the label's value is `eu-1`. A changed label reaches the running server.
                    maxProperties: 16
                    type: object
                  static:
                    description: Tags that every server has.
                    items:
                      maxLength: 128
                      minLength: 1
                      pattern: ^[^\s"\\]+$
                      type: string
                    maxItems: 32
                    type: array
                type: object
              storage:
                default:
                  retention:
                    whenDeleted: Retain
                    whenScaled: Retain
                  size: 10Gi
                description: The volume of each server.
                properties:
                  className:
                    description: 'Storage class. Default: the one of the Kubernetes cluster.'
                    maxLength: 253
                    minLength: 1
                    type: string
                  retention:
                    default:
                      whenDeleted: Retain
                      whenScaled: Retain
                    description: What becomes of volumes that no server uses any more.
                    properties:
                      whenDeleted:
                        default: Retain
                        description: When the Cluster is deleted.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      whenScaled:
                        default: Retain
                        description: |-
                          When a server is taken away, after its data were moved to others. A volume that stays is emptied
                          when a server of that name is added again.
                        enum:
                        - Retain
                        - Delete
                        type: string
                    type: object
                  size:
                    default: 10Gi
                    description: Size of the volume, which memory streams use too. It can grow if the storage class allows it.
                    maxLength: 32
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: className is fixed for volumes that exist; add a pool with the other class, and scale the old one down
                  rule: has(self.className) == has(oldSelf.className) && (!has(self.className) || self.className == oldSelf.className)
              tolerations:
                description: Taints that servers of the default pool, and of pools that name none, may live with.
                items:
                  description: The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.
                  properties:
                    effect:
                      description: Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                      type: string
                    key:
                      description: Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.
                      type: string
                    operator:
                      description: Operator represents a key's relationship to the value. Valid operators are Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category.
                      type: string
                    tolerationSeconds:
                      description: TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.
                      format: int64
                      type: integer
                    value:
                      description: Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.
                      type: string
                  type: object
                maxItems: 32
                type: array
              update:
                default:
                  progressDeadline: 10m
                  requireQuorum: true
                  strategy: Rolling
                description: How changes that need a restart reach the servers.
                properties:
                  maintenanceWindows:
                    description: |-
                      When a roll may restart servers. Default: always. Configuration that needs no restart, and servers that are
                      down already, do not wait.
                    items:
                      description: A time of day at which servers may be restarted.
                      properties:
                        days:
                          description: 'Days on which it begins. Default: every day.'
                          items:
                            description: A day of the week.
                            enum:
                            - Monday
                            - Tuesday
                            - Wednesday
                            - Thursday
                            - Friday
                            - Saturday
                            - Sunday
                            type: string
                          maxItems: 7
                          type: array
                        duration:
                          description: How long it lasts, at most `24h`.
                          maxLength: 64
                          pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                          type: string
                        start:
                          description: When it begins, in UTC, such as `22:30`.
                          maxLength: 5
                          minLength: 5
                          pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                          type: string
                      required:
                      - duration
                      - start
                      type: object
                    maxItems: 16
                    type: array
                  progressDeadline:
                    default: 10m
                    description: |-
                      A roll that makes no progress for this long is reported as stalled. It goes on by itself when
                      what held it up is gone.
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  requireQuorum:
                    default: true
                    description: |-
                      Whether a server is restarted only when every replicated stream goes on without it. Streams of
                      two replicas never do: with one of those, nothing is restarted until this is false.
                    type: boolean
                  strategy:
                    default: Rolling
                    description: Who restarts servers.
                    enum:
                    - Rolling
                    - Manual
                    type: string
                type: object
            type: object
            x-kubernetes-validations:
            - message: 'a pool can only be removed when it has no servers: set its replicas to 0 first, and wait until they are gone'
              rule: oldSelf.pools.all(old, old.replicas == 0 || self.pools.exists(new, new.name == old.name))
            - message: volumes that exist keep their class and can not shrink, also if a pool gets storage of its own or loses it; add another pool, and scale this one down
              rule: 'oldSelf.pools.all(old, self.pools.all(new, new.name != old.name || has(new.storage) == has(old.storage) || ((has(new.storage) ? (has(new.storage.className) ? new.storage.className : '''') : (has(self.storage.className) ? self.storage.className : '''')) == (has(old.storage) ? (has(old.storage.className) ? old.storage.className : '''') : (has(oldSelf.storage.className) ? oldSelf.storage.className : '''')) && quantity(has(new.storage) ? new.storage.size : self.storage.size).compareTo(quantity(has(old.storage) ? old.storage.size : oldSelf.storage.size)) >= 0)))'
            - message: 'what is stored stays encrypted: keep jetstream.encryption, or restore a backup of the streams in another Cluster'
              rule: '!has(oldSelf.jetstream.encryption) || has(self.jetstream.encryption)'
            - message: 'a cluster needs servers: set replicas or pools; to stop all of them and keep their data, set hibernated: true'
              rule: self.replicas > 0 || size(self.pools) > 0
          status:
            description: What is known about a cluster.
            properties:
              certificates:
                description: Certificates in use.
                items:
                  description: A certificate in use.
                  properties:
                    listener:
                      default: ''
                      description: 'Who shows it: `client`, `cluster` or `websocket`, as under `spec.listeners`.'
                      type: string
                    notAfter:
                      description: When it ends.
                      format: date-time
                      type: string
                    secretName:
                      default: ''
                      description: The Secret that holds it.
                      type: string
                  type: object
                type: array
              conditions:
                description: |-
                  `Ready`, `Reconciling`, `Stalled`, `Available`, `QuorumHealthy`, `SafeToRestart`, `Upgrading`, `Resizing`,
                  `ConfigApplied`, `ServersApart`, `CertificateExpiring` and `RoutesAuthenticated`.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              configHash:
                description: Tells configurations apart.
                type: string
              endpoints:
                description: Where to connect.
                properties:
                  client:
                    default: ''
                    description: For clients inside Kubernetes.
                    type: string
                  clientExternal:
                    description: 'For clients outside Kubernetes: the addresses of the load balancer, once it has any.'
                    items:
                      type: string
                    type: array
                  clientNodePort:
                    description: The port of every node that leads to the clients' listener, if it is exposed.
                    format: int32
                    type: integer
                  websocket:
                    description: For clients that speak WebSocket, if they are accepted.
                    type: string
                  websocketExternal:
                    description: 'For those outside Kubernetes: the addresses of the load balancer, once it has any.'
                    items:
                      type: string
                    type: array
                  websocketNodePort:
                    description: The port of every node that leads to the listener for WebSocket, if it is exposed.
                    format: int32
                    type: integer
                type: object
              image:
                default: ''
                description: The image that servers should run.
                type: string
              members:
                description: Every server.
                items:
                  description: One server.
                  properties:
                    evacuating:
                      description: Whether its streams are being moved to others.
                      type: boolean
                    healthy:
                      default: false
                      description: Whether it is ready.
                      type: boolean
                    name:
                      default: ''
                      description: Name of the server and its pod.
                      type: string
                    node:
                      description: The node it runs on.
                      type: string
                    pool:
                      default: ''
                      description: Its pool.
                      type: string
                    storageUsed:
                      description: |-
                        About how much messages take in its files, rounded up. What it really is moves by up to about
                        a sixteenth, or 2Mi, before this follows.
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    streams:
                      description: Replicas of streams on it.
                      minimum: 0.0
                      type: integer
                    tags:
                      description: Tags that it should have.
                      items:
                        type: string
                      type: array
                    upToDate:
                      default: false
                      description: Whether it runs with the wanted image, pod template and configuration.
                      type: boolean
                    zone:
                      description: 'That node''s zone: its label `topology.kubernetes.io/zone`.'
                      type: string
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              metaLeader:
                description: The server that leads the meta group.
                type: string
              observedGeneration:
                description: The generation of the resource that this status is about.
                format: int64
                type: integer
              operatorKey:
                description: The public key of whoever signs accounts, which servers trust. Its seed is in the Secret `CLUSTER-keys`.
                type: string
              readyReplicas:
                default: 0
                description: Servers of all pools that are ready.
                format: int32
                type: integer
              replicas:
                default: 0
                description: Servers of the default pool that exist.
                format: int32
                type: integer
              selector:
                default: ''
                description: Selects the pods of the default pool.
                type: string
              servers:
                default: ''
                description: Ready servers of those that are wanted, such as `3/3`.
                type: string
              update:
                description: The roll or evacuation that goes on.
                properties:
                  lastProgressTime:
                    description: When the list became shorter last.
                    format: date-time
                    type: string
                  waiting:
                    default: []
                    description: 'What is left to do: names of servers to restart or to take away.'
                    items:
                      type: string
                    type: array
                type: object
              volumeSize:
                description: What each volume of the default pool has at least. If they can not grow, `storage.size` can be set back to it.
                maxLength: 32
                pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                type: string
            type: object
        required:
        - spec
        title: Cluster
        type: object
        x-kubernetes-validations:
        - message: 'the name becomes part of pod and DNS names: use at most 36 lower case letters, digits and dashes, and begin with a letter'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name) <= 36
        - message: volumes can not shrink; add a pool with smaller volumes, and scale the old one down
          rule: quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size)) >= 0 || (has(self.status) && has(self.status.volumeSize) && quantity(self.spec.storage.size).compareTo(quantity(self.status.volumeSize)) >= 0)
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}

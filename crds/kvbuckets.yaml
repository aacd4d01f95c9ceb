# Generated from operator/api. To regenerate, run UPDATE_CRDS=1 cargo test -p api.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: kvbuckets.weir.dev
spec:
  group: weir.dev
  names:
    categories:
    - weir
    kind: KVBucket
    plural: kvbuckets
    shortNames:
    - wkv
    singular: kvbucket
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.bucket
      name: Bucket
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.replicaCount
      name: Replicas
      type: integer
    - jsonPath: .status.values
      name: Values
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    deprecated: true
    deprecationWarning: weir.dev/v1alpha1 is deprecated; use weir.dev/v1, which has the same fields
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: The same fields as in weir.dev/v1, which describes them.
        properties:
          spec:
            properties:
              accountRef:
                properties:
                  name:
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              adoptionPolicy:
                default: IfIdentical
                enum:
                - Never
                - IfIdentical
                - Always
                type: string
              bucket:
                maxLength: 250
                minLength: 1
                pattern: ^[a-zA-Z0-9_-]+$
                type: string
              compression:
                default: none
                enum:
                - none
                - s2
                - None
                - S2
                type: string
              connection:
                properties:
                  credsSecretRef:
                    properties:
                      key:
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - key
                    - name
                    type: object
                  nkeySecretRef:
                    properties:
                      key:
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - key
                    - name
                    type: object
                  passwordSecretRef:
                    properties:
                      key:
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - key
                    - name
                    type: object
                  servers:
                    items:
                      maxLength: 1024
                      minLength: 1
                      pattern: ^(nats|tls|ws|wss)://[^\s/@]+(:[0-9]{1,5})?/?$
                      type: string
                    maxItems: 16
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  tls:
                    properties:
                      secretName:
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                  tokenSecretRef:
                    properties:
                      key:
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - key
                    - name
                    type: object
                  usernameSecretRef:
                    properties:
                      key:
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - key
                    - name
                    type: object
                required:
                - servers
                type: object
                x-kubernetes-validations:
                - message: set at most one of credsSecretRef, usernameSecretRef, tokenSecretRef and nkeySecretRef
                  rule: '(has(self.credsSecretRef) ? 1 : 0) + (has(self.usernameSecretRef) ? 1 : 0) + (has(self.tokenSecretRef) ? 1 : 0) + (has(self.nkeySecretRef) ? 1 : 0) <= 1'
                - message: usernameSecretRef and passwordSecretRef must be set together
                  rule: has(self.usernameSecretRef) == has(self.passwordSecretRef)
              deletionPolicy:
                default: Retain
                enum:
                - Delete
                - DeleteIfEmpty
                - Retain
                type: string
              description:
                maxLength: 4096
                type: string
              domain:
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>]+$
                type: string
              history:
                default: 1
                maximum: 64.0
                minimum: 1.0
                type: integer
              leases:
                type: boolean
              limitMarkerTTL:
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              limits:
                properties:
                  maxBytes:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                type: object
              managementPolicy:
                default: Full
                enum:
                - Full
                - CreateOnly
                - Observe
                type: string
              maxBytes:
                minimum: 0.0
                pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                x-kubernetes-int-or-string: true
              maxValueSize:
                minimum: 0.0
                pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                x-kubernetes-int-or-string: true
              metadata:
                additionalProperties:
                  type: string
                maxProperties: 256
                type: object
                x-kubernetes-validations:
                - message: keys starting with _nats or weir.dev/ are reserved; choose another key
                  rule: self.all(key, !key.startsWith('_nats') && !key.startsWith('weir.dev/'))
              mirror:
                properties:
                  bucket:
                    maxLength: 250
                    minLength: 1
                    pattern: ^[a-zA-Z0-9_-]+$
                    type: string
                  domain:
                    maxLength: 64
                    minLength: 1
                    pattern: ^[-_A-Za-z0-9]+$
                    type: string
                  external:
                    properties:
                      apiPrefix:
                        maxLength: 1024
                        minLength: 1
                        type: string
                      deliverPrefix:
                        maxLength: 1024
                        minLength: 1
                        type: string
                    required:
                    - apiPrefix
                    type: object
                required:
                - bucket
                type: object
                x-kubernetes-validations:
                - message: 'domain and external are mutually exclusive: domain is short for external.apiPrefix: $JS.DOMAIN.API; remove one of them'
                  rule: '!has(self.domain) || !has(self.external)'
              placement:
                properties:
                  cluster:
                    maxLength: 255
                    minLength: 1
                    type: string
                  tags:
                    items:
                      maxLength: 255
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              replicas:
                maximum: 5.0
                minimum: 1.0
                type: integer
              republish:
                properties:
                  destination:
                    maxLength: 1024
                    minLength: 1
                    type: string
                  headersOnly:
                    default: false
                    type: boolean
                  source:
                    maxLength: 1024
                    minLength: 1
                    type: string
                required:
                - destination
                type: object
              sources:
                items:
                  properties:
                    bucket:
                      maxLength: 250
                      minLength: 1
                      pattern: ^[a-zA-Z0-9_-]+$
                      type: string
                    domain:
                      maxLength: 64
                      minLength: 1
                      pattern: ^[-_A-Za-z0-9]+$
                      type: string
                    external:
                      properties:
                        apiPrefix:
                          maxLength: 1024
                          minLength: 1
                          type: string
                        deliverPrefix:
                          maxLength: 1024
                          minLength: 1
                          type: string
                      required:
                      - apiPrefix
                      type: object
                  required:
                  - bucket
                  type: object
                  x-kubernetes-validations:
                  - message: 'domain and external are mutually exclusive: domain is short for external.apiPrefix: $JS.DOMAIN.API; remove one of them'
                    rule: '!has(self.domain) || !has(self.external)'
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              staleReads:
                type: boolean
              storage:
                default: file
                enum:
                - file
                - memory
                - File
                - Memory
                type: string
                x-kubernetes-validations:
                - message: storage is immutable; create a new KVBucket with another name and copy the values
                  rule: self.lowerAscii() == oldSelf.lowerAscii()
              ttl:
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
            type: object
            x-kubernetes-validations:
            - message: limitMarkerTTL can be changed but not removed; create a new KVBucket with another name
              rule: '!has(oldSelf.limitMarkerTTL) || has(self.limitMarkerTTL)'
            - message: set exactly one of accountRef (an Account) and connection (external NATS servers)
              rule: has(self.accountRef) != has(self.connection)
            - message: 'accountRef is immutable: a bucket cannot move between accounts; create a new KVBucket'
              rule: has(self.accountRef) == has(oldSelf.accountRef) && (!has(self.accountRef) || (self.accountRef.name == oldSelf.accountRef.name && (!has(self.accountRef.__namespace__) || !has(oldSelf.accountRef.__namespace__) || self.accountRef.__namespace__ == oldSelf.accountRef.__namespace__)))
            - message: 'domain is immutable: a bucket cannot move between domains; create a new KVBucket'
              rule: has(self.domain) == has(oldSelf.domain) && (!has(self.domain) || self.domain == oldSelf.domain)
            - message: mirror cannot be added or changed, only removed, which promotes the mirror to a regular bucket; create a new KVBucket
              rule: 'has(oldSelf.mirror) ? !has(self.mirror) || self.mirror == oldSelf.mirror : !has(self.mirror)'
            - message: mirror and sources are mutually exclusive; remove one of them
              rule: '!has(self.mirror) || !has(self.sources)'
            - message: maxBytes and limits.maxBytes are the same limit; set only one
              rule: '!has(self.maxBytes) || !has(self.limits) || !has(self.limits.maxBytes)'
          status:
            default:
              observedGeneration: -1
            properties:
              bucket:
                type: string
              bytes:
                minimum: 0.0
                type: integer
              conditions:
                items:
                  properties:
                    lastTransitionTime:
                      format: date-time
                      type: string
                    message:
                      type: string
                    observedGeneration:
                      format: int64
                      type: integer
                    reason:
                      type: string
                    status:
                      type: string
                    type:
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
              diff:
                items:
                  properties:
                    desired:
                      type: string
                    field:
                      type: string
                    observed:
                      type: string
                  required:
                  - desired
                  - field
                  - observed
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              lastSeen:
                properties:
                  created:
                    default: ''
                    type: string
                  location:
                    default: ''
                    type: string
                type: object
              lastSyncTime:
                format: date-time
                type: string
              leader:
                type: string
              mirror:
                properties:
                  error:
                    type: string
                  gap:
                    properties:
                      firstSequence:
                        default: 0
                        minimum: 0.0
                        type: integer
                      lastSequence:
                        default: 0
                        minimum: 0.0
                        type: integer
                      missing:
                        default: 0
                        minimum: 0.0
                        type: integer
                    type: object
                  lag:
                    default: 0
                    minimum: 0.0
                    type: integer
                  name:
                    default: ''
                    type: string
                type: object
              moving:
                properties:
                  reason:
                    default: ''
                    type: string
                  servers:
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              observedGeneration:
                format: int64
                type: integer
              ownedAssetCreated:
                type: string
              replicaCount:
                minimum: 0.0
                type: integer
              sources:
                items:
                  properties:
                    error:
                      type: string
                    gap:
                      properties:
                        firstSequence:
                          default: 0
                          minimum: 0.0
                          type: integer
                        lastSequence:
                          default: 0
                          minimum: 0.0
                          type: integer
                        missing:
                          default: 0
                          minimum: 0.0
                          type: integer
                      type: object
                    lag:
                      default: 0
                      minimum: 0.0
                      type: integer
                    name:
                      default: ''
                      type: string
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              values:
                minimum: 0.0
                type: integer
            type: object
        required:
        - spec
        title: KVBucket
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec
          message: 'bucket is immutable: buckets cannot be renamed; create a new KVBucket with the new name'
          rule: 'has(oldSelf.spec.bucket) ? (has(self.spec.bucket) ? self.spec.bucket : self.metadata.name) == oldSelf.spec.bucket : !has(self.spec.bucket) || self.spec.bucket == self.metadata.name || self.metadata.name.contains(''.'')'
    served: true
    storage: false
    subresources:
      status: {}
  - additionalPrinterColumns:
    - jsonPath: .status.bucket
      name: Bucket
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.replicaCount
      name: Replicas
      type: integer
    - jsonPath: .status.values
      name: Values
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1
    schema:
      openAPIV3Schema:
        description: A JetStream key-value bucket.
        properties:
          spec:
            description: Desired state of the bucket.
            properties:
              accountRef:
                description: The Account that owns the bucket. Immutable. Set exactly one of `accountRef` and `connection`.
                properties:
                  name:
                    description: Name of the Account.
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    description: |-
                      Namespace of the Account. Default: this resource's namespace. An Account in another namespace must list this one
                      in `allowedNamespaces`.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              adoptionPolicy:
                default: IfIdentical
                description: |-
                  What to do if an unmanaged bucket of this name exists. `IfIdentical` adopts it if its configuration matches the
                  spec. `Always` adopts and updates it. `Never` reports a conflict.
                enum:
                - Never
                - IfIdentical
                - Always
                type: string
              bucket:
                description: 'Name of the bucket on the server. Immutable. Default: `metadata.name`.'
                maxLength: 250
                minLength: 1
                pattern: ^[a-zA-Z0-9_-]+$
                type: string
              compression:
                default: None
                description: 'Storage compression: `None` or `S2`.'
                enum:
                - none
                - s2
                - None
                - S2
                type: string
              connection:
                description: External NATS servers that no Cluster manages, instead of `accountRef`.
                properties:
                  credsSecretRef:
                    description: |-
                      Secret key that holds a NATS credentials (`.creds`) file, as written by `nats` and `nsc`. Default: no
                      credentials.
                    properties:
                      key:
                        description: Key in the Secret's data.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of a Secret in the same namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - key
                    - name
                    type: object
                  nkeySecretRef:
                    description: Secret key that holds an NKey seed (`SU…`).
                    properties:
                      key:
                        description: Key in the Secret's data.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of a Secret in the same namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - key
                    - name
                    type: object
                  passwordSecretRef:
                    description: Secret key that holds the password of `usernameSecretRef`.
                    properties:
                      key:
                        description: Key in the Secret's data.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of a Secret in the same namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - key
                    - name
                    type: object
                  servers:
                    description: Server URLs of one NATS cluster, such as `nats://nats.example:4222` or `tls://nats:4222`.
                    items:
                      maxLength: 1024
                      minLength: 1
                      pattern: ^(nats|tls|ws|wss)://[^\s/@]+(:[0-9]{1,5})?/?$
                      type: string
                    maxItems: 16
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  tls:
                    description: TLS settings of the connection.
                    properties:
                      secretName:
                        description: |-
                          Name of a Secret in the same namespace with `ca.crt`, which verifies the servers, and optionally the client
                          certificate in `tls.crt` and `tls.key`.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                  tokenSecretRef:
                    description: Secret key that holds a token.
                    properties:
                      key:
                        description: Key in the Secret's data.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of a Secret in the same namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - key
                    - name
                    type: object
                  usernameSecretRef:
                    description: Secret key that holds a username.
                    properties:
                      key:
                        description: Key in the Secret's data.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of a Secret in the same namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - key
                    - name
                    type: object
                required:
                - servers
                type: object
                x-kubernetes-validations:
                - message: set at most one of credsSecretRef, usernameSecretRef, tokenSecretRef and nkeySecretRef
                  rule: '(has(self.credsSecretRef) ? 1 : 0) + (has(self.usernameSecretRef) ? 1 : 0) + (has(self.tokenSecretRef) ? 1 : 0) + (has(self.nkeySecretRef) ? 1 : 0) <= 1'
                - message: usernameSecretRef and passwordSecretRef must be set together
                  rule: has(self.usernameSecretRef) == has(self.passwordSecretRef)
              deletionPolicy:
                default: Retain
                description: |-
                  What happens on the server when this resource is deleted. `Retain` keeps the object. `Delete` deletes it with
                  all its data, once no other resource refers to it. `DeleteIfEmpty` also waits for approval if it has messages.
                enum:
                - Delete
                - DeleteIfEmpty
                - Retain
                type: string
              description:
                description: Description of the bucket.
                maxLength: 4096
                type: string
              domain:
                description: 'JetStream domain. Immutable. Default: the servers'' own domain.'
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>]+$
                type: string
              history:
                default: 1
                description: Number of revisions kept per key.
                maximum: 64.0
                minimum: 1.0
                type: integer
              leases:
                description: |-
                  Let a write without a TTL inherit that of the value it replaces, and let a touch extend it. Requires a `history`
                  of 1 and, except in a mirror, `limitMarkerTTL`. Default: false.
                type: boolean
              limitMarkerTTL:
                description: |-
                  How long a marker is kept after a value expires, at least `1s`. Also enables per-key TTLs. Cannot be removed
                  once set.
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              limits:
                description: Limits, written as in a Stream.
                properties:
                  maxBytes:
                    description: 'Maximum size per replica. Writes beyond it are rejected. Default: unlimited.'
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                type: object
              managementPolicy:
                default: Full
                description: |-
                  Which changes the operator makes on the server. `Full` creates, updates and corrects drift. `CreateOnly`
                  creates, then only reports drift. `Observe` changes nothing and reports drift.
                enum:
                - Full
                - CreateOnly
                - Observe
                type: string
              maxBytes:
                description: Former name of `limits.maxBytes`.
                minimum: 0.0
                pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                x-kubernetes-int-or-string: true
              maxValueSize:
                description: 'Maximum size of a value. Default: unlimited.'
                minimum: 0.0
                pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                x-kubernetes-int-or-string: true
              metadata:
                additionalProperties:
                  type: string
                description: Custom metadata stored on the server. Keys starting with `_nats` or `weir.dev/` are reserved.
                maxProperties: 256
                type: object
                x-kubernetes-validations:
                - message: keys starting with _nats or weir.dev/ are reserved; choose another key
                  rule: self.all(key, !key.startsWith('_nats') && !key.startsWith('weir.dev/'))
              mirror:
                description: Bucket to mirror. Can be removed, but not added or changed.
                properties:
                  bucket:
                    description: Name of the origin bucket on its server.
                    maxLength: 250
                    minLength: 1
                    pattern: ^[a-zA-Z0-9_-]+$
                    type: string
                  domain:
                    description: 'JetStream domain of the origin bucket, which is reached over a leafnode connection. Default: this bucket''s domain.'
                    maxLength: 64
                    minLength: 1
                    pattern: ^[-_A-Za-z0-9]+$
                    type: string
                  external:
                    description: How to reach a bucket in another account or JetStream domain.
                    properties:
                      apiPrefix:
                        description: JetStream API prefix of the other account or domain, such as `$JS.hub.API`.
                        maxLength: 1024
                        minLength: 1
                        type: string
                      deliverPrefix:
                        description: Prefix of the delivery subjects.
                        maxLength: 1024
                        minLength: 1
                        type: string
                    required:
                    - apiPrefix
                    type: object
                required:
                - bucket
                type: object
                x-kubernetes-validations:
                - message: 'domain and external are mutually exclusive: domain is short for external.apiPrefix: $JS.DOMAIN.API; remove one of them'
                  rule: '!has(self.domain) || !has(self.external)'
              placement:
                description: Placement constraints for the replicas.
                properties:
                  cluster:
                    description: Name of the NATS cluster to place replicas in.
                    maxLength: 255
                    minLength: 1
                    type: string
                  tags:
                    description: Server tags that every server with a replica must have.
                    items:
                      maxLength: 255
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              replicas:
                description: |-
                  Number of replicas. Use an odd number; 3 tolerates the loss of one server. Lowering it needs approval. Default: 3,
                  or the number of eligible brokers if that is lower.
                maximum: 5.0
                minimum: 1.0
                type: integer
              republish:
                description: Republishes new values to another subject.
                properties:
                  destination:
                    description: Destination subject.
                    maxLength: 1024
                    minLength: 1
                    type: string
                  headersOnly:
                    default: false
                    description: Republish only headers, without payloads.
                    type: boolean
                  source:
                    description: 'Subjects to republish. Default: all.'
                    maxLength: 1024
                    minLength: 1
                    type: string
                required:
                - destination
                type: object
              sources:
                description: Buckets whose values are sourced into this one.
                items:
                  description: A source bucket.
                  properties:
                    bucket:
                      description: Name of the origin bucket on its server.
                      maxLength: 250
                      minLength: 1
                      pattern: ^[a-zA-Z0-9_-]+$
                      type: string
                    domain:
                      description: 'JetStream domain of the origin bucket, which is reached over a leafnode connection. Default: this bucket''s domain.'
                      maxLength: 64
                      minLength: 1
                      pattern: ^[-_A-Za-z0-9]+$
                      type: string
                    external:
                      description: How to reach a bucket in another account or JetStream domain.
                      properties:
                        apiPrefix:
                          description: JetStream API prefix of the other account or domain, such as `$JS.hub.API`.
                          maxLength: 1024
                          minLength: 1
                          type: string
                        deliverPrefix:
                          description: Prefix of the delivery subjects.
                          maxLength: 1024
                          minLength: 1
                          type: string
                      required:
                      - apiPrefix
                      type: object
                  required:
                  - bucket
                  type: object
                  x-kubernetes-validations:
                  - message: 'domain and external are mutually exclusive: domain is short for external.apiPrefix: $JS.DOMAIN.API; remove one of them'
                    rule: '!has(self.domain) || !has(self.external)'
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              staleReads:
                description: |-
                  Let each replica answer gets without asking the leader, even while it is cut off. Answers may then miss
                  acknowledged writes. Default: false.
                type: boolean
              storage:
                default: File
                description: 'Storage type: `File` or `Memory`. Immutable.'
                enum:
                - file
                - memory
                - File
                - Memory
                type: string
                x-kubernetes-validations:
                - message: storage is immutable; create a new KVBucket with another name and copy the values
                  rule: self.lowerAscii() == oldSelf.lowerAscii()
              ttl:
                description: 'Age at which values expire. Default: never.'
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
            type: object
            x-kubernetes-validations:
            - message: limitMarkerTTL can be changed but not removed; create a new KVBucket with another name
              rule: '!has(oldSelf.limitMarkerTTL) || has(self.limitMarkerTTL)'
            - message: set exactly one of accountRef (an Account) and connection (external NATS servers)
              rule: has(self.accountRef) != has(self.connection)
            - message: 'accountRef is immutable: a bucket cannot move between accounts; create a new KVBucket'
              rule: has(self.accountRef) == has(oldSelf.accountRef) && (!has(self.accountRef) || (self.accountRef.name == oldSelf.accountRef.name && (!has(self.accountRef.__namespace__) || !has(oldSelf.accountRef.__namespace__) || self.accountRef.__namespace__ == oldSelf.accountRef.__namespace__)))
            - message: 'domain is immutable: a bucket cannot move between domains; create a new KVBucket'
              rule: has(self.domain) == has(oldSelf.domain) && (!has(self.domain) || self.domain == oldSelf.domain)
            - message: mirror cannot be added or changed, only removed, which promotes the mirror to a regular bucket; create a new KVBucket
              rule: 'has(oldSelf.mirror) ? !has(self.mirror) || self.mirror == oldSelf.mirror : !has(self.mirror)'
            - message: mirror and sources are mutually exclusive; remove one of them
              rule: '!has(self.mirror) || !has(self.sources)'
            - message: maxBytes and limits.maxBytes are the same limit; set only one
              rule: '!has(self.maxBytes) || !has(self.limits) || !has(self.limits.maxBytes)'
          status:
            default:
              observedGeneration: -1
            description: Observed state of the bucket.
            properties:
              bucket:
                description: Name of the bucket on the server.
                type: string
              bytes:
                description: Size in bytes per replica.
                minimum: 0.0
                type: integer
              conditions:
                description: |-
                  Conditions: `Ready`, `Reconciling`, `Stalled`, `Synced`, `Drifted` and `Conflict`. An Account whose Cluster
                  stores MQTT sessions also has `MqttAvailable`, and a Stream or KVBucket with a mirror or sources `Replicating`.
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
              diff:
                description: 'Fields that differ between the server and the spec: drift not yet corrected, or changes that are blocked.'
                items:
                  description: A field that differs between the server and the spec.
                  properties:
                    desired:
                      description: Value in the spec.
                      type: string
                    field:
                      description: Path of the field in the spec, such as `limits.maxAge`.
                      type: string
                    observed:
                      description: Value on the server.
                      type: string
                  required:
                  - desired
                  - field
                  - observed
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              lastSeen:
                description: |-
                  For a Stream, KVBucket or ObjectStore with file storage: the stream last seen on the server. If it vanishes,
                  it is not recreated without approval.
                properties:
                  created:
                    default: ''
                    description: When the server created it.
                    type: string
                  location:
                    default: ''
                    description: Hash of the account or servers, the domain and the stream's name.
                    type: string
                type: object
              lastSyncTime:
                description: When the server was last brought in sync with the spec.
                format: date-time
                type: string
              leader:
                description: Server that is the bucket's leader.
                type: string
              mirror:
                description: Replication status of `mirror`.
                properties:
                  error:
                    description: The error that prevents replication, if any.
                    type: string
                  gap:
                    description: |-
                      Set once the origin has removed messages before they were replicated. To clear it, give the key `weir.clear-gaps`
                      of `spec.metadata` a new value.
                    properties:
                      firstSequence:
                        default: 0
                        description: The first missing sequence.
                        minimum: 0.0
                        type: integer
                      lastSequence:
                        default: 0
                        description: The last missing sequence.
                        minimum: 0.0
                        type: integer
                      missing:
                        default: 0
                        description: Number of missing sequences. It is smaller than the range if there were several gaps.
                        minimum: 0.0
                        type: integer
                    type: object
                  lag:
                    default: 0
                    description: Number of messages not yet replicated.
                    minimum: 0.0
                    type: integer
                  name:
                    default: ''
                    description: Name of the origin stream on its server.
                    type: string
                type: object
              moving:
                description: Set while the replicas are moving to other servers.
                properties:
                  reason:
                    default: ''
                    description: What the move is waiting for.
                    type: string
                  servers:
                    description: Target servers. Empty while too few servers are eligible.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              observedGeneration:
                description: The `metadata.generation` that this status describes.
                format: int64
                type: integer
              ownedAssetCreated:
                description: |-
                  Creation time of the stream or consumer that this resource owns. If a client removes the ownership mark from
                  that one, it is adopted again, whatever the `adoptionPolicy`.
                type: string
              replicaCount:
                description: Number of replicas that the bucket is configured with on the server.
                minimum: 0.0
                type: integer
              sources:
                description: Replication status of `sources`.
                items:
                  description: Replication status of a mirror or source.
                  properties:
                    error:
                      description: The error that prevents replication, if any.
                      type: string
                    gap:
                      description: |-
                        Set once the origin has removed messages before they were replicated. To clear it, give the key `weir.clear-gaps`
                        of `spec.metadata` a new value.
                      properties:
                        firstSequence:
                          default: 0
                          description: The first missing sequence.
                          minimum: 0.0
                          type: integer
                        lastSequence:
                          default: 0
                          description: The last missing sequence.
                          minimum: 0.0
                          type: integer
                        missing:
                          default: 0
                          description: Number of missing sequences. It is smaller than the range if there were several gaps.
                          minimum: 0.0
                          type: integer
                      type: object
                    lag:
                      default: 0
                      description: Number of messages not yet replicated.
                      minimum: 0.0
                      type: integer
                    name:
                      default: ''
                      description: Name of the origin stream on its server.
                      type: string
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              values:
                description: Number of values, including history and delete markers.
                minimum: 0.0
                type: integer
            type: object
        required:
        - spec
        title: KVBucket
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec
          message: 'bucket is immutable: buckets cannot be renamed; create a new KVBucket with the new name'
          rule: 'has(oldSelf.spec.bucket) ? (has(self.spec.bucket) ? self.spec.bucket : self.metadata.name) == oldSelf.spec.bucket : !has(self.spec.bucket) || self.spec.bucket == self.metadata.name || self.metadata.name.contains(''.'')'
    served: true
    storage: true
    subresources:
      status: {}

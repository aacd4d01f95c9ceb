# Generated from operator/api. To regenerate, run UPDATE_CRDS=1 cargo test -p api.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: objectstores.weir.dev
spec:
  group: weir.dev
  names:
    categories:
    - weir
    kind: ObjectStore
    plural: objectstores
    shortNames:
    - wobj
    singular: objectstore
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
    - jsonPath: .status.bytes
      name: Bytes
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
              metadata:
                additionalProperties:
                  type: string
                maxProperties: 256
                type: object
                x-kubernetes-validations:
                - message: keys starting with _nats or weir.dev/ are reserved; choose another key
                  rule: self.all(key, !key.startsWith('_nats') && !key.startsWith('weir.dev/'))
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
              storage:
                default: file
                enum:
                - file
                - memory
                - File
                - Memory
                type: string
                x-kubernetes-validations:
                - message: storage is immutable; create a new ObjectStore with another name and copy the objects
                  rule: self.lowerAscii() == oldSelf.lowerAscii()
              ttl:
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
            type: object
            x-kubernetes-validations:
            - message: set exactly one of accountRef (an Account) and connection (external NATS servers)
              rule: has(self.accountRef) != has(self.connection)
            - message: 'accountRef is immutable: an object store cannot move between accounts; create a new ObjectStore'
              rule: has(self.accountRef) == has(oldSelf.accountRef) && (!has(self.accountRef) || (self.accountRef.name == oldSelf.accountRef.name && (!has(self.accountRef.__namespace__) || !has(oldSelf.accountRef.__namespace__) || self.accountRef.__namespace__ == oldSelf.accountRef.__namespace__)))
            - message: 'domain is immutable: an object store cannot move between domains; create a new ObjectStore'
              rule: has(self.domain) == has(oldSelf.domain) && (!has(self.domain) || self.domain == oldSelf.domain)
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
            type: object
        required:
        - spec
        title: ObjectStore
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec
          message: 'bucket is immutable: object stores cannot be renamed; create a new ObjectStore with the new name'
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
    - jsonPath: .status.bytes
      name: Bytes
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
        description: A JetStream object store.
        properties:
          spec:
            description: Desired state of the object store.
            properties:
              accountRef:
                description: The Account that owns the object store. Immutable. Set exactly one of `accountRef` and `connection`.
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
                  What to do if an unmanaged object store of this name exists. `IfIdentical` adopts it if its configuration
                  matches the spec. `Always` adopts and updates it. `Never` reports a conflict.
                enum:
                - Never
                - IfIdentical
                - Always
                type: string
              bucket:
                description: 'Name of the object store on the server. Immutable. Default: `metadata.name`.'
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
                description: Description of the object store.
                maxLength: 4096
                type: string
              domain:
                description: 'JetStream domain. Immutable. Default: the servers'' own domain.'
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>]+$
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
              metadata:
                additionalProperties:
                  type: string
                description: Custom metadata stored on the server. Keys starting with `_nats` or `weir.dev/` are reserved.
                maxProperties: 256
                type: object
                x-kubernetes-validations:
                - message: keys starting with _nats or weir.dev/ are reserved; choose another key
                  rule: self.all(key, !key.startsWith('_nats') && !key.startsWith('weir.dev/'))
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
                - message: storage is immutable; create a new ObjectStore with another name and copy the objects
                  rule: self.lowerAscii() == oldSelf.lowerAscii()
              ttl:
                description: 'Age at which objects expire. Default: never.'
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
            type: object
            x-kubernetes-validations:
            - message: set exactly one of accountRef (an Account) and connection (external NATS servers)
              rule: has(self.accountRef) != has(self.connection)
            - message: 'accountRef is immutable: an object store cannot move between accounts; create a new ObjectStore'
              rule: has(self.accountRef) == has(oldSelf.accountRef) && (!has(self.accountRef) || (self.accountRef.name == oldSelf.accountRef.name && (!has(self.accountRef.__namespace__) || !has(oldSelf.accountRef.__namespace__) || self.accountRef.__namespace__ == oldSelf.accountRef.__namespace__)))
            - message: 'domain is immutable: an object store cannot move between domains; create a new ObjectStore'
              rule: has(self.domain) == has(oldSelf.domain) && (!has(self.domain) || self.domain == oldSelf.domain)
            - message: maxBytes and limits.maxBytes are the same limit; set only one
              rule: '!has(self.maxBytes) || !has(self.limits) || !has(self.limits.maxBytes)'
          status:
            default:
              observedGeneration: -1
            description: Observed state of the object store.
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
                description: Server that is the object store's leader.
                type: string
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
                description: Number of replicas that the object store is configured with on the server.
                minimum: 0.0
                type: integer
            type: object
        required:
        - spec
        title: ObjectStore
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec
          message: 'bucket is immutable: object stores cannot be renamed; create a new ObjectStore with the new name'
          rule: 'has(oldSelf.spec.bucket) ? (has(self.spec.bucket) ? self.spec.bucket : self.metadata.name) == oldSelf.spec.bucket : !has(self.spec.bucket) || self.spec.bucket == self.metadata.name || self.metadata.name.contains(''.'')'
    served: true
    storage: true
    subresources:
      status: {}

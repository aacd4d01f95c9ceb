# Generated from operator/api. To regenerate, run UPDATE_CRDS=1 cargo test -p api.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: accounts.weir.dev
spec:
  group: weir.dev
  names:
    categories:
    - weir
    kind: Account
    plural: accounts
    shortNames:
    - wacc
    singular: account
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.usage.connections
      name: Connections
      type: integer
    - jsonPath: .status.usage.streams
      name: Streams
      type: integer
    - jsonPath: .status.usage.fileStore
      name: Stored
      type: string
    - jsonPath: .spec.jetstreamLimits.fileStore
      name: Limit
      type: string
    - jsonPath: .status.publicKey
      name: Key
      priority: 1
      type: string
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
              allowedNamespaces:
                items:
                  maxLength: 63
                  minLength: 1
                  type: string
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              authorization:
                properties:
                  allowedAccounts:
                    items:
                      maxLength: 253
                      minLength: 1
                      pattern: ^(\*|A[A-Z2-7]{55}|[a-z0-9]([-a-z0-9.]*[a-z0-9])?)$
                      type: string
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: atomic
                  authUsers:
                    items:
                      maxLength: 253
                      minLength: 1
                      pattern: ^(U[A-Z2-7]{55}|[a-z0-9]([-a-z0-9.]*[a-z0-9])?)$
                      type: string
                    maxItems: 16
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  xkey:
                    maxLength: 56
                    minLength: 56
                    pattern: ^X[A-Z2-7]{55}$
                    type: string
                required:
                - authUsers
                type: object
                x-kubernetes-validations:
                - message: 'allowedAccounts: * matches all accounts and cannot be combined with other entries'
                  rule: '!has(self.allowedAccounts) || size(self.allowedAccounts) == 1 || !self.allowedAccounts.exists(account, account == ''*'')'
              clusterRef:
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
              defaultPermissions:
                properties:
                  allowResponses:
                    properties:
                      expires:
                        default: 2m
                        maxLength: 64
                        pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                        type: string
                      maxMessages:
                        default: 1
                        maximum: 4294967295.0
                        minimum: 1.0
                        type: integer
                    type: object
                  publish:
                    properties:
                      allow:
                        items:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$
                          type: string
                        maxItems: 1024
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                      deny:
                        items:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$
                          type: string
                        maxItems: 1024
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                    x-kubernetes-validations:
                    - message: 'set allow or deny; to allow everything omit the whole block, to allow nothing set deny: [">"]'
                      rule: has(self.allow) || has(self.deny)
                  subscribe:
                    properties:
                      allow:
                        items:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$
                          type: string
                        maxItems: 1024
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                      deny:
                        items:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$
                          type: string
                        maxItems: 1024
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                    x-kubernetes-validations:
                    - message: 'set allow or deny; to allow everything omit the whole block, to allow nothing set deny: [">"]'
                      rule: has(self.allow) || has(self.deny)
                type: object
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
              displayName:
                maxLength: 256
                minLength: 1
                type: string
              exports:
                items:
                  properties:
                    accountTokenPosition:
                      maximum: 64.0
                      minimum: 1.0
                      type: integer
                    allowTrace:
                      default: false
                      type: boolean
                    description:
                      maxLength: 4096
                      type: string
                    importers:
                      items:
                        properties:
                          accountKey:
                            maxLength: 56
                            minLength: 56
                            pattern: ^A[A-Z2-7]{55}$
                            type: string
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
                          fromNamespace:
                            maxLength: 63
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: set exactly one of accountRef, accountKey and fromNamespace
                          rule: 'has(self.accountRef) ? !has(self.accountKey) && !has(self.fromNamespace) : has(self.accountKey) != has(self.fromNamespace)'
                      maxItems: 64
                      type: array
                      x-kubernetes-list-type: atomic
                    latency:
                      properties:
                        results:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.*>]+(\.[^\s.*>]+)*$
                          type: string
                        sampling:
                          maximum: 100.0
                          minimum: 1.0
                          type: integer
                      required:
                      - results
                      type: object
                    name:
                      maxLength: 256
                      minLength: 1
                      type: string
                    responseThreshold:
                      maxLength: 64
                      pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                      type: string
                    responseType:
                      enum:
                      - Singleton
                      - Stream
                      - Chunked
                      type: string
                    subject:
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[^\s.]+(\.[^\s.]+)*$
                      type: string
                    type:
                      default: Stream
                      enum:
                      - Stream
                      - Service
                      type: string
                  required:
                  - subject
                  type: object
                  x-kubernetes-validations:
                  - message: 'responseType, responseThreshold and latency require type: Service; set it or remove them'
                    rule: self.type == 'Service' || (!has(self.responseType) && !has(self.responseThreshold) && !has(self.latency))
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              imports:
                items:
                  properties:
                    accountKey:
                      maxLength: 56
                      minLength: 56
                      pattern: ^A[A-Z2-7]{55}$
                      type: string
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
                    allowTrace:
                      default: false
                      type: boolean
                    localSubject:
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[^\s.]+(\.[^\s.]+)*$
                      type: string
                    name:
                      maxLength: 256
                      minLength: 1
                      type: string
                    share:
                      default: false
                      type: boolean
                    subject:
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[^\s.]+(\.[^\s.]+)*$
                      type: string
                    type:
                      default: Stream
                      enum:
                      - Stream
                      - Service
                      type: string
                  required:
                  - subject
                  type: object
                  x-kubernetes-validations:
                  - message: set exactly one of accountRef (an Account) and accountKey (an account's public key)
                    rule: has(self.accountRef) != has(self.accountKey)
                  - message: 'share requires type: Service; set it or remove share'
                    rule: self.type == 'Service' || !self.share
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              jetstreamLimits:
                properties:
                  consumers:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  fileMaxStreamBytes:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  fileStore:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxAckPending:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxBytesRequired:
                    default: false
                    type: boolean
                  memoryMaxStreamBytes:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  memoryStore:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  streams:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: 'set fileStore or memoryStore, such as fileStore: 1Gi; to disable JetStream for the account, omit the whole block'
                  rule: has(self.fileStore) || has(self.memoryStore)
              jetstreamTiers:
                additionalProperties:
                  properties:
                    consumers:
                      maximum: 4294967295.0
                      minimum: 1.0
                      type: integer
                    fileMaxStreamBytes:
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    fileStore:
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    maxAckPending:
                      maximum: 4294967295.0
                      minimum: 1.0
                      type: integer
                    maxBytesRequired:
                      default: false
                      type: boolean
                    memoryMaxStreamBytes:
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    memoryStore:
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    streams:
                      maximum: 4294967295.0
                      minimum: 1.0
                      type: integer
                  type: object
                  x-kubernetes-validations:
                  - message: 'set fileStore or memoryStore, such as fileStore: 1Gi; to disable JetStream for the account, omit the whole block'
                    rule: has(self.fileStore) || has(self.memoryStore)
                maxProperties: 5
                type: object
                x-kubernetes-validations:
                - message: tier names must be R1 to R5, by replica count
                  rule: self.all(tier, tier in ['R1', 'R2', 'R3', 'R4', 'R5'])
              keySecretRef:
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
              limits:
                properties:
                  connections:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxConnections:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxPayload:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxState:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxSubscriptions:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  subscriptions:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: connections and maxConnections are the same limit; set only one
                  rule: '!has(self.connections) || !has(self.maxConnections)'
                - message: subscriptions and maxSubscriptions are the same limit; set only one
                  rule: '!has(self.subscriptions) || !has(self.maxSubscriptions)'
              managementPolicy:
                default: Full
                enum:
                - Full
                - CreateOnly
                - Observe
                type: string
              mappings:
                items:
                  properties:
                    destinations:
                      items:
                        properties:
                          cluster:
                            maxLength: 255
                            minLength: 1
                            type: string
                          subject:
                            maxLength: 1024
                            minLength: 1
                            type: string
                          weight:
                            maximum: 100.0
                            minimum: 1.0
                            type: integer
                        required:
                        - subject
                        type: object
                      maxItems: 64
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: atomic
                    subject:
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[^\s.]+(\.[^\s.]+)*$
                      type: string
                  required:
                  - destinations
                  - subject
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - subject
                x-kubernetes-list-type: map
              rateLimits:
                properties:
                  apiRequests:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  bytes:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  messages:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                type: object
              revokeIssuedBefore:
                format: date-time
                type: string
              signingKeys:
                properties:
                  rotation:
                    properties:
                      every:
                        maxLength: 64
                        pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                        type: string
                      overlap:
                        default: 1d
                        maxLength: 64
                        pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                        type: string
                    required:
                    - every
                    type: object
                type: object
            type: object
            x-kubernetes-validations:
            - message: 'clusterRef is immutable once set: an account cannot move between clusters; create a new Account'
              rule: '!has(oldSelf.clusterRef) || (has(self.clusterRef) && (self.clusterRef.name == oldSelf.clusterRef.name && (!has(self.clusterRef.__namespace__) || !has(oldSelf.clusterRef.__namespace__) || self.clusterRef.__namespace__ == oldSelf.clusterRef.__namespace__)))'
            - message: jetstreamTiers and jetstreamLimits are mutually exclusive; remove one of them
              rule: '!has(self.jetstreamLimits) || !has(self.jetstreamTiers)'
          status:
            default:
              observedGeneration: -1
            properties:
              claimsHash:
                type: string
              cluster:
                maxLength: 317
                type: string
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
              observedGeneration:
                format: int64
                type: integer
              ownedAssetCreated:
                type: string
              publicKey:
                type: string
              signingKey:
                type: string
              unmanaged:
                properties:
                  count:
                    default: 0
                    minimum: 0.0
                    type: integer
                  items:
                    default: []
                    items:
                      properties:
                        adopt:
                          default: ''
                          type: string
                        formerOwner:
                          type: string
                        name:
                          default: ''
                          type: string
                        remove:
                          default: ''
                          type: string
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              usage:
                properties:
                  connections:
                    minimum: 0.0
                    type: integer
                  consumers:
                    minimum: 0.0
                    type: integer
                  fileStore:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  memoryStore:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  streams:
                    minimum: 0.0
                    type: integer
                  subscriptions:
                    minimum: 0.0
                    type: integer
                type: object
            type: object
        required:
        - spec
        title: Account
        type: object
        x-kubernetes-validations:
        - message: 'clusterRef must name the Cluster in status.cluster: an account cannot move between clusters; create a new Account'
          rule: '!has(self.spec.clusterRef) || has(oldSelf.spec.clusterRef) || !has(oldSelf.status) || !has(oldSelf.status.cluster) || (has(self.spec.clusterRef.__namespace__) ? oldSelf.status.cluster == self.spec.clusterRef.__namespace__ + ''/'' + self.spec.clusterRef.name : oldSelf.status.cluster.endsWith(''/'' + self.spec.clusterRef.name))'
    served: true
    storage: false
    subresources:
      status: {}
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.usage.connections
      name: Connections
      type: integer
    - jsonPath: .status.usage.streams
      name: Streams
      type: integer
    - jsonPath: .status.usage.fileStore
      name: Stored
      type: string
    - jsonPath: .spec.jetstreamLimits.fileStore
      name: Limit
      type: string
    - jsonPath: .status.publicKey
      name: Key
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1
    schema:
      openAPIV3Schema:
        description: 'A NATS account: a tenant whose subjects, users and streams are isolated from other accounts.'
        properties:
          spec:
            description: Desired state of the account.
            properties:
              allowedNamespaces:
                description: |-
                  Other namespaces whose resources may reference this account, and whose Accounts may import exports that have no
                  `importers`. `*` matches all namespaces. Removing a namespace revokes the credentials of its Users.
                items:
                  maxLength: 63
                  minLength: 1
                  type: string
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: each entry must be the name of a namespace, or * for all; patterns are not supported
                  rule: self.all(n, n.matches('^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$'))
              authorization:
                description: |-
                  Auth callout: delegates client authentication to a service that subscribes to `$SYS.REQ.USER.AUTH` in this
                  account. Default: any credentials signed by the account are accepted.
                properties:
                  allowedAccounts:
                    description: |-
                      Other accounts that the callout service may assign users to: names of Accounts in the same namespace, public
                      keys (`A…`), or `*` for all. Default: none.
                    items:
                      maxLength: 253
                      minLength: 1
                      pattern: ^(\*|A[A-Z2-7]{55}|[a-z0-9]([-a-z0-9.]*[a-z0-9])?)$
                      type: string
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: atomic
                  authUsers:
                    description: |-
                      Users that bypass the callout, which the callout service connects as: names of Users in the same namespace, or
                      public keys (`U…`). The operator always bypasses it.
                    items:
                      maxLength: 253
                      minLength: 1
                      pattern: ^(U[A-Z2-7]{55}|[a-z0-9]([-a-z0-9.]*[a-z0-9])?)$
                      type: string
                    maxItems: 16
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  xkey:
                    description: |-
                      The callout service's public curve key (`X…`), used to encrypt authorization requests. Default: requests are not
                      encrypted.
                    maxLength: 56
                    minLength: 56
                    pattern: ^X[A-Z2-7]{55}$
                    type: string
                required:
                - authUsers
                type: object
                x-kubernetes-validations:
                - message: 'allowedAccounts: * matches all accounts and cannot be combined with other entries'
                  rule: '!has(self.allowedAccounts) || size(self.allowedAccounts) == 1 || !self.allowedAccounts.exists(account, account == ''*'')'
              clusterRef:
                description: |-
                  The Cluster that hosts the account. Immutable once set. Default: the only Cluster in the namespace; an existing
                  account stays on its Cluster when more are added.
                properties:
                  name:
                    description: Name of the Cluster.
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    description: |-
                      Namespace of the Cluster. Default: the Account's namespace. A Cluster in another namespace must list this one in
                      `allowedNamespaces`.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              defaultPermissions:
                description: Permissions of users that define none of their own.
                properties:
                  allowResponses:
                    description: Allow publishing to the reply subjects of received requests, regardless of `publish`.
                    properties:
                      expires:
                        default: 2m
                        description: 'How long after a request responses are allowed. Default: `2m`.'
                        maxLength: 64
                        pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                        type: string
                      maxMessages:
                        default: 1
                        description: Maximum number of responses per request.
                        maximum: 4294967295.0
                        minimum: 1.0
                        type: integer
                    type: object
                  publish:
                    description: 'Subjects the user may publish to. Default: all; with `allowResponses`, only reply subjects and those in `allow`.'
                    properties:
                      allow:
                        description: 'Allowed subjects. Default: all.'
                        items:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$
                          type: string
                        maxItems: 1024
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                      deny:
                        description: 'Denied subjects. Takes precedence over `allow`. Default: none.'
                        items:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$
                          type: string
                        maxItems: 1024
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                    x-kubernetes-validations:
                    - message: 'set allow or deny; to allow everything omit the whole block, to allow nothing set deny: [">"]'
                      rule: has(self.allow) || has(self.deny)
                  subscribe:
                    description: 'Subjects the user may subscribe to, each optionally followed by a space and a queue group. Default: all.'
                    properties:
                      allow:
                        description: 'Allowed subjects. Default: all.'
                        items:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$
                          type: string
                        maxItems: 1024
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                      deny:
                        description: 'Denied subjects. Takes precedence over `allow`. Default: none.'
                        items:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$
                          type: string
                        maxItems: 1024
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                    x-kubernetes-validations:
                    - message: 'set allow or deny; to allow everything omit the whole block, to allow nothing set deny: [">"]'
                      rule: has(self.allow) || has(self.deny)
                type: object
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
                description: Description of the account.
                maxLength: 4096
                type: string
              displayName:
                description: 'Account name shown by the servers. Default: `metadata.name`.'
                maxLength: 256
                minLength: 1
                type: string
              exports:
                description: Streams and services that other accounts may import.
                items:
                  description: A stream or service export.
                  properties:
                    accountTokenPosition:
                      description: 'Position (from 1) of the subject token that must equal the importing account''s public key. Default: none.'
                      maximum: 64.0
                      minimum: 1.0
                      type: integer
                    allowTrace:
                      default: false
                      description: Allow message traces to continue into this account.
                      type: boolean
                    description:
                      description: Description of the export.
                      maxLength: 4096
                      type: string
                    importers:
                      description: |-
                        Accounts that may import this export; they need no entry in `allowedNamespaces`. An empty list allows none.
                        Default: Accounts in this namespace and in `allowedNamespaces`.
                      items:
                        description: An account or namespace that may import the export. Set exactly one field.
                        properties:
                          accountKey:
                            description: An Account, by public key.
                            maxLength: 56
                            minLength: 56
                            pattern: ^A[A-Z2-7]{55}$
                            type: string
                          accountRef:
                            description: An Account, by name.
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
                          fromNamespace:
                            description: All Accounts in the given namespace.
                            maxLength: 63
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: set exactly one of accountRef, accountKey and fromNamespace
                          rule: 'has(self.accountRef) ? !has(self.accountKey) && !has(self.fromNamespace) : has(self.accountKey) != has(self.fromNamespace)'
                      maxItems: 64
                      type: array
                      x-kubernetes-list-type: atomic
                    latency:
                      description: Service latency tracking.
                      properties:
                        results:
                          description: Subject that latency measurements are published to.
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.*>]+(\.[^\s.*>]+)*$
                          type: string
                        sampling:
                          description: 'Percentage of requests to sample. Default: only requests with tracing headers.'
                          maximum: 100.0
                          minimum: 1.0
                          type: integer
                      required:
                      - results
                      type: object
                    name:
                      description: 'Name of the export. Default: its subject.'
                      maxLength: 256
                      minLength: 1
                      type: string
                    responseThreshold:
                      description: 'Maximum time for the service to respond. Default: `2m`.'
                      maxLength: 64
                      pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                      type: string
                    responseType:
                      description: |-
                        Responses per service request: `Singleton` (one), `Stream` (several) or `Chunked` (one, in parts).
                        Default: `Singleton`.
                      enum:
                      - Singleton
                      - Stream
                      - Chunked
                      type: string
                    subject:
                      description: Subject to export. Wildcards are allowed.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[^\s.]+(\.[^\s.]+)*$
                      type: string
                    type:
                      default: Stream
                      description: '`Stream` exports messages published in this account. `Service` accepts requests from importing accounts.'
                      enum:
                      - Stream
                      - Service
                      type: string
                  required:
                  - subject
                  type: object
                  x-kubernetes-validations:
                  - message: 'responseType, responseThreshold and latency require type: Service; set it or remove them'
                    rule: self.type == 'Service' || (!has(self.responseType) && !has(self.responseThreshold) && !has(self.latency))
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              imports:
                description: Streams and services imported from other accounts.
                items:
                  description: A stream or service import.
                  properties:
                    accountKey:
                      description: Public key of the exporting account. If an Account has this key, the rules of `accountRef` apply.
                      maxLength: 56
                      minLength: 56
                      pattern: ^A[A-Z2-7]{55}$
                      type: string
                    accountRef:
                      description: |-
                        The exporting Account. It must allow this account in the export's `importers` or, if that is unset, by
                        namespace.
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
                    allowTrace:
                      default: false
                      description: Allow message traces to continue into the exporting account.
                      type: boolean
                    localSubject:
                      description: 'Subject under which the import appears in this account. May reference wildcards as `$1`. Default: `subject`.'
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[^\s.]+(\.[^\s.]+)*$
                      type: string
                    name:
                      description: 'Name of the import. Default: its subject.'
                      maxLength: 256
                      minLength: 1
                      type: string
                    share:
                      default: false
                      description: Share the requesting client's connection details with the exporting account. Services only.
                      type: boolean
                    subject:
                      description: 'Subject to import: the exported subject or a subset of it.'
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[^\s.]+(\.[^\s.]+)*$
                      type: string
                    type:
                      default: Stream
                      description: '`Stream` or `Service`. Must match the export.'
                      enum:
                      - Stream
                      - Service
                      type: string
                  required:
                  - subject
                  type: object
                  x-kubernetes-validations:
                  - message: set exactly one of accountRef (an Account) and accountKey (an account's public key)
                    rule: has(self.accountRef) != has(self.accountKey)
                  - message: 'share requires type: Service; set it or remove share'
                    rule: self.type == 'Service' || !self.share
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              jetstreamLimits:
                description: JetStream limits of the account. JetStream is disabled unless this or `jetstreamTiers` is set.
                properties:
                  consumers:
                    description: 'Maximum number of consumers. Default: unlimited.'
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  fileMaxStreamBytes:
                    description: 'Upper limit for a file stream''s `limits.maxBytes`. Default: unlimited.'
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  fileStore:
                    description: |-
                      Maximum file storage in bytes, counting all replicas. In a tier, each stream counts once. Default: no file
                      storage.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxAckPending:
                    description: 'Upper limit for a consumer''s `ack.maxPending`. Default: unlimited.'
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxBytesRequired:
                    default: false
                    description: Require every stream to set `limits.maxBytes`.
                    type: boolean
                  memoryMaxStreamBytes:
                    description: 'Upper limit for a memory stream''s `limits.maxBytes`. Default: unlimited.'
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  memoryStore:
                    description: |-
                      Maximum memory storage in bytes, counted like `fileStore`. Memory streams also use the volume. Default: no
                      memory storage.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  streams:
                    description: 'Maximum number of streams, including buckets. Default: unlimited.'
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: 'set fileStore or memoryStore, such as fileStore: 1Gi; to disable JetStream for the account, omit the whole block'
                  rule: has(self.fileStore) || has(self.memoryStore)
              jetstreamTiers:
                additionalProperties:
                  description: JetStream limits, shared by all streams and consumers that they apply to.
                  properties:
                    consumers:
                      description: 'Maximum number of consumers. Default: unlimited.'
                      maximum: 4294967295.0
                      minimum: 1.0
                      type: integer
                    fileMaxStreamBytes:
                      description: 'Upper limit for a file stream''s `limits.maxBytes`. Default: unlimited.'
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    fileStore:
                      description: |-
                        Maximum file storage in bytes, counting all replicas. In a tier, each stream counts once. Default: no file
                        storage.
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    maxAckPending:
                      description: 'Upper limit for a consumer''s `ack.maxPending`. Default: unlimited.'
                      maximum: 4294967295.0
                      minimum: 1.0
                      type: integer
                    maxBytesRequired:
                      default: false
                      description: Require every stream to set `limits.maxBytes`.
                      type: boolean
                    memoryMaxStreamBytes:
                      description: 'Upper limit for a memory stream''s `limits.maxBytes`. Default: unlimited.'
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    memoryStore:
                      description: |-
                        Maximum memory storage in bytes, counted like `fileStore`. Memory streams also use the volume. Default: no
                        memory storage.
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    streams:
                      description: 'Maximum number of streams, including buckets. Default: unlimited.'
                      maximum: 4294967295.0
                      minimum: 1.0
                      type: integer
                  type: object
                  x-kubernetes-validations:
                  - message: 'set fileStore or memoryStore, such as fileStore: 1Gi; to disable JetStream for the account, omit the whole block'
                    rule: has(self.fileStore) || has(self.memoryStore)
                description: |-
                  JetStream limits by stream replica count, keyed `R1` to `R5`. Mutually exclusive with `jetstreamLimits`. Streams
                  whose replica count has no tier are rejected.
                maxProperties: 5
                type: object
                x-kubernetes-validations:
                - message: tier names must be R1 to R5, by replica count
                  rule: self.all(tier, tier in ['R1', 'R2', 'R3', 'R4', 'R5'])
              keySecretRef:
                description: |-
                  Secret key that holds an existing account seed (`SA…`). It can change only to another copy of the same seed.
                  Default: the operator generates and stores a seed.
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
              limits:
                description: Connection, subscription and payload limits. Omitted limits are unlimited.
                properties:
                  connections:
                    description: Former name of `maxConnections`.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxConnections:
                    description: Maximum number of client connections. Those of the operator and of backups do not count.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxPayload:
                    description: Maximum message payload size.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxState:
                    description: |-
                      Memory that the account's JetStream state may take on each broker: subject indexes, message ids, consumers and
                      memory streams. Zero is no limit.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxSubscriptions:
                    description: Maximum number of subscriptions per connection.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  subscriptions:
                    description: Former name of `maxSubscriptions`.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: connections and maxConnections are the same limit; set only one
                  rule: '!has(self.connections) || !has(self.maxConnections)'
                - message: subscriptions and maxSubscriptions are the same limit; set only one
                  rule: '!has(self.subscriptions) || !has(self.maxSubscriptions)'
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
              mappings:
                description: Subject mappings, which rewrite the subjects of published messages.
                items:
                  description: A subject mapping.
                  properties:
                    destinations:
                      description: Weighted destination subjects.
                      items:
                        description: A destination of the mapping.
                        properties:
                          cluster:
                            description: Apply this destination only to clients of the named cluster.
                            maxLength: 255
                            minLength: 1
                            type: string
                          subject:
                            description: Destination subject. May reference wildcards as `$1` or `{{wildcard(1)}}`.
                            maxLength: 1024
                            minLength: 1
                            type: string
                          weight:
                            description: 'Percentage of messages mapped to this destination. Default: 100.'
                            maximum: 100.0
                            minimum: 1.0
                            type: integer
                        required:
                        - subject
                        type: object
                      maxItems: 64
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: atomic
                    subject:
                      description: Source subject. Wildcards are allowed.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[^\s.]+(\.[^\s.]+)*$
                      type: string
                  required:
                  - destinations
                  - subject
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - subject
                x-kubernetes-list-type: map
              rateLimits:
                description: Rate limits that the account's connections to one broker share. A connection that exceeds one is slowed down.
                properties:
                  apiRequests:
                    description: JetStream API requests per second, except pulls and direct gets.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  bytes:
                    description: Published bytes per second, such as `10Mi`.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  messages:
                    description: Published messages per second. Acknowledgements do not count.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                type: object
              revokeIssuedBefore:
                description: |-
                  Revokes all credentials issued before this time, whoever issued them. Users get new ones. A future time takes effect
                  when it comes. Removing the field restores nothing.
                format: date-time
                type: string
              signingKeys:
                description: |-
                  Sign user JWTs with separate signing keys instead of the account's identity key. Default: the identity key signs
                  them. If this field is removed later, the latest signing key stays in use.
                properties:
                  rotation:
                    description: 'Periodic signing key rotation. Each rotation reissues the users'' credentials. Default: no rotation.'
                    properties:
                      every:
                        description: Rotation interval. At least `1m`.
                        maxLength: 64
                        pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                        type: string
                      overlap:
                        default: 1d
                        description: |-
                          How long credentials signed by the previous key stay valid. Clients must reload their Secret within this time.
                          At most `every`. Default: `1d`.
                        maxLength: 64
                        pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                        type: string
                    required:
                    - every
                    type: object
                type: object
            type: object
            x-kubernetes-validations:
            - message: 'clusterRef is immutable once set: an account cannot move between clusters; create a new Account'
              rule: '!has(oldSelf.clusterRef) || (has(self.clusterRef) && (self.clusterRef.name == oldSelf.clusterRef.name && (!has(self.clusterRef.__namespace__) || !has(oldSelf.clusterRef.__namespace__) || self.clusterRef.__namespace__ == oldSelf.clusterRef.__namespace__)))'
            - message: jetstreamTiers and jetstreamLimits are mutually exclusive; remove one of them
              rule: '!has(self.jetstreamLimits) || !has(self.jetstreamTiers)'
          status:
            default:
              observedGeneration: -1
            description: Observed state of the account.
            properties:
              claimsHash:
                description: Hash of the account's desired JWT claims.
                type: string
              cluster:
                description: The Cluster that serves the account, as `namespace/name`. The account stays there.
                maxLength: 317
                type: string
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
              observedGeneration:
                description: The `metadata.generation` that this status describes.
                format: int64
                type: integer
              ownedAssetCreated:
                description: |-
                  Creation time of the stream or consumer that this resource owns. If a client removes the ownership mark from
                  that one, it is adopted again, whatever the `adoptionPolicy`.
                type: string
              publicKey:
                description: The account's public key, which identifies it on the servers.
                type: string
              signingKey:
                description: Public key of the current signing key. Unset if the identity key signs user JWTs.
                type: string
              unmanaged:
                description: The account's streams and durable consumers that have no resource.
                properties:
                  count:
                    default: 0
                    description: How many there are.
                    minimum: 0.0
                    type: integer
                  items:
                    default: []
                    description: The first 100. Those that a deleted resource left behind come first.
                    items:
                      properties:
                        adopt:
                          default: ''
                          description: How to manage it with a resource.
                          type: string
                        formerOwner:
                          description: The resource that left it behind. Unset if a client created it.
                          type: string
                        name:
                          default: ''
                          description: Such as `consumer mail of stream EVENTS`.
                          type: string
                        remove:
                          default: ''
                          description: The command that deletes it with its data.
                          type: string
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              usage:
                description: Approximate usage across all servers. Values are rounded up and updated in steps to limit status writes.
                properties:
                  connections:
                    description: Number of client connections.
                    minimum: 0.0
                    type: integer
                  consumers:
                    description: Number of consumers, including those created by clients.
                    minimum: 0.0
                    type: integer
                  fileStore:
                    description: File storage used in bytes, counting all replicas.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  memoryStore:
                    description: Memory storage used in bytes, counting all replicas.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  streams:
                    description: Number of streams, including buckets.
                    minimum: 0.0
                    type: integer
                  subscriptions:
                    description: Number of subscriptions across all connections.
                    minimum: 0.0
                    type: integer
                type: object
            type: object
        required:
        - spec
        title: Account
        type: object
        x-kubernetes-validations:
        - message: 'clusterRef must name the Cluster in status.cluster: an account cannot move between clusters; create a new Account'
          rule: '!has(self.spec.clusterRef) || has(oldSelf.spec.clusterRef) || !has(oldSelf.status) || !has(oldSelf.status.cluster) || (has(self.spec.clusterRef.__namespace__) ? oldSelf.status.cluster == self.spec.clusterRef.__namespace__ + ''/'' + self.spec.clusterRef.name : oldSelf.status.cluster.endsWith(''/'' + self.spec.clusterRef.name))'
    served: true
    storage: true
    subresources:
      status: {}

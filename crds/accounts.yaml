# Generated from operator/api; UPDATE_CRDS=1 cargo test -p api writes it again.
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
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A tenant of the broker cluster: its users and streams are invisible to other accounts.'
        properties:
          spec:
            description: What an account may use.
            properties:
              allowedNamespaces:
                description: |-
                  Other namespaces whose resources may belong to the account, and whose Accounts may import exports without
                  `importers`. `*` stands for all. Removing one revokes the credentials of its Users.
                items:
                  maxLength: 63
                  minLength: 1
                  type: string
                maxItems: 256
                type: array
              authorization:
                description: 'A service that decides who may log in. Default: credentials that the account signed are enough.'
                properties:
                  allowedAccounts:
                    description: |-
                      Other accounts that the service may put users into: names of Accounts of the same namespace, public keys
                      (`A…`), or `*` for all. Default: none.
                    items:
                      maxLength: 253
                      minLength: 1
                      pattern: ^(\*|A[A-Z2-7]{55}|[a-z0-9]([-a-z0-9.]*[a-z0-9])?)$
                      type: string
                    maxItems: 256
                    type: array
                  authUsers:
                    description: |-
                      As whom the service logs in, which nobody is asked about: names of Users of the same namespace, or public
                      keys (`U…`). The operator itself is always let in.
                    items:
                      maxLength: 253
                      minLength: 1
                      pattern: ^(U[A-Z2-7]{55}|[a-z0-9]([-a-z0-9.]*[a-z0-9])?)$
                      type: string
                    maxItems: 16
                    minItems: 1
                    type: array
                  xkey:
                    description: 'The service''s public curve key (`X…`), for which questions are sealed. Default: they are not.'
                    maxLength: 56
                    minLength: 56
                    pattern: ^X[A-Z2-7]{55}$
                    type: string
                required:
                - authUsers
                type: object
                x-kubernetes-validations:
                - message: 'in allowedAccounts * stands for all accounts: write it alone, or name the accounts'
                  rule: '!has(self.allowedAccounts) || size(self.allowedAccounts) == 1 || !self.allowedAccounts.exists(account, account == ''*'')'
              clusterRef:
                description: |-
                  The Cluster whose brokers serve the account. Default: the only Cluster of the namespace. An account that is on one
                  stays there when there are more.
                properties:
                  name:
                    description: Name of the Cluster.
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    description: |-
                      Namespace of the Cluster, if it is another one. The Cluster must allow the Account's in
                      `allowedNamespaces`.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              defaultPermissions:
                description: For users that say nothing about permissions.
                properties:
                  allowResponses:
                    description: Whether the user may answer requests whatever `publish` says.
                    properties:
                      expires:
                        default: 2m
                        description: 'How long after the request. Default: `2m`.'
                        maxLength: 64
                        pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                        type: string
                      maxMessages:
                        default: 1
                        description: Messages that may answer one request.
                        maximum: 4294967295.0
                        minimum: 1.0
                        type: integer
                    type: object
                  publish:
                    description: 'Subjects to publish to. Default: all, but with `allowResponses` only responses and what `allow` lists.'
                    properties:
                      allow:
                        description: 'Default: everything.'
                        items:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$
                          type: string
                        maxItems: 1024
                        minItems: 1
                        type: array
                      deny:
                        description: 'Default: nothing.'
                        items:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$
                          type: string
                        maxItems: 1024
                        minItems: 1
                        type: array
                    type: object
                    x-kubernetes-validations:
                    - message: 'name subjects in allow or deny; to allow everything leave the whole block out, to allow nothing write deny: [">"]'
                      rule: has(self.allow) || has(self.deny)
                  subscribe:
                    description: 'Subjects to subscribe to, each optionally followed by a space and a queue. Default: all.'
                    properties:
                      allow:
                        description: 'Default: everything.'
                        items:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$
                          type: string
                        maxItems: 1024
                        minItems: 1
                        type: array
                      deny:
                        description: 'Default: nothing.'
                        items:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.]+(\.[^\s.]+)*( [^\s]+)?$
                          type: string
                        maxItems: 1024
                        minItems: 1
                        type: array
                    type: object
                    x-kubernetes-validations:
                    - message: 'name subjects in allow or deny; to allow everything leave the whole block out, to allow nothing write deny: [">"]'
                      rule: has(self.allow) || has(self.deny)
                type: object
              deletionPolicy:
                default: Retain
                description: What happens on the server when the resource is deleted.
                enum:
                - Delete
                - Retain
                type: string
              description:
                description: What the account is for.
                maxLength: 4096
                type: string
              displayName:
                description: 'The name that servers show. Default: the resource''s name.'
                maxLength: 256
                minLength: 1
                type: string
              exports:
                description: Subjects that other accounts may use.
                items:
                  description: Subjects that other accounts may use.
                  properties:
                    accountTokenPosition:
                      description: 'Which token of the subject must be the importing account''s key, counted from 1. Default: none.'
                      maximum: 64.0
                      minimum: 1.0
                      type: integer
                    allowTrace:
                      default: false
                      description: Whether traces of messages go on into this account.
                      type: boolean
                    description:
                      description: What is exported.
                      maxLength: 4096
                      type: string
                    importers:
                      description: |-
                        Who may import it; they need no entry in `allowedNamespaces`. An empty list allows nobody. Default: Accounts of this
                        namespace and of `allowedNamespaces`.
                      items:
                        description: Who may import an export.
                        properties:
                          accountKey:
                            description: One Account, by public key.
                            maxLength: 56
                            minLength: 56
                            pattern: ^A[A-Z2-7]{55}$
                            type: string
                          accountRef:
                            description: One Account, by name.
                            properties:
                              name:
                                description: Name of the Account.
                                maxLength: 253
                                minLength: 1
                                type: string
                              namespace:
                                description: |-
                                  Namespace of the Account, if it is another one. The Account must allow it in
                                  `allowedNamespaces`.
                                maxLength: 63
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          fromNamespace:
                            description: Every Account of this namespace.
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
                    latency:
                      description: Measures how long answers take.
                      properties:
                        results:
                          description: The subject of the measurements.
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.*>]+(\.[^\s.*>]+)*$
                          type: string
                        sampling:
                          description: 'Share of requests that are measured, in percent. Default: those whose headers ask for it.'
                          maximum: 100.0
                          minimum: 1.0
                          type: integer
                      required:
                      - results
                      type: object
                    name:
                      description: 'What the export is called. Default: its subject.'
                      maxLength: 256
                      minLength: 1
                      type: string
                    responseThreshold:
                      description: 'How long answers may take. Default: `2m`.'
                      maxLength: 64
                      pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                      type: string
                    responseType:
                      description: How many messages answer a request.
                      enum:
                      - Singleton
                      - Stream
                      - Chunked
                      type: string
                    subject:
                      description: The subjects; wildcards are allowed.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[^\s.]+(\.[^\s.]+)*$
                      type: string
                    type:
                      default: Stream
                      description: Whether messages flow out or requests flow in.
                      enum:
                      - Stream
                      - Service
                      type: string
                  required:
                  - subject
                  type: object
                  x-kubernetes-validations:
                  - message: 'responseType, responseThreshold and latency are about answers; set type: Service or remove them'
                    rule: self.type == 'Service' || (!has(self.responseType) && !has(self.responseThreshold) && !has(self.latency))
                maxItems: 256
                type: array
              imports:
                description: Subjects of other accounts that this one uses.
                items:
                  description: Subjects of another account that this one uses.
                  properties:
                    accountKey:
                      description: Public key of the exporting account. If it is that of an Account, the rules of `accountRef` apply.
                      maxLength: 56
                      minLength: 56
                      pattern: ^A[A-Z2-7]{55}$
                      type: string
                    accountRef:
                      description: The exporting Account. It must allow this one in the export's `importers` or, without those, by namespace.
                      properties:
                        name:
                          description: Name of the Account.
                          maxLength: 253
                          minLength: 1
                          type: string
                        namespace:
                          description: |-
                            Namespace of the Account, if it is another one. The Account must allow it in
                            `allowedNamespaces`.
                          maxLength: 63
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    allowTrace:
                      default: false
                      description: Whether traces of messages go on into the other account.
                      type: boolean
                    localSubject:
                      description: 'The subject in this account, which may name wildcards as `$1`. Default: the same.'
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[^\s.]+(\.[^\s.]+)*$
                      type: string
                    name:
                      description: 'What the import is called. Default: its subject.'
                      maxLength: 256
                      minLength: 1
                      type: string
                    share:
                      default: false
                      description: Whether the other account may see who asks.
                      type: boolean
                    subject:
                      description: The subject, as the other account exports it or narrower.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[^\s.]+(\.[^\s.]+)*$
                      type: string
                    type:
                      default: Stream
                      description: As the other account exports it.
                      enum:
                      - Stream
                      - Service
                      type: string
                  required:
                  - subject
                  type: object
                  x-kubernetes-validations:
                  - message: set exactly one of accountRef, which names an Account, and accountKey, an account's public key
                    rule: has(self.accountRef) != has(self.accountKey)
                  - message: 'share tells who asks; set type: Service or remove it'
                    rule: self.type == 'Service' || !self.share
                maxItems: 256
                type: array
              jetstreamLimits:
                description: What streams and consumers may use. Without it and `jetstreamTiers`, the account has no JetStream.
                properties:
                  consumers:
                    description: 'Number of consumers. Default: unlimited.'
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  fileMaxStreamBytes:
                    description: 'Largest `limits.maxBytes` of a stream in files. Default: unlimited.'
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  fileStore:
                    description: 'Bytes of streams in files, all replicas counted; in a tier each stream is counted once. Default: none.'
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxAckPending:
                    description: 'Largest `ack.maxPending` of a consumer. Default: unlimited.'
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxBytesRequired:
                    default: false
                    description: Whether every stream must set `limits.maxBytes`.
                    type: boolean
                  memoryMaxStreamBytes:
                    description: 'Largest `limits.maxBytes` of a stream in memory. Default: unlimited.'
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  memoryStore:
                    description: 'Bytes of streams in memory, counted like those in files. They also use the volume. Default: none.'
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  streams:
                    description: 'Number of streams, buckets included. Default: unlimited.'
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: 'set fileStore or memoryStore, such as fileStore: 1Gi; leave the whole block out for an account without JetStream'
                  rule: has(self.fileStore) || has(self.memoryStore)
              jetstreamTiers:
                additionalProperties:
                  description: What streams and consumers of the account may use together.
                  properties:
                    consumers:
                      description: 'Number of consumers. Default: unlimited.'
                      maximum: 4294967295.0
                      minimum: 1.0
                      type: integer
                    fileMaxStreamBytes:
                      description: 'Largest `limits.maxBytes` of a stream in files. Default: unlimited.'
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    fileStore:
                      description: 'Bytes of streams in files, all replicas counted; in a tier each stream is counted once. Default: none.'
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    maxAckPending:
                      description: 'Largest `ack.maxPending` of a consumer. Default: unlimited.'
                      maximum: 4294967295.0
                      minimum: 1.0
                      type: integer
                    maxBytesRequired:
                      default: false
                      description: Whether every stream must set `limits.maxBytes`.
                      type: boolean
                    memoryMaxStreamBytes:
                      description: 'Largest `limits.maxBytes` of a stream in memory. Default: unlimited.'
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    memoryStore:
                      description: 'Bytes of streams in memory, counted like those in files. They also use the volume. Default: none.'
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    streams:
                      description: 'Number of streams, buckets included. Default: unlimited.'
                      maximum: 4294967295.0
                      minimum: 1.0
                      type: integer
                  type: object
                  x-kubernetes-validations:
                  - message: 'set fileStore or memoryStore, such as fileStore: 1Gi; leave the whole block out for an account without JetStream'
                    rule: has(self.fileStore) || has(self.memoryStore)
                description: |-
                  What they may use by the streams' number of replicas, `R1` to `R5`, in place of `jetstreamLimits`. Streams of
                  a number that is not here are refused.
                maxProperties: 5
                type: object
                x-kubernetes-validations:
                - message: tiers are called R1 to R5, by the number of replicas; correct the name
                  rule: self.all(tier, tier in ['R1', 'R2', 'R3', 'R4', 'R5'])
              keySecretRef:
                description: 'An account seed (`SA…`) that exists already. Default: the operator makes one and keeps it.'
                properties:
                  key:
                    description: The entry in its data.
                    maxLength: 253
                    minLength: 1
                    type: string
                  name:
                    description: Name of the Secret.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - key
                - name
                type: object
              limits:
                description: Limits on connections and messages.
                properties:
                  connections:
                    description: Client connections. The operator has one, too, while the account has JetStream.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxPayload:
                    description: Size of one message.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  subscriptions:
                    description: Subscriptions of one connection.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                type: object
              managementPolicy:
                default: Full
                description: Which changes are made on the server.
                enum:
                - Full
                - CreateOnly
                - Observe
                type: string
              mappings:
                description: Where messages of some subjects go instead.
                items:
                  description: Where messages of a subject go instead.
                  properties:
                    destinations:
                      description: Where its messages go, by weight.
                      items:
                        description: One of the subjects that messages go to.
                        properties:
                          cluster:
                            description: Counts only for clients of this cluster.
                            maxLength: 255
                            minLength: 1
                            type: string
                          subject:
                            description: The subject, which may name wildcards as `$1` or `{{wildcard(1)}}`.
                            maxLength: 1024
                            minLength: 1
                            type: string
                          weight:
                            description: 'Share of the messages, in percent. Default: all.'
                            maximum: 100.0
                            minimum: 1.0
                            type: integer
                        required:
                        - subject
                        type: object
                      maxItems: 64
                      minItems: 1
                      type: array
                    subject:
                      description: The subject that is published to; wildcards are allowed.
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
              revokeIssuedBefore:
                description: |-
                  Revokes all credentials issued before this time, whoever issued them. Users get new ones. A future time takes effect
                  when it comes. Removing the field restores nothing.
                format: date-time
                type: string
              signingKeys:
                description: |-
                  Keys that sign the account's users, so that its own key signs nothing that can be stolen. Default: its own
                  key signs them. Once there are such keys, the last one goes on signing although this is taken back.
                properties:
                  rotation:
                    description: 'When a new key takes the place of the last one, and users get new credentials. Default: never.'
                    properties:
                      every:
                        description: How long a key signs.
                        maxLength: 64
                        pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                        type: string
                      overlap:
                        default: 1d
                        description: |-
                          How long credentials that the key before signed are still accepted: until then clients must have read
                          the new ones in their Secret. At most `every`. Default: `1d`.
                        maxLength: 64
                        pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                        type: string
                    required:
                    - every
                    type: object
                type: object
            type: object
            x-kubernetes-validations:
            - message: 'clusterRef is fixed: an account can not move between clusters; create another Account instead'
              rule: '!has(oldSelf.clusterRef) || (has(self.clusterRef) && self.clusterRef == oldSelf.clusterRef)'
            - message: 'keySecretRef is fixed: the key is the account''s identity; create another Account instead'
              rule: has(self.keySecretRef) == has(oldSelf.keySecretRef) && (!has(self.keySecretRef) || self.keySecretRef == oldSelf.keySecretRef)
            - message: jetstreamTiers takes the place of jetstreamLimits; remove one of them
              rule: '!has(self.jetstreamLimits) || !has(self.jetstreamTiers)'
          status:
            description: What is known about an account.
            properties:
              claimsHash:
                description: Tells whether the claims that servers hold are those of this generation.
                type: string
              conditions:
                description: '`Ready`, `Reconciling`, `Stalled`, `Synced`, `Drifted` and `Conflict`.'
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
                description: 'What on the server differs from the resource: found and not yet corrected, or held back.'
                items:
                  description: One field that differs.
                  properties:
                    desired:
                      description: What the resource says.
                      type: string
                    field:
                      description: The field, by the name it has in the resource, such as `limits.maxAge`.
                      type: string
                    observed:
                      description: What the server has.
                      type: string
                  required:
                  - desired
                  - field
                  - observed
                  type: object
                type: array
              lastSyncTime:
                description: When the server was last brought to hold what the resource says.
                format: date-time
                type: string
              observedGeneration:
                description: The generation of the resource that this status is about.
                format: int64
                type: integer
              publicKey:
                description: The account's public key, its id on the servers.
                type: string
              signingKey:
                description: The public key that signs users, if it is not the account's own one.
                type: string
              usage:
                description: About how much of its limits it uses.
                properties:
                  connections:
                    description: Client connections.
                    minimum: 0.0
                    type: integer
                  consumers:
                    description: Consumers, those included that clients make for themselves.
                    minimum: 0.0
                    type: integer
                  fileStore:
                    description: Bytes of streams in files, all replicas counted.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  memoryStore:
                    description: Bytes of streams in memory, all replicas counted.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  streams:
                    description: Streams, buckets included.
                    minimum: 0.0
                    type: integer
                  subscriptions:
                    description: Subscriptions of all connections.
                    minimum: 0.0
                    type: integer
                type: object
            type: object
        required:
        - spec
        title: Account
        type: object
    served: true
    storage: true
    subresources:
      status: {}

# Generated from operator/api. To regenerate, run UPDATE_CRDS=1 cargo test -p api.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: streams.weir.dev
spec:
  group: weir.dev
  names:
    categories:
    - weir
    kind: Stream
    plural: streams
    shortNames:
    - wstr
    singular: stream
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.stream
      name: Stream
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.replicaCount
      name: Replicas
      type: integer
    - jsonPath: .status.messages
      name: Messages
      type: integer
    - jsonPath: .status.leader
      name: Leader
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
              acceptDeadLettersFrom:
                items:
                  maxLength: 255
                  minLength: 1
                  pattern: ^(\*|[^\s.*>/\\,]+)$
                  type: string
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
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
              acknowledgePublishes:
                default: true
                type: boolean
              adoptionPolicy:
                default: IfIdentical
                enum:
                - Never
                - IfIdentical
                - Always
                type: string
              allow:
                properties:
                  atomicPublish:
                    default: false
                    type: boolean
                  batchPublish:
                    default: false
                    type: boolean
                  counters:
                    default: false
                    type: boolean
                  direct:
                    default: false
                    type: boolean
                  messageTTL:
                    default: false
                    type: boolean
                  mirrorDirect:
                    default: false
                    type: boolean
                  rollup:
                    default: false
                    type: boolean
                  schedules:
                    default: false
                    type: boolean
                type: object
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
              consumerLimits:
                properties:
                  inactiveThreshold:
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  maxAckPending:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                type: object
              deletionPolicy:
                default: Retain
                enum:
                - Delete
                - DeleteIfEmpty
                - Retain
                type: string
              denyDelete:
                default: false
                type: boolean
                x-kubernetes-validations:
                - message: denyDelete cannot be disabled once enabled; create a new Stream with another name
                  rule: '!oldSelf || self'
              denyPurge:
                default: false
                type: boolean
                x-kubernetes-validations:
                - message: denyPurge cannot be disabled once enabled; create a new Stream with another name
                  rule: '!oldSelf || self'
              description:
                maxLength: 4096
                type: string
              discard:
                properties:
                  perSubject:
                    default: false
                    type: boolean
                  policy:
                    default: old
                    enum:
                    - old
                    - new
                    - Old
                    - New
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'discard.perSubject requires discard.policy: new; set it or remove perSubject'
                  rule: '!self.perSubject || self.policy.lowerAscii() == ''new'''
              domain:
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>]+$
                type: string
              duplicateWindow:
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              firstSequence:
                minimum: 1.0
                type: integer
              limits:
                properties:
                  maxAge:
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  maxBytes:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxConsumers:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxMessageSize:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxMessages:
                    minimum: 1.0
                    type: integer
                  maxMessagesPerSubject:
                    minimum: 1.0
                    type: integer
                type: object
              managementPolicy:
                default: Full
                enum:
                - Full
                - CreateOnly
                - Observe
                type: string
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
                  consumer:
                    properties:
                      deliverSubject:
                        maxLength: 1024
                        minLength: 1
                        pattern: ^[^\s.*>]+(\.[^\s.*>]+)*$
                        type: string
                      name:
                        maxLength: 255
                        minLength: 1
                        pattern: ^[^\s.*>/\\]+$
                        type: string
                    required:
                    - deliverSubject
                    - name
                    type: object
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
                  filterSubject:
                    maxLength: 1024
                    minLength: 1
                    pattern: ^[^\s.]+(\.[^\s.]+)*$
                    type: string
                  name:
                    maxLength: 255
                    minLength: 1
                    pattern: ^[^\s.*>/\\]+$
                    type: string
                  startSequence:
                    minimum: 1.0
                    type: integer
                  startTime:
                    format: date-time
                    type: string
                  subjectTransforms:
                    items:
                      properties:
                        destination:
                          maxLength: 1024
                          minLength: 1
                          type: string
                        source:
                          maxLength: 1024
                          minLength: 1
                          type: string
                      required:
                      - destination
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: startSequence and startTime are mutually exclusive; remove one of them
                  rule: '!has(self.startSequence) || !has(self.startTime)'
                - message: 'filterSubject and subjectTransforms are mutually exclusive: transforms filter by their source; remove filterSubject'
                  rule: '!has(self.filterSubject) || !has(self.subjectTransforms)'
                - message: consumer cannot be combined with filterSubject, startSequence or startTime; remove them or remove consumer
                  rule: '!has(self.consumer) || !(has(self.filterSubject) || has(self.startSequence) || has(self.startTime))'
                - message: 'domain and external are mutually exclusive: domain is short for external.apiPrefix: $JS.DOMAIN.API; remove one of them'
                  rule: '!has(self.domain) || !has(self.external)'
              name:
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>/\\]+$
                type: string
              persistMode:
                default: default
                enum:
                - default
                - async
                - Default
                - Async
                type: string
                x-kubernetes-validations:
                - message: persistMode is immutable; create a new Stream with another name and move the messages
                  rule: self.lowerAscii() == oldSelf.lowerAscii()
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
              rateLimits:
                properties:
                  bytes:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  messages:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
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
              retention:
                default: limits
                enum:
                - limits
                - interest
                - workqueue
                - Limits
                - Interest
                - Workqueue
                type: string
                x-kubernetes-validations:
                - message: retention cannot be changed to or from workqueue; create a new Stream with another name and move the messages
                  rule: (self.lowerAscii() == 'workqueue') == (oldSelf.lowerAscii() == 'workqueue')
              sealed:
                default: false
                type: boolean
                x-kubernetes-validations:
                - message: sealed cannot be disabled once enabled; create a new Stream with another name
                  rule: '!oldSelf || self'
              sources:
                items:
                  properties:
                    consumer:
                      properties:
                        deliverSubject:
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.*>]+(\.[^\s.*>]+)*$
                          type: string
                        name:
                          maxLength: 255
                          minLength: 1
                          pattern: ^[^\s.*>/\\]+$
                          type: string
                      required:
                      - deliverSubject
                      - name
                      type: object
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
                    filterSubject:
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[^\s.]+(\.[^\s.]+)*$
                      type: string
                    name:
                      maxLength: 255
                      minLength: 1
                      pattern: ^[^\s.*>/\\]+$
                      type: string
                    startSequence:
                      minimum: 1.0
                      type: integer
                    startTime:
                      format: date-time
                      type: string
                    subjectTransforms:
                      items:
                        properties:
                          destination:
                            maxLength: 1024
                            minLength: 1
                            type: string
                          source:
                            maxLength: 1024
                            minLength: 1
                            type: string
                        required:
                        - destination
                        type: object
                      maxItems: 64
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: startSequence and startTime are mutually exclusive; remove one of them
                    rule: '!has(self.startSequence) || !has(self.startTime)'
                  - message: 'filterSubject and subjectTransforms are mutually exclusive: transforms filter by their source; remove filterSubject'
                    rule: '!has(self.filterSubject) || !has(self.subjectTransforms)'
                  - message: consumer cannot be combined with filterSubject, startSequence or startTime; remove them or remove consumer
                    rule: '!has(self.consumer) || !(has(self.filterSubject) || has(self.startSequence) || has(self.startTime))'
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
                - message: storage is immutable; create a new Stream with another name and move the messages
                  rule: self.lowerAscii() == oldSelf.lowerAscii()
              subjectDeleteMarkerTTL:
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              subjectTransform:
                properties:
                  destination:
                    maxLength: 1024
                    minLength: 1
                    type: string
                  source:
                    maxLength: 1024
                    minLength: 1
                    type: string
                required:
                - destination
                type: object
              subjects:
                items:
                  maxLength: 1024
                  minLength: 1
                  pattern: ^[^\s.]+(\.[^\s.]+)*$
                  type: string
                maxItems: 1024
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: subjects must not overlap; remove the narrower one
                  optionalOldSelf: true
                  rule: '(oldSelf.hasValue() && oldSelf.value() == self) || [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31].all(m, m >= size(self) || [self[m].split(''.'')].all(a, size(a) > 16 || [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31].all(n, n >= m || ![self[n].split(''.'')].exists(b, (size(a) == size(b) || (size(a) < size(b) ? a[size(a) - 1] : b[size(b) - 1]) == ''>'') && [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15].all(i, i >= size(a) || i >= size(b) || a[i] in [''*'', ''>'', b[i]] || b[i] in [''*'', ''>''])))))'
            type: object
            x-kubernetes-validations:
            - message: discard.perSubject requires limits.maxMessagesPerSubject; set that limit or remove perSubject
              rule: '!has(self.discard) || !self.discard.perSubject || (has(self.limits) && has(self.limits.maxMessagesPerSubject))'
            - message: allow.rollup and denyPurge are mutually exclusive, because a rollup purges messages; remove one of them
              rule: '!self.denyPurge || !has(self.allow) || !self.allow.rollup'
            - message: subjectDeleteMarkerTTL requires allow.messageTTL and allow.rollup; set both to true or remove it
              rule: '!has(self.subjectDeleteMarkerTTL) || (has(self.allow) && self.allow.messageTTL && self.allow.rollup)'
            - message: allow.messageTTL cannot be disabled once enabled; create a new Stream with another name
              rule: '!has(oldSelf.allow) || !oldSelf.allow.messageTTL || (has(self.allow) && self.allow.messageTTL)'
            - message: firstSequence is immutable; create a new Stream with another name
              rule: '(has(self.firstSequence) ? self.firstSequence : 1) == (has(oldSelf.firstSequence) ? oldSelf.firstSequence : 1)'
            - message: set exactly one of accountRef (an Account) and connection (external NATS servers)
              rule: has(self.accountRef) != has(self.connection)
            - message: 'accountRef is immutable: a stream cannot move between accounts; create a new Stream'
              rule: has(self.accountRef) == has(oldSelf.accountRef) && (!has(self.accountRef) || (self.accountRef.name == oldSelf.accountRef.name && (!has(self.accountRef.__namespace__) || !has(oldSelf.accountRef.__namespace__) || self.accountRef.__namespace__ == oldSelf.accountRef.__namespace__)))
            - message: 'domain is immutable: a stream cannot move between domains; create a new Stream'
              rule: has(self.domain) == has(oldSelf.domain) && (!has(self.domain) || self.domain == oldSelf.domain)
            - message: mirror cannot be added or changed, only removed, which promotes the mirror to a regular stream; create a new Stream
              rule: 'has(oldSelf.mirror) ? !has(self.mirror) || self.mirror == oldSelf.mirror : !has(self.mirror)'
            - message: mirror cannot be combined with subjects or sources; remove them or remove mirror
              rule: '!has(self.mirror) || (!has(self.subjects) && !has(self.sources))'
            - message: allow.counters is immutable; create a new Stream with another name
              rule: (has(self.allow) && self.allow.counters) == (has(oldSelf.allow) && oldSelf.allow.counters)
            - message: allow.schedules cannot be disabled once enabled; create a new Stream with another name
              rule: '!has(oldSelf.allow) || !oldSelf.allow.schedules || (has(self.allow) && self.allow.schedules)'
            - message: allow.schedules requires allow.rollup; set it or remove schedules
              rule: '!has(self.allow) || !self.allow.schedules || self.allow.rollup'
            - message: 'persistMode: async requires replicas: 1, storage: file and no allow.atomicPublish; change these or remove persistMode'
              rule: self.persistMode.lowerAscii() != 'async' || ((!has(self.replicas) || self.replicas == 1) && self.storage.lowerAscii() == 'file' && (!has(self.allow) || !self.allow.atomicPublish))
          status:
            default:
              observedGeneration: -1
            properties:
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
              consumers:
                minimum: 0.0
                type: integer
              created:
                format: date-time
                type: string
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
              firstSequence:
                minimum: 0.0
                type: integer
              lastSeen:
                properties:
                  created:
                    default: ''
                    type: string
                  location:
                    default: ''
                    type: string
                type: object
              lastSequence:
                minimum: 0.0
                type: integer
              lastSyncTime:
                format: date-time
                type: string
              leader:
                type: string
              messages:
                minimum: 0.0
                type: integer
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
              replicas:
                items:
                  properties:
                    current:
                      default: false
                      type: boolean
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
              stream:
                type: string
            type: object
        required:
        - spec
        title: Stream
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec
          message: 'name is immutable: streams cannot be renamed; create a new Stream with the new name'
          rule: 'has(oldSelf.spec.name) ? (has(self.spec.name) ? self.spec.name : self.metadata.name) == oldSelf.spec.name : !has(self.spec.name) || self.spec.name == self.metadata.name || self.metadata.name.contains(''.'')'
    served: true
    storage: false
    subresources:
      status: {}
  - additionalPrinterColumns:
    - jsonPath: .status.stream
      name: Stream
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.replicaCount
      name: Replicas
      type: integer
    - jsonPath: .status.messages
      name: Messages
      type: integer
    - jsonPath: .status.leader
      name: Leader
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
        description: 'A JetStream stream: stores and replicates the messages published to its subjects.'
        properties:
          spec:
            description: Desired state of the stream.
            properties:
              acceptDeadLettersFrom:
                description: |-
                  Names on the server of the streams whose consumers may use this stream as `deadLetter.stream`, or `*` for all
                  streams of the account. Default: none.
                items:
                  maxLength: 255
                  minLength: 1
                  pattern: ^(\*|[^\s.*>/\\,]+)$
                  type: string
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              accountRef:
                description: The Account that owns the stream. Immutable. Set exactly one of `accountRef` and `connection`.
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
              acknowledgePublishes:
                default: true
                description: Send publish acknowledgements (the inverse of the JetStream API's `no_ack`).
                type: boolean
              adoptionPolicy:
                default: IfIdentical
                description: |-
                  What to do if an unmanaged stream of this name exists. `IfIdentical` adopts it if its configuration matches the
                  spec. `Always` adopts and updates it. `Never` reports a conflict.
                enum:
                - Never
                - IfIdentical
                - Always
                type: string
              allow:
                description: Optional stream features.
                properties:
                  atomicPublish:
                    default: false
                    description: 'Allow atomic batch publishing: a batch is stored completely or not at all.'
                    type: boolean
                  batchPublish:
                    default: false
                    description: Allow fast batch publishing.
                    type: boolean
                  counters:
                    default: false
                    description: 'Make this a counter stream: each message increments a per-subject counter. Immutable.'
                    type: boolean
                  direct:
                    default: false
                    description: Allow Direct Get requests, which any replica can serve.
                    type: boolean
                  messageTTL:
                    default: false
                    description: Allow per-message TTLs (`Nats-TTL` header). Cannot be disabled once enabled.
                    type: boolean
                  mirrorDirect:
                    default: false
                    description: Allow mirrors to serve Direct Get requests for the origin stream.
                    type: boolean
                  rollup:
                    default: false
                    description: Allow rollup messages (`Nats-Rollup` header), which replace all earlier messages.
                    type: boolean
                  schedules:
                    default: false
                    description: Allow scheduled messages. Requires `rollup`. Cannot be disabled once enabled.
                    type: boolean
                type: object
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
              consumerLimits:
                description: Defaults and upper limits for the stream's consumers.
                properties:
                  inactiveThreshold:
                    description: A consumer is deleted after it has been inactive for this long.
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  maxAckPending:
                    description: Maximum number of unacknowledged messages per consumer.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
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
              denyDelete:
                default: false
                description: Prevent clients from deleting individual messages. Cannot be undone.
                type: boolean
                x-kubernetes-validations:
                - message: denyDelete cannot be disabled once enabled; create a new Stream with another name
                  rule: '!oldSelf || self'
              denyPurge:
                default: false
                description: Prevent clients from purging the stream. Cannot be undone.
                type: boolean
                x-kubernetes-validations:
                - message: denyPurge cannot be disabled once enabled; create a new Stream with another name
                  rule: '!oldSelf || self'
              description:
                description: Description of the stream.
                maxLength: 4096
                type: string
              discard:
                description: 'What happens when a limit is reached. Default: the oldest messages are discarded.'
                properties:
                  perSubject:
                    default: false
                    description: 'Also reject new messages when `limits.maxMessagesPerSubject` is reached. Requires `policy: new`.'
                    type: boolean
                  policy:
                    default: Old
                    description: '`Old` removes the oldest messages. `New` rejects new messages.'
                    enum:
                    - old
                    - new
                    - Old
                    - New
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'discard.perSubject requires discard.policy: new; set it or remove perSubject'
                  rule: '!self.perSubject || self.policy.lowerAscii() == ''new'''
              domain:
                description: 'JetStream domain. Immutable. Default: the servers'' own domain.'
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>]+$
                type: string
              duplicateWindow:
                description: 'How long message IDs are tracked for deduplication. Default: `2m`, or `maxAge` if that is shorter.'
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              firstSequence:
                description: Sequence number of the first message of a new stream. Immutable.
                minimum: 1.0
                type: integer
              limits:
                description: Stream limits. Omitted limits are unlimited.
                properties:
                  maxAge:
                    description: Maximum age of a message.
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  maxBytes:
                    description: Maximum size of the stream per replica.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxConsumers:
                    description: Maximum number of consumers.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxMessageSize:
                    description: Maximum size of a message, including headers.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxMessages:
                    description: Maximum number of messages.
                    minimum: 1.0
                    type: integer
                  maxMessagesPerSubject:
                    description: Maximum number of messages per subject.
                    minimum: 1.0
                    type: integer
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
                description: Stream to mirror. Can be removed, but not added or changed.
                properties:
                  consumer:
                    description: |-
                      An existing push consumer of the origin stream, with `ack.policy: flowControl`, to replicate through. Default:
                      the server creates its own consumer.
                    properties:
                      deliverSubject:
                        description: The consumer's `push.subject`, as it appears in this account.
                        maxLength: 1024
                        minLength: 1
                        pattern: ^[^\s.*>]+(\.[^\s.*>]+)*$
                        type: string
                      name:
                        description: Name of the consumer on its server.
                        maxLength: 255
                        minLength: 1
                        pattern: ^[^\s.*>/\\]+$
                        type: string
                    required:
                    - deliverSubject
                    - name
                    type: object
                  domain:
                    description: 'JetStream domain of the origin stream, which is reached over a leafnode connection. Default: this stream''s domain.'
                    maxLength: 64
                    minLength: 1
                    pattern: ^[-_A-Za-z0-9]+$
                    type: string
                  external:
                    description: How to reach a stream in another account or JetStream domain.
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
                  filterSubject:
                    description: 'Replicate only messages on this subject. Default: all.'
                    maxLength: 1024
                    minLength: 1
                    pattern: ^[^\s.]+(\.[^\s.]+)*$
                    type: string
                  name:
                    description: Name of the origin stream on its server.
                    maxLength: 255
                    minLength: 1
                    pattern: ^[^\s.*>/\\]+$
                    type: string
                  startSequence:
                    description: 'Sequence to start replicating at. Default: the oldest message.'
                    minimum: 1.0
                    type: integer
                  startTime:
                    description: Replicate messages stored at or after this time.
                    format: date-time
                    type: string
                  subjectTransforms:
                    description: Replicate only subjects that match the `source` of one of these transforms, and transform them.
                    items:
                      description: A subject transform.
                      properties:
                        destination:
                          description: Destination subject, such as `archive.{{wildcard(1)}}`.
                          maxLength: 1024
                          minLength: 1
                          type: string
                        source:
                          description: 'Subjects to transform. Default: all.'
                          maxLength: 1024
                          minLength: 1
                          type: string
                      required:
                      - destination
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: startSequence and startTime are mutually exclusive; remove one of them
                  rule: '!has(self.startSequence) || !has(self.startTime)'
                - message: 'filterSubject and subjectTransforms are mutually exclusive: transforms filter by their source; remove filterSubject'
                  rule: '!has(self.filterSubject) || !has(self.subjectTransforms)'
                - message: consumer cannot be combined with filterSubject, startSequence or startTime; remove them or remove consumer
                  rule: '!has(self.consumer) || !(has(self.filterSubject) || has(self.startSequence) || has(self.startTime))'
                - message: 'domain and external are mutually exclusive: domain is short for external.apiPrefix: $JS.DOMAIN.API; remove one of them'
                  rule: '!has(self.domain) || !has(self.external)'
              name:
                description: 'Name of the stream on the server. Immutable. Default: `metadata.name`.'
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>/\\]+$
                type: string
              persistMode:
                default: Default
                description: |-
                  `Default` acknowledges messages once they are persisted. `Async` acknowledges them on receipt, so a crash may
                  lose the latest. Immutable.
                enum:
                - default
                - async
                - Default
                - Async
                type: string
                x-kubernetes-validations:
                - message: persistMode is immutable; create a new Stream with another name and move the messages
                  rule: self.lowerAscii() == oldSelf.lowerAscii()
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
              rateLimits:
                description: Rate limits on publishes. The excess is refused with status 429.
                properties:
                  bytes:
                    description: Header and payload bytes per second, such as `10Mi`.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  messages:
                    description: Messages per second.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                type: object
              replicas:
                description: |-
                  Number of replicas. Use an odd number; 3 tolerates the loss of one server. Lowering it needs approval. Default: 3,
                  or the number of eligible brokers if that is lower.
                maximum: 5.0
                minimum: 1.0
                type: integer
              republish:
                description: Republishes stored messages to another subject.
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
              retention:
                default: Limits
                description: |-
                  Retention policy. `Limits` keeps messages until a limit removes them, `Interest` until all interested consumers
                  have acknowledged them, `Workqueue` until one consumer has. Cannot be changed to or from `Workqueue`.
                enum:
                - limits
                - interest
                - workqueue
                - Limits
                - Interest
                - Workqueue
                type: string
                x-kubernetes-validations:
                - message: retention cannot be changed to or from workqueue; create a new Stream with another name and move the messages
                  rule: (self.lowerAscii() == 'workqueue') == (oldSelf.lowerAscii() == 'workqueue')
              sealed:
                default: false
                description: 'Seal the stream: messages can no longer be added or removed. Cannot be undone.'
                type: boolean
                x-kubernetes-validations:
                - message: sealed cannot be disabled once enabled; create a new Stream with another name
                  rule: '!oldSelf || self'
              sources:
                description: Streams whose messages are sourced into this one.
                items:
                  description: A source stream.
                  properties:
                    consumer:
                      description: |-
                        An existing push consumer of the origin stream, with `ack.policy: flowControl`, to replicate through. Default:
                        the server creates its own consumer.
                      properties:
                        deliverSubject:
                          description: The consumer's `push.subject`, as it appears in this account.
                          maxLength: 1024
                          minLength: 1
                          pattern: ^[^\s.*>]+(\.[^\s.*>]+)*$
                          type: string
                        name:
                          description: Name of the consumer on its server.
                          maxLength: 255
                          minLength: 1
                          pattern: ^[^\s.*>/\\]+$
                          type: string
                      required:
                      - deliverSubject
                      - name
                      type: object
                    domain:
                      description: 'JetStream domain of the origin stream, which is reached over a leafnode connection. Default: this stream''s domain.'
                      maxLength: 64
                      minLength: 1
                      pattern: ^[-_A-Za-z0-9]+$
                      type: string
                    external:
                      description: How to reach a stream in another account or JetStream domain.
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
                    filterSubject:
                      description: 'Replicate only messages on this subject. Default: all.'
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[^\s.]+(\.[^\s.]+)*$
                      type: string
                    name:
                      description: Name of the origin stream on its server.
                      maxLength: 255
                      minLength: 1
                      pattern: ^[^\s.*>/\\]+$
                      type: string
                    startSequence:
                      description: 'Sequence to start replicating at. Default: the oldest message.'
                      minimum: 1.0
                      type: integer
                    startTime:
                      description: Replicate messages stored at or after this time.
                      format: date-time
                      type: string
                    subjectTransforms:
                      description: Replicate only subjects that match the `source` of one of these transforms, and transform them.
                      items:
                        description: A subject transform.
                        properties:
                          destination:
                            description: Destination subject, such as `archive.{{wildcard(1)}}`.
                            maxLength: 1024
                            minLength: 1
                            type: string
                          source:
                            description: 'Subjects to transform. Default: all.'
                            maxLength: 1024
                            minLength: 1
                            type: string
                        required:
                        - destination
                        type: object
                      maxItems: 64
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: startSequence and startTime are mutually exclusive; remove one of them
                    rule: '!has(self.startSequence) || !has(self.startTime)'
                  - message: 'filterSubject and subjectTransforms are mutually exclusive: transforms filter by their source; remove filterSubject'
                    rule: '!has(self.filterSubject) || !has(self.subjectTransforms)'
                  - message: consumer cannot be combined with filterSubject, startSequence or startTime; remove them or remove consumer
                    rule: '!has(self.consumer) || !(has(self.filterSubject) || has(self.startSequence) || has(self.startTime))'
                  - message: 'domain and external are mutually exclusive: domain is short for external.apiPrefix: $JS.DOMAIN.API; remove one of them'
                    rule: '!has(self.domain) || !has(self.external)'
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              staleReads:
                description: |-
                  Let each replica answer direct gets without asking the leader, even while it is cut off. Answers may then miss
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
                - message: storage is immutable; create a new Stream with another name and move the messages
                  rule: self.lowerAscii() == oldSelf.lowerAscii()
              subjectDeleteMarkerTTL:
                description: |-
                  How long a delete marker is kept after the last message of a subject expires, at least `1s`. Requires
                  `allow.messageTTL` and `allow.rollup`.
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              subjectTransform:
                description: Transforms subjects before messages are stored.
                properties:
                  destination:
                    description: Destination subject, such as `archive.{{wildcard(1)}}`.
                    maxLength: 1024
                    minLength: 1
                    type: string
                  source:
                    description: 'Subjects to transform. Default: all.'
                    maxLength: 1024
                    minLength: 1
                    type: string
                required:
                - destination
                type: object
              subjects:
                description: |-
                  Subjects that the stream stores. Wildcards are allowed. Default: the stream's name, or none with `mirror` or
                  `sources`.
                items:
                  maxLength: 1024
                  minLength: 1
                  pattern: ^[^\s.]+(\.[^\s.]+)*$
                  type: string
                maxItems: 1024
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: subjects must not overlap; remove the narrower one
                  rule: '[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31].all(m, m >= size(self) || [self[m].split(''.'')].all(a, size(a) > 16 || [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31].all(n, n >= m || ![self[n].split(''.'')].exists(b, (size(a) == size(b) || (size(a) < size(b) ? a[size(a) - 1] : b[size(b) - 1]) == ''>'') && [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15].all(i, i >= size(a) || i >= size(b) || a[i] in [''*'', ''>'', b[i]] || b[i] in [''*'', ''>''])))))'
            type: object
            x-kubernetes-validations:
            - message: discard.perSubject requires limits.maxMessagesPerSubject; set that limit or remove perSubject
              rule: '!has(self.discard) || !self.discard.perSubject || (has(self.limits) && has(self.limits.maxMessagesPerSubject))'
            - message: allow.rollup and denyPurge are mutually exclusive, because a rollup purges messages; remove one of them
              rule: '!self.denyPurge || !has(self.allow) || !self.allow.rollup'
            - message: subjectDeleteMarkerTTL requires allow.messageTTL and allow.rollup; set both to true or remove it
              rule: '!has(self.subjectDeleteMarkerTTL) || (has(self.allow) && self.allow.messageTTL && self.allow.rollup)'
            - message: allow.messageTTL cannot be disabled once enabled; create a new Stream with another name
              rule: '!has(oldSelf.allow) || !oldSelf.allow.messageTTL || (has(self.allow) && self.allow.messageTTL)'
            - message: firstSequence is immutable; create a new Stream with another name
              rule: '(has(self.firstSequence) ? self.firstSequence : 1) == (has(oldSelf.firstSequence) ? oldSelf.firstSequence : 1)'
            - message: set exactly one of accountRef (an Account) and connection (external NATS servers)
              rule: has(self.accountRef) != has(self.connection)
            - message: 'accountRef is immutable: a stream cannot move between accounts; create a new Stream'
              rule: has(self.accountRef) == has(oldSelf.accountRef) && (!has(self.accountRef) || (self.accountRef.name == oldSelf.accountRef.name && (!has(self.accountRef.__namespace__) || !has(oldSelf.accountRef.__namespace__) || self.accountRef.__namespace__ == oldSelf.accountRef.__namespace__)))
            - message: 'domain is immutable: a stream cannot move between domains; create a new Stream'
              rule: has(self.domain) == has(oldSelf.domain) && (!has(self.domain) || self.domain == oldSelf.domain)
            - message: mirror cannot be added or changed, only removed, which promotes the mirror to a regular stream; create a new Stream
              rule: 'has(oldSelf.mirror) ? !has(self.mirror) || self.mirror == oldSelf.mirror : !has(self.mirror)'
            - message: mirror cannot be combined with subjects or sources; remove them or remove mirror
              rule: '!has(self.mirror) || (!has(self.subjects) && !has(self.sources))'
            - message: allow.counters is immutable; create a new Stream with another name
              rule: (has(self.allow) && self.allow.counters) == (has(oldSelf.allow) && oldSelf.allow.counters)
            - message: allow.schedules cannot be disabled once enabled; create a new Stream with another name
              rule: '!has(oldSelf.allow) || !oldSelf.allow.schedules || (has(self.allow) && self.allow.schedules)'
            - message: allow.schedules requires allow.rollup; set it or remove schedules
              rule: '!has(self.allow) || !self.allow.schedules || self.allow.rollup'
            - message: 'persistMode: async requires replicas: 1, storage: file and no allow.atomicPublish; change these or remove persistMode'
              rule: self.persistMode.lowerAscii() != 'async' || ((!has(self.replicas) || self.replicas == 1) && self.storage.lowerAscii() == 'file' && (!has(self.allow) || !self.allow.atomicPublish))
            - message: duplicateWindow must not exceed limits.maxAge; shorten it or raise maxAge
              rule: '!(has(self.limits) && has(self.duplicateWindow) && self.duplicateWindow.matches(''^([0-9]{1,5}d|([0-9]{1,5}[smh]){1,3})$'') && has(self.limits.maxAge) && self.limits.maxAge.matches(''^([0-9]{1,5}d|([0-9]{1,5}[smh]){1,3})$'')) || duration(self.limits.maxAge.replace(''d'', ''h'')).getSeconds() * (self.limits.maxAge.endsWith(''d'') ? 24 : 1) == 0 || duration(self.duplicateWindow.replace(''d'', ''h'')).getSeconds() * (self.duplicateWindow.endsWith(''d'') ? 24 : 1) <= duration(self.limits.maxAge.replace(''d'', ''h'')).getSeconds() * (self.limits.maxAge.endsWith(''d'') ? 24 : 1)'
          status:
            default:
              observedGeneration: -1
            description: Observed state of the stream.
            properties:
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
              consumers:
                description: Number of consumers.
                minimum: 0.0
                type: integer
              created:
                description: When the stream was created on the server.
                format: date-time
                type: string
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
              firstSequence:
                description: Sequence of the oldest message.
                minimum: 0.0
                type: integer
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
              lastSequence:
                description: Sequence of the newest message.
                minimum: 0.0
                type: integer
              lastSyncTime:
                description: When the server was last brought in sync with the spec.
                format: date-time
                type: string
              leader:
                description: Server that is the stream's leader.
                type: string
              messages:
                description: Number of messages.
                minimum: 0.0
                type: integer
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
                description: Number of replicas that the stream is configured with on the server.
                minimum: 0.0
                type: integer
              replicas:
                description: The stream's follower replicas.
                items:
                  description: Status of one replica.
                  properties:
                    current:
                      default: false
                      description: Whether the replica has caught up with the leader.
                      type: boolean
                    lag:
                      default: 0
                      description: Number of operations that the replica is behind the leader.
                      minimum: 0.0
                      type: integer
                    name:
                      default: ''
                      description: Name of the server.
                      type: string
                  type: object
                type: array
                x-kubernetes-list-type: atomic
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
              stream:
                description: Name of the stream on the server.
                type: string
            type: object
        required:
        - spec
        title: Stream
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec
          message: 'name is immutable: streams cannot be renamed; create a new Stream with the new name'
          rule: 'has(oldSelf.spec.name) ? (has(self.spec.name) ? self.spec.name : self.metadata.name) == oldSelf.spec.name : !has(self.spec.name) || self.spec.name == self.metadata.name || self.metadata.name.contains(''.'')'
    served: true
    storage: true
    subresources:
      status: {}

# Generated from operator/api. To regenerate, run UPDATE_CRDS=1 cargo test -p api.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: consumers.weir.dev
spec:
  group: weir.dev
  names:
    categories:
    - weir
    kind: Consumer
    plural: consumers
    shortNames:
    - wcon
    singular: consumer
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.stream
      name: Stream
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.pending
      name: Pending
      type: integer
    - jsonPath: .status.ackPending
      name: Unacked
      type: integer
    - jsonPath: .status.scheduling.blockedKeys
      name: Blocked
      priority: 1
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
              ack:
                default:
                  policy: explicit
                properties:
                  backoff:
                    items:
                      maxLength: 64
                      pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                      type: string
                    maxItems: 100
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  maxDeliver:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxPending:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  policy:
                    default: explicit
                    enum:
                    - explicit
                    - all
                    - none
                    - flowControl
                    - Explicit
                    - All
                    - None
                    - FlowControl
                    type: string
                    x-kubernetes-validations:
                    - message: ack.policy is immutable; create a new Consumer with another name
                      rule: self.lowerAscii() == oldSelf.lowerAscii()
                  wait:
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'ack.backoff and ack.wait are mutually exclusive: the first backoff step is the ack wait; remove one of them'
                  rule: '!has(self.backoff) || !has(self.wait)'
                - message: ack.maxDeliver must be at least the number of steps in ack.backoff; raise it or remove steps
                  rule: '!has(self.backoff) || !has(self.maxDeliver) || self.maxDeliver >= size(self.backoff)'
                - message: 'ack.policy: none does not allow wait, maxPending, maxDeliver or backoff; remove them'
                  rule: self.policy.lowerAscii() != 'none' || (!has(self.wait) && !has(self.maxDeliver) && !has(self.backoff) && !has(self.maxPending))
                - message: 'ack.policy: flowControl never redelivers and does not allow wait, maxDeliver or backoff; remove them'
                  rule: self.policy.lowerAscii() != 'flowcontrol' || (!has(self.wait) && !has(self.maxDeliver) && !has(self.backoff))
              adoptionPolicy:
                default: IfIdentical
                enum:
                - Never
                - IfIdentical
                - Always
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
              deadLetter:
                properties:
                  expired:
                    type: boolean
                  stream:
                    maxLength: 255
                    minLength: 1
                    pattern: ^[^\s.*>/\\]+$
                    type: string
                required:
                - stream
                type: object
              deletionPolicy:
                default: Retain
                enum:
                - Delete
                - DeleteIfEmpty
                - Retain
                type: string
              deliver:
                properties:
                  policy:
                    default: all
                    enum:
                    - byStartSequence
                    - byStartTime
                    - all
                    - last
                    - new
                    - lastPerSubject
                    - ByStartSequence
                    - ByStartTime
                    - All
                    - Last
                    - New
                    - LastPerSubject
                    type: string
                  startSequence:
                    minimum: 1.0
                    type: integer
                  startTime:
                    format: date-time
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'startSequence and deliver.policy: byStartSequence must be set together'
                  rule: has(self.startSequence) == (self.policy.lowerAscii() == 'bystartsequence')
                - message: 'startTime and deliver.policy: byStartTime must be set together'
                  rule: has(self.startTime) == (self.policy.lowerAscii() == 'bystarttime')
              description:
                maxLength: 4096
                type: string
              domain:
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>]+$
                type: string
              filterSubjects:
                items:
                  maxLength: 1024
                  minLength: 1
                  pattern: ^[^\s.]+(\.[^\s.]+)*$
                  type: string
                maxItems: 1024
                type: array
                x-kubernetes-list-type: atomic
              headersOnly:
                default: false
                type: boolean
              inactiveThreshold:
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              managementPolicy:
                default: Full
                enum:
                - Full
                - CreateOnly
                - Observe
                type: string
              memoryStorage:
                default: false
                type: boolean
                x-kubernetes-validations:
                - message: memoryStorage is immutable; create a new Consumer with another name
                  rule: self == oldSelf
              metadata:
                additionalProperties:
                  type: string
                maxProperties: 256
                type: object
                x-kubernetes-validations:
                - message: keys starting with _nats or weir.dev/ are reserved; choose another key
                  rule: self.all(key, !key.startsWith('_nats') && !key.startsWith('weir.dev/'))
                - message: a key is a misspelled scheduling setting; set spec.scheduling instead
                  rule: self.all(key, key.startsWith('weir.dev/') || !key.matches('(?i)^weir[.]dev/(order.?by|on.?max.?deliver|fair.?by|max.?in.?flight.?per.?tenant|priorities|priority.?mode|max.?delayed|max.?deliveries.*)$'))
              name:
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>/\\]+$
                type: string
              pauseUntil:
                format: date-time
                type: string
              priority:
                properties:
                  groups:
                    items:
                      maxLength: 16
                      minLength: 1
                      pattern: ^[A-Za-z0-9/_=-]+$
                      type: string
                    maxItems: 1
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  pinnedTTL:
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  policy:
                    enum:
                    - overflow
                    - pinnedClient
                    - prioritized
                    - Overflow
                    - PinnedClient
                    - Prioritized
                    type: string
                required:
                - groups
                - policy
                type: object
                x-kubernetes-validations:
                - message: 'priority.pinnedTTL requires policy: pinnedClient; set it or remove pinnedTTL'
                  rule: '!has(self.pinnedTTL) || self.policy.lowerAscii() == ''pinnedclient'''
              pull:
                properties:
                  maxBatch:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxBytes:
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxExpires:
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  maxWaiting:
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                type: object
              push:
                properties:
                  flowControl:
                    default: false
                    type: boolean
                  group:
                    maxLength: 255
                    minLength: 1
                    pattern: ^[^\s]+$
                    type: string
                  heartbeat:
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  rateLimit:
                    minimum: 1.0
                    type: integer
                  subject:
                    maxLength: 1024
                    minLength: 1
                    pattern: ^[^\s.*>]+(\.[^\s.*>]+)*$
                    type: string
                required:
                - subject
                type: object
                x-kubernetes-validations:
                - message: 'push.flowControl requires push.heartbeat; set it, such as heartbeat: 5s'
                  rule: '!self.flowControl || has(self.heartbeat)'
                - message: push.flowControl and push.heartbeat are immutable; create a new Consumer with another name
                  rule: self.flowControl == oldSelf.flowControl && has(self.heartbeat) == has(oldSelf.heartbeat) && (!has(self.heartbeat) || self.heartbeat == oldSelf.heartbeat || (!self.heartbeat.contains('d') && !oldSelf.heartbeat.contains('d') && duration(self.heartbeat) == duration(oldSelf.heartbeat)))
              replayPolicy:
                default: instant
                enum:
                - instant
                - original
                - Instant
                - Original
                type: string
                x-kubernetes-validations:
                - message: replayPolicy is immutable; create a new Consumer with another name
                  rule: self.lowerAscii() == oldSelf.lowerAscii()
              replicas:
                maximum: 5.0
                minimum: 1.0
                type: integer
              retry:
                properties:
                  max:
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  min:
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                required:
                - max
                - min
                type: object
              sampleFrequency:
                maximum: 100.0
                minimum: 1.0
                type: integer
              scheduling:
                properties:
                  deliveryBurst:
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  deliveryBurstPerTenant:
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  deliveryRate:
                    maxLength: 16
                    type: string
                    x-kubernetes-validations:
                    - message: a delivery rate must be COUNT/PERIOD, such as 100/1m, with a count from 1 to 1000000 and a period of 1 to 9999 ms, s, m or h
                      rule: self.matches('^([1-9][0-9]{0,5}|1000000)/([1-9][0-9]{0,3})?(ms|s|m|h)$')
                  deliveryRatePerTenant:
                    maxLength: 16
                    type: string
                    x-kubernetes-validations:
                    - message: a delivery rate must be COUNT/PERIOD, such as 100/1m, with a count from 1 to 1000000 and a period of 1 to 9999 ms, s, m or h
                      rule: self.matches('^([1-9][0-9]{0,5}|1000000)/([1-9][0-9]{0,3})?(ms|s|m|h)$')
                  fairBy:
                    maximum: 16.0
                    minimum: 1.0
                    type: integer
                  maxDelayed:
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  maxInFlightPerTenant:
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  onMaxDeliver:
                    enum:
                    - block
                    - continue
                    - Block
                    - Continue
                    - null
                    type: string
                  orderBy:
                    properties:
                      subject:
                        type: boolean
                      tokens:
                        items:
                          maximum: 16.0
                          minimum: 1.0
                          type: integer
                        maxItems: 16
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                        x-kubernetes-validations:
                        - message: scheduling.orderBy.tokens repeats a position; list each once
                          rule: self.all(t, self.exists_one(u, u == t))
                    type: object
                    x-kubernetes-validations:
                    - message: 'scheduling.orderBy requires exactly one of subject: true and tokens'
                      rule: (has(self.subject) && self.subject) != has(self.tokens)
                  priorities:
                    items:
                      properties:
                        filter:
                          maxLength: 256
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: a priority's filter must be a subject filter of at most 16 tokens, without spaces, commas and equals signs
                            rule: self.matches('^([^[:space:].,=>]+[.]){0,15}([^[:space:].,=>]+|>)$')
                        weight:
                          maximum: 1000.0
                          minimum: 1.0
                          type: integer
                      required:
                      - filter
                      type: object
                    maxItems: 16
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                    x-kubernetes-validations:
                    - message: the filters of scheduling.priorities overlap; each subject may match only one of them
                      rule: 'self.map(p, p.filter.split(''.'')).all(a, self.map(q, q.filter.split(''.'')).exists_one(b, (size(a) == size(b) || (size(a) < size(b) ? a[size(a) - 1] : b[size(b) - 1]) == ''>'') && [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15].all(i, i >= size(a) || i >= size(b) || a[i] in [''*'', ''>'', b[i]] || b[i] in [''*'', ''>''])))'
                  priorityMode:
                    enum:
                    - weighted
                    - strict
                    - Weighted
                    - Strict
                    - null
                    type: string
                type: object
                x-kubernetes-validations:
                - message: scheduling.onMaxDeliver requires scheduling.orderBy; set it or remove onMaxDeliver
                  rule: '!has(self.onMaxDeliver) || has(self.orderBy)'
                - message: scheduling.maxInFlightPerTenant requires scheduling.fairBy; set it or remove maxInFlightPerTenant
                  rule: '!has(self.maxInFlightPerTenant) || has(self.fairBy)'
                - message: scheduling.deliveryRatePerTenant requires scheduling.fairBy; set it or use deliveryRate
                  rule: '!has(self.deliveryRatePerTenant) || has(self.fairBy)'
                - message: scheduling.deliveryBurst requires scheduling.deliveryRate; set it or remove deliveryBurst
                  rule: '!has(self.deliveryBurst) || has(self.deliveryRate)'
                - message: scheduling.deliveryBurstPerTenant requires scheduling.deliveryRatePerTenant; set it or remove deliveryBurstPerTenant
                  rule: '!has(self.deliveryBurstPerTenant) || has(self.deliveryRatePerTenant)'
                - message: scheduling.priorityMode requires scheduling.priorities; set them or remove priorityMode
                  rule: '!has(self.priorityMode) || has(self.priorities)'
                - message: 'give each of scheduling.priorities a weight, or none of them with priorityMode: strict'
                  rule: '!has(self.priorities) || self.priorities.all(p, has(p.weight) != (has(self.priorityMode) && self.priorityMode.lowerAscii() == ''strict''))'
              streamName:
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>/\\]+$
                type: string
              streamRef:
                properties:
                  name:
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              type:
                default: Pull
                enum:
                - Pull
                - Push
                type: string
                x-kubernetes-validations:
                - message: type is immutable; create a new Consumer with another name
                  rule: self == oldSelf
            type: object
            x-kubernetes-validations:
            - message: set exactly one of streamRef (a Stream resource) and streamName (a stream on the server)
              rule: has(self.streamRef) != has(self.streamName)
            - message: streamName is immutable; create a new Consumer
              rule: '!has(self.streamName) || !has(oldSelf.streamName) || self.streamName == oldSelf.streamName'
            - message: 'type: Push requires push.subject and does not allow pull; type: Pull does not allow push'
              rule: 'self.type == ''Push'' ? has(self.push) && !has(self.pull) : !has(self.push)'
            - message: 'ack.policy: flowControl is for push consumers that feed a mirror or source; set type: Push or another ack.policy'
              rule: self.ack.policy.lowerAscii() != 'flowcontrol' || self.type == 'Push'
            - message: 'deadLetter requires ack.policy: explicit'
              rule: '!has(self.deadLetter) || self.ack.policy.lowerAscii() == ''explicit'''
            - message: 'retry requires ack.policy: explicit'
              rule: '!has(self.retry) || self.ack.policy.lowerAscii() == ''explicit'''
            - message: 'scheduling requires ack.policy: explicit'
              rule: '!has(self.scheduling) || self.ack.policy.lowerAscii() == ''explicit'''
            - message: 'scheduling does not allow replayPolicy: original or deliver.policy: lastPerSubject'
              rule: '!has(self.scheduling) || (self.replayPolicy.lowerAscii() != ''original'' && (!has(self.deliver) || self.deliver.policy.lowerAscii() != ''lastpersubject''))'
            - message: 'scheduling.onMaxDeliver: block contradicts deadLetter, with which a key continues after the copy; remove one of them'
              rule: '!has(self.deadLetter) || !has(self.scheduling) || !has(self.scheduling.onMaxDeliver) || self.scheduling.onMaxDeliver.lowerAscii() != ''block'''
            - message: scheduling allows at most 64 filterSubjects
              rule: '!has(self.scheduling) || !has(self.filterSubjects) || size(self.filterSubjects) <= 64'
            - message: scheduling.orderBy.tokens has a position that no subject of filterSubjects has; positions count from 1
              rule: '!(has(self.scheduling) && has(self.scheduling.orderBy)) || !has(self.filterSubjects) || size(self.filterSubjects) == 0 || self.filterSubjects.exists(f, f == ''>'' || f.endsWith(''.>'') || [size(f.split(''.''))].all(n, !has(self.scheduling.orderBy.tokens) || self.scheduling.orderBy.tokens.all(t, t <= n)))'
            - message: scheduling.fairBy is a position that no subject of filterSubjects has; positions count from 1
              rule: '!(has(self.scheduling) && has(self.scheduling.fairBy)) || !has(self.filterSubjects) || size(self.filterSubjects) == 0 || self.filterSubjects.exists(f, f == ''>'' || f.endsWith(''.>'') || [size(f.split(''.''))].all(n, self.scheduling.fairBy <= n))'
            - message: a filter of scheduling.priorities overlaps none of filterSubjects, so its class would have no messages
              rule: '!(has(self.scheduling) && has(self.scheduling.priorities)) || !has(self.filterSubjects) || size(self.filterSubjects) == 0 || size(self.filterSubjects) > 64 || self.scheduling.priorities.map(p, p.filter.split(''.'')).all(a, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41, 42, 43, 44, 45, 46, 47, 48, 49, 50, 51, 52, 53, 54, 55, 56, 57, 58, 59, 60, 61, 62, 63].exists(j, j < size(self.filterSubjects) && [self.filterSubjects[j].split(''.'')].exists(b, (size(a) == size(b) || (size(a) < size(b) ? a[size(a) - 1] : b[size(b) - 1]) == ''>'') && [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15].all(i, i >= size(a) || i >= size(b) || a[i] in [''*'', ''>'', b[i]] || b[i] in [''*'', ''>'']))))'
            - message: scheduling.orderBy is immutable; create a new Consumer with another name
              rule: '(has(self.scheduling) && has(self.scheduling.orderBy)) ? (has(oldSelf.scheduling) && has(oldSelf.scheduling.orderBy)) && (has(self.scheduling.orderBy.tokens) ? has(oldSelf.scheduling.orderBy.tokens) && size(self.scheduling.orderBy.tokens) == size(oldSelf.scheduling.orderBy.tokens) && self.scheduling.orderBy.tokens.all(t, t in oldSelf.scheduling.orderBy.tokens) : !has(oldSelf.scheduling.orderBy.tokens)) : !(has(oldSelf.scheduling) && has(oldSelf.scheduling.orderBy))'
            - message: scheduling.fairBy is immutable; create a new Consumer with another name
              rule: '(has(self.scheduling) && has(self.scheduling.fairBy)) ? (has(oldSelf.scheduling) && has(oldSelf.scheduling.fairBy)) && (self.scheduling.fairBy == oldSelf.scheduling.fairBy) : !(has(oldSelf.scheduling) && has(oldSelf.scheduling.fairBy))'
            - message: the filters of scheduling.priorities and their order are immutable; create a new Consumer with another name
              rule: '(has(self.scheduling) && has(self.scheduling.priorities)) ? (has(oldSelf.scheduling) && has(oldSelf.scheduling.priorities)) && (self.scheduling.priorities.map(p, p.filter) == oldSelf.scheduling.priorities.map(p, p.filter)) : !(has(oldSelf.scheduling) && has(oldSelf.scheduling.priorities))'
            - message: 'priority requires type: Pull; set it or remove priority'
              rule: '!has(self.priority) || self.type == ''Pull'''
            - message: deliver is immutable; create a new Consumer with another name
              rule: '(has(self.deliver) ? self.deliver.policy.lowerAscii() : ''all'') == (has(oldSelf.deliver) ? oldSelf.deliver.policy.lowerAscii() : ''all'') && (!has(self.deliver) || ((!has(self.deliver.startSequence) || self.deliver.startSequence == oldSelf.deliver.startSequence) && (!has(self.deliver.startTime) || self.deliver.startTime == oldSelf.deliver.startTime)))'
            - message: pull.maxWaiting is immutable; create a new Consumer with another name
              rule: '(has(self.pull) && has(self.pull.maxWaiting) ? self.pull.maxWaiting : 512) == (has(oldSelf.pull) && has(oldSelf.pull.maxWaiting) ? oldSelf.pull.maxWaiting : 512)'
            - message: set exactly one of accountRef (an Account) and connection (external NATS servers), or neither with streamRef
              rule: 'has(self.accountRef) ? !has(self.connection) : has(self.connection) || has(self.streamRef)'
            - message: 'accountRef is immutable: a consumer cannot move between accounts; create a new Consumer'
              rule: 'has(self.accountRef) && has(oldSelf.accountRef) ? (self.accountRef.name == oldSelf.accountRef.name && (!has(self.accountRef.__namespace__) || !has(oldSelf.accountRef.__namespace__) || self.accountRef.__namespace__ == oldSelf.accountRef.__namespace__)) : has(self.accountRef) == has(oldSelf.accountRef) || (has(self.streamRef) && !has(self.connection) && !has(oldSelf.connection))'
            - message: 'domain is immutable: a consumer cannot move between domains; create a new Consumer'
              rule: has(self.domain) == has(oldSelf.domain) && (!has(self.domain) || self.domain == oldSelf.domain)
          status:
            default:
              observedGeneration: -1
            properties:
              ackFloor:
                minimum: 0.0
                type: integer
              ackPending:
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
              deadLetter:
                properties:
                  copied:
                    default: 0
                    minimum: 0.0
                    type: integer
                  dropped:
                    default: 0
                    minimum: 0.0
                    type: integer
                  error:
                    type: string
                  pending:
                    default: 0
                    minimum: 0.0
                    type: integer
                type: object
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
              manuallyPausedUntil:
                type: string
              observedGeneration:
                format: int64
                type: integer
              ownedAssetCreated:
                type: string
              paused:
                type: boolean
              pending:
                minimum: 0.0
                type: integer
              redelivered:
                minimum: 0.0
                type: integer
              scheduling:
                properties:
                  activeKeys:
                    default: 0
                    minimum: 0.0
                    type: integer
                  blockedKeys:
                    default: 0
                    minimum: 0.0
                    type: integer
                  delayed:
                    default: 0
                    minimum: 0.0
                    type: integer
                  error:
                    type: string
                  oldestBlocked:
                    items:
                      properties:
                        key:
                          default: ''
                          type: string
                        sequence:
                          default: 0
                          minimum: 0.0
                          type: integer
                        since:
                          format: date-time
                          type: string
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              stream:
                type: string
              waiting:
                minimum: 0.0
                type: integer
            type: object
        required:
        - spec
        title: Consumer
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec
          message: 'name is immutable: consumers cannot be renamed; create a new Consumer with the new name'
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
    - jsonPath: .status.pending
      name: Pending
      type: integer
    - jsonPath: .status.ackPending
      name: Unacked
      type: integer
    - jsonPath: .status.scheduling.blockedKeys
      name: Blocked
      priority: 1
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
        description: 'A durable JetStream consumer: it delivers a stream''s messages and tracks their acknowledgements.'
        properties:
          spec:
            description: Desired state of the consumer.
            properties:
              accountRef:
                description: |-
                  The Account that owns the consumer. Immutable. Default: with `streamRef` and no `connection`, the Stream's
                  `accountRef` or `connection`, and its `domain`.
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
              ack:
                default:
                  policy: Explicit
                description: Acknowledgement and redelivery settings.
                properties:
                  backoff:
                    description: Redelivery delays after the first, second, … attempt; the last one repeats. Replaces `wait`.
                    items:
                      maxLength: 64
                      pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                      type: string
                    maxItems: 100
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  maxDeliver:
                    description: 'Maximum number of delivery attempts per message. Default: unlimited.'
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxPending:
                    description: 'Maximum number of unacknowledged messages. Default: 1000.'
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  policy:
                    default: Explicit
                    description: |-
                      `Explicit`: each message is acknowledged individually. `All`: an acknowledgement also covers all earlier
                      messages. `None`: no acknowledgements. `FlowControl`: a mirror or source acknowledges through flow control (see
                      `consumer` in a Stream's `mirror` and `sources`); implies `push.flowControl` and a 1s heartbeat. Immutable.
                    enum:
                    - explicit
                    - all
                    - none
                    - flowControl
                    - Explicit
                    - All
                    - None
                    - FlowControl
                    type: string
                    x-kubernetes-validations:
                    - message: ack.policy is immutable; create a new Consumer with another name
                      rule: self.lowerAscii() == oldSelf.lowerAscii()
                  wait:
                    description: 'How long to wait for an acknowledgement before redelivering. Default: `30s`.'
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'ack.backoff and ack.wait are mutually exclusive: the first backoff step is the ack wait; remove one of them'
                  rule: '!has(self.backoff) || !has(self.wait)'
                - message: ack.maxDeliver must be at least the number of steps in ack.backoff; raise it or remove steps
                  rule: '!has(self.backoff) || !has(self.maxDeliver) || self.maxDeliver >= size(self.backoff)'
                - message: 'ack.policy: none does not allow wait, maxPending, maxDeliver or backoff; remove them'
                  rule: self.policy.lowerAscii() != 'none' || (!has(self.wait) && !has(self.maxDeliver) && !has(self.backoff) && !has(self.maxPending))
                - message: 'ack.policy: flowControl never redelivers and does not allow wait, maxDeliver or backoff; remove them'
                  rule: self.policy.lowerAscii() != 'flowcontrol' || (!has(self.wait) && !has(self.maxDeliver) && !has(self.backoff))
              adoptionPolicy:
                default: IfIdentical
                description: |-
                  What to do if an unmanaged consumer of this name exists. `IfIdentical` adopts it if its configuration matches
                  the spec. `Always` adopts and updates it. `Never` reports a conflict.
                enum:
                - Never
                - IfIdentical
                - Always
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
              deadLetter:
                description: |-
                  Copy messages that reach `ack.maxDeliver`, or that a client terminates, to another stream. Not supported by
                  nats-server.
                properties:
                  expired:
                    description: |-
                      Also make a dead letter of a message that reaches the stream's maximum age or its TTL before the consumer has
                      finished it, delivered or not.
                    type: boolean
                  stream:
                    description: |-
                      Name on the server of a stream in the same account. That stream must list this consumer's stream in
                      `acceptDeadLettersFrom`.
                    maxLength: 255
                    minLength: 1
                    pattern: ^[^\s.*>/\\]+$
                    type: string
                required:
                - stream
                type: object
              deletionPolicy:
                default: Retain
                description: |-
                  What happens on the server when this resource is deleted. `Retain` keeps the object. `Delete` deletes it with
                  all its data, once no other resource refers to it. `DeleteIfEmpty` also waits for approval if it has messages outstanding.
                enum:
                - Delete
                - DeleteIfEmpty
                - Retain
                type: string
              deliver:
                description: 'Where in the stream delivery starts. Immutable. Default: the oldest message.'
                properties:
                  policy:
                    default: All
                    description: |-
                      First message to deliver: `All` (the oldest), `Last` (the newest that matches), `New` (the first stored after
                      the consumer is created), `ByStartSequence`, `ByStartTime`, or `LastPerSubject` (the newest of each subject,
                      then all later ones).
                    enum:
                    - byStartSequence
                    - byStartTime
                    - all
                    - last
                    - new
                    - lastPerSubject
                    - ByStartSequence
                    - ByStartTime
                    - All
                    - Last
                    - New
                    - LastPerSubject
                    type: string
                  startSequence:
                    description: Stream sequence to start at, for policy `byStartSequence`.
                    minimum: 1.0
                    type: integer
                  startTime:
                    description: Time to start at, for policy `byStartTime`.
                    format: date-time
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'startSequence and deliver.policy: byStartSequence must be set together'
                  rule: has(self.startSequence) == (self.policy.lowerAscii() == 'bystartsequence')
                - message: 'startTime and deliver.policy: byStartTime must be set together'
                  rule: has(self.startTime) == (self.policy.lowerAscii() == 'bystarttime')
              description:
                description: Description of the consumer.
                maxLength: 4096
                type: string
              domain:
                description: 'JetStream domain. Immutable. Default: the servers'' own domain.'
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>]+$
                type: string
              filterSubjects:
                description: 'Deliver only messages on these subjects. Default: all subjects of the stream.'
                items:
                  maxLength: 1024
                  minLength: 1
                  pattern: ^[^\s.]+(\.[^\s.]+)*$
                  type: string
                maxItems: 1024
                type: array
                x-kubernetes-list-type: atomic
              headersOnly:
                default: false
                description: Deliver only headers, without payloads.
                type: boolean
              inactiveThreshold:
                description: 'The server deletes the consumer after it has been inactive for this long. Default: never.'
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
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
              memoryStorage:
                default: false
                description: Keep the consumer's state in memory only. Immutable.
                type: boolean
                x-kubernetes-validations:
                - message: memoryStorage is immutable; create a new Consumer with another name
                  rule: self == oldSelf
              metadata:
                additionalProperties:
                  type: string
                description: Custom metadata stored on the server. Keys starting with `_nats` or `weir.dev/` are reserved.
                maxProperties: 256
                type: object
                x-kubernetes-validations:
                - message: keys starting with _nats or weir.dev/ are reserved; choose another key
                  rule: self.all(key, !key.startsWith('_nats') && !key.startsWith('weir.dev/'))
                - message: a key is a misspelled scheduling setting; set spec.scheduling instead
                  rule: self.all(key, key.startsWith('weir.dev/') || !key.matches('(?i)^weir[.]dev/(order.?by|on.?max.?deliver|fair.?by|max.?in.?flight.?per.?tenant|priorities|priority.?mode|max.?delayed|max.?deliveries.*)$'))
              name:
                description: 'Durable name of the consumer on the server. Immutable. Default: `metadata.name`.'
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>/\\]+$
                type: string
              pauseUntil:
                description: |-
                  Pause delivery until this time. Removing it resumes delivery. A longer pause that was requested on the server is
                  left alone.
                format: date-time
                type: string
              priority:
                description: Priority groups, which control how messages are distributed among pull clients.
                properties:
                  groups:
                    description: Priority group names. Each pull request must name one.
                    items:
                      maxLength: 16
                      minLength: 1
                      pattern: ^[A-Za-z0-9/_=-]+$
                      type: string
                    maxItems: 1
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  pinnedTTL:
                    description: 'A pinned client is unpinned after this long without a pull request. Default: `2m`.'
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  policy:
                    description: |-
                      `Overflow`: a client receives messages only above the backlog threshold in its request. `PinnedClient`: one
                      client receives all messages until it stops pulling. `Prioritized`: requests with the lowest priority number are
                      served first.
                    enum:
                    - overflow
                    - pinnedClient
                    - prioritized
                    - Overflow
                    - PinnedClient
                    - Prioritized
                    type: string
                required:
                - groups
                - policy
                type: object
                x-kubernetes-validations:
                - message: 'priority.pinnedTTL requires policy: pinnedClient; set it or remove pinnedTTL'
                  rule: '!has(self.pinnedTTL) || self.policy.lowerAscii() == ''pinnedclient'''
              pull:
                description: Pull request limits, for type `Pull`. Omitted limits are unlimited, except `maxWaiting`.
                properties:
                  maxBatch:
                    description: Maximum number of messages per pull request.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  maxBytes:
                    description: Maximum bytes per pull request.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxExpires:
                    description: Maximum expiry of a pull request.
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  maxWaiting:
                    description: 'Maximum number of waiting pull requests. Immutable. Default: 512.'
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                type: object
              push:
                description: Push delivery settings. Required for type `Push`.
                properties:
                  flowControl:
                    default: false
                    description: Enable flow control, which slows delivery to the subscribers' pace. Requires `heartbeat`. Immutable.
                    type: boolean
                  group:
                    description: Queue group whose subscribers share the messages.
                    maxLength: 255
                    minLength: 1
                    pattern: ^[^\s]+$
                    type: string
                  heartbeat:
                    description: Idle heartbeat interval. Immutable.
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  rateLimit:
                    description: 'Maximum delivery rate in bits per second. Default: unlimited.'
                    minimum: 1.0
                    type: integer
                  subject:
                    description: Subject that messages are delivered to.
                    maxLength: 1024
                    minLength: 1
                    pattern: ^[^\s.*>]+(\.[^\s.*>]+)*$
                    type: string
                required:
                - subject
                type: object
                x-kubernetes-validations:
                - message: 'push.flowControl requires push.heartbeat; set it, such as heartbeat: 5s'
                  rule: '!self.flowControl || has(self.heartbeat)'
                - message: push.flowControl and push.heartbeat are immutable; create a new Consumer with another name
                  rule: self.flowControl == oldSelf.flowControl && has(self.heartbeat) == has(oldSelf.heartbeat) && (!has(self.heartbeat) || self.heartbeat == oldSelf.heartbeat || (!self.heartbeat.contains('d') && !oldSelf.heartbeat.contains('d') && duration(self.heartbeat) == duration(oldSelf.heartbeat)))
              replayPolicy:
                default: Instant
                description: '`Instant` delivers stored messages as fast as possible, `Original` at the rate they were published. Immutable.'
                enum:
                - instant
                - original
                - Instant
                - Original
                type: string
                x-kubernetes-validations:
                - message: replayPolicy is immutable; create a new Consumer with another name
                  rule: self.lowerAscii() == oldSelf.lowerAscii()
              replicas:
                description: 'Number of replicas of the consumer''s state. Default: the stream''s replica count.'
                maximum: 5.0
                minimum: 1.0
                type: integer
              retry:
                description: |-
                  Delay the redelivery after a NAK that names no delay, exponentially and with jitter. Default: redeliver at once.
                  Not supported by nats-server.
                properties:
                  max:
                    description: The longest delay, from `min` to `365d`.
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                  min:
                    description: The delay after the first delivery, at least `1ms`. It doubles with each further delivery.
                    maxLength: 64
                    pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                    type: string
                required:
                - max
                - min
                type: object
              sampleFrequency:
                description: Percentage of acknowledgements that are sampled for metrics.
                maximum: 100.0
                minimum: 1.0
                type: integer
              scheduling:
                description: |-
                  Order by key, fairness between tenants, and priorities of messages. With a server that
                  ignores it, such as nats-server, the Consumer is not `Ready`.
                properties:
                  deliveryBurst:
                    description: 'How many messages may be delivered at once after a pause, with `deliveryRate`. Default: 1.'
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  deliveryBurstPerTenant:
                    description: 'How many messages may be delivered at once after a pause, with `deliveryRatePerTenant`. Default: 1.'
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  deliveryRate:
                    description: Sustained rate of deliveries, such as `100/1m`, for all workers together. Redeliveries count. After a pause, one period can hold this count plus the burst.
                    maxLength: 16
                    type: string
                    x-kubernetes-validations:
                    - message: a delivery rate must be COUNT/PERIOD, such as 100/1m, with a count from 1 to 1000000 and a period of 1 to 9999 ms, s, m or h
                      rule: self.matches('^([1-9][0-9]{0,5}|1000000)/([1-9][0-9]{0,3})?(ms|s|m|h)$')
                  deliveryRatePerTenant:
                    description: The same limit for each tenant of `fairBy`.
                    maxLength: 16
                    type: string
                    x-kubernetes-validations:
                    - message: a delivery rate must be COUNT/PERIOD, such as 100/1m, with a count from 1 to 1000000 and a period of 1 to 9999 ms, s, m or h
                      rule: self.matches('^([1-9][0-9]{0,5}|1000000)/([1-9][0-9]{0,3})?(ms|s|m|h)$')
                  fairBy:
                    description: |-
                      Position of the subject token that names the tenant, from 1. The tenant with the fewest messages in flight is
                      served first. Immutable.
                    maximum: 16.0
                    minimum: 1.0
                    type: integer
                  maxDelayed:
                    description: |-
                      Up to this many messages that wait for a retry count neither towards `ack.maxPending` nor as in flight for their
                      tenant. Further ones do. Default: none counts.
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  maxInFlightPerTenant:
                    description: 'Maximum number of messages in flight for one tenant. Default: only `ack.maxPending` applies.'
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  onMaxDeliver:
                    description: |-
                      What a key does when a message reaches `ack.maxDeliver`: `Block` until `weir release`, or `Continue` with its
                      next message. Default: `Block`; with `deadLetter`, `Continue`.
                    enum:
                    - block
                    - continue
                    - Block
                    - Continue
                    - null
                    type: string
                  orderBy:
                    description: The key. At most one message of a key is unacknowledged, in stream order. Immutable.
                    properties:
                      subject:
                        description: The whole subject is the key.
                        type: boolean
                      tokens:
                        description: Positions of the subject tokens that form the key, from 1. Their order does not matter.
                        items:
                          maximum: 16.0
                          minimum: 1.0
                          type: integer
                        maxItems: 16
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                        x-kubernetes-validations:
                        - message: scheduling.orderBy.tokens repeats a position; list each once
                          rule: self.all(t, self.exists_one(u, u == t))
                    type: object
                    x-kubernetes-validations:
                    - message: 'scheduling.orderBy requires exactly one of subject: true and tokens'
                      rule: (has(self.subject) && self.subject) != has(self.tokens)
                  priorities:
                    description: |-
                      Priority classes of messages, highest first if strict. All other subjects form a last class of weight 1. The
                      filters and their order are immutable.
                    items:
                      description: The messages on some subjects, and their share of deliveries.
                      properties:
                        filter:
                          description: Subject filter of at most 16 tokens, without `,` and `=`. It must not overlap that of another class.
                          maxLength: 256
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: a priority's filter must be a subject filter of at most 16 tokens, without spaces, commas and equals signs
                            rule: self.matches('^([^[:space:].,=>]+[.]){0,15}([^[:space:].,=>]+|>)$')
                        weight:
                          description: The class's share of deliveries. Required unless `priorityMode` is `strict`.
                          maximum: 1000.0
                          minimum: 1.0
                          type: integer
                      required:
                      - filter
                      type: object
                    maxItems: 16
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                    x-kubernetes-validations:
                    - message: the filters of scheduling.priorities overlap; each subject may match only one of them
                      rule: 'self.map(p, p.filter.split(''.'')).all(a, self.map(q, q.filter.split(''.'')).exists_one(b, (size(a) == size(b) || (size(a) < size(b) ? a[size(a) - 1] : b[size(b) - 1]) == ''>'') && [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15].all(i, i >= size(a) || i >= size(b) || a[i] in [''*'', ''>'', b[i]] || b[i] in [''*'', ''>''])))'
                  priorityMode:
                    description: |-
                      `Weighted` shares deliveries among the classes by weight. `Strict` serves a class only when no higher one has
                      a deliverable message. Default: `Weighted`.
                    enum:
                    - weighted
                    - strict
                    - Weighted
                    - Strict
                    - null
                    type: string
                type: object
                x-kubernetes-validations:
                - message: scheduling.onMaxDeliver requires scheduling.orderBy; set it or remove onMaxDeliver
                  rule: '!has(self.onMaxDeliver) || has(self.orderBy)'
                - message: scheduling.maxInFlightPerTenant requires scheduling.fairBy; set it or remove maxInFlightPerTenant
                  rule: '!has(self.maxInFlightPerTenant) || has(self.fairBy)'
                - message: scheduling.deliveryRatePerTenant requires scheduling.fairBy; set it or use deliveryRate
                  rule: '!has(self.deliveryRatePerTenant) || has(self.fairBy)'
                - message: scheduling.deliveryBurst requires scheduling.deliveryRate; set it or remove deliveryBurst
                  rule: '!has(self.deliveryBurst) || has(self.deliveryRate)'
                - message: scheduling.deliveryBurstPerTenant requires scheduling.deliveryRatePerTenant; set it or remove deliveryBurstPerTenant
                  rule: '!has(self.deliveryBurstPerTenant) || has(self.deliveryRatePerTenant)'
                - message: scheduling.priorityMode requires scheduling.priorities; set them or remove priorityMode
                  rule: '!has(self.priorityMode) || has(self.priorities)'
                - message: 'give each of scheduling.priorities a weight, or none of them with priorityMode: strict'
                  rule: '!has(self.priorities) || self.priorities.all(p, has(p.weight) != (has(self.priorityMode) && self.priorityMode.lowerAscii() == ''strict''))'
              streamName:
                description: Name on the server of the stream to consume from, for streams without a Stream resource. Immutable.
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>/\\]+$
                type: string
              streamRef:
                description: |-
                  The Stream resource to consume from. It can change only to a Stream with the same name on the server.
                  Set exactly one of `streamRef` and `streamName`.
                properties:
                  name:
                    description: Name of the Stream resource, which may differ from the stream's name on the server.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              type:
                default: Pull
                description: '`Pull`: clients fetch messages. `Push`: the server delivers them to `push.subject`. Immutable.'
                enum:
                - Pull
                - Push
                type: string
                x-kubernetes-validations:
                - message: type is immutable; create a new Consumer with another name
                  rule: self == oldSelf
            type: object
            x-kubernetes-validations:
            - message: set exactly one of streamRef (a Stream resource) and streamName (a stream on the server)
              rule: has(self.streamRef) != has(self.streamName)
            - message: streamName is immutable; create a new Consumer
              rule: '!has(self.streamName) || !has(oldSelf.streamName) || self.streamName == oldSelf.streamName'
            - message: 'type: Push requires push.subject and does not allow pull; type: Pull does not allow push'
              rule: 'self.type == ''Push'' ? has(self.push) && !has(self.pull) : !has(self.push)'
            - message: 'ack.policy: flowControl is for push consumers that feed a mirror or source; set type: Push or another ack.policy'
              rule: self.ack.policy.lowerAscii() != 'flowcontrol' || self.type == 'Push'
            - message: 'deadLetter requires ack.policy: explicit'
              rule: '!has(self.deadLetter) || self.ack.policy.lowerAscii() == ''explicit'''
            - message: 'retry requires ack.policy: explicit'
              rule: '!has(self.retry) || self.ack.policy.lowerAscii() == ''explicit'''
            - message: 'scheduling requires ack.policy: explicit'
              rule: '!has(self.scheduling) || self.ack.policy.lowerAscii() == ''explicit'''
            - message: 'scheduling does not allow replayPolicy: original or deliver.policy: lastPerSubject'
              rule: '!has(self.scheduling) || (self.replayPolicy.lowerAscii() != ''original'' && (!has(self.deliver) || self.deliver.policy.lowerAscii() != ''lastpersubject''))'
            - message: 'scheduling.onMaxDeliver: block contradicts deadLetter, with which a key continues after the copy; remove one of them'
              rule: '!has(self.deadLetter) || !has(self.scheduling) || !has(self.scheduling.onMaxDeliver) || self.scheduling.onMaxDeliver.lowerAscii() != ''block'''
            - message: scheduling allows at most 64 filterSubjects
              rule: '!has(self.scheduling) || !has(self.filterSubjects) || size(self.filterSubjects) <= 64'
            - message: scheduling.orderBy.tokens has a position that no subject of filterSubjects has; positions count from 1
              rule: '!(has(self.scheduling) && has(self.scheduling.orderBy)) || !has(self.filterSubjects) || size(self.filterSubjects) == 0 || self.filterSubjects.exists(f, f == ''>'' || f.endsWith(''.>'') || [size(f.split(''.''))].all(n, !has(self.scheduling.orderBy.tokens) || self.scheduling.orderBy.tokens.all(t, t <= n)))'
            - message: scheduling.fairBy is a position that no subject of filterSubjects has; positions count from 1
              rule: '!(has(self.scheduling) && has(self.scheduling.fairBy)) || !has(self.filterSubjects) || size(self.filterSubjects) == 0 || self.filterSubjects.exists(f, f == ''>'' || f.endsWith(''.>'') || [size(f.split(''.''))].all(n, self.scheduling.fairBy <= n))'
            - message: a filter of scheduling.priorities overlaps none of filterSubjects, so its class would have no messages
              rule: '!(has(self.scheduling) && has(self.scheduling.priorities)) || !has(self.filterSubjects) || size(self.filterSubjects) == 0 || size(self.filterSubjects) > 64 || self.scheduling.priorities.map(p, p.filter.split(''.'')).all(a, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41, 42, 43, 44, 45, 46, 47, 48, 49, 50, 51, 52, 53, 54, 55, 56, 57, 58, 59, 60, 61, 62, 63].exists(j, j < size(self.filterSubjects) && [self.filterSubjects[j].split(''.'')].exists(b, (size(a) == size(b) || (size(a) < size(b) ? a[size(a) - 1] : b[size(b) - 1]) == ''>'') && [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15].all(i, i >= size(a) || i >= size(b) || a[i] in [''*'', ''>'', b[i]] || b[i] in [''*'', ''>'']))))'
            - message: scheduling.orderBy is immutable; create a new Consumer with another name
              rule: '(has(self.scheduling) && has(self.scheduling.orderBy)) ? (has(oldSelf.scheduling) && has(oldSelf.scheduling.orderBy)) && (has(self.scheduling.orderBy.tokens) ? has(oldSelf.scheduling.orderBy.tokens) && size(self.scheduling.orderBy.tokens) == size(oldSelf.scheduling.orderBy.tokens) && self.scheduling.orderBy.tokens.all(t, t in oldSelf.scheduling.orderBy.tokens) : !has(oldSelf.scheduling.orderBy.tokens)) : !(has(oldSelf.scheduling) && has(oldSelf.scheduling.orderBy))'
            - message: scheduling.fairBy is immutable; create a new Consumer with another name
              rule: '(has(self.scheduling) && has(self.scheduling.fairBy)) ? (has(oldSelf.scheduling) && has(oldSelf.scheduling.fairBy)) && (self.scheduling.fairBy == oldSelf.scheduling.fairBy) : !(has(oldSelf.scheduling) && has(oldSelf.scheduling.fairBy))'
            - message: the filters of scheduling.priorities and their order are immutable; create a new Consumer with another name
              rule: '(has(self.scheduling) && has(self.scheduling.priorities)) ? (has(oldSelf.scheduling) && has(oldSelf.scheduling.priorities)) && (self.scheduling.priorities.map(p, p.filter) == oldSelf.scheduling.priorities.map(p, p.filter)) : !(has(oldSelf.scheduling) && has(oldSelf.scheduling.priorities))'
            - message: 'priority requires type: Pull; set it or remove priority'
              rule: '!has(self.priority) || self.type == ''Pull'''
            - message: deliver is immutable; create a new Consumer with another name
              rule: '(has(self.deliver) ? self.deliver.policy.lowerAscii() : ''all'') == (has(oldSelf.deliver) ? oldSelf.deliver.policy.lowerAscii() : ''all'') && (!has(self.deliver) || ((!has(self.deliver.startSequence) || self.deliver.startSequence == oldSelf.deliver.startSequence) && (!has(self.deliver.startTime) || self.deliver.startTime == oldSelf.deliver.startTime)))'
            - message: pull.maxWaiting is immutable; create a new Consumer with another name
              rule: '(has(self.pull) && has(self.pull.maxWaiting) ? self.pull.maxWaiting : 512) == (has(oldSelf.pull) && has(oldSelf.pull.maxWaiting) ? oldSelf.pull.maxWaiting : 512)'
            - message: set exactly one of accountRef (an Account) and connection (external NATS servers), or neither with streamRef
              rule: 'has(self.accountRef) ? !has(self.connection) : has(self.connection) || has(self.streamRef)'
            - message: 'accountRef is immutable: a consumer cannot move between accounts; create a new Consumer'
              rule: 'has(self.accountRef) && has(oldSelf.accountRef) ? (self.accountRef.name == oldSelf.accountRef.name && (!has(self.accountRef.__namespace__) || !has(oldSelf.accountRef.__namespace__) || self.accountRef.__namespace__ == oldSelf.accountRef.__namespace__)) : has(self.accountRef) == has(oldSelf.accountRef) || (has(self.streamRef) && !has(self.connection) && !has(oldSelf.connection))'
            - message: 'domain is immutable: a consumer cannot move between domains; create a new Consumer'
              rule: has(self.domain) == has(oldSelf.domain) && (!has(self.domain) || self.domain == oldSelf.domain)
          status:
            default:
              observedGeneration: -1
            description: Observed state of the consumer.
            properties:
              ackFloor:
                description: Stream sequence up to which all messages are acknowledged.
                minimum: 0.0
                type: integer
              ackPending:
                description: Number of messages delivered but not acknowledged.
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
              deadLetter:
                description: Dead letters, if `spec.deadLetter` is set.
                properties:
                  copied:
                    default: 0
                    description: Number of dead letters stored in the dead-letter stream.
                    minimum: 0.0
                    type: integer
                  dropped:
                    default: 0
                    description: Number of dead letters whose original was removed by a limit, purge or deletion before it was copied.
                    minimum: 0.0
                    type: integer
                  error:
                    description: Why the dead-letter stream cannot take dead letters now. The condition `DeadLetterReady` is then false.
                    type: string
                  pending:
                    default: 0
                    description: Number of dead letters waiting to be copied.
                    minimum: 0.0
                    type: integer
                type: object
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
                description: Server that is the consumer's leader.
                type: string
              manuallyPausedUntil:
                description: End of a pause that was requested on the server, not by `spec.pauseUntil`.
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
              paused:
                description: Whether the consumer is paused.
                type: boolean
              pending:
                description: Number of messages not yet delivered.
                minimum: 0.0
                type: integer
              redelivered:
                description: Number of redelivered messages not yet acknowledged.
                minimum: 0.0
                type: integer
              scheduling:
                description: Active and blocked keys, if the server applies `spec.scheduling`.
                properties:
                  activeKeys:
                    default: 0
                    description: Number of keys that have an unacknowledged message and are not blocked.
                    minimum: 0.0
                    type: integer
                  blockedKeys:
                    default: 0
                    description: Number of keys that wait for `weir release`.
                    minimum: 0.0
                    type: integer
                  delayed:
                    default: 0
                    description: Number of messages that wait for a retry, outside `ack.maxPending`.
                    minimum: 0.0
                    type: integer
                  error:
                    description: 'Why delivery is held back: the memory budget or a limit.'
                    type: string
                  oldestBlocked:
                    description: The keys that have been blocked longest, at most 10.
                    items:
                      description: A key whose message has reached `ack.maxDeliver`.
                      properties:
                        key:
                          default: ''
                          description: The key, as `weir release` takes it.
                          type: string
                        sequence:
                          default: 0
                          description: Stream sequence of the message.
                          minimum: 0.0
                          type: integer
                        since:
                          description: When the key was blocked.
                          format: date-time
                          type: string
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              stream:
                description: Name of the consumer's stream on the server.
                type: string
              waiting:
                description: Number of waiting pull requests.
                minimum: 0.0
                type: integer
            type: object
        required:
        - spec
        title: Consumer
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec
          message: 'name is immutable: consumers cannot be renamed; create a new Consumer with the new name'
          rule: 'has(oldSelf.spec.name) ? (has(self.spec.name) ? self.spec.name : self.metadata.name) == oldSelf.spec.name : !has(self.spec.name) || self.spec.name == self.metadata.name || self.metadata.name.contains(''.'')'
    served: true
    storage: true
    subresources:
      status: {}

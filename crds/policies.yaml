# Generated from operator/api. To regenerate, run UPDATE_CRDS=1 cargo test -p api.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: policies.weir.dev
spec:
  group: weir.dev
  names:
    categories:
    - weir
    kind: Policy
    plural: policies
    shortNames:
    - wpol
    singular: policy
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.streams
      name: Streams
      type: string
    - jsonPath: .spec.consumers
      name: Consumers
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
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
              archive:
                properties:
                  after:
                    maxLength: 64
                    minLength: 1
                    type: string
                required:
                - after
                type: object
              consumers:
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.>/\\]+$
                type: string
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
                default: Delete
                enum:
                - Delete
                - DeleteIfEmpty
                - Retain
                type: string
                x-kubernetes-validations:
                - message: a Policy holds no messages; use Delete or Retain
                  rule: self != 'DeleteIfEmpty'
              denyDelete:
                default: false
                type: boolean
              denyPurge:
                default: false
                type: boolean
              leases:
                type: boolean
              name:
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>/\\]+$
                type: string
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
              staleReads:
                type: boolean
              streams:
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.>/\\]+$
                type: string
            required:
            - accountRef
            - streams
            type: object
            x-kubernetes-validations:
            - message: 'accountRef is immutable: a policy cannot move between accounts; create a new Policy'
              rule: (self.accountRef.name == oldSelf.accountRef.name && (!has(self.accountRef.__namespace__) || !has(oldSelf.accountRef.__namespace__) || self.accountRef.__namespace__ == oldSelf.accountRef.__namespace__))
            - message: deadLetter, retry and scheduling are settings of consumers; set consumers, such as '*'
              rule: has(self.consumers) || (!has(self.deadLetter) && !has(self.retry) && !has(self.scheduling))
            - message: rateLimits, acceptDeadLettersFrom, archive, leases, staleReads and denyPurge are settings of streams; move them to a Policy without consumers
              rule: '!has(self.consumers) || (!has(self.rateLimits) && !has(self.acceptDeadLettersFrom) && !has(self.archive) && !has(self.leases) && !has(self.staleReads) && !self.denyPurge)'
          status:
            default:
              observedGeneration: -1
            properties:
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
            type: object
        required:
        - spec
        title: Policy
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec
          message: 'name is immutable: policies cannot be renamed; create a new Policy with the new name'
          rule: '(has(self.spec.name) ? self.spec.name : self.metadata.name) == (has(oldSelf.spec.name) ? oldSelf.spec.name : self.metadata.name) || (!has(oldSelf.spec.name) && self.metadata.name.contains(''.''))'
    served: true
    storage: false
    subresources:
      status: {}
  - additionalPrinterColumns:
    - jsonPath: .spec.streams
      name: Streams
      type: string
    - jsonPath: .spec.consumers
      name: Consumers
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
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
        description: Settings for all streams or consumers of an account whose names match, which applications cannot override.
        properties:
          spec:
            description: Desired state of the policy.
            properties:
              acceptDeadLettersFrom:
                description: 'For streams: names of the streams whose dead letters they accept, or `*` for all streams of the account.'
                items:
                  maxLength: 255
                  minLength: 1
                  pattern: ^(\*|[^\s.*>/\\,]+)$
                  type: string
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              accountRef:
                description: The Account whose streams and consumers it applies to. It must be in the Policy's namespace. Immutable.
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
              archive:
                description: 'For streams: when their messages move to the Cluster''s archive.'
                properties:
                  after:
                    description: Age at which messages are archived, such as `12h` or `30d`, or `never`.
                    maxLength: 64
                    minLength: 1
                    type: string
                required:
                - after
                type: object
              consumers:
                description: |-
                  Name of their consumers, in which `*` matches any characters. Default: the policy applies to the streams
                  themselves.
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.>/\\]+$
                type: string
              deadLetter:
                description: 'For consumers: copy messages that reach the delivery limit, or that a client terminates, to another stream.'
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
                default: Delete
                description: |-
                  What happens on the server when this resource is deleted. `Delete` removes the policy, and streams and consumers
                  return to their own settings. `Retain` keeps it in effect.
                enum:
                - Delete
                - DeleteIfEmpty
                - Retain
                type: string
                x-kubernetes-validations:
                - message: a Policy holds no messages; use Delete or Retain
                  rule: self != 'DeleteIfEmpty'
              denyDelete:
                default: false
                description: Refuse to delete the streams or consumers, also for the operator, until the policy is changed or deleted.
                type: boolean
              denyPurge:
                default: false
                description: 'For streams: refuse to purge them, until the policy is changed or deleted.'
                type: boolean
              leases:
                description: |-
                  For buckets: if true, let a write without a TTL inherit that of the value it replaces, and let a touch extend it.
                  A bucket needs a history of 1 and per-key TTLs. Default: each bucket's own setting.
                type: boolean
              name:
                description: 'Name of the policy on the server. Immutable. Default: `metadata.name`.'
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.*>/\\]+$
                type: string
              rateLimits:
                description: 'For streams: rate limits on the publishes to each.'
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
              retry:
                description: 'For consumers: delay the redelivery after a NAK that names no delay, exponentially and with jitter.'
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
              scheduling:
                description: |-
                  For consumers: order by key, fairness between tenants, priorities and delivery rates. What is immutable in a
                  Consumer applies only to new consumers.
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
              staleReads:
                description: |-
                  For streams: if true, let each replica answer direct gets without asking the leader. Answers may then miss
                  acknowledged writes. Default: each stream's own setting.
                type: boolean
              streams:
                description: |-
                  Name on the server of the streams, in which `*` matches any characters. Buckets are `KV_name`, object stores
                  `OBJ_name`.
                maxLength: 255
                minLength: 1
                pattern: ^[^\s.>/\\]+$
                type: string
            required:
            - accountRef
            - streams
            type: object
            x-kubernetes-validations:
            - message: 'accountRef is immutable: a policy cannot move between accounts; create a new Policy'
              rule: (self.accountRef.name == oldSelf.accountRef.name && (!has(self.accountRef.__namespace__) || !has(oldSelf.accountRef.__namespace__) || self.accountRef.__namespace__ == oldSelf.accountRef.__namespace__))
            - message: deadLetter, retry and scheduling are settings of consumers; set consumers, such as '*'
              rule: has(self.consumers) || (!has(self.deadLetter) && !has(self.retry) && !has(self.scheduling))
            - message: rateLimits, acceptDeadLettersFrom, archive, leases, staleReads and denyPurge are settings of streams; move them to a Policy without consumers
              rule: '!has(self.consumers) || (!has(self.rateLimits) && !has(self.acceptDeadLettersFrom) && !has(self.archive) && !has(self.leases) && !has(self.staleReads) && !self.denyPurge)'
          status:
            default:
              observedGeneration: -1
            description: Observed state of the policy.
            properties:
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
            type: object
        required:
        - spec
        title: Policy
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec
          message: 'name is immutable: policies cannot be renamed; create a new Policy with the new name'
          rule: '(has(self.spec.name) ? self.spec.name : self.metadata.name) == (has(oldSelf.spec.name) ? oldSelf.spec.name : self.metadata.name) || (!has(oldSelf.spec.name) && self.metadata.name.contains(''.''))'
    served: true
    storage: true
    subresources:
      status: {}

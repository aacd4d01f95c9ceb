# Generated from operator/api; UPDATE_CRDS=1 cargo test -p api writes it again.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: users.weir.dev
spec:
  group: weir.dev
  names:
    categories:
    - weir
    kind: User
    plural: users
    shortNames:
    - wusr
    singular: user
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.accountRef.name
      name: Account
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.credentials
      name: Secret
      type: string
    - jsonPath: .status.expiresAt
      name: Expires
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A user of an account: its permissions, and credentials that clients connect with.'
        properties:
          spec:
            description: A user of an account. Its credentials are kept where the program that reconciles keeps secrets.
            properties:
              accountRef:
                description: The account the user belongs to.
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
                x-kubernetes-validations:
                - message: 'accountRef is fixed: credentials belong to one account; create another User instead'
                  rule: self == oldSelf
              authMethod:
                default: JWT
                description: |-
                  How clients prove to be the user. Brokers know users by tokens that their account signs, so that there are no
                  passwords here. Those, and tokens of ServiceAccounts, take a service that brokers ask about every connection
                  (an authentication callout).
                enum:
                - JWT
                - NKey
                - Bearer
                type: string
              deletionPolicy:
                default: Delete
                description: Whether deleting the resource, or changing `publicKey` or `authMethod`, revokes the credentials that clients still hold.
                enum:
                - Delete
                - Retain
                type: string
              expiresAfter:
                description: 'How long credentials are valid. Default: for ever.'
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              limits:
                description: Limits on each connection of the user.
                properties:
                  allowedConnectionTypes:
                    description: 'Kinds of connections, such as `WEBSOCKET`. Default: all.'
                    items:
                      description: Kinds of connections, by the names that brokers have for them.
                      enum:
                      - STANDARD
                      - WEBSOCKET
                      - LEAFNODE
                      - LEAFNODE_WS
                      - MQTT
                      - MQTT_WS
                      type: string
                    maxItems: 6
                    type: array
                  allowedNetworks:
                    description: 'Networks to connect from, such as `10.0.0.0/8`. Default: everywhere.'
                    items:
                      maxLength: 64
                      pattern: ^[0-9a-fA-F.:]+/[0-9]{1,3}$
                      type: string
                    maxItems: 256
                    type: array
                  allowedTimes:
                    description: 'Times of day at which the user may be connected. Default: always.'
                    items:
                      description: A part of the day.
                      properties:
                        end:
                          description: Then the user is disconnected. Before `start` it is on the next day.
                          maxLength: 8
                          pattern: ^([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?$
                          type: string
                        start:
                          description: Such as `08:00` or `08:00:30`.
                          maxLength: 8
                          pattern: ^([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?$
                          type: string
                      required:
                      - end
                      - start
                      type: object
                    maxItems: 64
                    type: array
                  maxPayload:
                    description: Size of one message.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  subscriptions:
                    description: Subscriptions.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  timeZone:
                    description: 'Where `allowedTimes` are meant, such as `Europe/Berlin`. Default: `UTC`.'
                    maxLength: 64
                    minLength: 1
                    pattern: ^[A-Za-z0-9_+/-]+$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: timeZone says where allowedTimes are meant; set these too or remove timeZone
                  rule: '!has(self.timeZone) || has(self.allowedTimes)'
              permissions:
                description: 'What the user may do. Default: what the account''s `defaultPermissions` say, else everything.'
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
              publicKey:
                description: |-
                  The public key (`U…`) of a key that the client keeps itself, for `authMethod: NKey`; `nk -gen user -pubout`
                  makes one. Another one takes the place of the last: `deletionPolicy` says whether that is revoked.
                maxLength: 56
                minLength: 56
                pattern: ^U[A-Z2-7]{55}$
                type: string
              rotateBefore:
                description: 'How long before they expire credentials are renewed. Default: a third of `expiresAfter`.'
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              rotationOverlap:
                description: |-
                  How long the old credentials stay valid after a rotation: when the Secret is deleted, or `expiresAfter` is shortened.
                  Narrowing permissions and deleting the User revoke at once. Default: `2m`.
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              secretTemplate:
                description: 'What the Secret with the credentials looks like; on Kubernetes only. Default: it has the User''s name.'
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations beside the operator's own.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: weir.dev/… is written by the operator; choose another key
                      rule: self.all(key, !key.startsWith('weir.dev/'))
                  extraKeys:
                    description: Entries that are there under a further name, such as `NATS_URL` for `url`.
                    items:
                      description: A further name for an entry.
                      properties:
                        from:
                          description: The entry it repeats.
                          enum:
                          - user.creds
                          - user.jwt
                          - url
                          - ca.crt
                          type: string
                        key:
                          description: The further name.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[-._a-zA-Z0-9]+$
                          type: string
                      required:
                      - from
                      - key
                      type: object
                      x-kubernetes-validations:
                      - message: the Secret has an entry of this name already; choose another key
                        rule: '!(self.key in [''user.creds'', ''user.jwt'', ''url'', ''ca.crt''])'
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - key
                    x-kubernetes-list-type: map
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels beside the operator's own.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: weir.dev/… and app.kubernetes.io/managed-by are written by the operator; choose another key
                      rule: self.all(key, !key.startsWith('weir.dev/') && key != 'app.kubernetes.io/managed-by')
                  name:
                    description: |-
                      Name of the Secret. Default: the User's. With another name the credentials move to another Secret, and the one before
                      is removed. A Secret that is not this User's is left alone, and reported as a conflict.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  type:
                    description: 'The Secret''s type. Default: `Opaque`.'
                    maxLength: 253
                    minLength: 1
                    type: string
                type: object
            required:
            - accountRef
            type: object
            x-kubernetes-validations:
            - message: 'rotateBefore needs expiresAfter: credentials that never expire are never renewed; set expiresAfter or remove rotateBefore'
              rule: '!has(self.rotateBefore) || has(self.expiresAfter)'
            - message: 'publicKey belongs to authMethod: NKey: it names the key that the client keeps itself; set both or neither'
              rule: has(self.publicKey) == (self.authMethod == 'NKey')
            - message: 'the Secret has user.creds with authMethod: JWT and user.jwt with any other; correct from in secretTemplate.extraKeys'
              rule: '!has(self.secretTemplate) || !has(self.secretTemplate.extraKeys) || self.secretTemplate.extraKeys.all(extra, extra.from != (self.authMethod == ''JWT'' ? ''user.jwt'' : ''user.creds''))'
            - message: Kubernetes can not change the type of a Secret; change secretTemplate.name too, so that another one is made
              rule: '(has(self.secretTemplate) && has(self.secretTemplate.type) ? self.secretTemplate.type : ''Opaque'') == (has(oldSelf.secretTemplate) && has(oldSelf.secretTemplate.type) ? oldSelf.secretTemplate.type : ''Opaque'') || (has(self.secretTemplate) && has(self.secretTemplate.name) ? self.secretTemplate.name : '''') != (has(oldSelf.secretTemplate) && has(oldSelf.secretTemplate.name) ? oldSelf.secretTemplate.name : '''')'
          status:
            description: What is known about a user.
            properties:
              accountKey:
                description: Public key of the account that the credentials belong to.
                type: string
              cluster:
                description: The Cluster that accepts the credentials, as `namespace/name`.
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
              credentials:
                description: 'Where the credentials are: a file or the name of a Secret.'
                type: string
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
              expiresAt:
                description: When the credentials expire.
                format: date-time
                type: string
              lastSyncTime:
                description: When the server was last brought to hold what the resource says.
                format: date-time
                type: string
              observedGeneration:
                description: The generation of the resource that this status is about.
                format: int64
                type: integer
              overlapEndsAt:
                description: When credentials that a rotation replaced are revoked.
                format: date-time
                type: string
              publicKey:
                description: The user's public key.
                type: string
            type: object
        required:
        - spec
        title: User
        type: object
    served: true
    storage: true
    subresources:
      status: {}

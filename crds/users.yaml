# Generated from operator/api. To regenerate, run UPDATE_CRDS=1 cargo test -p api.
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
                x-kubernetes-validations:
                - message: 'accountRef is immutable: credentials belong to one account; create a new User'
                  rule: (self.name == oldSelf.name && (!has(self.__namespace__) || !has(oldSelf.__namespace__) || self.__namespace__ == oldSelf.__namespace__))
              authMethod:
                default: JWT
                enum:
                - JWT
                - NKey
                - Bearer
                - Password
                - ServiceAccount
                - OIDC
                type: string
              deletionPolicy:
                default: Delete
                enum:
                - Delete
                - DeleteIfEmpty
                - Retain
                type: string
                x-kubernetes-validations:
                - message: a User holds no messages; use Delete or Retain
                  rule: self != 'DeleteIfEmpty'
              expiresAfter:
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              grants:
                properties:
                  buckets:
                    items:
                      properties:
                        name:
                          maxLength: 250
                          minLength: 1
                          pattern: ^[a-zA-Z0-9_-]+$
                          type: string
                        read:
                          items:
                            maxLength: 1024
                            minLength: 1
                            pattern: ^[^\s.]+(\.[^\s.]+)*$
                            type: string
                          maxItems: 256
                          type: array
                          x-kubernetes-list-type: atomic
                        write:
                          items:
                            maxLength: 1024
                            minLength: 1
                            pattern: ^[^\s.]+(\.[^\s.]+)*$
                            type: string
                          maxItems: 256
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - name
                      type: object
                    maxItems: 128
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  consumers:
                    items:
                      properties:
                        name:
                          maxLength: 255
                          minLength: 1
                          pattern: ^[^\s.*>/\\]+$
                          type: string
                        stream:
                          maxLength: 255
                          minLength: 1
                          pattern: ^[^\s.*>/\\]+$
                          type: string
                      required:
                      - name
                      - stream
                      type: object
                    maxItems: 128
                    type: array
                    x-kubernetes-list-type: atomic
                  streams:
                    items:
                      properties:
                        name:
                          maxLength: 255
                          minLength: 1
                          pattern: ^[^\s.*>/\\]+$
                          type: string
                        subjects:
                          items:
                            maxLength: 1024
                            minLength: 1
                            pattern: ^[^\s.]+(\.[^\s.]+)*$
                            type: string
                          maxItems: 256
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - name
                      type: object
                    maxItems: 128
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                type: object
              limits:
                properties:
                  allowedConnectionTypes:
                    items:
                      enum:
                      - STANDARD
                      - WEBSOCKET
                      - LEAFNODE
                      - LEAFNODE_WS
                      - MQTT
                      - MQTT_WS
                      - Standard
                      - Websocket
                      - Leafnode
                      - LeafnodeWs
                      - Mqtt
                      - MqttWs
                      type: string
                    maxItems: 6
                    type: array
                    x-kubernetes-list-type: atomic
                  allowedNetworks:
                    items:
                      maxLength: 64
                      pattern: ^[0-9a-fA-F.:]+/[0-9]{1,3}$
                      type: string
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: atomic
                  allowedTimes:
                    items:
                      properties:
                        end:
                          maxLength: 8
                          pattern: ^([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?$
                          type: string
                        start:
                          maxLength: 8
                          pattern: ^([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?$
                          type: string
                      required:
                      - end
                      - start
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  maxPayload:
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
                  timeZone:
                    maxLength: 64
                    minLength: 1
                    pattern: ^[A-Za-z0-9_+/-]+$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: timeZone requires allowedTimes; set it or remove timeZone
                  rule: '!has(self.timeZone) || has(self.allowedTimes)'
                - message: subscriptions and maxSubscriptions are the same limit; set only one
                  rule: '!has(self.subscriptions) || !has(self.maxSubscriptions)'
              oidc:
                properties:
                  claims:
                    additionalProperties:
                      type: string
                    maxProperties: 16
                    minProperties: 1
                    type: object
                  issuer:
                    maxLength: 63
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - claims
                - issuer
                type: object
              permissions:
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
              publicKey:
                maxLength: 56
                minLength: 56
                pattern: ^U[A-Z2-7]{55}$
                type: string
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
              rotateBefore:
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              rotationOverlap:
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              secretTemplate:
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: weir.dev/* is reserved for the operator; choose another key
                      rule: self.all(key, !key.startsWith('weir.dev/'))
                  extraKeys:
                    items:
                      properties:
                        from:
                          enum:
                          - user.creds
                          - user.jwt
                          - url
                          - ca.crt
                          - username
                          - password
                          - mqtt-url
                          - mqtt-ca.crt
                          - inbox-prefix
                          type: string
                        key:
                          maxLength: 253
                          minLength: 1
                          pattern: ^[-._a-zA-Z0-9]+$
                          type: string
                      required:
                      - from
                      - key
                      type: object
                      x-kubernetes-validations:
                      - message: user.creds, user.jwt, url and ca.crt are reserved; choose another key
                        rule: '!(self.key in [''user.creds'', ''user.jwt'', ''url'', ''ca.crt''])'
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - key
                    x-kubernetes-list-type: map
                  labels:
                    additionalProperties:
                      type: string
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: weir.dev/* and app.kubernetes.io/managed-by are reserved for the operator; choose another key
                      rule: self.all(key, !key.startsWith('weir.dev/') && key != 'app.kubernetes.io/managed-by')
                  name:
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  type:
                    maxLength: 253
                    minLength: 1
                    type: string
                type: object
              serviceAccountName:
                maxLength: 253
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                type: string
            required:
            - accountRef
            type: object
            x-kubernetes-validations:
            - message: 'rotateBefore requires expiresAfter: credentials that never expire are not renewed; set expiresAfter or remove rotateBefore'
              rule: '!has(self.rotateBefore) || has(self.expiresAfter)'
            - message: 'publicKey and authMethod: NKey must be set together'
              rule: has(self.publicKey) == (self.authMethod == 'NKey')
            - message: 'serviceAccountName and authMethod: ServiceAccount must be set together'
              rule: has(self.serviceAccountName) == (self.authMethod == 'ServiceAccount')
            - message: 'oidc and authMethod: OIDC must be set together'
              rule: has(self.oidc) == (self.authMethod == 'OIDC')
            - message: 'expiresAfter does not apply to authMethod: ServiceAccount or OIDC, whose tokens have their own expiry; remove it'
              rule: '!has(self.expiresAfter) || !(self.authMethod in [''ServiceAccount'', ''OIDC''])'
            - message: 'secretTemplate.extraKeys: from must be user.creds with authMethod: JWT or Password, and user.jwt with any other authMethod'
              rule: '!has(self.secretTemplate) || !has(self.secretTemplate.extraKeys) || self.secretTemplate.extraKeys.all(extra, extra.from != (self.authMethod in [''JWT'', ''Password''] ? ''user.jwt'' : ''user.creds''))'
            - message: 'secretTemplate.extraKeys: from: username and from: password require authMethod: Password'
              rule: self.authMethod == 'Password' || !has(self.secretTemplate) || !has(self.secretTemplate.extraKeys) || self.secretTemplate.extraKeys.all(extra, !(extra.from in ['username', 'password']))
            - message: a Secret's type is immutable; also change secretTemplate.name so that a new Secret is created
              rule: '(has(self.secretTemplate) && has(self.secretTemplate.type) ? self.secretTemplate.type : ''Opaque'') == (has(oldSelf.secretTemplate) && has(oldSelf.secretTemplate.type) ? oldSelf.secretTemplate.type : ''Opaque'') || (has(self.secretTemplate) && has(self.secretTemplate.name) ? self.secretTemplate.name : '''') != (has(oldSelf.secretTemplate) && has(oldSelf.secretTemplate.name) ? oldSelf.secretTemplate.name : '''')'
            - message: 'removing grants would lift the user''s restrictions; write grants: {} to grant nothing, or set both permissions.publish.allow and permissions.subscribe.allow, with [">"] for everything'
              rule: '!has(oldSelf.grants) || has(self.grants) || (has(self.permissions) && has(self.permissions.publish) && has(self.permissions.publish.allow) && has(self.permissions.subscribe) && has(self.permissions.subscribe.allow))'
          status:
            default:
              observedGeneration: -1
            properties:
              accountKey:
                type: string
              audience:
                type: string
              cluster:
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
              credentials:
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
              expiresAt:
                format: date-time
                type: string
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
              overlapEndsAt:
                format: date-time
                type: string
              ownedAssetCreated:
                type: string
              publicKey:
                type: string
            type: object
        required:
        - spec
        title: User
        type: object
    served: true
    storage: false
    subresources:
      status: {}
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
        description: 'A NATS user: its permissions, and the credentials that clients connect with.'
        properties:
          spec:
            description: Desired state of the user.
            properties:
              accountRef:
                description: The Account that the user belongs to. Immutable.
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
                x-kubernetes-validations:
                - message: 'accountRef is immutable: credentials belong to one account; create a new User'
                  rule: (self.name == oldSelf.name && (!has(self.__namespace__) || !has(oldSelf.__namespace__) || self.__namespace__ == oldSelf.__namespace__))
              authMethod:
                default: JWT
                description: |-
                  How clients authenticate. `JWT`: a credentials file with the JWT and its seed (`user.creds`). `NKey`: the Secret
                  holds only the JWT (`user.jwt`), and the client keeps its own seed. `Bearer`: the JWT alone (`user.jwt`), for
                  clients that cannot sign, such as browsers; anyone who obtains it can use it. `Password`: a generated
                  `username` and `password` of under 64 characters each, for MQTT devices, along with `user.creds`. The Cluster's
                  `logins` can map an existing password, a token or anonymous clients to such a User. `ServiceAccount` and `OIDC`:
                  clients send a token from an issuer in the Cluster's `tokenLogin`, and the Secret holds no credential.
                enum:
                - JWT
                - NKey
                - Bearer
                - Password
                - ServiceAccount
                - OIDC
                type: string
              deletionPolicy:
                default: Delete
                description: |-
                  Whether deleting the User, or changing `publicKey` or `authMethod`, revokes the credentials already issued.
                  `Delete` revokes them, `Retain` leaves them valid. A login by ServiceAccount or OIDC always ends.
                enum:
                - Delete
                - DeleteIfEmpty
                - Retain
                type: string
                x-kubernetes-validations:
                - message: a User holds no messages; use Delete or Retain
                  rule: self != 'DeleteIfEmpty'
              expiresAfter:
                description: 'Lifetime of the credentials, at least `1m`. Default: they never expire.'
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              grants:
                description: |-
                  The streams, consumers and buckets that the user may use, from which its subjects are derived. A user with
                  `grants` may do nothing else, except receive replies and what `permissions` allows. Its first credentials are
                  issued once all of them exist.
                properties:
                  buckets:
                    description: Key-value buckets whose keys the user may read or write.
                    items:
                      description: The right to read or write keys of a bucket. It needs `read`, `write` or both.
                      properties:
                        name:
                          description: Name of the bucket on the brokers.
                          maxLength: 250
                          minLength: 1
                          pattern: ^[a-zA-Z0-9_-]+$
                          type: string
                        read:
                          description: 'Keys that the user may get, watch, list and read the history of, such as `flags.*`, or `>` for all. Default: none.'
                          items:
                            maxLength: 1024
                            minLength: 1
                            pattern: ^[^\s.]+(\.[^\s.]+)*$
                            type: string
                          maxItems: 256
                          type: array
                          x-kubernetes-list-type: atomic
                        write:
                          description: 'Keys that the user may get, put, create, update, delete and purge. Default: none.'
                          items:
                            maxLength: 1024
                            minLength: 1
                            pattern: ^[^\s.]+(\.[^\s.]+)*$
                            type: string
                          maxItems: 256
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - name
                      type: object
                    maxItems: 128
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  consumers:
                    description: Consumers whose messages the user may receive and acknowledge.
                    items:
                      description: 'The right to work on a consumer: read its info, pull or subscribe to its deliver subject, and acknowledge.'
                      properties:
                        name:
                          description: Name of the consumer on the brokers.
                          maxLength: 255
                          minLength: 1
                          pattern: ^[^\s.*>/\\]+$
                          type: string
                        stream:
                          description: Name of the consumer's stream on the brokers.
                          maxLength: 255
                          minLength: 1
                          pattern: ^[^\s.*>/\\]+$
                          type: string
                      required:
                      - name
                      - stream
                      type: object
                    maxItems: 128
                    type: array
                    x-kubernetes-list-type: atomic
                  streams:
                    description: Streams that the user may publish to.
                    items:
                      description: The right to publish to a stream.
                      properties:
                        name:
                          description: Name of the stream on the brokers.
                          maxLength: 255
                          minLength: 1
                          pattern: ^[^\s.*>/\\]+$
                          type: string
                        subjects:
                          description: 'Only these subjects, each of which must lie within one of the stream''s. Default: all of the stream''s subjects.'
                          items:
                            maxLength: 1024
                            minLength: 1
                            pattern: ^[^\s.]+(\.[^\s.]+)*$
                            type: string
                          maxItems: 256
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - name
                      type: object
                    maxItems: 128
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                type: object
              limits:
                description: Limits for each of the user's connections. Omitted limits are unlimited.
                properties:
                  allowedConnectionTypes:
                    description: |-
                      Allowed connection types, such as `WEBSOCKET`. Default: all except `LEAFNODE` and `LEAFNODE_WS`, which a Cluster
                      accepts only if they are listed.
                    items:
                      description: A NATS connection type.
                      enum:
                      - STANDARD
                      - WEBSOCKET
                      - LEAFNODE
                      - LEAFNODE_WS
                      - MQTT
                      - MQTT_WS
                      - Standard
                      - Websocket
                      - Leafnode
                      - LeafnodeWs
                      - Mqtt
                      - MqttWs
                      type: string
                    maxItems: 6
                    type: array
                    x-kubernetes-list-type: atomic
                  allowedNetworks:
                    description: 'CIDRs that the user may connect from, such as `10.0.0.0/8`. Default: all.'
                    items:
                      maxLength: 64
                      pattern: ^[0-9a-fA-F.:]+/[0-9]{1,3}$
                      type: string
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: atomic
                  allowedTimes:
                    description: 'Times of day at which the user may be connected. Default: always.'
                    items:
                      description: A daily time range.
                      properties:
                        end:
                          description: End time, at which the user is disconnected. A time before `start` is on the next day.
                          maxLength: 8
                          pattern: ^([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?$
                          type: string
                        start:
                          description: Start time, such as `08:00` or `08:00:30`.
                          maxLength: 8
                          pattern: ^([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?$
                          type: string
                      required:
                      - end
                      - start
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  maxPayload:
                    description: Maximum message payload size.
                    minimum: 0.0
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    x-kubernetes-int-or-string: true
                  maxSubscriptions:
                    description: Maximum number of subscriptions.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  subscriptions:
                    description: Former name of `maxSubscriptions`.
                    maximum: 4294967295.0
                    minimum: 1.0
                    type: integer
                  timeZone:
                    description: 'Time zone of `allowedTimes`, such as `Europe/Berlin`. Default: `UTC`.'
                    maxLength: 64
                    minLength: 1
                    pattern: ^[A-Za-z0-9_+/-]+$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: timeZone requires allowedTimes; set it or remove timeZone
                  rule: '!has(self.timeZone) || has(self.allowedTimes)'
                - message: subscriptions and maxSubscriptions are the same limit; set only one
                  rule: '!has(self.subscriptions) || !has(self.maxSubscriptions)'
              oidc:
                description: 'The tokens that log in as this User, for `authMethod: OIDC`.'
                properties:
                  claims:
                    additionalProperties:
                      type: string
                    description: |-
                      Claims that a token must have, with exactly these values; a list must contain the value. A name that starts with `/` is
                      a JSON pointer to a nested claim. Names and values have at most 512 bytes.
                    maxProperties: 16
                    minProperties: 1
                    type: object
                  issuer:
                    description: The `name` of an entry for this namespace in the Cluster's `tokenLogin.oidc`.
                    maxLength: 63
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - claims
                - issuer
                type: object
              permissions:
                description: |-
                  Publish and subscribe permissions. With `grants`, `allow` adds to their subjects, an absent `allow` adds none, and
                  `deny` wins. Default without `grants`: the account's `defaultPermissions`, or unrestricted if it has none.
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
              publicKey:
                description: |-
                  Public key (`U…`) of the client's own NKey, for `authMethod: NKey`; generate one with `nk -gen user -pubout`.
                  When it changes, `deletionPolicy` decides whether the previous key is revoked.
                maxLength: 56
                minLength: 56
                pattern: ^U[A-Z2-7]{55}$
                type: string
              rateLimits:
                description: Rate limits that the user's connections to one broker share. The account's apply too.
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
              rotateBefore:
                description: 'How long before expiry the credentials are renewed. Default: a third of `expiresAfter`.'
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              rotationOverlap:
                description: |-
                  How long the old credentials stay valid after a rotation: when the Secret is deleted, `expiresAfter` is shortened, or
                  a password is renewed. Narrowing permissions and deleting the User revoke at once. Default: `2m`.
                maxLength: 64
                pattern: ^(0|([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h|d))+)$
                type: string
              secretTemplate:
                description: |-
                  Template of the credentials Secret, which holds `user.creds` or `user.jwt`, `url` and, with TLS, `ca.crt`.
                  With `authMethod: Password` it adds `username` and `password`. Except for `JWT` and `NKey`, an MQTT listener adds
                  `mqtt-url` and, with TLS, `mqtt-ca.crt`. With TLS for leafnodes, it holds `leafnode-ca.crt`. With `grants`, or if
                  `permissions.subscribe.allow` lists `_INBOX_user.NAME.>`, `inbox-prefix` holds the User's private inbox prefix.
                  Kubernetes only. Default: a Secret named after the User.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Secret annotations, in addition to those that the operator sets.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: weir.dev/* is reserved for the operator; choose another key
                      rule: self.all(key, !key.startsWith('weir.dev/'))
                  extraKeys:
                    description: Additional keys that duplicate an entry of the Secret, such as `NATS_URL` for `url`.
                    items:
                      description: An additional key of the Secret.
                      properties:
                        from:
                          description: |-
                            Entry to copy: `user.creds` (with `authMethod: JWT` or `Password`), `user.jwt` (with any other), `username` or
                            `password` (with `Password`), `url`, `ca.crt`, `mqtt-url`, `mqtt-ca.crt` or `inbox-prefix`. An entry that the Secret
                            lacks is not copied.
                          enum:
                          - user.creds
                          - user.jwt
                          - url
                          - ca.crt
                          - username
                          - password
                          - mqtt-url
                          - mqtt-ca.crt
                          - inbox-prefix
                          type: string
                        key:
                          description: Name of the additional key.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[-._a-zA-Z0-9]+$
                          type: string
                      required:
                      - from
                      - key
                      type: object
                      x-kubernetes-validations:
                      - message: user.creds, user.jwt, url and ca.crt are reserved; choose another key
                        rule: '!(self.key in [''user.creds'', ''user.jwt'', ''url'', ''ca.crt''])'
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - key
                    x-kubernetes-list-type: map
                  labels:
                    additionalProperties:
                      type: string
                    description: Secret labels, in addition to those that the operator sets.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: weir.dev/* and app.kubernetes.io/managed-by are reserved for the operator; choose another key
                      rule: self.all(key, !key.startsWith('weir.dev/') && key != 'app.kubernetes.io/managed-by')
                  name:
                    description: |-
                      Name of the Secret. Default: the User's name. Changing it moves the credentials to a new Secret and deletes the
                      old one. An existing Secret that this User does not own is left unchanged and reported as a conflict.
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
              serviceAccountName:
                description: 'The ServiceAccount in the User''s namespace whose tokens log in as this User, for `authMethod: ServiceAccount`.'
                maxLength: 253
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                type: string
            required:
            - accountRef
            type: object
            x-kubernetes-validations:
            - message: 'rotateBefore requires expiresAfter: credentials that never expire are not renewed; set expiresAfter or remove rotateBefore'
              rule: '!has(self.rotateBefore) || has(self.expiresAfter)'
            - message: 'publicKey and authMethod: NKey must be set together'
              rule: has(self.publicKey) == (self.authMethod == 'NKey')
            - message: 'serviceAccountName and authMethod: ServiceAccount must be set together'
              rule: has(self.serviceAccountName) == (self.authMethod == 'ServiceAccount')
            - message: 'oidc and authMethod: OIDC must be set together'
              rule: has(self.oidc) == (self.authMethod == 'OIDC')
            - message: 'expiresAfter does not apply to authMethod: ServiceAccount or OIDC, whose tokens have their own expiry; remove it'
              rule: '!has(self.expiresAfter) || !(self.authMethod in [''ServiceAccount'', ''OIDC''])'
            - message: 'secretTemplate.extraKeys: from must be user.creds with authMethod: JWT or Password, and user.jwt with any other authMethod'
              rule: '!has(self.secretTemplate) || !has(self.secretTemplate.extraKeys) || self.secretTemplate.extraKeys.all(extra, extra.from != (self.authMethod in [''JWT'', ''Password''] ? ''user.jwt'' : ''user.creds''))'
            - message: 'secretTemplate.extraKeys: from: username and from: password require authMethod: Password'
              rule: self.authMethod == 'Password' || !has(self.secretTemplate) || !has(self.secretTemplate.extraKeys) || self.secretTemplate.extraKeys.all(extra, !(extra.from in ['username', 'password']))
            - message: a Secret's type is immutable; also change secretTemplate.name so that a new Secret is created
              rule: '(has(self.secretTemplate) && has(self.secretTemplate.type) ? self.secretTemplate.type : ''Opaque'') == (has(oldSelf.secretTemplate) && has(oldSelf.secretTemplate.type) ? oldSelf.secretTemplate.type : ''Opaque'') || (has(self.secretTemplate) && has(self.secretTemplate.name) ? self.secretTemplate.name : '''') != (has(oldSelf.secretTemplate) && has(oldSelf.secretTemplate.name) ? oldSelf.secretTemplate.name : '''')'
            - message: 'removing grants would lift the user''s restrictions; write grants: {} to grant nothing, or set both permissions.publish.allow and permissions.subscribe.allow, with [">"] for everything'
              rule: '!has(oldSelf.grants) || has(self.grants) || (has(self.permissions) && has(self.permissions.publish) && has(self.permissions.publish.allow) && has(self.permissions.subscribe) && has(self.permissions.subscribe.allow))'
          status:
            default:
              observedGeneration: -1
            description: Observed state of the user.
            properties:
              accountKey:
                description: Public key of the account that the credentials belong to.
                type: string
              audience:
                description: 'The audience that tokens need, for `authMethod: ServiceAccount` and `OIDC`.'
                type: string
              cluster:
                description: The Cluster that accepts the credentials, as `namespace/name`.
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
              credentials:
                description: 'Location of the credentials: a Secret name or a file path.'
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
              expiresAt:
                description: When the credentials expire.
                format: date-time
                type: string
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
              overlapEndsAt:
                description: When the credentials replaced by the last rotation are revoked.
                format: date-time
                type: string
              ownedAssetCreated:
                description: |-
                  Creation time of the stream or consumer that this resource owns. If a client removes the ownership mark from
                  that one, it is adopted again, whatever the `adoptionPolicy`.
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

# The fields of each spec that the admission policy guards. A test walks the CRDs and fails on one that is missing here.
#
# pod: setting or changing one needs permission to create pods.
# secrets: names of Secrets. Setting or changing one of these, or of `destinations`, needs permission to get them all.
# exempt: fields that need no permission, with the reason.
groups:
  - resources: [streams, consumers, kvbuckets, objectstores]
    destinations: [connection]
    secrets:
      - connection.credsSecretRef.name
      - connection.nkeySecretRef.name
      - connection.passwordSecretRef.name
      - connection.tokenSecretRef.name
      - connection.usernameSecretRef.name
      - connection.tls.secretName
  - resources: [accounts]
    secrets: [keySecretRef.name]
  - resources: [policies]
  - resources: [users]
    exempt:
      secretTemplate: The operator writes this Secret, and only if it owns it.
      serviceAccountName: It grants the User's rights to that ServiceAccount, and none of the ServiceAccount's to the author.
  - resources: [clusters]
    pod:
      - image
      - imagePullSecrets
      # Pod anti-affinity can keep the pods of other namespaces off a node.
      - podTemplate.affinity
      - podTemplate.env
      - podTemplate.envFrom
      - podTemplate.volumes
      - podTemplate.volumeMounts
      - podTemplate.sidecars
      - podTemplate.initContainers
      - podTemplate.securityContext
      - podTemplate.containerSecurityContext
      - podTemplate.serviceAccountName
      - podTemplate.serviceAccountAnnotations
    destinations: [gateway.remotes, jetstream.archive, leafnodeRemotes, logins, tokenLogin]
    secrets:
      - gateway.credentialsSecretName
      - gateway.tls.secretName
      - jetstream.archive.secretName
      - jetstream.encryption.secretName
      - keysFrom.secretName
      - "leafnodeRemotes[].credentialsSecretName"
      - "leafnodeRemotes[].tls.secretName"
      - listeners.client.tls.secretName
      - listeners.cluster.tls.secretName
      - listeners.leafnode.tls.secretName
      - listeners.mqtt.tls.secretName
      - listeners.websocket.tls.secretName
      - "logins[].passwordSecretRef.name"
      - "logins[].tokenSecretRef.name"
  - resources: [backups, scheduledbackups, restores]
    pod:
      - podTemplate.env
      - podTemplate.envFrom
      - podTemplate.volumes
      - podTemplate.volumeMounts
      - podTemplate.sidecars
      - podTemplate.initContainers
      - podTemplate.securityContext
      - podTemplate.containerSecurityContext
      - podTemplate.serviceAccountName
      - podTemplate.serviceAccountAnnotations
    destinations: [repository]
    secrets:
      - clientCertificateSecretName
      - passphraseSecretRef.name
      - repository.s3.caSecretRef.name
      - repository.s3.secretName
  - resources: [bridges]
    pod: [image, imagePullSecrets, podTemplate]
    destinations: [source, sink]
    secrets:
      - clientCertificateSecretName
      - sink.http.authorizationSecretRef.name
      - sink.http.signingSecretRef.name
      - sink.http.tls.secretName
      - sink.jms.credentials.secretName
      - sink.jms.tls.secretName
      - sink.rabbitmq.credentials.secretName
      - sink.rabbitmq.tls.secretName
      - sink.redisPubSub.credentials.secretName
      - sink.redisPubSub.tls.secretName
      - sink.redisStream.credentials.secretName
      - sink.redisStream.tls.secretName
      - sink.kafka.sasl.credentials.secretName
      - sink.kafka.sasl.oauth.tls.secretName
      - sink.kafka.tls.secretName
      - source.http.tlsSecretName
      - source.http.tokenSecretRef.name
      - source.jms.credentials.secretName
      - source.jms.tls.secretName
      - source.rabbitmq.credentials.secretName
      - source.rabbitmq.tls.secretName
      - source.redisPubSub.credentials.secretName
      - source.redisPubSub.tls.secretName
      - source.redisStream.credentials.secretName
      - source.redisStream.tls.secretName
      - source.kafka.sasl.credentials.secretName
      - source.kafka.sasl.oauth.tls.secretName
      - source.kafka.tls.secretName

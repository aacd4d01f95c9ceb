# The sections of docs/reference/config.md, in order. One without `options` takes them from the table in broker/settings/src/table.
# The others are blocks with a reader of their own. The test in config.rs compares their option names with what weir-server accepts.
#
# Each option is `name, alias...: [type, default, meaning]`, with `ignored` or `unsupported` as a fourth item where that applies.
# `{Title}` in a type refers to another block of this file. Sections without `block: true` make up the top level.
# `needs` is what a block must contain before the broker looks at its other keys.

- title: Server

- title: Connection limits

- title: Monitoring and logging

- title: Security

- title: JetStream
  block: true

- title: JetStream limits
  block: true

- title: Batch limits
  block: true

- title: Recovery
  block: true
  options:
    cluster_id: [string, "", "ID of the cluster that lost its quorum, from `/quorumz`. It is fenced."]
    survivor: [string, "", "The `server_name` whose store becomes the new cluster. Requires `cluster_id`."]
    fenced: [strings, "", IDs of replaced clusters. A store that belongs to one is moved aside.]

- title: Archive
  block: true

- title: Cluster
  block: true

- title: Cluster authorization
  block: true
  options:
    user, username: [string, "", User name of routes.]
    password, pass: [string, "", Password of routes.]
    timeout: [seconds, "`5`", Time for a route to authenticate.]
    permissions, default_permissions, default_permission: ["{Permissions}", "", "Deprecated; use `permissions` in `cluster`."]
    proxy_required: [boolean, "", Does not apply to routes., ignored]
    users: [list, "", Routes have a single user., unsupported]
    token: [string, "", Routes cannot use tokens., unsupported]
    auth_callout, auth_hook: [block, "", Routes cannot use callouts., unsupported]

- title: Leafnodes
  block: true

- title: Leafnode authorization
  block: true
  options:
    user, username: [string, "", The one user of all leafnodes.]
    password, pass: [string, "", "Its password, plain or as a bcrypt hash."]
    nkey: [string, "", "Public user key of all leafnodes, in place of `user`."]
    account: [string, "`$G`", "Account of `user` or `nkey`; without them, of all leafnodes if clients need no login."]
    users: ["list of {Leafnode user}", "", "Users, in place of `user` and `nkey`. Not allowed in operator mode."]
    proxy_required: [boolean, "`false`", These users must connect through a trusted proxy.]
    timeout: [seconds, "`2`, or the TLS timeout plus 1", Time to authenticate.]

- title: Login
  block: true
  options:
    user: [string, "", "Username that the client presents. Set exactly one of `user`, `token`, `nkey` and `anonymous`."]
    password: [string, "", "Password of `user`, plain or as a bcrypt hash."]
    token: [string, "", "Token that the client presents, plain or as a bcrypt hash."]
    nkey: [string, "", Public key with which the client signs the nonce.]
    anonymous: [boolean, "`false`", Accept clients that present nothing.]
    account: [string, "", Public key of the account.]
    as: [string, "", "Public key of a user in the `password_users` of the account's JWT."]

- title: Token issuer
  block: true
  options:
    name: [string, "", Name that users refer to. Required.]
    issuer: [string, "", "The tokens' exact `iss` claim. Required. Without a `jwks` option, the keys are found by OpenID Connect discovery at this URL."]
    audience: [string, "", "The tokens' `aud` claim, or one of its values. Required."]
    jwks: [string, "", The issuer's JSON Web Key Set.]
    jwks_file: [path, "", File with the key set.]
    jwks_url: [string, "", "URL of the key set: HTTPS, or HTTP on loopback. Redirects are not followed."]
    ca: [string, the system's, PEM certificates of the CAs for discovery and `jwks_url`.]
    ca_file: [path, "", "File with the value of `ca`."]
    cache_file: [path, "", "File that keeps fetched keys, for a restart while the issuer is down."]
    refresh_interval: [duration, "`5m`", How often the file or URL is read again.]
    max_token_lifetime: [duration, "`24h`", Tokens that were issued for longer are refused.]
    max_session_age: [duration, until the token expires, "Connections are closed at 80% to 100% of this age, even if their token is still valid."]

- title: Token
  block: true
  options:
    issuer: [string, "", "`name` of a token issuer. Required."]
    claims: [map of strings, "", "Claims that a token must have, at least one. A list must contain the value. A name that starts with `/` is a JSON pointer."]

- title: Leafnode user
  block: true
  options:
    user, username: [string, "", "Name; with `verify_and_map`, a name in the certificate."]
    password, pass: [string, "", "Password, plain or as a bcrypt hash."]
    account: [string, "`$G`", Account that the link is bound to.]
    proxy_required: [boolean, "`false`", The user must connect through a trusted proxy.]

- title: Leafnode remote
  block: true
  options:
    urls, url: [strings, "", "Servers of one hub: `nats://`, `tls://`, `ws://` or `wss://`, with optional credentials. The default port is 7422."]
    account, local: [string, "`$G`", "Local account that the link is bound to. In operator mode, its public key."]
    credentials, creds: [path, "", "Credentials file, read at each connect. `~` and environment variables are expanded."]
    nkey, seed: [string, "", "User seed, in place of `credentials`."]
    tls: ["{TLS}", the system's CA certificates, "Require TLS, with these settings."]
    proxy: ["{HTTP proxy}", "", Proxy to connect through.]
    hub: [boolean, "`false`", "This server is the hub, although it dials."]
    deny_imports, deny_import: [strings, "", Subjects not received from the remote.]
    deny_exports, deny_export: [strings, "", Subjects not sent to the remote.]
    isolate_leafnode_interest, isolate: [boolean, "`false`", Do not tell the remote the interest of this server's other leafnodes.]
    request_isolation: [boolean, "`false`", Ask the remote not to send the interest of its other leafnodes.]
    compression: ["boolean, mode or {Compression}", "`s2_auto`", "Compression of the link. `true` is `s2_auto`."]
    ws_compression, ws_compress, websocket_compression, websocket_compress: [boolean, "`false`", Offer WebSocket compression.]
    ws_no_masking, websocket_no_masking: [boolean, "`false`", Ask to send WebSocket frames unmasked.]
    no_randomize, dont_randomize: [boolean, "`false`", Try the URLs in order.]
    ignore_discovered_servers: [boolean, "`false`", Use only the configured URLs.]
    dial_timeout: [duration, "that of `leafnodes`", Time to establish a TCP connection.]
    first_info_timeout: [duration, '`"1s"`', "Time to wait for the remote's `INFO`."]
    jetstream_cluster_migrate, js_cluster_migrate: ["boolean or {Leader migration}", "`false`", Give up JetStream leadership while the link is down.]
    disabled: [boolean, "`false`", Do not connect.]

- title: Leader migration
  block: true
  options:
    leader_migrate_delay: [duration, none, Time that the link must be down first.]

- title: HTTP proxy
  block: true
  options:
    url: [string, "", "`http://` or `https://` URL of a proxy that supports `CONNECT`."]
    username: [string, "", User for basic authentication.]
    password: [string, "", Its password.]
    timeout: [duration, the dial timeout, Time to establish the tunnel.]
    tls: ["{TLS}", the system's CA certificates, "TLS to an `https://` proxy: only files, `insecure`, `timeout`, versions, ciphers and curves."]

- title: Gateway
  block: true

- title: Gateway authorization
  block: true

- title: Remote gateway
  block: true
  options:
    name: [string, "", Name of the cluster.]
    url: [string, "", "URL of one of its servers, with optional credentials. The default port is 7222."]
    urls: [list of strings, "", URLs of several.]
    tls: ["{TLS}", "that of `gateway`", TLS for dialling this cluster.]

- title: Compression
  block: true
  options:
    mode: [string, "`accept`", "`off`, `accept` (follow the peer), `s2_fast`, `s2_better`, `s2_best` or `s2_auto`."]
    rtt_thresholds, thresholds, rtts, rtt: [list of durations, '`["10ms", "50ms", "100ms"]`', "Up to four ascending round-trip times at which `s2_auto` moves to the next level."]

- title: WebSocket
  block: true

- title: MQTT
  block: true

- title: Listener authorization
  block: true
  options:
    user, username: [string, "", "User name. Not allowed together with `users` lists."]
    password, pass: [string, "", Password.]
    token: [string, "", "Token. Not allowed together with `users` lists."]
    timeout: [seconds, as for clients, Time for a client to authenticate.]

- title: TLS
  block: true
  options:
    cert_file: [path, "", Certificate chain in PEM format.]
    key_file: [path, "", Private key in PEM format.]
    certs, certificates: ["list of {Certificate}", "", "Several certificates, selected by SNI, in place of `cert_file`."]
    ca_file: [path, the system's CAs, CA certificates that verify peers.]
    verify: ["boolean or `optional`", "`false`", "Require and verify client certificates. `optional` verifies them only if presented."]
    verify_and_map: [boolean, "`false`", "Like `verify`, and identify the user by the certificate."]
    verify_cert_and_check_known_urls: [boolean, "`false`", "Like `verify`, and require that the certificate names the host of a configured route. Only in `cluster`."]
    insecure: [boolean, "`false`", Do not verify the certificate on outgoing connections.]
    pinned_certs: [list of strings, "", Hex SHA-256 hashes of the only public keys that peers may have.]
    ocsp_peer: ["boolean or {OCSP peer verification}", "`false`", Check the certificates of peers for revocation.]
    min_version: [string, '`"1.2"`', 'Lowest TLS version: `"1.2"` or `"1.3"`.']
    cipher_suites: [list of strings, all supported, TLS 1.2 cipher suites. Those that Weir lacks are left out with a warning.]
    allow_insecure_cipher_suites: [boolean, "`false`", "Accept the names of insecure suites in `cipher_suites`. Weir does not implement them."]
    curve_preferences: [list of strings, those of rustls, "Key exchange groups, such as `X25519MLKEM768` or `CurveP256`."]
    timeout: [seconds, "`2`", Time for the handshake.]
    handshake_first, first, immediate: ["boolean, duration or `auto`", "`false`", "Handshake before sending `INFO`. With a duration (`auto` is 50 ms), fall back to `INFO` first after that time."]
    connection_rate_limit: [integer, unlimited, Handshakes per second.]
    cert_store: [string, "", Windows certificate store., unsupported]
    cert_match_by: [string, "", Field by which to search the Windows certificate store., unsupported]
    cert_match: [string, "", Certificate to find in the Windows certificate store., unsupported]
    cert_match_skip_invalid: [boolean, "", Skip invalid certificates in the Windows certificate store., unsupported]
    ca_certs_match: [strings, "", CAs to find in the Windows certificate store., unsupported]

- title: Certificate
  block: true
  options:
    cert_file: [path, required, Certificate chain in PEM format.]
    key_file: [path, required, Private key in PEM format.]

- title: OCSP stapling
  block: true
  options:
    mode: [string, "`auto`", "`auto` and `must` staple for Must-Staple certificates, `always` for all, `never` for none. With `must` and `always` the server stops if its certificate is revoked."]
    urls: [list of strings, from the certificate, OCSP responders to ask.]
    url: [string, from the certificate, A single OCSP responder.]
    allowed_clockskew: [seconds, "", Tolerated clock skew of OCSP responses., ignored]

- title: OCSP peer verification
  block: true
  options:
    verify: [boolean, "`false`", Enable the check.]
    allowed_clockskew: [seconds, "`30`", Tolerated clock skew in the validity period of a response.]
    ca_timeout: [seconds, "`2`", Time to wait for a responder.]
    cache_ttl_when_next_update_unset: [seconds, "`3600`", Lifetime of a response that has no next update time.]
    warn_only: [boolean, "`false`", Log failed checks but accept the peer.]
    unknown_is_good: [boolean, "`false`", "Accept the status `unknown`."]
    allow_when_ca_unreachable: [boolean, "`false`", Accept the peer if no responder answers.]

- title: OCSP cache
  block: true
  options:
    type: [string, "`local`", "`local` or `none`."]
    local_store: [path, "`_rc_`", Directory of the cache.]
    preserve_revoked: [boolean, "`false`", Keep revocations after their responses expire.]
    save_interval: [seconds, "`300`", Interval at which the cache is saved. At least 1 s.]

- title: Authorization
  block: true

- title: Auth callout
  block: true
  options:
    issuer: [string, required, Public account key that signs the service's responses.]
    auth_users, users: [list of strings, required, "Users that bypass the callout, such as the service itself."]
    account, acc: [string, "`$G`", Account in which the service runs.]
    xkey, key: [string, "", Public curve key for which requests are encrypted.]
    allowed_accounts: [list of strings, all, Accounts whose users are delegated to the service.]

- title: User
  block: true
  options:
    user, username: [string, "", "User name, unique across accounts. Required unless `nkey` is set."]
    password, pass: [string, "", "Password, in plaintext or as a bcrypt hash."]
    nkey: [string, "", "Public user key, in place of name and password."]
    token: ["{Token}", "", "The tokens that log in as this user, in place of a password. Weir only."]
    permissions, permission, authorization: ["{Permissions}", the default permissions, What the user may publish and subscribe to.]
    allowed_connection_types, connection_types, clients: [strings, all, "Allowed connection types, such as `STANDARD` and `WEBSOCKET`."]
    proxy_required: [boolean, "`false`", The user must come through a trusted proxy.]
    rate_limits: ["{Rate limits}", "", Rates that the user's connections to this server share. Weir only.]

- title: Rate limits
  block: true
  options:
    messages: [integer, unlimited, Published messages per second. Weir only.]
    bytes: [integer, unlimited, Published bytes per second. Weir only.]
    api_requests: [integer, unlimited, "JetStream API requests per second, except pulls and direct gets. Weir only."]

- title: Permissions
  block: true
  options:
    publish, pub, import: ["strings or {Subject permission}", all, Subjects that may be published to.]
    subscribe, sub, export: ["strings or {Subject permission}", all, 'Subjects that may be subscribed to. `"SUBJECT QUEUE"` applies to one queue group.']
    allow_responses, publish_allow_responses: ["boolean or {Response permission}", "`false`", "Allow replies to received requests. All other publishing must then be listed in `allow`."]

- title: Subject permission
  block: true
  options:
    allow: [strings, all, Allowed subjects. An empty list allows all.]
    deny: [strings, "", "Denied subjects. Takes precedence over `allow`."]

- title: Response permission
  block: true
  options:
    max, max_msgs, max_messages, max_responses: [integer, "`1`", Replies per request. Negative means unlimited.]
    expires, expiration, ttl: [duration, '`"2m"`', Time in which to reply. Negative means unlimited.]

- title: Account
  block: true
  options:
    users: ["list of {User}", "", Users of the account.]
    nkey: [string, "", Public key of the account.]
    default_permissions: ["{Permissions}", "", Permissions of users that have none of their own.]
    limits: ["{Account limits}", "", Limits on the account's connections.]
    rate_limits: ["{Rate limits}", "", Rates that the account's connections to this server share. Weir only.]
    jetstream: ["boolean or {Account JetStream limits}", "`false`", "Enable JetStream for the account. `enabled` and `disabled` are accepted as booleans."]
    exports: ["list of {Export}", "", Subjects offered to other accounts.]
    imports: ["list of {Import}", "", Subjects taken from other accounts.]
    mappings, maps: ["map from subject to subject or list of {Mapping destination}", "", "Subject mappings. Here and in exports, imports and a remote's deny lists, the token `{{account-hash()}}` is a hash of the account's name. Imports also have `{{account-hash-import()}}` for the exporter, and deny lists `{{account-hash-leaf-remote()}}` for the account on the hub."]
    msg_trace, trace_dest: ["string or {Message tracing}", "", "Subject that receives the traces of messages with a `traceparent` header."]

- title: Account limits
  block: true
  options:
    max_connections, max_conn: [integer, unlimited, Maximum client connections.]
    max_subscriptions, max_subs: [integer, unlimited, Maximum subscriptions per connection.]
    max_payload, max_pay: [integer, the server's limit, Maximum bytes in a message.]
    max_leafnodes, max_leafs: [integer, "", Maximum leafnode connections.]
    max_state: [integer, unlimited, "Bytes of memory that the account's JetStream state may take on each server. Weir only."]

- title: Account JetStream limits
  block: true
  options:
    max_memory, max_mem, memory, mem: [integer, unlimited, Quota for memory streams in bytes.]
    max_file, max_store, max_disk, store, disk: [integer, unlimited, Quota for file streams in bytes.]
    max_streams, streams: [integer, unlimited, Maximum streams.]
    max_consumers, consumers: [integer, unlimited, Maximum consumers per stream.]
    max_ack_pending: [integer, unlimited, "Highest `max_ack_pending` of a consumer."]
    memory_max_stream_bytes, mem_max_stream_bytes: [integer, unlimited, "Highest `max_bytes` of a memory stream."]
    disk_max_stream_bytes, store_max_stream_bytes: [integer, unlimited, "Highest `max_bytes` of a file stream."]
    max_bytes_required, max_stream_bytes, max_bytes: [boolean, "`false`", "Streams must set `max_bytes`."]
    cluster_traffic: [string, "", "Account that carries replication: `system` or `owner`. Weir replicates over dedicated connections.", ignored]

- title: Export
  block: true
  needs: "STREAM: a"
  options:
    stream: [string, "", "Subject whose messages are exported. Set either `stream` or `service`."]
    service: [string, "", Subject on which other accounts may send requests.]
    accounts: [list of strings, all, Accounts that may import it.]
    account_token_position: [integer, "", "Position, from 1, of the `*` in the subject that must be the importing account."]
    response_type, response: [string, "`singleton`", "`singleton`, `stream` or `chunked`. Services only."]
    response_threshold, threshold, response_max_time, response_time: [duration, '`"2m"`', Time in which the service may respond. Services only.]
    latency: ["string or {Latency tracking}", "", Subject that receives latency measurements. Services only.]
    allow_trace: [boolean, "`false`", Let message traces continue into this account. Services only.]

- title: Latency tracking
  block: true
  options:
    subject: [string, required, Subject that receives the measurements.]
    sampling: ["percentage or `headers`", "`100`", "Share of requests to measure, or only those with a tracing header."]

- title: Import
  block: true
  needs: "STREAM: {account: A, subject: a}"
  options:
    stream: ["{Import source}", "", "Stream export to import. Set either `stream` or `service`."]
    service: ["{Import source}", "", Service export to import.]
    to: [string, the exported subject, Subject in this account.]
    prefix: [string, "", "Prefix for the subjects of a stream import, in place of `to`."]
    share: [boolean, "`false`", Share details of the requesting client with the service's account.]
    allow_trace: [boolean, "`false`", Let message traces continue into this account. Streams only.]

- title: Import source
  block: true
  options:
    account: [string, required, Exporting account.]
    subject: [string, required, Exported subject.]

- title: Mapping destination
  block: true
  options:
    destination, dest: [string, required, "Subject to map to. It may use functions such as `{{wildcard(1)}}`."]
    weight: [percentage, required, Share of messages. The weights of a mapping add up to at most 100 per cluster. The rest is dropped if the source is one of the destinations and otherwise keeps its subject.]
    cluster: [string, all, Cluster in which this destination applies.]

- title: Message tracing
  block: true
  options:
    dest: [string, "", Subject that receives the traces.]
    sampling: [percentage, "`100`", Share of messages to trace.]

- title: Resolver
  block: true
  options:
    type: [string, required, "`full`, `cache` or `memory`. A `cache` works as `full` with `allow_delete`."]
    dir: [path, "", "Directory of the account JWTs. Required for `full` and `cache`."]
    limit: [integer, unlimited, "Maximum number of JWTs. No effect on `cache`."]
    allow_delete: [boolean, "`false`", "Allow accounts to be deleted. `full` only."]
    hard_delete: [boolean, "`false`", "Remove the file of a deleted account instead of renaming it. Requires `allow_delete`."]
    interval: [duration, '`"1m"`', "Interval at which servers synchronize their JWTs. `full` only."]
    ttl: [duration, unlimited, "Accepted for `cache`, without effect."]
    timeout: [duration, '`"1.9s"`', Time for a lookup at other servers.]

- title: Proxies
  block: true
  options:
    trusted: ["list of {Trusted proxy}", "", Proxies whose signatures are accepted.]

- title: Trusted proxy
  block: true
  options:
    key, public_key: [string, "", Public nkey of the proxy.]

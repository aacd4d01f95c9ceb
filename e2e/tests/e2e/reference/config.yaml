# The source of docs/reference/config.md. The test in config.rs compares its option names with what weir-server accepts.
#
# Each option is `name, alias...: [type, default, meaning]`, with `ignored` or `unsupported` as a fourth item where that applies.
# `{Title}` in a type refers to another block of this file. Sections without `block: true` make up the top level.
# `needs` is what a block must contain before the broker looks at its other keys.

- title: Server
  options:
    listen: [address, "", "Host and port for clients, in place of `host` and `port`."]
    host, net: [string, "`0.0.0.0`", Address on which clients connect.]
    port: [port, "`4222`", Port on which clients connect.]
    client_advertise: [string, "", "`HOST` or `HOST:PORT` that clients are told in place of the listening address."]
    server_name: [string, the server ID, "Unique name, without spaces. Required in a JetStream cluster."]
    server_tags: [strings, "", Tags for the placement of streams.]
    server_metadata: [map of strings, "", Key-value pairs shown in monitoring.]
    pid_file, pidfile: [path, "", File to write the process ID to.]
    ports_file_dir: [path, "", Directory for a file that lists the listening ports.]
    no_header_support: [boolean, "`false`", Disable message headers.]
    proxy_protocol: [boolean, "`false`", Accept the PROXY protocol header on client connections.]
    no_fast_producer_stall: [boolean, "`false`", Drop messages for a slow subscriber instead of stalling the publisher.]
    disable_sublist_cache, no_sublist_cache: [boolean, "`false`", Disable the cache of subscription matches.]
    mappings, maps: ["map from subject to subject or list of {Mapping destination}", "", Subject mappings of the global account.]
    jetstream: ["boolean or {JetStream}", "`false`", "Persistence. `enabled` and `disabled` are accepted as booleans."]
    store_dir, storedir: [path, "", "Same as `store_dir` in `jetstream`. Set only one of them."]
    cluster: ["{Cluster}", "", Routes to the other servers of a cluster.]
    websocket, ws: ["{WebSocket}", "", Listener for WebSocket clients.]
    gateway: ["{Gateway}", "", Gateways to the other clusters of a super-cluster.]
    leafnodes, leaf: ["{Leafnodes}", "", "Listener for leafnodes, and hubs to connect to."]
    mqtt: ["{MQTT}", "", "Listener for MQTT clients, and limits of their sessions."]
    default_js_domain: [map of strings, "", "By account without JetStream: the domain that its `$JS.API` requests go to. An empty domain lets them cross leafnode links unchanged."]
    feature_flags: [map of booleans, "", "`js_ack_fc_v2` adds the domain and account hash to ack and flow control subjects. Other flags are ignored."]

- title: Connection limits
  options:
    max_connections, max_conn: [integer, "`65536`", Maximum client connections. Zero or less refuses every client.]
    max_subscriptions, max_subs: [integer, unlimited, Maximum subscriptions per connection.]
    max_subscription_tokens, max_sub_tokens: [integer, unlimited, "Maximum tokens in the subject of a subscription, from 1 to 255."]
    max_control_line: [integer, "`4096`", Maximum bytes in a protocol line.]
    max_connect_line: [integer, "", "Maximum bytes in a client's `CONNECT`. By default `max_control_line`, or 64 KiB in operator mode and with auth callout."]
    max_payload: [integer, "`1MB`", "Maximum bytes in a message, at most `max_pending`. `-1` means unlimited."]
    max_pending: [integer, "`64MB`", Bytes buffered for a client before it is closed as a slow consumer.]
    ping_interval: [duration, '`"2m"`', Interval between pings to a client.]
    ping_max: [integer, "`2`", Unanswered pings before a connection is closed as stale.]
    write_deadline: [duration, '`"10s"`', How long a write to a connection may block.]
    write_timeout: [string, "`default`", "Action at the write deadline: `close` or `retry`. `default` closes clients."]
    lame_duck_duration: [duration, '`"2m"`', Time over which lame duck mode closes clients. At least 30 s.]
    lame_duck_grace_period: [duration, '`"10s"`', "Delay before lame duck mode closes the first client. Less than `lame_duck_duration`."]

- title: Monitoring and logging
  options:
    http: [address, "", Host and port of the HTTP monitoring endpoint.]
    http_port, monitor_port: [port, "", Port of the HTTP monitoring endpoint.]
    https: [address, "", "Host and port of the HTTPS monitoring endpoint, which uses the certificate of `tls`."]
    https_port: [port, "", Port of the HTTPS monitoring endpoint.]
    http_base_path: [string, "", Prefix of all monitoring paths.]
    max_closed_clients: [integer, "`10000`", "Closed connections kept for `/connz`."]
    prof_port: [port, "", Port of the profiling endpoint.]
    prof_block_rate: [integer, "", Sampling rate of Go's block profile., ignored]
    debug: [boolean, "`false`", Log debug messages.]
    trace: [boolean, "`false`", Log protocol traffic.]
    trace_verbose: [boolean, "`false`", "Log protocol traffic, including that of the system account."]
    trace_headers: [boolean, "`false`", Log protocol traffic with headers but without payloads.]
    max_traced_msg_len: [integer, unlimited, Bytes of each message shown in traces.]
    logtime: [boolean, "`true`", Put a timestamp on each log line.]
    logtime_utc: [boolean, "`false`", Use UTC for timestamps.]
    log_file, logfile: [path, standard error, File to log to.]
    logfile_size_limit, log_size_limit: [integer, no rotation, Size in bytes at which the log file is rotated.]
    logfile_max_num, log_max_num: [integer, unlimited, Number of log files to keep.]
    syslog: [boolean, "`false`", Log to the local syslog.]
    remote_syslog: [string, "", "Log to the syslog server at this `udp://`, `tcp://` or `unix://` URL."]
    connect_error_reports: [integer, "`3600`", "Log every Nth failed attempt to connect a route, gateway or leafnode remote."]
    reconnect_error_reports: [integer, "`1`", Log every Nth failed attempt to reconnect one.]

- title: Security
  options:
    authorization: ["{Authorization}", "", Authentication of clients in the global account.]
    accounts: ["map from name to {Account}, or list of names", "", Accounts. Not allowed in operator mode.]
    no_auth_user: [string, "", User for clients that present no credentials. Not allowed in operator mode.]
    system_account, system: [string, "`$SYS`", Name or public key of the system account.]
    no_system_account, no_system, no_sys_acc: [boolean, "`false`", Do not create the default system account.]
    operator, operators, root, roots, root_operator, root_operators: [strings, "", "Trusted operator JWTs, or files that hold them. Enables operator mode."]
    trusted_keys, trusted: [strings, "", "Trusted operator public keys, in place of `operator`."]
    resolver, account_resolver, accounts_resolver: ["string or {Resolver}", "", "Source of account JWTs: `MEMORY`, `URL(...)` or a block."]
    resolver_preload: [map of strings, "", "Account JWTs to load at startup, by account public key."]
    resolver_pinned_accounts: [strings, all, Public keys of the only accounts whose users may connect.]
    resolver_tls: ["{TLS}", "", TLS for requests to a URL resolver.]
    default_sentinel: [string, "", User JWT for clients that present none. Operator mode only.]
    logins: ["list of {Login}", "", "Logins without a JWT that stand for users in account JWTs. Operator mode only."]
    token_issuers: ["list of {Token issuer}", "", "Issuers whose tokens log clients in, such as OpenID Connect providers. Weir only."]
    tls: ["{TLS}", "", TLS for client connections.]
    allow_non_tls: [boolean, "`false`", "Accept plaintext clients although `tls` is set."]
    ocsp: ["boolean or {OCSP stapling}", "`true`", "OCSP stapling. `true` is mode `auto`, `false` is mode `never`."]
    ocsp_cache: ["boolean or {OCSP cache}", "`true`", "Cache of OCSP responses for `ocsp_peer`."]
    allowed_algorithms: [strings, "", "Signature algorithms. Must include `ed25519` or `ed25519-nkey`; both are always accepted, and no other.", ignored]
    proxies: ["{Proxies}", "", Trusted proxies.]

- title: JetStream
  block: true
  options:
    enabled, enable: [boolean, "`true`", Whether JetStream runs.]
    store_dir, storedir, store: [path, "`$TMPDIR/nats`", "Data is kept in its subdirectory `jetstream`."]
    max_memory_store, max_mem_store, max_mem: [size, 75% of the memory limit, Bytes that memory streams may reserve.]
    max_file_store, max_file: [size, 75% of the free disk space, Bytes that file streams may reserve.]
    sync_interval, sync: ["duration or `always`", "`always`", "When the write-ahead log is fsynced. With an interval, a power failure can lose acknowledged messages."]
    strict: [boolean, "`true`", Reject API requests with unknown fields.]
    domain: [string, "", JetStream domain of this server.]
    unique_tag: [string, "", "Tag prefix, such as `az:`, in which the servers of a stream's replicas must differ."]
    encryption_key, key, ek: [string, "", Key for encryption at rest.]
    prev_encryption_key, prev_key, prev_ek: [string, "", "Previous encryption key, during a key rotation."]
    cipher: [string, "`chacha`", "Cipher for encryption at rest: `chacha` (or `chachapoly`) or `aes`."]
    archive: ["{Archive}", "", Tiered storage of old messages. Weir only.]
    recovery: ["{Recovery}", "", Forced recovery after a permanent loss of quorum. Weir only.]
    import: [boolean, "`false`", "[Imports](../migrate/import.md) the streams that nats-server has left in `store_dir`. Weir only."]
    import_dry_run: [boolean, "`false`", "Logs the plan of an import, and exits. Weir only."]
    import_skip: [strings, "", "What the import [leaves out](../migrate/import.md#on-the-same-volumes), such as `ACCOUNT/STREAM`. Weir only."]
    max_rtt: [duration, '`"375ms"`', Longest round-trip time between servers. A higher value slows failover. Weir only.]
    max_feature_level: [integer, the newest, "Highest feature level to activate, so that a rollback stays possible. Weir only."]
    limits: ["{JetStream limits}", "", Limits on streams and consumers.]
    max_buffered_msgs: [integer, "`100000`", "Publishes that may be queued for a stream that has stalled. A low value also pauses publishers sooner."]
    max_buffered_size: [size, "`128MB`", "The same in bytes. Publishers are paused at this size, or at 16 MiB if that is less."]
    request_queue_limit: [integer, "`10000`", API requests that may be queued for one stream or for the rest of an account.]
    info_queue_limit: [integer, "", "Separate queue limit for info requests. `request_queue_limit` covers all requests.", ignored]
    extension_hint: [string, "", "For a leafnode that shares its hub's system account and domain. `will_extend`: create no stream before joining the hub. `no_extend`: never join it. On a hub server without JetStream or a domain, `will_extend` lets leafnodes join through it."]
    max_outstanding_catchup: [size, "", Bytes in flight to replicas that are catching up., ignored]
    max_concurrent_io: [integer, "", "Concurrent disk operations, from 4 to 8192.", ignored]
    meta_compact: [integer, "", Entries after which the meta log is compacted., ignored]
    meta_compact_size: [size, "", Bytes after which the meta log is compacted., ignored]
    meta_compact_sync: [boolean, "", Compact the meta log synchronously., ignored]
    tpm: [block, "", Keep the encryption key in a TPM., unsupported]

- title: JetStream limits
  block: true
  options:
    max_ack_pending: [integer, unlimited, "Highest `max_ack_pending` of a consumer."]
    max_request_batch: [integer, unlimited, Largest batch of a pull request.]
    max_ha_assets: [integer, unlimited, Replicated streams on this server.]
    default_max_consumers: [integer, "`1000`", Consumers of a stream that sets no limit itself. Negative means unlimited.]
    duplicate_window: [duration, unlimited, Longest duplicate window of a stream.]
    batch: ["{Batch limits}", "", Limits on atomic and fast batch publishing.]

- title: Batch limits
  block: true
  options:
    max_inflight_per_stream: [integer, "50 atomic, 1000 fast", Open batches per stream.]
    max_inflight_total: [integer, "1000 atomic, 50000 fast", Open batches on this server.]
    max_msgs: [integer, "`1000`", Messages in an atomic batch. Capped at 100000.]
    timeout: [duration, '`"10s"`', Idle time after which a batch is abandoned.]

- title: Recovery
  block: true
  options:
    cluster_id: [string, "", "ID of the cluster that lost its quorum, from `/quorumz`. It is fenced."]
    survivor: [string, "", "The `server_name` whose store becomes the new cluster. Requires `cluster_id`."]
    fenced: [strings, "", IDs of replaced clusters. A store that belongs to one is moved aside.]

- title: Archive
  block: true
  options:
    url: [string, required, "`s3://bucket/prefix`, `gs://bucket/prefix`, `az://container@account/prefix` or `file:///directory`."]
    after: [duration, '`"24h"`', A segment is archived when its newest message is this old.]
    max_cache: [size, "`1GB`", Disk space for segments that were fetched back.]
    approve: [strings, "", "Values that [approve a takeover or a loss](../operate/tiered-storage.md#ownership)."]
    endpoint: [string, the public cloud's, URL of the service.]
    region: [string, from the environment, S3 region.]
    access_key_id: [string, from the environment, "S3 access key, or Azure storage account. Requires `secret_access_key`."]
    secret_access_key: [string, from the environment, "S3 secret key, or Azure account key."]
    ca_file: [string, "`AWS_CA_BUNDLE`", PEM certificates to trust for the service besides the system's.]

- title: Cluster
  block: true
  options:
    name: [string, "", "Cluster name, without spaces. Required with JetStream."]
    listen: [address, "", "Host and port for routes, in place of `host` and `port`."]
    host, net: [string, "`0.0.0.0`", Address on which routes are accepted.]
    port: [port, "", Port on which routes are accepted. Without one the server is standalone.]
    routes: [list of strings, "", "URLs of other servers, such as `nats://host:6222`."]
    advertise, cluster_advertise: [string, "", "`HOST` or `HOST:PORT` that other servers are told in place of the listening address."]
    no_advertise: [boolean, "`false`", Do not tell clients the addresses of servers.]
    authorization: ["{Cluster authorization}", "", Credentials that routes must present.]
    permissions: ["{Permissions}", "", "Subjects that routes `import` and `export`. `allow_responses` is not allowed."]
    tls: ["{TLS}", "", TLS for routes.]
    connect_retries: [integer, "`19`", Retries for a server that was discovered rather than configured.]
    connect_backoff: [boolean, "`false`", Back off up to 30 s between attempts instead of 1 s.]
    pool_size: [integer, "`3`", Route connections to each server. Negative disables pooling.]
    accounts: [strings, "", Accounts that get a dedicated route connection.]
    compression: ["boolean, string or {Compression}", "`accept`", "Compression of routes. A string is a `mode`; `true` is `s2_fast`."]
    ping_interval: [duration, '`"30s"`', Interval between pings on a route. Capped at 30 s. Without this and `ping_max` routes are pinged every 2 s.]
    ping_max: [integer, as for clients, Unanswered pings before a route is closed.]
    write_deadline: [duration, as for clients, How long a write to a route may block.]
    write_timeout: [string, "`default`", "Action at the write deadline: `close` or `retry`. `default` retries."]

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
  options:
    listen: [address, "", "Host and port for leafnodes, in place of `host` and `port`."]
    host, net: [string, "`0.0.0.0`", Address on which leafnodes connect.]
    port: [port, "", "Port on which leafnodes connect. Also required for leafnodes over WebSocket."]
    advertise, leafnode_advertise: [string, "", "`HOST` or `HOST:PORT` that leafnodes are told in place of the listening address."]
    no_advertise: [boolean, "`false`", Do not tell leafnodes about the other servers of the cluster.]
    authorization: ["{Leafnode authorization}", "", "Credentials for leafnodes. Without any, leafnodes log in as clients do."]
    require_connection_type: [boolean, "`false`", "Admit a client user as a leafnode only if its `allowed_connection_types` list `LEAFNODE` or `LEAFNODE_WS`. Weir only."]
    tls: ["{TLS}", "", TLS for incoming leafnodes.]
    min_version, minimum_version: [string, "", 'Refuse leafnodes older than this, at least `"2.8.0"`.']
    compression: ["boolean, mode or {Compression}", "`s2_auto`", "Compression of incoming links. `true` is `s2_auto`."]
    isolate_leafnode_interest, isolate: [boolean, "`false`", Do not propagate interest from one leafnode to another.]
    remotes: ["list of {Leafnode remote}", "", Hubs to connect to.]
    reconnect, reconnect_delay, reconnect_interval: [duration, '`"1s"`', Pause between attempts to reach a remote.]
    dial_timeout: [duration, '`"1s"`', Time to establish a TCP connection to a remote.]
    ping_interval: [duration, as for clients, Time between pings. Without this and `ping_max` leafnodes are pinged every 2 s.]
    ping_max: [integer, as for clients, Unanswered pings before a link is closed.]
    write_deadline: [duration, as for clients, Time that a write may block.]
    write_timeout: [string, "`default`", "Action at the write deadline: `close` or `retry`. `default` retries."]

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
  options:
    name: [string, "", "Name of this cluster. Required; must equal `name` in `cluster` if that is set."]
    listen: [address, "", "Host and port for gateways, in place of `host` and `port`."]
    host, net: [string, "`0.0.0.0`", Address on which gateways connect.]
    port: [port, "", Port on which gateways connect. Required.]
    advertise: [string, "", "`HOST` or `HOST:PORT` that other clusters are told in place of the listening address."]
    authorization: ["{Gateway authorization}", "", "Credentials that peers must present, and that are sent to URLs without their own."]
    tls: ["{TLS}", "", Mutual TLS for gateways.]
    gateways: ["list of {Remote gateway}", "", "Clusters to connect to. This cluster's own entry is ignored."]
    reject_unknown_cluster, reject_unknown: [boolean, "`false`", "Refuse clusters that are not in `gateways`."]
    connect_retries: [integer, "`0`", Further attempts to reach a discovered cluster.]
    connect_backoff: [boolean, "`false`", "Double the pause between attempts, up to 30 s."]
    ping_interval: [duration, "as for clients, at most 15 s", Time between pings. Without this and `ping_max` gateways are pinged every 2 s.]
    ping_max: [integer, as for clients, Unanswered pings before a link is closed.]
    write_deadline: [duration, as for clients, Time that a write may block.]
    write_timeout: [string, "`default`", "Action at the write deadline: `close` or `retry`. `default` retries."]

- title: Gateway authorization
  block: true
  options:
    user, username: [string, "", User name.]
    password, pass: [string, "", "Password, plain or as a bcrypt hash."]
    timeout: [seconds, "`2`, or the TLS timeout plus 1", Time to authenticate.]
    permissions, default_permissions, default_permission: ["{Permissions}", "", Permissions do not apply to gateways., ignored]
    proxy_required: [boolean, "", Proxies do not apply to gateways., ignored]
    users: [list, "", Gateways have one user., unsupported]
    token: [string, "", Gateways have no tokens., unsupported]
    auth_callout, auth_hook: [block, "", Gateways have no callouts., unsupported]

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
  options:
    listen: [address, "", "Host and port, in place of `host` and `port`."]
    host, net: [string, "`0.0.0.0`", Address on which WebSocket clients connect.]
    port: [port, "", Port on which WebSocket clients connect. Without one there is no listener.]
    advertise: [string, "", "`HOST` or `HOST:PORT` that clients are told in place of the listening address."]
    tls: ["{TLS}", "", "Required unless `no_tls` is set."]
    no_tls: [boolean, "`false`", "Serve plaintext if `tls` is absent."]
    handshake_timeout: [seconds, "`10`", Time for the TLS handshake and the HTTP upgrade.]
    compression, compress: [boolean, "`false`", Offer per-message deflate.]
    headers: [map of strings, "", HTTP headers added to the upgrade response.]
    ping_interval: [duration, as for clients, Interval between pings.]
    same_origin: [boolean, "`false`", "Require that the `Origin` header matches the request's host."]
    allowed_origins, allowed_origin, allow_origins, allow_origin, origins, origin: [strings, all, "Accepted values of the `Origin` header."]
    authorization, authentication: ["{Listener authorization}", "", Credentials in place of the top-level ones.]
    no_auth_user: [string, "", User for WebSocket clients that present no credentials.]
    jwt_cookie: [string, "", Cookie that holds the user JWT. Operator mode only.]
    user_cookie: [string, "", Cookie that holds the user name.]
    pass_cookie: [string, "", Cookie that holds the password.]
    token_cookie: [string, "", Cookie that holds the token.]

- title: MQTT
  block: true
  options:
    listen: [address, "", "Host and port, in place of `host` and `port`."]
    host, net: [string, "`0.0.0.0`", Address on which MQTT clients connect.]
    port: [port, "", "Port on which MQTT clients connect. It also enables the path `/mqtt` of the WebSocket listener. A standalone server needs JetStream or leafnodes."]
    tls: ["{TLS}", "", "TLS on this port. Its `verify_and_map` also applies to MQTT over WebSocket."]
    authorization, authentication: ["{Listener authorization}", "", Credentials in place of the top-level ones. A token goes in the password field.]
    no_auth_user: [string, "", User for MQTT clients that present no credentials.]
    ack_wait, ackwait: [duration, '`"30s"`', Time after which an unacknowledged QoS 1 or 2 message is sent again to an MQTT 3.1.1 client.]
    max_ack_pending, max_pending, max_inflight: [integer, "`1024`", "Unacknowledged QoS 1 and 2 messages per session, at most 65535. An MQTT 5 client's Receive Maximum can lower it."]
    reject_qos2_publish: [boolean, "`false`", Disconnect clients that publish with QoS 2.]
    downgrade_qos2_subscribe: [boolean, "`false`", Grant QoS 1 to subscriptions that ask for QoS 2.]
    wait_for_streams: [boolean, "`false`", Send PUBACK and PUBREC only when the stream that captures the message has committed it.]
    js_domain: [string, the server's domain, "JetStream domain that holds the sessions. An account's `default_js_domain` takes precedence."]
    js_api_timeout, api_timeout: [duration, '`"5s"`', Time that a connecting client waits for the session store.]
    stream_replicas: [integer, up to 3, Replicas of an account's session store when it is created.]
    consumer_inactive_threshold, consumer_auto_cleanup: [duration, unlimited, Longest time that a disconnected session is kept.]
    consumer_replicas: [integer, "", Replicas of nats-server's MQTT consumers., ignored]
    consumer_memory_storage: [boolean, "", Storage of nats-server's MQTT consumers., ignored]
    max_sessions: [integer, "`1000000`", "Sessions per account, connected or not. This and the following limits apply on the server that leads the session store."]
    max_session_subscriptions: [integer, "`50000`", Subscriptions per session.]
    max_queued_messages: [integer, "`100000`", Messages queued or in flight per session.]
    max_queued_bytes: [size, "`64MB`", Bytes queued or in flight per session.]
    max_retained_messages: [integer, "`100000`", Retained messages per account.]
    max_state_bytes: [size, "`512MB`", "Memory for an account's sessions, queued messages and retained messages."]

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
  options:
    user, username: [string, "", "Name of the only user. Not allowed together with `users` or `token`."]
    password, pass: [string, "", "Password of that user, in plaintext or as a bcrypt hash."]
    token: [string, "", "Token for all clients, in plaintext or as a bcrypt hash."]
    users: ["list of {User}", "", Users of the global account.]
    default_permissions, default_permission, permissions: ["{Permissions}", "", Permissions of users that have none of their own.]
    timeout: [seconds, "`2`, or the TLS timeout plus 1", Time for a client to authenticate.]
    auth_callout, auth_hook: ["{Auth callout}", "", Delegate authentication to a service.]
    proxy_required: [boolean, "`false`", Accept only clients that come through a trusted proxy.]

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

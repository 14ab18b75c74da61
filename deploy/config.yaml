# yaml-language-server: $schema=config.schema.json
#
# Every key of tidepool's configuration, with its default. All keys are optional. The manual is in docs/.
#
# tidepool reads --config FILE (- is stdin), else $TIDEPOOL_CONFIG, else $XDG_CONFIG_HOME/tidepool/config.yaml, else
# /etc/tidepool/config.yaml. Flags take precedence over variables, and variables over this file. Check it with: tidepool config check
#
# Write sizes as 200GiB (2^30) or 200GB (10^9), and durations as 90s, 5m, 1h30m, 30d, 2w or forever.

# Address for clients. ":5000" is every address, by IPv4 and IPv6. Without access.rules, everyone who reaches it may pull.
listen: 127.0.0.1:5000

# Address for operators: health, status and metrics, and commands such as purge. Without access.rules, everyone who reaches it may use
# it. "off" disables it.
admin: 127.0.0.1:5001

# Address for monitoring: only /metrics, /livez, /readyz and /healthz, which change nothing. The admin listener has them too;
# open this one to the network instead, as ":5002".
metrics: off

# TLS, logins, and who may do what (docs/access.md). Files are read again when they change.
access:
# Files of users who may log in (tidepool passwd NAME), of their groups (lines such as "ci: ann bob"), and of tokens for programs
# (tidepool token create).
#  htpasswd: /etc/tidepool/users
#  groups: /etc/tidepool/groups
#  tokens: /etc/tidepool/tokens
# The URL by which clients reach this server, if a proxy in front of it changes that.
#  url: https://registry.corp
# Proxies in front of this server, as addresses or networks. If they send X-Forwarded-For, rules and logs see the client's address.
#  trusted_proxies: [10.0.0.5, 10.8.0.0/16]
# Who may do what. The first rule that matches decides, and what matches none is refused. who: anyone, user:NAME, group:NAME, token:NAME,
# certificate:NAME, network:10.1.0.0/16 or issuer:NAME?CLAIM=VALUE. Without rules everyone may pull, and users may push.
#  rules:
#    - {who: "user:ann", may: [pull, push, delete], on: "docker.io/team/**"}
#    - {who: "network:10.9.0.0/16", deny: [pull], on: "docker.io/team/**"}
#    - {who: anyone, may: [pull]}
#    - {who: "group:ops", may: [admin]}
# The server's certificate with its intermediates, and its key (PEM). Clients then need https.
#  tls_cert: /etc/ssl/tidepool.pem
#  tls_key: /etc/ssl/tidepool.key
# The authority of clients' certificates. Clients may send a certificate, and need not.
#  client_ca: /etc/ssl/corp.pem
# Let clients use tidepool as their HTTPS_PROXY, for hosts of upstreams only. They must trust forward-ca.crt in the data directory.
#  forward_proxy: false
# Kubernetes clusters, CI systems and others whose tokens (OpenID Connect) are accepted. Choose a name for each. Their keys are in a
# file (JWKS or PEM) or at a URL. Tokens must be for the audience, "tidepool" by default. groups_claim names the claim with the client's
# groups.
#  issuers:
#    prod: {issuer: https://kubernetes.default.svc.cluster.local, keys_file: /etc/ssl/prod-sa.pub}
#    edge:
#      issuer: https://oidc.edge.corp
#      audience: tidepool
#      keys_url: https://oidc.edge.corp/openid/v1/jwks
#      ca_file: /etc/ssl/corp.pem
#      token_file: /run/secrets/edge-token
#      groups_claim: groups
# Without rules: let everyone push and delete, also from other machines.
#  open: false
# The audit log (docs/operations.md): who pulled what, who was refused and why, who changed something by the admin listener. The path
# of a file, "log" for the program's log, or off.
#  audit: /var/log/tidepool/audit.jsonl

# Open connections of one client address (or IPv6 /64). 0 is no limit: use it behind a load balancer that hides the clients.
connections_per_client: 512

# The data directory. By default it is tidepool in the user's cache directory; packages and images use this one.
data: /var/lib/tidepool

# Do not start unless the data directory has a store. Set it after the first start if the directory is on a volume that may not be mounted.
data_must_exist: false

# The disk budget: a size, a share of the file system up to 95%, "50% of free", or "50% of free, at most 100GiB". What was free at
# the first start is kept in the file free-space in the data directory; remove it to measure again.
disk: 80%

# Accept a budget that is larger than the file system, for volumes that grow.
overcommit: false

# Memory for manifests and small blobs.
memory: 64MiB

# The registry of names without one: "alpine" is docker.io/library/alpine.
default_upstream: docker.io

# Pull from registries that are not configured too, but never from private addresses.
any_upstream: false

# Open no connection to any upstream; serve only what is stored. Also possible for one upstream, and while tidepool runs.
offline: false

# Whether docker.io, ghcr.io, quay.io, registry.k8s.io, gcr.io, mcr.microsoft.com and public.ecr.aws are upstreams without being
# listed. If false, list those you want, with nothing after the colon.
well_known: true

# Registries, by the names that clients use (docs/upstreams.md, docs/registries.md). Those above need an entry only for settings.
upstreams:
  docker.io:
    # registry; virtual or hosted: see below.
    type: registry
    # Base URLs, tried in this order.
    endpoints: [https://registry-1.docker.io]
    # Whose login is used: shared (tidepool's) or caller (each client's own).
    access: shared
    # Blob downloads at a time.
    fetches: 64
    # The most connections for one large blob. More than one are used only if that is faster.
    connections: 4
    # Bandwidth of all downloads together: 20MB/s, or off.
    limit: off
    # Open no connection to this upstream.
    offline: false
    # Take pushes under this registry's name. While tidepool is offline, every upstream does.
    push: false
    # The share of a pull limit that is kept for images that are not stored.
    reserve: 10%
    # Clients with a share of the limits of their own, which is both set aside for them and their cap (docs/rate-limits.md).
#    shares: [{who: "network:10.1.0.0/16", share: 50%}]
    # A fixed rate for requests of every kind, as 100/m. Off: learn it from the registry's refusals. A cluster shares the rate.
    requests: off
    # Use the next login when one has no pulls left.
    credentials_together: false
    # The registry answers 401 or 403 for what it does not have, as quay.io does: treat that as a 404.
    denied_is_missing: false

#  registry.corp:
#    endpoints: [https://r1.corp, https://r2.corp]

# Logins. Passwords are in files, or in variables: TIDEPOOL_PASSWORD_REGISTRY_CORP. "endpoint" is the host that a login is for, if
# there are several.
#    credentials:
#      - {username: robot, password_file: /run/secrets/registry, endpoint: r1.corp}
#      - {username: robot2, password_file: /run/secrets/registry2}
# Logins from a cloud. Azure's identity is default, managed, workload, secret or certificate.
#      - {endpoint: r2.corp, aws: {region: eu-west-1, profile: images}}
#      - {endpoint: r2.corp, google: {}}
#      - endpoint: r2.corp
#        azure: {identity: secret, tenant: ID, client: ID, secret_file: /run/secrets/azure}
#      - endpoint: r2.corp
#        azure: {identity: certificate, tenant: ID, client: ID, certificate_file: /run/secrets/azure.pem,
#          authority: https://login.corp/}
# Or a docker config.json with its credential helpers, or a pull secret of Kubernetes (file or directory).
#    docker_config: /run/secrets/config.json
# Send the login to an http:// endpoint in another network too.
#    cleartext_login: false
# Token servers on other hosts that the login may go to.
#    realm: auth.corp
# Hosts that the registry may redirect to although they have private addresses or no TLS. With a proxy: also hosts with
# internal names, and those to which it redirects manifests.
#    redirect_hosts: [minio.corp:9000, "*.cdn.corp", 10.1.0.0/16]
# The proxy for all its requests, or off. By default HTTPS_PROXY and NO_PROXY decide. TIDEPOOL_PROXY_REGISTRY_CORP sets it too.
#    proxy: http://proxy.corp:3128
# More certificate authorities; tidepool's own certificate and its key (PEM).
#    ca_file: /etc/ssl/corp.pem
#    cert_file: /etc/ssl/tidepool.pem
#    key_file: /etc/ssl/tidepool.key
# Accept any certificate. Blobs are still verified by their digests; tags cannot be.
#    insecure_skip_verify: false

# An upstream that decides by each client's own login (docs/private-images.md). access_for: how long its permission is valid.
# access_if_down: how much longer it is valid while the registry cannot be asked (default: 0s). With shared credentials, it is how much
# longer than 24 hours private content is served while the registry refuses everything (docs/outage.md).
# callers: logins for clients that send none, by certificate name or service account (NAMESPACE:NAME); the first match applies.
#  private.corp:
#    access: caller
#    access_for: 5m
#    access_if_down: 1d
#    callers:
#      - {certificate: "node-*.corp", username: nodes, password_file: /run/secrets/registry}
#      - {service_account: "prod:*", issuer: prod, username: prod, password_file: /run/secrets/registry2}

# prefix: the name may begin a path although it has no dot or colon: HOST:PORT/hub/org/image is org/image of this upstream.
#  hub:
#    endpoints: [https://hub.corp]
#    prefix: true

# Several upstreams as one (docs/upstreams.md): the first of them that has an image. Names that match "inside" are requested only from
# those in "inside_of". ** is one part of a name or several, * any text within a part.
#  all:
#    type: virtual
#    of: [registry.corp, quay.io, docker.io]
#    inside: ["internal/**"]
#    inside_of: [registry.corp]

# A registry of tidepool's own, which clients push to (docs/push.md).
#  apps.corp:
#    type: hosted

# The connection to all upstreams together. Clients' pulls have priority over warm.
# - limit: its bandwidth
# - windows: other limits by the time of the day; the first match applies
# - price: what a gigabyte costs, in any currency; tidepool report shows how much was saved
uplink:
  limit: off
#  price: 0.09
#  windows: [{from: "22:00", to: "06:00", limit: off}, {from: "08:00", to: "18:00", limit: 50MB/s}]

# Names for networks of clients: tidepool report shows the sum for each. A client counts in the smallest network that it is in.
#networks:
#  berlin: [10.1.0.0/16, "2001:db8:1::/48"]
#  ci: 10.1.7.0/26

# Images to fetch ahead of time (docs/warm-pin-purge.md).
# - images: with a tag, a range of versions (app:~1.4, "app:>=1.2 <2", app:^2-alpine) or a pattern (app:v1.*)
# - newest: how many of the matching tags; 0 is all
# - every, or cron: when; without either, once at each start
# - windows: times of the day outside of which nothing is requested
# - platforms: all by default
# - referrers: ask for signatures, attestations and SBOMs once for each image, always or never
# - pin: never evict these images
warm:
#  - {images: [alpine:3, "ghcr.io/org/app:~1.4"], every: 1h, pin: true}
#  - images: ["nginx:*-alpine"]
#    newest: 3
#    cron: "30 2 * * *"
#    windows: [{from: "22:00", to: "06:00"}]
#    platforms: [linux/amd64, linux/arm64]
#    referrers: always

# Images that clients push (docs/push.md).
# - untagged: how long blobs are kept that no manifest uses, and deleted images
# - replaced: how long an image can be pulled by its digest after its tag was pushed again. Without it, a value for untagged holds here too
# - gaps: accept an index or an image some of whose parts were not pushed. Under other registries' names an index may always lack some
# - rules: the first match applies
# - immutable: a tag can neither be moved nor deleted. wins: a pushed tag is served even if the registry has it too
# - newest, keep: delete old tags, but not those that were pushed last, nor within this time. dry_run: only log which
push:
  untagged: 24h
  replaced: 30d
  gaps: false
#  rules:
#    - {on: apps.corp/releases/**, immutable: true}
#    - {on: apps.corp/**, newest: 10, keep: 90d, dry_run: true}
#    - {on: docker.io/**, wins: true}

# Keep what is pushed to registries with type: hosted in a bucket, for any number of servers (docs/object-storage.md). With Amazon S3, write
# region and aws: {} in place of the endpoint and the key, and with Google Cloud Storage google: {}. cached keeps what upstreams have sent
# there too. direct_clients get large layers from the bucket themselves, by public_endpoint.
#bucket:
#  url: s3://company-images/tidepool
#  cached: true
#  direct_clients: [10.0.0.0/8]
#  public_endpoint: https://s3.example.com
#  endpoint: https://s3.corp
#  region: us-east-1
#  access_key: tidepool
#  secret_key_file: /run/secrets/bucket
#  ca_file: /etc/ssl/corp.pem
#  style: path
#  storage_class: STANDARD_IA
#  kms_key: images

# Which images of other registries clients get (docs/new-images.md); the first match applies, and a rule that checks nothing is an exception.
# - age: how long an image must have been known here; a tag gives the last one before it. forever: only what tidepool admit has admitted
# - if_none: whether a tag without such an image gives one (serve) or not (refuse); unset: only new tags are refused
# - signed_by: one of whom must have signed the image: a public key, or a workflow or an account that an issuer knows
# - repository, owner: whose pipeline must have run the workflow that is the subject
# - signatures_in: the repository that has the signatures, if it is not that of the image
# - sigstore_root_file: whom to trust for issuers, as for cosign verify --trusted-root
# - dry_run: only tell what would be different
# - except: logins that get what the rule holds back, such as a scanner's
admit:
#  sigstore_root_file: /etc/tidepool/trusted_root.json
#  rules:
#    - {on: ghcr.io/acme/**}
#    - {on: [docker.io/**, ghcr.io/**], age: 3d, if_none: serve, dry_run: true}
#    - {on: registry.k8s.io/**, age: forever, if_none: refuse, except: ["user:scanner"]}
#    - {on: gcr.io/distroless/*, signed_by: [{key_file: /etc/tidepool/distroless.pub}]}
#    - {on: quay.io/cilium/*, signed_by: [{issuer: https://token.actions.githubusercontent.com, subject: https://github.com/cilium/*}]}
#    - {on: quay.io/acme/*, signatures_in: quay.io/acme/signatures, signed_by: [{issuer: https://gitlab.com, owner: https://gitlab.com/acme}]}
#    - {on: quay.io/tools/*, signed_by: [{issuer: https://token.actions.githubusercontent.com, repository: https://github.com/acme/tools}]}

# URLs that receive events by POST (docs/operations.md). events: tag.moved, image.pushed, pull.refused, limit.low, disk.failed,
# member.lost, image.held; all by default. The token in token_file is sent with them.
webhooks:
#  - {url: https://hooks.corp/tidepool, token_file: /run/secrets/hook, events: [limit.low, disk.failed]}

# Traces for OpenTelemetry (docs/operations.md), by OTLP over HTTP. share: how many requests are recorded if their senders do not
# decide; all by default.
traces:
#  url: https://collector.corp/v1/traces
#  token_file: /run/secrets/collector
#  share: 10%

# Members that share one cache (docs/cluster.md).
# - bind: address for gossip, UDP and TCP; off is no cluster
# - advertise: where other members reach it, if that is another address
# - secret_file: one secret a line, 16 bytes or more (openssl rand -hex 32); whoever has it is a member
# - join: addresses of some members; a name that resolves to several is all of them
# - peer_listen: address for content between members; a free port by default
# - label: the cluster's name; members with another one are refused
# - name: the member's name, unique; made and kept in the data directory by default
# - zone: the same for members that fail together. The part before the last slash says which are near each other: eu/rack 7/node 3
# - weight: this member's share, compared with the others'; 1 by default
# - tls_cert, tls_key, tls_ca: certificates for members, instead of those made from the secret
# - replicas: how many members store each cached object. repair_rate: bytes a second for restoring copies; 0 is no limit
# - push_replicas: how many store each pushed image; by default 2, or replicas if that is more
cluster:
#  bind: 0.0.0.0:7946
#  advertise: 10.0.0.7
#  secret_file: /run/secrets/cluster
#  join: [tidepool-headless]
#  peer_listen: 0.0.0.0:7947
#  label: cache/tidepool
#  name: tidepool-0
#  zone: north
#  tls_cert: /etc/ssl/tidepool.pem
#  tls_key: /etc/ssl/tidepool.key
#  tls_ca: /etc/ssl/tidepool.pem
#  weight: 1
#  replicas: 1
#  push_replicas: 2
#  repair_rate: 64MiB

# Host names by which clients reach this server, and the upstream that each means.
hosts: {}
#  ghcr.mirror.corp: ghcr.io
#  private.mirror.corp: private.corp

# Repositories that are found under another name (docs/upstreams.md); the first match applies. when: always, or missing: only if the old
# name answers 404.
aliases:
#  - {from: "k8s.gcr.io/**", to: "registry.k8s.io/**"}
#  - {from: "docker.io/bitnami/**", to: "docker.io/bitnamilegacy/**", when: missing}

# How tags age; the first rule that matches registry/repository:tag. ** crosses slashes, * does not. BuildKit's cache tags are checked at
# each request unless a rule other than "**" matches them.
# - fresh: how long a tag is served without asking the registry, 5m by default; never: it is asked each time
# - grace: how much longer it is served while the registry is asked in the background
# - stale_if_error: how long it is served while the registry cannot be asked; forever by default
# - on_delete: follow (a 404 removes the tag, the default) or keep
# - fallback: auto (container runtimes get an earlier image if the registry cannot supply the current one, the default) or never
# - lists: how long lists of tags and referrers are fresh; as "fresh" by default
tags:
#  - {match: "**/*:v*.*.*", fresh: forever}
#  - {match: "docker.io/library/*:*", fresh: 1h, grace: 6h, lists: 10m}
#  - {match: "ghcr.io/org/**", fresh: never, stale_if_error: 7d, on_delete: keep}
  - {match: "**", fresh: 5m}

# How long an upstream's 404 is remembered, and Docker Hub's 401 for a repository that it has never served; 0s: not at all.
missing: 30s

# Tags that were pulled within this time are checked with their registries once a day. If one was deleted, its image is kept for so long,
# and tidepool status names it (docs/upstreams.md); 0s: none of this.
keep_vanished: 30d

# So that images in use survive an outage of their registries (docs/outage.md), their missing layers are fetched in the background.
# - complete: always, never, or auto: unless uplink.price, fill: asked or keep_vanished: 0s is set
# - prefetch: also fetch the new image when a tag in use moves
# - lists: lets a job replace one list of tidepool warm --list at the clients' listener, and nothing else, with the secret in a file
in_use:
  complete: auto
  prefetch: false
#  lists: {prod: {token_file: /run/secrets/list-token}}

# How long a request waits for a rate limit to end before it is refused; 20s at most.
hold: 10s

# Ranges of a blob that is being downloaded: "arrived" sends them at once and cuts clients off if the blob turns out wrong; "proven" waits
# until it is verified.
ranges: arrived

# When tidepool fetches a whole blob if clients request only ranges of it: "auto" once half of it is stored, "whole" at once, "asked"
# never.
fill: auto

# Between two tidepools, a new layer can be sent as its difference from older ones (docs/slow-line.md).
deltas:
  # When an upstream that is a tidepool is asked for deltas: "auto" if its link is slow, "always" or "never". "wait" is "always" for a
  # metered link: clients wait until the delta is made.
  fetch: auto
  # How many deltas are made for other tidepools at a time. Each takes a CPU and up to 300 MB; 0: none is made.
  processors: 1

# How fast stored files are read to find damaged ones, or off.
scrub: 8MiB/s

# Read this file again when it changes, without SIGHUP.
reload_on_change: false

# How long new requests are accepted after SIGTERM. /readyz answers 503 at once, so that load balancers notice.
shutdown_delay: 0s

# How long running requests may take to finish after that.
drain: 30s

log:
  # debug, info, warn or error.
  level: info
  # console or json.
  format: console

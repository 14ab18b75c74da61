# Every chart value, with its default. README.md lists them in a table. Helm rejects unknown values.

# StatefulSet: a few members with one volume each, behind a Service. DaemonSet: one member per node, on a host port.
kind: StatefulSet

# The number of members in a StatefulSet.
replicas: 3

image:
  # May end in a digest: registry.corp/tidepool@sha256:…
  repository: tidepool
  # By default, a released chart uses the digest of its own release, and a checkout its appVersion. A digest (sha256:…) overrides the tag.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""

# tidepool's configuration, with the keys in deploy/config.yaml, such as upstreams, tags, warm and uplink. The chart itself sets listen,
# admin, metrics, data, disk, memory, cluster, shutdown_delay, drain, access.tls_cert and access.tls_key.
config: {}

# The networks of your nodes and pods. Only they may pull, unless config.access.rules, which come first, allow more. They are also the
# default of service.loadBalancerSourceRanges, and make service.externalTrafficPolicy default to Local. Nodes need this to pull private
# images without a login.
clientNetworks: []

# Run tidepool config check in a Job before each upgrade, with the new image, configuration and Secrets, and abort if it fails. Disable this
# if the same upgrade creates a Secret or ConfigMap that the pods use, or if another pod cannot mount extraVolumes.
checkUpgrades: true

cluster:
  # Whether the members share one cache. A single replica is a member too, so that it can be scaled safely.
  enabled: true
  # The replication factor. With 2, losing a member causes no new downloads.
  replicas: 1
  # Bytes per second at which each member fetches replicas after a membership change. Defaults to 64MiB; 0 means no limit.
  repairRate: ""
  # An existing Secret with the cluster secrets, one per line. By default, the chart generates one on the first install. Required for tools
  # that render without cluster access (Argo CD, helm template), because they cannot preserve a generated one.
  existingSecret: ""
  secretKey: secret
  tls:
    # Use your own mTLS certificates between members instead of deriving them from the secret. This is the name prefix of one
    # kubernetes.io/tls Secret per StatefulSet pod: with "member", the pod tidepool-0 uses member-0. Each certificate must have the pod's
    # name as its first DNS name and allow both server and client use, and ca.crt must hold the common CA. The README has a cert-manager
    # example.
    secretPrefix: ""
  # The failure domain: node, label (the topology.kubernetes.io/zone label) or none. Kubernetes 1.35 and later copy that label from the node
  # to the pod. With "node", the label describes proximity, so a new image crosses between two zones once rather than once per member.
  zone: node
  # The cluster's name, by default NAMESPACE/RELEASE. Members with a different name are rejected, even if they have the same secret or a
  # former member's address. Set it if the same release and secret run in several Kubernetes clusters whose pods can reach each other.
  label: ""
  # The address that members listen on. The default covers all IPv4 and IPv6 addresses.
  address: 0.0.0.0

# The disk budget. Defaults to 80% of a volume, or of persistence.size if the volume is only a directory on the node's disk, as with k3s.
# Without a volume, it defaults to half of the space that is free when the pod is created, capped at 80% of persistence.size if that is set.
disk: ""
# The in-memory cache for manifests and small blobs. resources.limits.memory must be at least 192Mi larger.
memory: 64MiB

persistence:
  # Give each StatefulSet member a volume. If false, and in a DaemonSet, the data is deleted with the pod. A DaemonSet that accepts pushes
  # therefore needs hostPath, a bucket for its hosted registries, or false here.
  enabled: true
  # The volume size, by default 50Gi, or the size limit of the ephemeral directory.
  size: ""
  storageClass: ""
  accessModes: [ReadWriteOnce]
  annotations: {}
  # Use an existing directory on the node instead, owned by user 65532. It outlives the pod, so a DaemonSet keeps its cache.
  hostPath: ""

# A stopping pod returns 503 on /readyz but keeps accepting requests for shutdownDelaySeconds, so that load balancers can react (by default
# 10). Running requests then get drainSeconds to finish. There is no preStop hook. The termination
# grace period is the sum plus 15 seconds.
shutdownDelaySeconds: null
drainSeconds: 60

updateStrategy:
  # How many pods to replace at a time, as a number or a percentage. The default is 10% for a DaemonSet and one for a StatefulSet, where
  # Kubernetes honors this value from 1.35. A DaemonSet also defaults to one if pushed images have neither a volume nor a bucket.
  maxUnavailable: ""

tls:
  # A kubernetes.io/tls Secret with the server certificate. Without it, clients use plain HTTP.
  existingSecret: ""
  # The key of the CA certificate in that Secret, such as cert-manager's ca.crt. The nodes' containerd then trusts that CA.
  caKey: ""

# The Secret and key that hold the secret key for config.bucket.access_key. Members reload it when it changes. Cloud identities
# (config.bucket.aws and google) do not need it. If everything durable is in the bucket, persistence.enabled can be false.
bucket:
  existingSecret: ""
  secretKey: secret

# Exposes the admin listener to the pods in networkPolicy.admin. Changes from there need a user or config.access.rules. For Prometheus, use
# metrics.expose instead.
admin:
  expose: false

# Exposes a read-only listener on port 5002, with /metrics, /livez, /readyz and /healthz.
metrics:
  expose: false

service:
  type: ClusterIP
  port: 5000
  nodePort: null
  # A fixed address, which lets you configure nodes before tidepool is installed.
  clusterIP: ""
  # SingleStack, PreferDualStack or RequireDualStack; and IPv4, IPv6 or both, in order of preference. By default, the cluster decides.
  ipFamilyPolicy: ""
  ipFamilies: []
  annotations: {}
  # Local preserves client addresses, so that config.connections_per_client applies per client. Otherwise a NodePort or LoadBalancer Service
  # hides them, and there is no limit unless config sets one.
  externalTrafficPolicy: ""
  loadBalancerSourceRanges: []
  # auto keeps clients in their zone on Kubernetes 1.31 and later. none, PreferClose, PreferSameZone or PreferSameNode overrides that.
  trafficDistribution: auto

# The host port and address of a DaemonSet's members. Only the node itself can reach 127.0.0.1. Set hostIP to "" on IPv6-only nodes, or if
# the network plugin does not support host ports on 127.0.0.1. Members then listen on all node addresses, and containerd uses the node's
# own.
hostPort:
  port: 5000
  hostIP: 127.0.0.1

# External access through an Ingress or a Gateway route. Both hide client addresses.
ingress:
  enabled: false
  className: ""
  annotations: {}
  hosts: []
  # As in Kubernetes: {secretName: …, hosts: […]}
  tls: []
httpRoute:
  enabled: false
  annotations: {}
  # The Gateway, whose listener holds the certificate: {name: …, namespace: …, sectionName: …}
  parentRefs: []
  hostnames: []
  # Set {request: 0s}, or gateways such as Envoy Gateway and Contour cut off every layer after 15 seconds. Some gateways reject this field.
  timeouts: {}

# A separate DaemonSet, NAME-nodes, configures containerd on each node as root. mode is write (maintain a hosts.toml in DIRECTORY/certs.d
# for each upstream until the release is removed), undo (remove those files) or off.
containerd:
  mode: write
  # Whether to configure nodes for a StatefulSet. A DaemonSet depends only on mode.
  configureNodes: false
  # Whether containerd may fall back to the registry if tidepool is down or cannot serve an image. Hosted and virtual upstreams never fall
  # back. If false, a node that lacks tidepool's own image may be unable to pull it.
  fallback: true
  directory: /etc/containerd
  # The HOST:PORT at which nodes reach the Service; by default, its cluster IP. Nodes that are configured at boot need a load balancer.
  address: ""
  # Which nodes to configure. By default, all Linux nodes for a StatefulSet, and the members' nodes for a DaemonSet.
  nodeSelector: {}
  tolerations: []
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 96Mi}

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may pull, and that may reach the admin and metrics listeners if those are exposed. An empty clients list allows
  # everyone; an empty admin or metrics list allows no one.
  clients: []
  admin: []
  metrics: []
  # Egress ports for registries and their storage and token servers. Ports in config, and in proxy addresses in extraEnv, are allowed too.
  # With [], only extraEgress can allow a registry.
  egressPorts: [443]
  # Additional NetworkPolicy egress rules.
  extraEgress: []

# A CronJob that reports the images this cluster runs, so that they survive a registry outage (docs/outage.md). It uses tidepool's image,
# may only list nodes, pods and workloads and read its Service, and has a token that can only replace its own list.
imageList:
  enabled: false
  name: kubernetes
  schedule: "17 * * * *"
  # Images to keep that no workload names, such as the sandbox image of a node pool that is scaled to zero. If no node reports an
  # image named pause, the sandbox image must be one of these: the one with that name, or else the first.
  extraImages: []
  # An existing Secret with that token, at least 16 characters long. By default, the chart generates one; with Argo CD, supply your own.
  existingSecret: ""
  secretKey: token
  # The URL at which the job reaches the members; by default, their Service. Set it if their certificate covers neither that name,
  # nor containerd.address, nor an address of the Service.
  server: ""

# For the Prometheus Operator. Requires metrics.expose, and networkPolicy.metrics to admit Prometheus.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

serviceAccount:
  create: true
  name: ""
  # Use these to bind a cloud identity for registry or bucket credentials.
  annotations: {}
  # Whether pods get a Kubernetes API token. tidepool needs it only to fetch the cluster's signing keys (docs/service-accounts.md).
  automount: false

# tidepool stays below 90% of the memory limit, unless GOMEMLIMIT in extraEnv overrides that. There is no CPU limit, because throttling
# would slow down pulls. With ephemeral data, the chart requests 1Gi of ephemeral-storage unless you set another request here.
resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 512Mi}

# On OpenShift, user and group 65532 are omitted from podSecurityContext, because the restricted-v2 policy assigns its own. auto detects
# OpenShift by its API; set true if you render the chart without cluster access.
openShift: auto

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# By default, a StatefulSet's pods are spread across nodes and zones where possible.
topologySpreadConstraints: []
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

extraEnv: []
extraVolumes: []
extraVolumeMounts: []
extraInitContainers: []

# Every value of the chart with its default; README.md beside this file has them in a table. Helm refuses unknown values.

# StatefulSet: some members with a volume each, behind a Service. DaemonSet: one member on every node, at a port of the node.
kind: StatefulSet

# The number of members of a StatefulSet.
replicas: 3

image:
  # It may end in a digest: registry.corp/tidepool@sha256:…
  repository: tidepool
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""

# tidepool's own configuration, with the keys of deploy/config.yaml: upstreams, tags, warm, uplink and so on. The chart sets these keys
# itself: listen, admin, metrics, data, disk, memory, cluster, shutdown_delay, drain, access.tls_cert and access.tls_key.
config: {}

# Whether helm upgrade first runs tidepool config check in a Job, with the new image, configuration and Secrets, and changes nothing if that
# fails. Turn it off if the same upgrade creates a Secret or ConfigMap that the pods use, or if extraVolumes cannot be mounted by another pod.
checkUpgrades: true

cluster:
  # Whether the members share one cache. A StatefulSet with one replica never is a cluster.
  enabled: true
  # How many members store each object. With 2, the loss of one member costs no second download.
  replicas: 1
  # Bytes per second at which each member receives copies after the members have changed. By default 64MiB; 0 is no limit.
  repairRate: ""
  # An existing Secret with the members' secrets, one per line. By default the chart creates one at the first install. Tools that render
  # the chart without access to the cluster (Argo CD, helm template) cannot keep that one: there this value is required.
  existingSecret: ""
  secretKey: secret
  tls:
    # Your own certificates for the connections between members, instead of those that members make from the secret. This is the common
    # prefix of Secrets of type kubernetes.io/tls, one for each pod of a StatefulSet: with "member", the pod tidepool-0 uses member-0.
    # The first DNS name of a certificate must be the pod's name, it must be valid for servers and clients, and ca.crt must have the
    # authority of all. The README has an example with cert-manager.
    secretPrefix: ""
  # Members that fail together: node (those on one node), label (those with the same label topology.kubernetes.io/zone), or none.
  # Kubernetes 1.35 and later copies this label from the node to the pod. With "node" it says which members are near each other: a new
  # image then crosses the border between two zones once, and not once for each member.
  zone: node
  # The cluster's name, by default NAMESPACE/RELEASE. Members with another name are refused, even if they have the same secret or the
  # former address of a member. Set it if the same release with the same secret runs in several Kubernetes clusters whose pods reach
  # each other.
  label: ""
  # The address at which members listen. The default is every address, by IPv4 and IPv6.
  address: 0.0.0.0

# The disk budget. By default 80% of a volume of its own. In a directory of the node: half of what is free when the pod is new, and at
# most 80% of persistence.size, if that is set.
disk: ""
# Memory for manifests and small blobs. resources.limits.memory must be at least 192Mi larger.
memory: 64MiB

persistence:
  # A volume for each member of a StatefulSet. If false, and for a DaemonSet, the data are in a directory that is deleted with the pod.
  enabled: true
  # The size of a volume, by default 50Gi; or the size limit of that directory.
  size: ""
  storageClass: ""
  accessModes: [ReadWriteOnce]
  annotations: {}
  # An existing directory of the node instead, which belongs to user 65532. It outlives the pod, so a DaemonSet keeps its content.
  hostPath: ""

# A pod that stops answers 503 at /readyz and accepts new requests for shutdownDelaySeconds, until load balancers have noticed (by
# default 10 for a StatefulSet, 0 for a DaemonSet). Then running requests may finish within drainSeconds. There is no preStop hook. The
# termination grace period is the sum and 15 s.
shutdownDelaySeconds: null
drainSeconds: 60

updateStrategy:
  # How many pods are replaced at a time: a number, or a share such as 10%. By default 10% of a DaemonSet, and one of a StatefulSet, for
  # which Kubernetes uses this value from 1.35 on. It is one for a DaemonSet too if pushed images have neither a volume nor a bucket.
  maxUnavailable: ""

tls:
  # A Secret of type kubernetes.io/tls with the server's certificate for clients. Without it clients use plain http.
  existingSecret: ""
  # The key in that Secret with the authority's certificate, such as cert-manager's ca.crt. The nodes' containerd then trusts it.
  caKey: ""

# The Secret with the secret of config.bucket.access_key, and the key in it. Members read it again when it changes. Not for logins that a
# cloud makes (config.bucket.aws and google). With a bucket for all that must last, persistence.enabled can be false.
bucket:
  existingSecret: ""
  secretKey: secret

# Opens the admin listener to other pods, as networkPolicy.admin allows. Without config.access.rules it has no login. For Prometheus use
# metrics.expose instead.
admin:
  expose: false

# Opens a listener for monitoring at port 5002: /metrics, /livez, /readyz and /healthz, which change nothing.
metrics:
  expose: false

service:
  type: ClusterIP
  port: 5000
  nodePort: null
  # A fixed address, by which nodes can be configured before tidepool is installed.
  clusterIP: ""
  # SingleStack, PreferDualStack or RequireDualStack; and IPv4, IPv6 or both, in this order. By default the cluster decides.
  ipFamilyPolicy: ""
  ipFamilies: []
  annotations: {}
  # Local keeps clients' addresses, so that config.connections_per_client limits each client. Otherwise a NodePort or LoadBalancer
  # Service hides them, and there is no limit unless config sets one.
  externalTrafficPolicy: ""
  loadBalancerSourceRanges: []

# The port and the address at which a DaemonSet's members listen on their nodes. Only the node itself reaches 127.0.0.1. Set hostIP to ""
# if the network plugin does not support host ports at 127.0.0.1, or if nodes have IPv6 only: then members listen at every address of the
# node, and containerd uses the node's own.
hostPort:
  port: 5000
  hostIP: 127.0.0.1

# Access from outside of the cluster, by an Ingress or by a route of a Gateway. Both hide clients' addresses.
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
  # The Gateway, whose listener has the certificate: {name: …, namespace: …, sectionName: …}
  parentRefs: []
  hostnames: []

# A second DaemonSet, NAME-nodes, configures each node's containerd, as root. mode is write: keep a hosts.toml in DIRECTORY/certs.d for
# each registry that tidepool pulls from, until the release is removed; undo: remove these files; or off: do nothing.
containerd:
  mode: write
  # Whether to configure nodes for a StatefulSet. For a DaemonSet only mode counts.
  configureNodes: false
  # Whether containerd may ask the registry itself if tidepool does not run or cannot serve an image. It never does that for hosted and
  # virtual upstreams, whose images only tidepool has. If false, a node that does not have
  # tidepool's own image may be unable to pull it.
  fallback: true
  directory: /etc/containerd
  # HOST:PORT at which nodes reach the members' Service; by default its cluster IP.
  address: ""
  # Which nodes are configured. By default all Linux nodes for a StatefulSet, and the members' nodes for a DaemonSet.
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
  # Who may pull, and who may reach the listeners for operators and for monitoring if they are exposed: lists of peers as in a
  # NetworkPolicy. An empty list of clients allows everybody; an empty list of the others allows nobody.
  clients: []
  admin: []
  metrics: []
  # Ports of registries, their storage servers and token servers. Those in config and in the proxies' addresses in extraEnv are allowed
  # as well. With [] no registry is allowed except by extraEgress.
  egressPorts: [443]
  # More rules, as in a NetworkPolicy.
  extraEgress: []

# A CronJob that tells tidepool which images this cluster runs, so that they survive an outage of their registries (docs/outage.md). It
# uses tidepool's image, may only list nodes, pods and workloads, and has a token that can only replace its list.
imageList:
  enabled: false
  name: kubernetes
  schedule: "17 * * * *"
  # An existing Secret with that token, of 16 characters or more. By default the chart creates one; with Argo CD, name your own.
  existingSecret: ""
  secretKey: token
  # The URL at which the job reaches the members; by default their Service. Set it if their certificate is not valid for that name.
  server: ""

# For the Prometheus operator. It needs metrics.expose, and networkPolicy.metrics to let Prometheus in.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

serviceAccount:
  create: true
  name: ""
  # They bind a cloud's identity, for logins that a cloud makes.
  annotations: {}
  # Whether pods get a token for the Kubernetes API. tidepool does not use it.
  automount: false

# tidepool keeps below 90 % of the memory limit; GOMEMLIMIT in extraEnv overrides that. There is no CPU limit, because throttling would
# slow down pulls. If the data are in a directory that is deleted with the pod, the chart requests 1Gi of ephemeral-storage, unless you set
# another request here.
resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 512Mi}

# On OpenShift, the user and group 65532 are left out of podSecurityContext, because the restricted-v2 policy assigns its own. auto detects
# OpenShift by its API; set true where the chart is rendered without access to the cluster.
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

# By default a StatefulSet's pods are spread over nodes and zones where possible.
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

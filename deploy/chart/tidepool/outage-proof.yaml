# With these values and the boot script, a new node starts while every registry is down. See docs/kubernetes.md.
clientNetworks: [10.0.0.0/24, 10.244.0.0/16]  # your nodes and pods; everyone else is denied
service:
  type: LoadBalancer
  annotations: {}                             # your cloud's annotation for an internal load balancer
containerd:
  configureNodes: true
  address: tidepool.corp:5000                 # the load balancer; nodes must resolve it without cluster DNS
imageList: {enabled: true}
config:
  upstreams:                                  # all registries with private images, and that of tidepool's own image
    docker.io: {docker_config: /run/registries}
    registry.corp: {docker_config: /run/registries}
extraVolumes: [{name: registries, secret: {secretName: registries}}]
extraVolumeMounts: [{name: registries, mountPath: /run/registries, readOnly: true}]

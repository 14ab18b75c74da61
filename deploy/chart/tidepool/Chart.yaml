apiVersion: v2
name: tidepool
description: A pull-through caching registry proxy, many of them as one cache
type: application
# The only place that has tidepool's version: the binary and the release scripts read it from here.
version: &version 1.9.0
appVersion: *version
kubeVersion: ">=1.28.0-0"
keywords: [oci, registry, cache, mirror]
home: https://github.com/tidepool-oci/tidepool
sources: [https://github.com/tidepool-oci/tidepool]
annotations:
  artifacthub.io/license: Apache-2.0

# The .deb and .rpm packages. deploy/package/build replaces WORK with the directory that has the binary.
name: tidepool
arch: ${ARCH}
platform: linux
version: ${VERSION}
section: net
priority: optional
maintainer: The tidepool developers (https://github.com/tidepool-oci/tidepool)
homepage: https://github.com/tidepool-oci/tidepool
license: Apache-2.0
description: |
  pull-through caching registry proxy
  Tidepool caches the container images that are pulled through it, and keeps
  serving them when the registry is slow, rate-limited or down.
recommends: [ca-certificates]
rpm: {buildhost: localhost} # or the package would depend on the name of the host that builds it
contents:
  - {src: WORK/tidepool, dst: /usr/bin/tidepool, file_info: {mode: 0755}}
  - {src: deploy/tidepool.service, dst: /usr/lib/systemd/system/tidepool.service, file_info: {mode: 0644}}
  - {src: deploy/package/check-service.sh, dst: /usr/lib/tidepool/check-service.sh, file_info: {mode: 0644}}
  - {src: deploy/package/needrestart.conf, dst: /etc/needrestart/conf.d/tidepool.conf, type: config, packager: deb, file_info: {mode: 0644}}
  - {src: deploy/config.yaml, dst: /usr/share/doc/tidepool/config.yaml, file_info: {mode: 0644}}
  - {src: README.md, dst: /usr/share/doc/tidepool/README.md, file_info: {mode: 0644}}
  - {src: CHANGELOG.md, dst: /usr/share/doc/tidepool/CHANGELOG.md, file_info: {mode: 0644}}
  - {src: "docs/*.md", dst: /usr/share/doc/tidepool/docs/, file_info: {mode: 0644}}
  - {src: "docs/reference/*", dst: /usr/share/doc/tidepool/docs/reference/, file_info: {mode: 0644}}
  - {src: "docs/internals/*", dst: /usr/share/doc/tidepool/docs/internals/, file_info: {mode: 0644}}
  - {src: "docs/images/*", dst: /usr/share/doc/tidepool/docs/images/, file_info: {mode: 0644}}
  - {src: deploy/config.yaml, dst: /usr/share/doc/tidepool/deploy/config.yaml, file_info: {mode: 0644}}
  - {src: "deploy/monitoring/*", dst: /usr/share/doc/tidepool/deploy/monitoring/, file_info: {mode: 0644}}
  - {src: deploy/package/config.yaml, dst: /etc/tidepool/config.yaml, type: config|noreplace, file_info: {mode: 0640, group: tidepool}}
  - {dst: /etc/tidepool, type: dir, file_info: {mode: 0750, group: tidepool}}
  - {src: "WORK/man/*.8.gz", dst: /usr/share/man/man8/}
  - {src: WORK/completion.bash, dst: /usr/share/bash-completion/completions/tidepool, file_info: {mode: 0644}}
  - {src: WORK/completion.zsh, dst: /usr/share/zsh/vendor-completions/_tidepool, file_info: {mode: 0644}}
  - {src: WORK/completion.fish, dst: /usr/share/fish/vendor_completions.d/tidepool.fish, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/tidepool/copyright, file_info: {mode: 0644}}
scripts:
  preinstall: deploy/package/preinstall.sh
  postinstall: deploy/package/postinstall.sh
  preremove: deploy/package/preremove.sh
  postremove: deploy/package/postremove.sh

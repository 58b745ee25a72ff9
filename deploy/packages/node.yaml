# The nfpm configuration for the node and its CLI. ./build sets VERSION, ARCH, BIN and STAGE.
name: saltpeter
arch: ${ARCH}
platform: linux
version: ${VERSION}
version_schema: none
section: admin
priority: optional
maintainer: The Saltpeter authors <https://github.com/syscollective/saltpeter/issues>
homepage: https://github.com/syscollective/saltpeter
license: MIT
description: |
  cron for fleets of machines managed with Salt: node and CLI
  Nodes agree by Raft on what runs when, and any of them may fail. Jobs are
  YAML files in /etc/saltpeter. Machines need the package saltpeter-wrapper,
  or the Salt state that brings the same program.
umask: 0o022
recommends: [saltpeter-wrapper, logrotate]
suggests: [salt-master]
contents:
  - {src: "${BIN}/saltpeter", expand: true, dst: /usr/bin/saltpeter, file_info: {mode: 0755}}
  - {src: "${BIN}/spctl", expand: true, dst: /usr/bin/spctl, file_info: {mode: 0755}}
  - {src: "../systemd/saltpeter.service", dst: /usr/lib/systemd/system/saltpeter.service, file_info: {mode: 0644}}
  - {src: saltpeter.sysusers, dst: /usr/lib/sysusers.d/saltpeter.conf, file_info: {mode: 0644}}
  - {dst: /etc/saltpeter, type: dir, file_info: {mode: 0750}}
  - {src: "${STAGE}/completion.bash", expand: true, dst: /usr/share/bash-completion/completions/spctl,
     file_info: {mode: 0644}}
  - {src: "${STAGE}/completion.zsh", expand: true, dst: /usr/share/zsh/vendor-completions/_spctl,
     file_info: {mode: 0644}, packager: deb}
  - {src: "${STAGE}/completion.zsh", expand: true, dst: /usr/share/zsh/site-functions/_spctl,
     file_info: {mode: 0644}, packager: rpm}
  - {src: "${STAGE}/completion.fish", expand: true, dst: /usr/share/fish/vendor_completions.d/spctl.fish,
     file_info: {mode: 0644}}
  - {src: "${STAGE}/man", expand: true, dst: /usr/share/man, type: tree}
  # The files with which a Salt master installs the wrapper on its minions; see docs/quickstart.md.
  - {src: "${STAGE}/salt", expand: true, dst: /usr/share/saltpeter/salt, type: tree}
  # The files of docs/production.md.
  - {src: "${STAGE}/production", expand: true, dst: /usr/share/saltpeter/production, type: tree}
  - {src: ../prometheus/saltpeter.rules.yaml, dst: /usr/share/saltpeter/saltpeter.rules.yaml, file_info: {mode: 0644}}
  - {src: ../haproxy/haproxy.cfg, dst: /usr/share/saltpeter/haproxy.cfg, file_info: {mode: 0644}}
  - {src: saltpeter.logrotate, dst: /etc/logrotate.d/saltpeter, type: "config|noreplace", file_info: {mode: 0644}}
  - {src: copyright, dst: /usr/share/doc/saltpeter/copyright, file_info: {mode: 0644}}
  - {src: ../../LICENSE, dst: /usr/share/doc/saltpeter/LICENSE, file_info: {mode: 0644}}
  - {src: "${STAGE}/NOTICE.gz", expand: true, dst: /usr/share/doc/saltpeter/NOTICE.gz, file_info: {mode: 0644}}
  - {src: "${STAGE}/changelog.gz", expand: true, dst: /usr/share/doc/saltpeter/changelog.gz, file_info: {mode: 0644}}
  - {src: ../examples/python.yaml, dst: /usr/share/doc/saltpeter/examples/python.yaml, file_info: {mode: 0644}}
  - {src: saltpeter-node.yaml, dst: /usr/share/doc/saltpeter/examples/saltpeter-node.yaml, file_info: {mode: 0644}}
scripts:
  postinstall: postinst
  preremove: prerm
  postremove: postrm
deb:
  compression: xz
rpm:
  compression: zstd:19
  buildhost: reproducible

# The nfpm configuration for the wrapper, for sites that install it by package instead of from Salt's file server.
name: saltpeter-wrapper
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
  cron for fleets of machines managed with Salt: what runs the commands
  Salt starts this program on a machine when a job is due. It runs the command
  and reports to the nodes. It is no daemon and opens no port.
umask: 0o022
contents:
  - {src: "${BIN}/sp_wrapper", expand: true, dst: /usr/bin/sp_wrapper, file_info: {mode: 0755}}
  - {src: copyright, dst: /usr/share/doc/saltpeter-wrapper/copyright, file_info: {mode: 0644}}
  - {src: ../../LICENSE, dst: /usr/share/doc/saltpeter-wrapper/LICENSE, file_info: {mode: 0644}}
  - {src: "${STAGE}/NOTICE.gz", expand: true, dst: /usr/share/doc/saltpeter-wrapper/NOTICE.gz, file_info: {mode: 0644}}
deb:
  compression: xz
rpm:
  compression: zstd:19
  buildhost: reproducible
scripts:
  postremove: wrapper-postrm

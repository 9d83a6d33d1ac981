# nfpm configuration for the .deb and .rpm. tools/release sets VERSION and ARCH and puts the files
# in STAGE.
name: lsnode
version: ${VERSION}
arch: ${ARCH}
platform: linux
section: database
priority: optional
maintainer: The lsnode project <https://github.com/lsnode/lsnode>
vendor: The lsnode project
homepage: https://github.com/lsnode/lsnode
license: Apache-2.0
description: |
  SQLite replication with automatic failover
  lsnode replicates ordinary SQLite files from a primary to read replicas, fails over
  automatically, and backs them up continuously for point-in-time recovery.
rpm:
  buildhost: localhost # fixed, so that the package is reproducible on any host
contents:
  - {src: "${STAGE}/lsnode", dst: /usr/bin/lsnode, expand: true, file_info: {mode: 0755}}
  - {src: "${STAGE}/lsnode.service", dst: /usr/lib/systemd/system/lsnode.service, expand: true, file_info: {mode: 0644}}
  # "lsnode setup" edits /etc/lsnode/lsnode.yml, so dpkg would ask about a packaged one whenever the example changes.
  # postinstall.sh creates it instead. The RPM still lists it, because rpm renames a file that an upgrade drops.
  - {src: "${STAGE}/lsnode.yml", dst: /usr/share/lsnode/lsnode.yml, expand: true, file_info: {mode: 0644}}
  - {dst: /etc/lsnode/lsnode.yml, type: ghost, file_info: {mode: 0644}}
  - {dst: /etc/lsnode, type: dir, packager: deb, file_info: {mode: 0755}}
  - {src: "${STAGE}/man/*.gz", dst: /usr/share/man/man1/, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/completions/lsnode.bash", dst: /usr/share/bash-completion/completions/lsnode, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/completions/_lsnode", dst: /usr/share/zsh/vendor-completions/_lsnode, packager: deb, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/completions/_lsnode", dst: /usr/share/zsh/site-functions/_lsnode, packager: rpm, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/completions/lsnode.fish", dst: /usr/share/fish/vendor_completions.d/lsnode.fish, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/LICENSE", dst: /usr/share/doc/lsnode/copyright, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/LICENSES", dst: /usr/share/doc/lsnode/LICENSES, expand: true, file_info: {mode: 0644}}
  # Messages cite the manual's pages as docs/PAGE.md.
  - {src: "${STAGE}/docs/", dst: /usr/share/doc/lsnode/docs, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/deploy/", dst: /usr/share/doc/lsnode/deploy, expand: true, file_info: {mode: 0644}}
  - {src: "${STAGE}/*.md", dst: /usr/share/doc/lsnode/, expand: true, file_info: {mode: 0644}}
scripts:
  postinstall: ${SCRIPTS}/postinstall.sh
  preremove: ${SCRIPTS}/preremove.sh
  postremove: ${SCRIPTS}/postremove.sh
overrides:
  deb:
    depends: [passwd]
    recommends: [ca-certificates]
  rpm:
    depends: [/usr/sbin/useradd] # by path, because the package name differs between distributions
    recommends: [ca-certificates]

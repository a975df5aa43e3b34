# The deb and the rpm. deploy/release.sh runs nFPM in a copy of this directory, in which it has prepared the sources.
#
# The packages own nothing in /etc/lockstep, /var/lib/lockstep or /var/log/lockstep. A package manager therefore cannot
# remove or replace a node's data, its certificates or its configuration.
name: lockstep
version: ${VERSION}
arch: ${ARCH}
section: admin
priority: optional
maintainer: Lockstep maintainers <lockstep-kms@users.noreply.github.com>
homepage: https://github.com/lockstep-kms/lockstep
license: Apache-2.0
description: |-
  key management cluster with the APIs of AWS KMS and Vault
  Three or five nodes replicate keys with Raft, and operators unseal them with
  key shares. This package has the node and the command line. It never starts
  or restarts a node, and removing it keeps the node's data.
umask: 0o022
suggests: [opensc, openssl] # for unseal-pkcs11

scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
  postremove: postremove.sh

overrides:
  deb:
    depends: [passwd]
rpm:
  buildhost: lockstep # The default is the name of the builder's machine.
  requires:
    post: [shadow-utils]

contents:
  - {src: archive/lockstep, dst: /usr/bin/lockstep}
  - {src: lockstep, dst: /usr/bin/age-plugin-lockstep, type: symlink, file_info: {mode: 0777}}
  - {dst: /usr/libexec/lockstep, type: dir}
  - {src: archive/deploy/unseal-pkcs11, dst: /usr/libexec/lockstep/unseal-pkcs11}
  - {src: archive/deploy/archive-audit.sh, dst: /usr/libexec/lockstep/archive-audit.sh}
  - {src: "*.service", dst: /usr/lib/systemd/system/}
  - {src: needrestart.conf, dst: /etc/needrestart/conf.d/lockstep.conf, type: config|noreplace}

  - {src: archive/completions/lockstep.bash, dst: /usr/share/bash-completion/completions/lockstep}
  - {src: archive/completions/lockstep.fish, dst: /usr/share/fish/vendor_completions.d/lockstep.fish}
  - {src: archive/completions/lockstep.zsh, dst: /usr/share/zsh/vendor-completions/_lockstep, packager: deb}
  - {src: archive/completions/lockstep.zsh, dst: /usr/share/zsh/site-functions/_lockstep, packager: rpm}
  - {src: man1/*, dst: /usr/share/man/man1/}

  - {dst: /usr/share/lockstep, type: dir}
  - {src: archive/deploy/config.yaml, dst: /usr/share/lockstep/config.yaml}
  - {src: archive/deploy/tpm.conf, dst: /usr/share/lockstep/tpm.conf}
  - {src: archive/deploy/pkcs11.conf, dst: /usr/share/lockstep/pkcs11.conf}
  - {dst: /usr/share/lockstep/prometheus, type: dir}
  - {src: archive/deploy/prometheus/*, dst: /usr/share/lockstep/prometheus/}
  - {dst: /usr/share/lockstep/grafana, type: dir}
  - {src: archive/deploy/grafana/*, dst: /usr/share/lockstep/grafana/}
  - {dst: /usr/share/lockstep/balancers, type: dir}
  - {src: archive/deploy/balancers/*, dst: /usr/share/lockstep/balancers/}

  - {dst: /usr/share/doc/lockstep, type: dir}
  - {src: CHANGELOG.md.gz, dst: /usr/share/doc/lockstep/changelog.gz}
  - {src: archive/THIRD-PARTY-LICENSES, dst: /usr/share/doc/lockstep/THIRD-PARTY-LICENSES}
  - {src: copyright, dst: /usr/share/doc/lockstep/copyright, packager: deb}
  - {src: archive/LICENSE, dst: /usr/share/doc/lockstep/LICENSE, type: license, packager: rpm}
  - {src: lintian-overrides, dst: /usr/share/lintian/overrides/lockstep, packager: deb}

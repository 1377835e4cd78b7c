# The nfpm configuration for the .deb and the .rpm. packaging/package uses it.
name: kinstall
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: admin
maintainer: The kinstall authors <https://github.com/kinstall/kinstall>
homepage: https://github.com/kinstall/kinstall
license: Apache-2.0
description: |-
  highly available Kubernetes clusters on your own machines
  kinstall turns one inventory into a highly available Kubernetes cluster, over
  SSH. It shows what it will change before it changes anything, and a second run
  changes nothing.
rpm:
  buildhost: localhost # the default is the machine's name, which is not reproducible
contents:
  - {src: kinstall, dst: /usr/bin/kinstall}
  - {src: kinstall.1.gz, dst: /usr/share/man/man1/kinstall.1.gz}
  - {src: docs, dst: /usr/share/doc/kinstall/docs, type: tree}
  - {src: completions/kinstall.bash, dst: /usr/share/bash-completion/completions/kinstall}
  - {src: completions/kinstall.fish, dst: /usr/share/fish/vendor_completions.d/kinstall.fish}
  - {src: completions/_kinstall, dst: /usr/share/zsh/vendor-completions/_kinstall, packager: deb}
  - {src: completions/_kinstall, dst: /usr/share/zsh/site-functions/_kinstall, packager: rpm}
  - {src: LICENSE, dst: /usr/share/doc/kinstall/copyright, packager: deb}
  - {src: LICENSE, dst: /usr/share/licenses/kinstall/LICENSE, packager: rpm, type: license}

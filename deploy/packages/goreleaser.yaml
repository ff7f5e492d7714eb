# The script "build" runs GoReleaser with this file, always in snapshot mode, which needs no tag and publishes nothing.
version: 2
project_name: locus
dist: dist
snapshot: {version_template: "{{ .Env.VERSION }}"}
builds:
  - main: ./cmd/locus
    targets: [linux_amd64, linux_arm64, darwin_arm64]
    env: [CGO_ENABLED=0]
    flags: [-trimpath]
    ldflags: ["-s -w -X main.release={{ .Version }}"]
archives:
  - wrap_in_directory: true
    files:
      - LICENSE
      - {src: deploy/packages/THIRD-PARTY-NOTICES, strip_parent: true}
      - README.md
      - CHANGELOG.md
      - deploy/README.md
      - deploy/systemd/*
nfpms:
  - formats: [deb]
    description: Distributed, ordered key-value store that runs functions where the data lives
    maintainer: The Locus maintainers
    section: database
    dependencies: [passwd]
    recommends: [ca-certificates]
    umask: 0o022
    scripts: {postinstall: deploy/packages/postinst, preremove: deploy/packages/prerm}
    contents:
      - {src: "{{ .Env.WORK }}/*.service", dst: /lib/systemd/system/}
      - {src: deploy/systemd/sysctl.conf, dst: /usr/lib/sysctl.d/10-locus.conf}
      - {src: deploy/systemd/needrestart.conf, dst: /etc/needrestart/conf.d/locus.conf, type: config}
      # These files hold secrets. systemd reads them as root.
      - {src: deploy/packages/locus.env.example, dst: /etc/locus/locus.env, type: config, file_info: {mode: 0o600}}
      - {src: deploy/packages/backup.env.example, dst: /etc/locus-backup/backup.env, type: config, file_info: {mode: 0o600}}
      - {src: deploy/README.md, dst: /usr/share/doc/locus/README.md}
      - {src: LICENSE, dst: /usr/share/doc/locus/copyright}
      - {src: deploy/packages/THIRD-PARTY-NOTICES, dst: /usr/share/doc/locus/THIRD-PARTY-NOTICES}
checksum: {disable: true} # the script writes one file that also covers the clients

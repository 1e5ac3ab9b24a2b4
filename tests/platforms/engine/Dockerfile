# Docker of Debian's next release, on Quorun's image `base`. Unlike those of unstable, its packages can always be installed.
ARG BASE
FROM ${BASE}
ARG DEBIAN_MIRROR
RUN set -eu; \
    mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' 'Release: trixie' | head -n 1); \
    echo "deb $mirror forky main" > /etc/apt/sources.list.d/next.list; \
    printf '%s\n' 'Package: *' 'Pin: release n=forky' 'Pin-Priority: 100' > /etc/apt/preferences; \
    sh /usr/local/lib/quorun/debian install docker-registry systemd-standalone-sysusers \
        containerd/forky docker.io/forky docker-buildx/forky docker-cli/forky docker-compose/forky runc/forky; \
    sh /usr/local/lib/quorun/debian clean; \
    mkdir -p /etc/docker; \
    echo '{"features": {"containerd-snapshotter": true}}' > /etc/docker/daemon.json
COPY serve.sh enter.sh /

# quorun/sandbox-nim: Nim from Debian's backports, on top of the standard image.
ARG BASE=quorun/sandbox:0.2.0
FROM ${BASE}

RUN set -eu; \
    apt-get update; \
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Codename: trixie' | head -n 1); \
    echo "deb $mirror trixie-backports main" > /etc/apt/sources.list.d/backports.list; \
    apt-get update; \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends nim/trixie-backports; \
    apt-get clean; \
    rm -rf /etc/apt/sources.list.d/backports.list /var/lib/apt/lists/* /var/cache/apt/*.bin /var/log/apt /var/log/dpkg.log

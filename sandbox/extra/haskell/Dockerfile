# quorun/sandbox-haskell: GHC, on top of the standard image.
ARG BASE=quorun/sandbox:0.2.0
FROM ${BASE}

# Left out: GHC and Cabal as libraries, for programs that work on Haskell programs.
RUN set -eu; \
    printf 'path-exclude=%s\n' \
        '/usr/lib/ghc/lib/*/ghc-9*/*.a' '/usr/lib/ghc/lib/*/ghc-9*/*hi' '/usr/lib/ghc/lib/*/Cabal-*/*.a' '/usr/lib/ghc/lib/*/Cabal-*/*hi' \
        > /etc/dpkg/dpkg.cfg.d/quorun-haskell; \
    apt-get update; \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ghc; \
    apt-get clean; \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /var/log/apt /var/log/dpkg.log; \
    find / -xdev -type f -perm /6000 -exec chmod a-s {} +

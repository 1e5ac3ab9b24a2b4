# quorun/sandbox-haskell: GHC, on top of the standard image.
ARG BASE=quorun.invalid/sandbox:2.0.0
FROM ${BASE}
ARG DEBIAN_MIRROR

# Left out: GHC and Cabal as libraries, for programs that work on Haskell programs.
RUN set -eu; \
    printf 'path-exclude=%s\n' \
        '/usr/lib/ghc/lib/*/ghc-9*/*.a' '/usr/lib/ghc/lib/*/ghc-9*/*hi' '/usr/lib/ghc/lib/*/Cabal-*/*.a' '/usr/lib/ghc/lib/*/Cabal-*/*hi' \
        > /etc/dpkg/dpkg.cfg.d/quorun-haskell; \
    sh /usr/local/lib/quorun/debian install ghc; \
    sh /usr/local/lib/quorun/debian clean

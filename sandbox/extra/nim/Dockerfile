# quorun/sandbox-nim: Nim from Debian's backports, on top of the standard image.
ARG BASE=quorun.invalid/sandbox:2.0.0
FROM ${BASE}
ARG DEBIAN_MIRROR

RUN set -eu; \
    BACKPORTS=nim sh /usr/local/lib/quorun/debian install nim; \
    sh /usr/local/lib/quorun/debian clean

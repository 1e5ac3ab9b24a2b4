# quorun/sandbox-science: R and Octave, on top of the standard image.
ARG BASE=quorun.invalid/sandbox:2.0.0
FROM ${BASE}
ARG DEBIAN_MIRROR

RUN set -eu; \
    sh /usr/local/lib/quorun/debian install octave r-base-core; \
    sh /usr/local/lib/quorun/debian clean

# A node of the cluster, from the top of the tree: `docker build -f node/Dockerfile .`
# Where deploy.sh has the program already, it builds only the last stage.
ARG BASE=debian:trixie-slim
# the same Debian, so that the C library fits
ARG RUST=rust:1.95-slim-trixie

FROM ${RUST} AS program
WORKDIR /src
ARG PROFILE=release
ARG FEATURES=
# jemalloc is built with make
RUN [ -z "$FEATURES" ] || command -v make > /dev/null \
    || { apt-get update && apt-get install -y --no-install-recommends make && rm -rf /var/lib/apt/lists/*; }
COPY . .
# where a published program finds its release
ARG QUORUN_RELEASES
# target/host has the certificates of the machine that builds
RUN set -eu; mkdir -p target/host; \
    (cd target/host && sh ../../sandbox/image/build/online cargo fetch --locked --target host-tuple); \
    cargo build --profile "$PROFILE" --features "$FEATURES" --locked -p quorun; \
    cp "target/$PROFILE/quorun" /quorun; \
    rm -rf target

FROM ${BASE}
COPY --from=program /quorun /usr/local/bin/quorun

# clients, and the other nodes
EXPOSE 8080 7000
VOLUME /data
ENV QUORUN_DATA=/data

HEALTHCHECK --interval=5s --timeout=3s --start-period=20s --retries=3 CMD ["quorun", "health"]
ENTRYPOINT ["quorun"]
CMD ["serve"]

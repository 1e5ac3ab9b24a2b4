# A node of the cluster, from the top of the tree: `docker build -f node/Dockerfile .`
# Where deploy.sh has the program already, it builds only the last stage.
ARG BASE=debian:trixie-slim
# the same Debian, so that the C library fits
ARG RUST=rust:1.100-slim-trixie

# The workspace with empty programs and libraries. An edit of a source leaves this unchanged, and with it the layer of the
# compiled dependencies. A cache mount would be shorter, but needs BuildKit.
FROM ${RUST} AS outline
WORKDIR /src
COPY . .
# target/host has the certificates of the host that builds
RUN set -eu; mkdir -p /outline target/host; \
    cargo metadata --format-version 1 --no-deps --offline | grep -o '"src_path":"/src/[^"]*' | cut -d / -f 3- | while read -r file; do \
        printf '#![allow(warnings)]\nfn main() {}\n' | install -D -m 644 /dev/stdin "$(realpath -m "/outline/$file")"; \
    done; \
    find . -name Cargo.toml -exec cp --parents -t /outline {} +; \
    cp -R --parents -t /outline Cargo.lock .cargo node/consensus/base2histogram node/embedded/build.rs sandbox/image/build/online target/host

FROM ${RUST} AS program
WORKDIR /src
ARG PROFILE=release
ARG FEATURES=
# jemalloc is built with make
RUN [ -z "$FEATURES" ] || command -v make > /dev/null \
    || { apt-get update && apt-get install -y --no-install-recommends make && rm -rf /var/lib/apt/lists/*; }
COPY --from=outline /outline .
RUN set -eu; \
    (cd target/host && sh ../../sandbox/image/build/online cargo fetch --locked --target host-tuple); \
    cargo build --profile "$PROFILE" --features "$FEATURES" --locked -p quorun

COPY . .
# where a published program finds its release
ARG QUORUN_RELEASES
# Cargo goes by the times of files. All sources must look new, except those that openraft depends on.
RUN set -eu; \
    find node proto sandbox -name '*.rs' -exec touch {} +; \
    find node/consensus/base2histogram -exec touch -d 2000-01-01 {} +; \
    cargo build --profile "$PROFILE" --features "$FEATURES" --locked -p quorun; \
    cp "target/$PROFILE/quorun" /quorun; \
    cp target/warden/*/warden/quorun-warden /quorun-warden; \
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

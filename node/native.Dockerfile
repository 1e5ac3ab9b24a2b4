# A node with the standard languages, for an unprivileged container without a socket. `./deploy.sh images --native` builds it, in a
# directory that has the program.
ARG BASE=quorun.invalid/sandbox:2.0.0
FROM ${BASE}
ARG DEBIAN_MIRROR

# tini reaps the orphans that a killed sandbox leaves. A new volume takes the owner of /data.
RUN set -eu; \
    sh /usr/local/lib/quorun/debian install tini; \
    sh /usr/local/lib/quorun/debian clean; \
    install -d -m 700 -o 10001 -g 10001 /data
COPY quorun /usr/local/bin/quorun

USER 10001:10001
# clients, and the other nodes
EXPOSE 8080 7000
VOLUME /data

# A cluster of one node. At this HTTP address, it refuses to start without tokens.
ENV HOME=/data \
    QUORUN_EXECUTOR=native \
    QUORUN_ID=1 \
    QUORUN_PEERS=1=127.0.0.1:7000 \
    QUORUN_HTTP=0.0.0.0:8080 \
    QUORUN_DATA=/data/node \
    QUORUN_CLUSTER_SECRET_FILE=/data/cluster-secret \
    QUORUN_CLUSTER_SECRET_CREATE=true

HEALTHCHECK --interval=5s --timeout=3s --start-period=20s --retries=3 CMD ["quorun", "health"]
ENTRYPOINT ["tini", "-s", "--", "quorun"]
CMD ["serve"]

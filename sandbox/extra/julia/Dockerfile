# quorun/sandbox-julia: Julia from conda-forge, on top of the standard image.
ARG BASE=quorun.invalid/sandbox:2.0.0
FROM ${BASE} AS packages
LABEL quorun.stage=packages
COPY Dockerfile host.* /tmp/julia/
RUN set -eu; cd /tmp/julia; export HOME=$PWD; \
    sh /usr/local/lib/quorun/online sh /usr/local/lib/quorun/conda-install /opt/julia 'julia ==1.12.5'; \
    # whatever these libraries still have to compile goes into the image
    GLIBC_TUNABLES=glibc.rtld.execstack=2 JULIA_DEPOT_PATH=/opt/julia/share/julia \
        /opt/julia/bin/julia -e 'using Dates, LinearAlgebra, Printf, Random, Statistics, Test'; \
    chmod -R a+rX /opt/julia; \
    rm -rf /opt/julia/include /opt/julia/share/doc /opt/julia/share/man /opt/julia/share/julia/test

FROM ${BASE}
COPY --from=packages /opt/julia /opt/julia
RUN ln -s /opt/julia/bin/julia /usr/local/bin/

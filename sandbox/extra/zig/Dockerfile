# quorun/sandbox-zig: Zig, on top of the standard image. Its makers publish it on PyPI.
ARG BASE=quorun/sandbox:0.2.0
FROM ${BASE} AS packages
LABEL quorun.stage=packages
# certificates.crt is from deploy.sh; without it those of the image count
COPY packages.txt certificates.cr[t] /packages/
# left out: headers of other systems
RUN set -eu; cd /packages; \
    apt-get update; \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends python3-pip; \
    if [ -e certificates.crt ]; then export PIP_CERT=$PWD/certificates.crt; fi; \
    pip install --no-deps --require-hashes --target /packages/zig -r packages.txt; \
    mv zig/ziglang /ziglang; \
    rm -rf /packages /ziglang/lib/libc/darwin /ziglang/lib/libc/mingw /ziglang/lib/libc/include/*windows* /ziglang/lib/libc/include/*macos* \
        /ziglang/lib/libc/include/*darwin* /ziglang/lib/libc/include/*bsd* /ziglang/lib/libc/wasi

FROM ${BASE}
COPY --from=packages /ziglang /usr/local/lib/ziglang
COPY zig-build /usr/local/bin/
COPY main.zig /tmp/
RUN set -eu; cd /tmp; \
    ln -s /usr/local/lib/ziglang/zig /usr/local/bin/zig; \
    chmod 755 /usr/local/bin/zig-build; \
    mkdir zig; \
    zig-build -O ReleaseSafe -fstrip main.zig; \
    ./main; \
    mv zig /usr/local/lib/quorun/zig-cache; \
    chmod -R a+rX /usr/local/lib/quorun/zig-cache; \
    rm -rf /tmp/*

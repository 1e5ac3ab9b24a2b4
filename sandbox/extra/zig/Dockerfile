# quorun/sandbox-zig: Zig, on top of the standard image. Its makers publish it on PyPI.
ARG BASE=quorun.invalid/sandbox:2.0.0
FROM ${BASE} AS packages
LABEL quorun.stage=packages
COPY packages.txt host.* /packages/
# left out: headers of other systems
RUN set -eu; cd /packages; \
    sh /usr/local/lib/quorun/online pip install --no-deps --require-hashes --target /packages/zig -r packages.txt; \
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

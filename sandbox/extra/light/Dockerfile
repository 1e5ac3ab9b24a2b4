# quorun/sandbox-light: small compilers and interpreters of Debian, on top of the standard image.
ARG BASE=quorun.invalid/sandbox:2.0.0
FROM ${BASE}
ARG DEBIAN_MIRROR

# While packages are installed, users that are in no file have no name: a package that makes one looks for a free id.
#
# Left out: what programs need only to extend OCaml's compiler, or to use Pascal's packages for databases and the web.
RUN set -eu; \
    printf 'path-exclude=%s\n' \
        '/usr/bin/ocaml' '/usr/lib/*/ocaml/*/compiler-libs/*' \
        '/usr/lib/*/fpc/*/units/*/fcl-db/*' '/usr/lib/*/fpc/*/units/*/fcl-web/*' \
        > /etc/dpkg/dpkg.cfg.d/quorun-light; \
    sh /usr/local/lib/quorun/debian install \
        elixir fp-compiler fp-units-fcl fp-units-math gdc gfortran gnucobol3 iverilog lua5.4 \
        mono-mcs libmono-system-numerics4.0-cil nasm ocaml-nox sbcl swi-prolog-nox; \
    sh /usr/local/lib/quorun/debian clean

# C#: the compiler and the libraries, compiled ahead. Without that each start compiles them in memory.
RUN set -eu; cd /usr/lib/mono/4.5; \
    for assembly in mscorlib.dll System.dll System.Core.dll mcs.exe; do \
        mono --aot "$(readlink -f "$assembly")" > /tmp/aot.log || { cat /tmp/aot.log; exit 1; }; \
    done; \
    rm /tmp/aot.log

COPY cobc escript-run nasm-link /usr/local/bin/
RUN set -eu; \
    echo 'void xmlCheckVersion(int version) { (void)version; }' \
        | gcc -O2 -c -x c -o /usr/local/lib/xml-version.o -; \
    chmod 755 /usr/local/bin/cobc /usr/local/bin/escript-run /usr/local/bin/nasm-link; \
    find / -xdev -type f -perm /6000 -exec chmod a-s {} +

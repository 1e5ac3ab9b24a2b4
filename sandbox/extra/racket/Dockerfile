# quorun/sandbox-racket: Racket, on top of the standard image.
ARG BASE=quorun.invalid/sandbox:2.0.0
FROM ${BASE}
ARG DEBIAN_MIRROR

# Left out, three quarters of the package: graphical programs, their libraries, and documentation.
RUN set -eu; \
    { \
        printf 'path-exclude=%s\n' '/usr/lib/*/racket/gracket*' '/usr/lib/*/libracket*.a' '*/racket/pkgs/*'; \
        printf 'path-include=*/racket/pkgs/%s/*\n' \
            compatibility-lib compiler-lib data-lib errortrace-lib math-lib r5rs-lib r6rs-lib rackunit-lib scheme-lib source-syntax \
            srfi-lib srfi-lite-lib testing-util-lib typed-racket-lib; \
    } > /etc/dpkg/dpkg.cfg.d/quorun-racket; \
    sh /usr/local/lib/quorun/debian install racket; \
    sh /usr/local/lib/quorun/debian clean

# quorun/sandbox-swift: Swift, and Objective-C with the compiler that comes with it, on top of the standard image.
ARG BASE=quorun.invalid/sandbox:2.0.0
FROM ${BASE}
ARG DEBIAN_MIRROR

# Left out, three quarters of the package: debugger, parts for editors, package manager, programs that link statically or
# run without an operating system.
RUN set -eu; \
    printf 'path-exclude=/usr/libexec/swift/%s\n' \
        'bin/*lldb*' 'bin/clangd' 'bin/docc' 'bin/llvm-*' 'bin/sourcekit-lsp' 'bin/swift-build-sdk-interfaces' \
        'bin/swift-format' 'bin/swift-package' 'lib/liblldb*' 'lib/libLTO*' 'lib/libsourcekit*' 'lib/libswiftGeneric*' \
        'lib/swift/embedded/*' 'lib/swift/FrameworkABIBaseline/*' 'lib/swift/host/lib_Internal*' 'lib/swift_static/*' \
        > /etc/dpkg/dpkg.cfg.d/quorun-swift; \
    sh /usr/local/lib/quorun/debian install swiftlang; \
    sh /usr/local/lib/quorun/debian clean

# Objective-C: of GNUstep only the library Foundation and its headers. Its packages for development bring a hundred others.
RUN set -eu; \
    sh /usr/local/lib/quorun/debian install \
        gnustep-base-common libgnustep-base1.31 libobjc-14-dev; \
    sh /usr/local/lib/quorun/debian unpack /tmp/gnustep libgnustep-base-dev; \
    cp -R /tmp/gnustep/usr/include/. /usr/include/; \
    rm -rf /tmp/gnustep; \
    mkdir -p /usr/local/lib/quorun; \
    printf '%s\n' \
        -fgnu-runtime -fconstant-string-class=NSConstantString -fexceptions -fobjc-exceptions -D_NATIVE_OBJC_EXCEPTIONS \
        -DGNUSTEP -DGNUSTEP_BASE_LIBRARY=1 -DGNU_RUNTIME=1 \
        "-I$(dirname "$(gcc -print-libgcc-file-name)")/include" "-I/usr/include/$(gcc -print-multiarch)/GNUstep" \
        -lobjc "-l:$(basename "$(echo /usr/lib/*/libgnustep-base.so.?.??)")" -lm \
        > /usr/local/lib/quorun/objective-c; \
    ln -s /usr/libexec/swift/bin/clang /usr/local/bin/swift-clang; \
    sh /usr/local/lib/quorun/debian clean

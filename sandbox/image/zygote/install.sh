#!/bin/sh
# Builds the hooks of this folder.
#
# Usage: install.sh python HEADERS ROOT    those of Python, into a root folder that both images copy
#        install.sh others HEADERS         those of the other languages and of Python's libraries, into this image
#
# HEADERS is a folder that has usr/include of the image's exact versions of the interpreters.
set -eu
headers=$2/usr/include
hooks=${3-}/usr/local/lib/quorun/zygote

# build OUTPUT ARGUMENT...
build() {
    gcc -O2 -Wall -D_GNU_SOURCE -shared -fPIC -Wl,-z,now -o "$@"
}

# install_python ROOT
install_python() {
    suffix=$(python3 -c 'import _imp; print(_imp.extension_suffixes()[0])')
    library=$1$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
    mkdir -p "$library/turtle"
    install -D -m 644 -t "$hooks/python" python/*.py
    build "$hooks/python/_quorun_template$suffix" native/hook.c native/python.c -I "$headers" -I "$headers"/python*
    # Python prefers it to Debian's sitecustomize.py, which only looks for a crash reporter.
    build "$library/sitecustomize$suffix" native/recursion.c -I "$headers" -I "$headers"/python*
    # Python prefers the package `turtle` to the library's turtle.py.
    install -m 644 pictures/*.py "$library"
    echo '__import__("quorun_turtle").load(__name__)' > "$library/turtle/__init__.py"
    python3 -m compileall -q -f --invalidation-mode unchecked-hash -s "$1" -p / "$1"
}

install_others() {
    install -D -m 644 -t "$hooks" node.js
    php=$(echo "$headers"/php/*)
    # The extra image of Kotlin has this release of Java.
    javac --release 21 -d . Template.java
    jdk=$(dirname "$(dirname "$(readlink -f "$(command -v javac)")")")
    threaded="native/hook.c native/threads.c native/descriptors.c"
    # shellcheck disable=SC2086 # they are several words
    build "$hooks/java.so" $threaded native/java.c -I "$jdk/include" -I "$jdk/include/linux"
    # shellcheck disable=SC2086
    build "$hooks/node.so" $threaded native/node.c -I /opt/node/include/node
    # shellcheck disable=SC2046 # the options are several words
    build "$hooks/perl.so" native/hook.c native/perl.c $(perl -MExtUtils::Embed -e ccopts)
    build "$hooks/php.so" native/hook.c native/php.c -I "$php" -I "$php/main" -I "$php/Zend" -I "$php/TSRM"
    build "$hooks/ruby.so" native/hook.c native/ruby.c -I "$headers"/ruby-* -I "$headers"/*/ruby-*
    # Such a file loads eight modules into every program, and its package works without it.
    rm -f /usr/lib/python3/dist-packages/*-nspkg.pth
    # COPIES of quorun_template.py.
    mkdir -p /usr/local/lib/quorun/copies
    find /usr/lib/python3/dist-packages/numpy -name '*.so' -not -name '*_tests.*' -not -name '_simd.*' \
        -exec cp --parents -t /usr/local/lib/quorun/copies {} +
    # Sessions choose another backend by a variable.
    echo 'backend: module://quorun_figures' >> /etc/matplotlibrc
}

cd "$(dirname "$0")"
"install_$1" "${3-}"
chmod -R a+rX,go-w "$hooks"

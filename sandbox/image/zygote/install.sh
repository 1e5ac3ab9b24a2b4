#!/bin/sh
# Builds the hooks of this folder and installs them in the image.
#
# Usage: install.sh HEADERS    a folder that has usr/include of the image's exact version of Python
set -eu
headers=$1/usr/include
hooks=/usr/local/lib/quorun/zygote

if [ ! -d "$headers/php" ]; then
    (
        cd "$1"
        apt-get update
        apt-get download "php$(php -r 'echo PHP_MAJOR_VERSION, ".", PHP_MINOR_VERSION;')-dev" \
            "ruby$(ruby -e 'print RUBY_VERSION[/\d+\.\d+/]')-dev"
        for package in ./*.deb; do
            dpkg-deb --fsys-tarfile "$package" | tar -x ./usr/include
        done
        rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin
    )
fi

# build OUTPUT ARGUMENT...
build() {
    gcc -O2 -Wall -D_GNU_SOURCE -shared -fPIC -Wl,-z,now -o "$@"
}

cd "$(dirname "$0")"
install -D -m 644 -t "$hooks" node.js
install -D -m 644 -t "$hooks/python" python/*.py
php=$(echo "$headers"/php/*)
build "$hooks/java.so" native/hook.c native/java.c
build "$hooks/php.so" native/hook.c native/php.c -I "$php" -I "$php/main" -I "$php/Zend" -I "$php/TSRM"
build "$hooks/ruby.so" native/hook.c native/ruby.c -I "$headers"/ruby-* -I "$headers"/*/ruby-*

suffix=$(python3 -c 'import _imp; print(_imp.extension_suffixes()[0])')
library=$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
build "$hooks/python/_quorun_template$suffix" native/hook.c native/python.c -I "$headers" -I "$headers"/python*
# Python prefers it to Debian's sitecustomize.py, which only looks for a crash reporter.
build "$library/sitecustomize$suffix" native/recursion.c -I "$headers" -I "$headers"/python*
# Such a file loads eight modules into every program, and its package works without it.
rm -f /usr/lib/python3/dist-packages/*-nspkg.pth

# COPIES of quorun_template.py.
mkdir -p /usr/local/lib/quorun/copies
find /usr/lib/python3/dist-packages/numpy -name '*.so' -not -name '*_tests.*' -not -name '_simd.*' \
    -exec cp --parents -t /usr/local/lib/quorun/copies {} +

# Sessions choose another backend by a variable. Python prefers the package `turtle` to the library's turtle.py.
install -m 644 pictures/*.py "$library"
grep -q quorun_figures /etc/matplotlibrc || echo 'backend: module://quorun_figures' >> /etc/matplotlibrc
mkdir -p "$library/turtle"
echo '__import__("quorun_turtle").load(__name__)' > "$library/turtle/__init__.py"

python3 -m compileall -q -f --invalidation-mode unchecked-hash "$hooks/python" "$library"/quorun_*.py "$library/turtle"
chmod -R a+rX,go-w "$hooks"

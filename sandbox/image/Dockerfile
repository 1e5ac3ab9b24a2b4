# quorun/sandbox: one image with the compilers and interpreters of languages.toml, from Debian's packages alone.
#
# A sandbox runs it with a read-only root, no network and a user id that is not in /etc/passwd, so whatever a tool
# would otherwise prepare on its first run is prepared here.
ARG BASE=debian:trixie-slim
FROM ${BASE}

# No program needs these, and they would be a quarter of the image: manuals and translations, the JDK's modules in the
# form that only jlink reads, TypeScript's parts for editors, Go's own commands as source, test suites, debug information.
# Licences stay.
#
# OpenBLAS is the one without threads: a job has one processor. libnss-unknown names the user of a job, whose id is in no file.
RUN set -eu; \
    printf 'path-exclude=%s\n' \
        '/usr/share/doc/*' '/usr/share/man/*' '/usr/share/info/*' '/usr/share/locale/*' '/usr/share/lintian/*' \
        '/usr/share/unicode/*' '/usr/bin/rustdoc' '/usr/bin/*lto-dump*' \
        '/usr/lib/jvm/*/jmods/*' '/usr/lib/jvm/*/lib/server/*.jsa' \
        '/usr/share/nodejs/typescript/lib/tsserver*.js' '/usr/share/nodejs/typescript/lib/typescriptServices.js' \
        '/usr/share/nodejs/typescript/lib/typingsInstaller.js' \
        '/usr/share/go-*/test/*' '/usr/share/go-*/api/*' '/usr/share/go-*/src/cmd/*' \
        '/usr/share/go-*/src/*_test.go' '/usr/share/go-*/src/*/testdata/*' \
        > /etc/dpkg/dpkg.cfg.d/quorun; \
    echo 'path-include=/usr/share/doc/*/copyright' >> /etc/dpkg/dpkg.cfg.d/quorun; \
    # the JDK's install script links its manual pages and fails without the folder
    mkdir -p /usr/share/man/man1; \
    apt-get update; \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
        bash bc jq libnss-unknown procps sqlite3 \
        nodejs npm node-typescript node-types-node default-jdk-headless ruby perl golang-go rustc \
        php-cli php-bcmath php-mbstring php-sqlite3 php-xml \
        gcc g++ libc6-dev libboost-dev libgmp-dev \
        python3 python3-matplotlib python3-numpy python3-pandas python3-pip python3-pytest python3-requests python3-scipy \
        python3-sortedcontainers python3-sympy libopenblas0-serial; \
    # not excluded above: the packages' own scripts look for them once. numpy.testing uses those of numpy
    find /usr/lib/python3/dist-packages -type d -name tests -not -path '*/numpy/*' -prune -exec rm -rf {} +; \
    # jobs with a network install packages for themselves: nothing of the image can change
    rm /usr/lib/python3*/EXTERNALLY-MANAGED; \
    strip --strip-debug /usr/lib/rustlib/*/lib/*.rlib; \
    sed -i -E 's/^(passwd|group):.*/\1: files unknown/' /etc/nsswitch.conf; \
    # for the steps below; their versions are those of nodejs and python3
    mkdir /tmp/node /tmp/python; (cd /tmp/node; apt-get download libnode-dev); \
    python=$(python3 -c 'import sys; print("python%d.%d" % sys.version_info[:2])'); \
    apt-get download "lib$python-dev"; \
    dpkg-deb --fsys-tarfile "lib$python-dev"_*.deb | tar -xC /tmp/python ./usr/include; \
    rm "lib$python-dev"_*.deb; \
    apt-get clean; \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /var/log/apt /var/log/dpkg.log

# Java: the JVM's shared class archive, made again so that it also holds what javac and an ordinary program load.
# "id" numbers differ between the lists; the user's own class and generated forms cannot be archived.
COPY warm/Main.java /tmp/warm/
RUN set -eu; cd /tmp/warm; \
    lib=$(dirname "$(dirname "$(readlink -f "$(command -v java)")")")/lib; \
    javac -J-XX:DumpLoadedClassList=compile.list Main.java; \
    echo 'a b 1' | java -XX:DumpLoadedClassList=run.list -XX:TieredStopAtLevel=1 -XX:+UseSerialGC Main > /dev/null; \
    cat "$lib/classlist" compile.list run.list \
        | grep -v -e '^#' -e ' source: ' -e '^Main' -e 'Main[$]' -e 'LambdaForm[$]MH/' \
        | sed 's/ id: [0-9]*.*$//' | awk '!seen[$0]++' > all.list; \
    java -Xshare:dump -XX:+UseG1GC -XX:SharedClassListFile=all.list > dump.log 2>&1 || { cat dump.log; exit 1; }; \
    chmod 644 "$lib"/server/classes*.jsa; \
    rm -rf /tmp/warm /tmp/hsperfdata_*

# Node: Debian's is built without the start-up snapshot of Node's own builds, and the dynamic linker resolves 90,000 names at
# each start. Without both, a start takes a third of the processor time. The program that Debian has remains for comparison.
COPY node /tmp/node/
RUN set -eu; cd /tmp/node; \
    library=$(echo /usr/lib/*/libnode.so.*); \
    dpkg-deb -x libnode-dev_*.deb .; \
    g++ -O2 -std=gnu++20 -I usr/include/node -o snapshot snapshot.cc "$library"; \
    echo '{ "builder": "/dev/null", "withoutCodeCache": true }' > config.json; \
    node --snapshot-blob node.snapshot --build-snapshot-config config.json; \
    ./snapshot node.snapshot; \
    g++ -O2 -std=gnu++20 -I usr/include/node -o node node.cc "$library"; \
    python3 bind.py "$library" node; \
    mkdir -p /usr/local/lib/quorun/plain; \
    mv /usr/bin/node /usr/local/lib/quorun/plain/; \
    mv node /usr/bin/; \
    cd /; rm -rf /tmp/node

# Small parts of our own; each says what it is for. gcc reads `specs` in place of its built-in ones, and by it links live.o.
COPY native warm/ruby.rb /tmp/native/
RUN set -eu; cd /tmp/native; \
    lib=/usr/local/lib/quorun; \
    mkdir -p "$lib/ruby"; \
    /usr/bin/ruby ruby.rb; /usr/bin/ruby ruby.rb; \
    gcc -O2 -o /usr/local/bin/ruby ruby.c -l:"$(basename "$(echo /usr/lib/*/libruby-*.so.?.?)")"; \
    g++ -O2 -fPIC -c -o "$lib/live.o" live.cc; \
    gcc -dumpspecs | sed "/^\*lib:/{n;s|^|%{!shared:$lib/live.o} |}" > specs; \
    grep -q live.o specs; \
    mv specs "$(dirname "$(gcc -print-libgcc-file-name)")"; \
    headers=/tmp/python/usr/include; \
    mkdir -p "$lib/zygote/python"; \
    gcc -O2 -shared -fPIC -I$headers -I"$(echo $headers/python*)" template.c \
        -o "$lib/zygote/python/_quorun_template$(python3 -c 'import _imp; print(_imp.extension_suffixes()[0])')"; \
    rm -rf /tmp/native /tmp/python

# C++: <bits/stdc++.h> compiled ahead, for the flags that languages.toml uses; with other flags g++ ignores it.
#
# GCC 14.2 does not apply `#pragma GCC target` to the functions that it makes itself, such as the destructor of a vector, and
# then may not inline what must be inlined into them. Those in the allocators need not be.
RUN set -eu; \
    sed -i 's/__attribute__((__always_inline__))//' /usr/include/c++/*/bits/allocator.h /usr/include/c++/*/bits/new_allocator.h; \
    header=$(echo /usr/include/*/c++/*/bits/stdc++.h); \
    mkdir "$header.gch"; \
    g++ -O2 -std=gnu++20 -x c++-header -o "$header.gch/gnu++20.gch" "$header"

# testlib.h, for checkers; without a network the image is made without it, and a checker brings its own.
ARG TESTLIB=https://raw.githubusercontent.com/MikeMirzayanov/testlib/2d20123984e9479b8a56ebe0d6a51e23ad7c35b3/testlib.h
COPY warm/fetch.py /tmp/
RUN python3 /tmp/fetch.py "$TESTLIB" bb323e3c89285214966076e0d23d5a295c5f6126da7ff198c1276ddb95ecb1a0 \
        /usr/local/include/testlib.h \
        || echo "testlib.h could not be had: checkers that include it must bring it"; \
    rm /tmp/fetch.py

# Python: matplotlib finds its list of fonts here, and need not make one in each job.
RUN set -eu; \
    fonts=/usr/local/lib/quorun/fonts.json; \
    manager=/usr/lib/python3/dist-packages/matplotlib/font_manager.py; \
    sed -i "s|^    fm_path = Path(|    fm_path = Path('$fonts') or Path(|" "$manager"; \
    grep -q "$fonts" "$manager"; \
    HOME=/tmp python3 -c 'import matplotlib.pyplot'; \
    python3 -m compileall -q "$manager"; \
    chmod 644 "$fonts"; \
    rm -rf /tmp/.config /tmp/.cache

# Go: the standard library compiled into a cache that go only reads. trim.txt leads to /dev/null because go ends
# with an error when it cannot note there, once a day has passed, that it tidied the cache.
RUN set -eu; cd /; \
    cache=/usr/local/lib/quorun/go-cache; \
    mkdir -p "$cache"; \
    echo "GOCACHE=$cache" >> "$(readlink -f "$(go env GOROOT)/go.env")"; \
    go build std; \
    ln -sf /dev/null "$cache/trim.txt"; \
    chmod -R a+rX "$cache"; \
    rm -rf /root/.config /root/.cache

# TypeScript: the compiler with its library files already parsed, as a start-up snapshot of node.
COPY warm/tsc-snapshot.js warm/sample.ts /tmp/warm/
COPY warm/tsc /usr/local/bin/tsc
RUN set -eu; \
    ln -s /usr/share/nodejs /node_modules; \
    cd /tmp/warm; \
    node --no-warnings --snapshot-blob /usr/local/lib/quorun/tsc.blob --build-snapshot tsc-snapshot.js; \
    chmod 644 /usr/local/lib/quorun/tsc.blob; chmod 755 /usr/local/bin/tsc; \
    rm -rf /tmp/warm

# What tests and programs for SandboxFusion expect: JUnit and javatuples, testify for Go, and the headers of OpenSSL. Packages of
# Go are in the folder for GOPATH, and compiled ahead like the standard library.
RUN set -eu; cd /; \
    printf 'path-exclude=%s\n' '/usr/lib/*/libcrypto.a' '/usr/lib/*/libssl.a' '/usr/share/maven-repo/*' \
        > /etc/dpkg/dpkg.cfg.d/quorun-libraries; \
    apt-get update; \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
        golang-github-stretchr-testify-dev junit5 libjavatuples-java libssl-dev; \
    GO111MODULE=off GOPATH=/usr/share/gocode go build github.com/stretchr/testify/assert github.com/stretchr/testify/require; \
    chmod -R a+rX /usr/local/lib/quorun/go-cache; \
    apt-get clean; \
    rm -rf /root/.config /root/.cache /var/lib/apt/lists/* /var/cache/apt/*.bin /var/log/apt /var/log/dpkg.log

# The commands that people and agents type first in a session, and IPython for the magics of its cells.
RUN set -eu; \
    apt-get update; \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
        curl git make patch python-is-python3 python3-ipython python3-venv unzip; \
    # setuptools comes with them, and would load a module into every Python program
    rm /usr/lib/python3/dist-packages/distutils-precedence.pth; \
    apt-get clean; \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /var/log/apt /var/log/dpkg.log

# Tools and libraries that benchmarks and courses assume. SandboxFusion parses TypeScript with esbuild, and compiles C++ with
# these flags.
RUN set -eu; \
    apt-get update; \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
        esbuild libassertj-core-java libdata-compare-perl libtest-deep-perl pylint python3-networkx python3-yaml; \
    header=$(echo /usr/include/*/c++/*/bits/stdc++.h); \
    # Jobe takes any output of Pylint for a complaint
    printf '[REPORTS]\nscore=no\n' > /etc/pylintrc; \
    g++ -std=c++17 -x c++-header -o "$header.gch/c++17.gch" "$header"; \
    apt-get clean; \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /var/log/apt /var/log/dpkg.log

# More tools for sessions. No variable can replace cargo's registry, so a script leads it to the cache of packages, if there is one.
RUN set -eu; \
    apt-get update; \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
        adduser bzip2 cargo file iproute2 less nano pkgconf psmisc ripgrep tmux tree wget xz-utils zip; \
    # `cargo test` needs rustdoc, which the first step leaves out
    apt-get download rustc; \
    dpkg-deb --fsys-tarfile rustc_*.deb | tar -xC / ./usr/bin/rustdoc; \
    rm rustc_*.deb; \
    printf '%s\n' '#!/bin/sh' \
        '[ -z "${CARGO_REGISTRIES_CACHE_INDEX-}" ] || set -- --config source.crates-io.replace-with=\"cache\" "$@"' \
        'exec /usr/bin/cargo "$@"' > /usr/local/bin/cargo; \
    chmod 755 /usr/local/bin/cargo; \
    apt-get clean; \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /var/log/apt /var/log/dpkg.log

# Frameworks for unit tests in C++.
RUN set -eu; \
    apt-get update; \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends doctest-dev libcatch2-dev; \
    apt-get clean; \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /var/log/apt /var/log/dpkg.log

# What lets interpreters wait that are started ahead of their program: zygotes and templates.
COPY zygote /usr/local/lib/quorun/zygote
RUN set -eu; \
    python3 -m compileall -q --invalidation-mode unchecked-hash /usr/local/lib/quorun/zygote/python; \
    chmod -R a+rX,go-w /usr/local/lib/quorun/zygote

# The working folder exists with the right mode: an engine that makes it would make it root's, and a tmpfs mounted
# there takes its mode from it. Programs written for E2B look for it under another name. Nothing in the image may lend
# its owner's rights.
#
# npm looks for the folder of the project above the current one, and would take /node_modules for a part of it.
RUN set -eu; \
    printf '%s\n' '#!/bin/sh' 'project=$PWD' \
        'while [ "$project" != / ] && [ ! -e "$project/package.json" ]; do project=$(dirname "$project"); done' \
        '[ "$project" != / ] || project=$PWD' 'exec /usr/bin/npm --prefix "$project" "$@"' > /usr/local/bin/npm; \
    chmod 755 /usr/local/bin/npm; \
    mkdir -m 1777 /box; \
    ln -s /box /home/user; \
    find / -xdev -type f -perm /6000 -exec chmod a-s {} +; \
    test -z "$(find / -xdev -type f -perm /6000)"

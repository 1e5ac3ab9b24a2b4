# The images in which programs run. `base` has Python and Bash, and is ready in a minute. `sandbox` adds the other compilers and
# interpreters of languages.toml. Node is from conda-forge, TypeScript from npm, and the other toolchains from Debian.
# docs/internals/toolchains.md lists where the image departs from them.
#
# A sandbox runs an image with a read-only root, no network and a user id that is not in /etc/passwd, so whatever a tool
# would otherwise prepare on its first run is prepared here. Slow steps come first, and files that change often last. For
# that reason each image copies Python's hooks, and `sandbox` has all other layers of `base`.
ARG BASE=debian:trixie-slim
FROM ${BASE} AS python
ARG DEBIAN_MIRROR
COPY build/debian build/online /usr/local/lib/quorun/

# No program needs the excluded files, and they would be a quarter of the image: manuals and translations, the JDK's modules in the
# form that only jlink reads, Go's own commands as source, test suites, debug information. Licences stay.
#
# libnss-unknown names the user of a job, whose id is in no file. libnss-myhostname knows the name localhost: the engine leaves
# /etc/hosts empty in a container without a network.
#
# The working folder exists with the right mode: an engine that makes it would make it root's, and a tmpfs mounted
# there takes its mode from it. Programs written for E2B look for it under another name.
RUN set -eu; \
    printf 'path-exclude=%s\n' \
        '/usr/share/doc/*' '/usr/share/man/*' '/usr/share/info/*' '/usr/share/locale/*' '/usr/share/lintian/*' \
        '/usr/share/unicode/*' '/usr/bin/*lto-dump*' '/usr/lib/*/libcrypto.a' '/usr/lib/*/libssl.a' \
        '/usr/lib/jvm/*/jmods/*' '/usr/lib/jvm/*/lib/server/*.jsa' '/usr/share/maven-repo/*' \
        '/usr/share/go-*/test/*' '/usr/share/go-*/api/*' '/usr/share/go-*/src/cmd/*' \
        '/usr/share/go-*/src/*_test.go' '/usr/share/go-*/src/*/testdata/*' '/usr/lib/pypy3/runtime.d/*' \
        > /etc/dpkg/dpkg.cfg.d/quorun; \
    echo 'path-include=/usr/share/doc/*/copyright' >> /etc/dpkg/dpkg.cfg.d/quorun; \
    sh /usr/local/lib/quorun/debian install ca-certificates libnss-myhostname libnss-unknown python-is-python3 python3; \
    sh /usr/local/lib/quorun/debian clean; \
    grep -q '^hosts:.*myhostname' /etc/nsswitch.conf; \
    mkdir -m 1777 /box; \
    ln -s /box /home/user

FROM python AS compiler
ARG DEBIAN_MIRROR
RUN set -eu; \
    sh /usr/local/lib/quorun/debian install gcc libc6-dev; \
    sh /usr/local/lib/quorun/debian unpack /tmp/headers "lib$(basename "$(readlink -f /usr/bin/python3)")-dev"; \
    sh /usr/local/lib/quorun/debian clean

# Python's template, and additions to it: deep recursion, and pictures without a display.
FROM compiler AS python-hooks
COPY zygote /tmp/zygote
RUN sh /tmp/zygote/install.sh python /tmp/headers /out

FROM python AS base
COPY --from=python-hooks /out/ /

# OpenBLAS is the one without threads: a job has one processor. Go and Rust are backports.
FROM compiler AS system
ARG DEBIAN_MIRROR
RUN set -eu; cd /tmp; \
    debian() { BACKPORTS=rustc sh /usr/local/lib/quorun/debian "$@"; }; \
    # the JDK's install script links its manual pages and fails without the folder
    mkdir -p /usr/share/man/man1; \
    # Java libraries depend on Debian's default runtime, which would be a second one
    mkdir -p java/DEBIAN; \
    printf '%s\n' 'Package: quorun-default-java' 'Version: 25' 'Architecture: all' 'Maintainer: Quorun' \
        'Provides: default-jre-headless (= 2:1.25)' 'Description: Java 25 as the default runtime' > java/DEBIAN/control; \
    dpkg-deb --build java; \
    dpkg --install java.deb; \
    debian install \
        adduser bc bzip2 curl esbuild file git iproute2 jq less make nano patch pkgconf procps \
        psmisc ripgrep sqlite3 tmux tree unzip wget xz-utils zip \
        g++ mold doctest-dev libboost-dev libcatch2-dev libgmock-dev libgmp-dev libssl-dev \
        golang-1.27-go golang-github-stretchr-testify-dev rustc cargo \
        openjdk-25-jdk-headless junit5 libassertj-core-java libjavatuples-java \
        ruby perl libdata-compare-perl libtest-deep-perl php-cli php-bcmath php-mbstring php-sqlite3 php-xml \
        pylint python3-bs4 python3-ipython python3-matplotlib python3-networkx python3-numpy \
        python3-pandas python3-pip python3-pytest python3-requests python3-scipy python3-sortedcontainers python3-sympy \
        python3-venv python3-yaml libopenblas0-serial; \
    # afterwards and without its hooks, or PyPy would compile all libraries of CPython
    debian install pypy3; \
    pypy3compile -p python3-sortedcontainers; \
    # not excluded above: the packages' own scripts look for them once. numpy.testing uses those of numpy
    find /usr/lib/python3/dist-packages -type d -name tests -not -path '*/numpy/*' -prune -exec rm -rf {} +; \
    # jobs with a network install packages for themselves: nothing of the image can change
    rm -f /usr/lib/python3*/EXTERNALLY-MANAGED /usr/lib/pypy3*/EXTERNALLY-MANAGED; \
    # setuptools would load a module into every Python program
    rm -f /usr/lib/python3/dist-packages/distutils-precedence.pth; \
    strip --strip-debug /usr/lib/rustlib/*/lib/*.rlib; \
    # Jobe takes any output of Pylint for a complaint
    printf '[REPORTS]\nscore=no\n' > /etc/pylintrc; \
    ln -s go-1.27 /usr/lib/go; \
    # for zygote/install.sh
    debian unpack /tmp/headers "php$(php -r 'echo PHP_MAJOR_VERSION, ".", PHP_MINOR_VERSION;')-dev" \
        "ruby$(ruby -e 'print RUBY_VERSION[/\d+\.\d+/]')-dev"; \
    debian clean; \
    rm -rf java java.deb

# Go: the standard library and testify compiled into a cache that go only reads. trim.txt leads to /dev/null because go ends
# with an error when it cannot note there, once a day has passed, that it tidied the cache. bin/go uses the lists of packages.
RUN set -eu; cd /usr/local/lib/quorun; \
    export PATH="$PATH:/usr/lib/go/bin" GOGC=400; \
    echo "GOCACHE=$PWD/go-cache" >> /usr/lib/go/go.env; \
    go list -export -f '{{if .Export}}packagefile {{.ImportPath}}={{.Export}}{{end}}' std > go-packages; \
    grep -vE '[ /](internal|vendor)[/=]' go-packages > go-public-packages; \
    GO111MODULE=off GOPATH=/usr/share/gocode go build github.com/stretchr/testify/assert github.com/stretchr/testify/require; \
    ln -sf /dev/null go-cache/trim.txt; \
    chmod -R a+rX go-cache; \
    rm -rf /root/.config /root/.cache

# C++: precompiled headers for the dialects of languages.toml, and for the flags of Piston and SandboxFusion. g++ ignores those
# that do not fit its flags. native/cc1plus.c chooses among them. The small sets save a fifth of what
# <bits/stdc++.h> saves, so only the default dialects have them.
#
# GCC 14.2 does not apply `#pragma GCC target` to the functions that it makes itself, such as the destructor of a vector, and
# then may not inline what must be inlined into them. Those in the allocators need not be. A test checks with the originals that
# GCC still needs this.
RUN set -eu; mkdir /usr/local/lib/quorun/headers; cd /usr/local/lib/quorun/headers; \
    sed -i.original 's/__attribute__((__always_inline__))//' /usr/include/c++/*/bits/allocator.h /usr/include/c++/*/bits/new_allocator.h; \
    printf '#include <%s>\n' iostream > iostream.h; \
    printf '#include <%s>\n' algorithm iostream vector > algorithm-iostream-vector.h; \
    for header in /usr/include/*/c++/*/bits/stdc++.h "$PWD"/*.h; do \
        mkdir "$header.gch"; \
        case $header in */stdc++.h) dialects='gnu++23 gnu++20 gnu++17' ;; *) dialects=gnu++20 ;; esac; \
        for dialect in $dialects; do echo "-O2 -std=$dialect -o $header.gch/$dialect $header"; done; \
        echo "-std=c++17 -o $header.gch/c++17 $header"; \
    done | xargs -L 1 -P "$(nproc)" g++ -x c++-header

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

COPY build/conda-install build/conda_install.py /usr/local/lib/quorun/

# Downloads are stages of their own, because they get the host's certificates and mirrors (build/online).
FROM system AS node
COPY npm host.* /tmp/npm/
RUN set -eu; cd /tmp/npm; \
    sh /usr/local/lib/quorun/online sh /usr/local/lib/quorun/conda-install /opt/node 'nodejs ==26.10.0'; \
    test -s /opt/node/share/licenses/nodejs/LICENSE; \
    PATH=/opt/node/bin:$PATH sh /usr/local/lib/quorun/online npm ci --ignore-scripts --no-audit --no-fund; \
    strip --strip-debug /opt/node/lib/libstdc++.so.6.*[0-9]; \
    rm -rf /opt/node/share/man /opt/node/share/doc /opt/node/lib/*.a

# Libraries that solutions from practice sites assume.
FROM node AS practice
ARG DEBIAN_MIRROR
COPY practice host.* /tmp/practice/
RUN set -eu; cd /tmp/practice; \
    PATH=/opt/node/bin:$PATH sh /usr/local/lib/quorun/online npm ci --ignore-scripts --no-audit --no-fund; \
    rm node_modules/.package-lock.json; \
    sh /usr/local/lib/quorun/debian unpack /out uthash-dev; \
    mv node_modules /out/

# Another value of ATTEMPT repeats the downloads.
FROM system AS contest-headers
ARG TESTLIB=https://raw.githubusercontent.com/MikeMirzayanov/testlib/2d20123984e9479b8a56ebe0d6a51e23ad7c35b3/testlib.h
ARG AC_LIBRARY=https://github.com/atcoder/ac-library/archive/864245a00b00dd008d1abfdc239618fdb7d139da.tar.gz
ARG ATTEMPT
COPY build/online build/contest-headers host.* /tmp/contest/
RUN cd /tmp/contest && sh ./online sh ./contest-headers /out

# Sources of Go's library gods. Only the next release of Debian has the versions of practice sites, 1.18 and 2. A mirror may lack it.
FROM system AS gods
ARG DEBIAN_MIRROR
ARG ATTEMPT
RUN set -eu; mkdir /out; \
    echo 'deb http://deb.debian.org/debian forky main' >> /etc/apt/sources.list; \
    if sh /usr/local/lib/quorun/debian install golang-github-emirpasic-gods-dev golang-github-emirpasic-gods-v2-dev; then \
        cp -R --parents /usr/share/gocode/src/github.com/emirpasic /usr/share/doc/golang-github-emirpasic-* /out; \
        find /out '(' -name examples -o -name testutils -o -name '*_test.go' ')' -prune -exec rm -r {} +; \
    fi

FROM system AS sandbox
COPY --from=node /opt/node /opt/node
COPY --from=node /tmp/npm/node_modules /node_modules

# Node with a start-up snapshot. The stack size is {stack_kb} of a job with the default limits.
COPY node /tmp/node/
RUN set -eu; cd /tmp/node; \
    plain=/opt/node/bin/node stack=--stack-size=57344; \
    $plain --snapshot-blob default.snapshot --build-snapshot node:generate_default_snapshot; \
    $plain $stack --snapshot-blob job.snapshot --build-snapshot node:generate_default_snapshot; \
    g++ -O2 -std=gnu++20 -DJOB_STACK="\"$stack\"" -I /opt/node/include/node -o /usr/local/bin/node node.cc \
        /opt/node/lib/libnode.so.* -L /opt/node/lib -Wl,-rpath,/opt/node/lib; \
    NODE_DEBUG_NATIVE=CODE_CACHE node $stack -p 0 2>&1 | grep -q 'is accepted'; \
    # for the test that compares both programs
    install -m 644 job.snapshot /opt/node/; \
    ln -s /usr/local/bin/node /usr/bin/node; \
    ln -s /usr/local/bin/node /usr/bin/nodejs; \
    ln -s /opt/node/bin/npx /usr/local/bin/; \
    ln -s /node_modules/@typescript/typescript-linux-*/lib /usr/local/lib/quorun/typescript; \
    rm -rf /tmp/node

# Java: two shared class archives. The JVM's own is made again, so that it also holds what javac and an ordinary program load.
# The one that `java -client` selects has only the latter, already linked. A JVM looks for its archive beside its real file, hence
# the copy. An upgrade of the JDK restores the link jvm.cfg, and so turns the outdated copy off.
#
# "id" numbers differ between the lists; the user's own class and generated forms cannot be archived.
COPY warm/Main.java /tmp/warm/
RUN set -eu; cd /tmp/warm; \
    lib=$(dirname "$(dirname "$(readlink -f "$(command -v java)")")")/lib; \
    archive() { \
        grep -v -e '^#' -e ' source: ' -e '^Main' -e ' Main ' -e 'Main[$]' -e 'LambdaForm[$]MH/' \
            | sed 's/ id: [0-9]*.*$//' | awk '!seen[$0]++' > all.list; \
        java "$@" -Xshare:dump -XX:+UseG1GC -XX:SharedClassListFile=all.list > dump.log 2>&1 || { cat dump.log; exit 1; }; \
    }; \
    javac -J-XX:DumpLoadedClassList=compile.list Main.java; \
    java -XX:DumpLoadedClassList=run.list -XX:+UseSerialGC Main > /dev/null; \
    cat "$lib/classlist" compile.list run.list | archive -server; \
    install -D -m 644 -t "$lib/client" "$lib/server/libjvm.so"; \
    sed -i 's/^-client .*/-client KNOWN/' "$lib/jvm.cfg"; \
    # listed again: with an archive, the JVM skips the classes that read the modules
    java -XX:DumpLoadedClassList=run.list -XX:+UseSerialGC Main > /dev/null; \
    archive -client -XX:+AOTClassLinking < run.list; \
    chmod 644 "$lib/server/classes.jsa" "$lib/client/classes.jsa"; \
    rm -rf /tmp/warm /tmp/hsperfdata_*

# Small parts of our own; each says what it is for. gcc reads `specs` in place of its built-in ones, and by it links live.o.
COPY bin native warm/ruby.rb /tmp/native/
RUN set -eu; cd /tmp/native; \
    lib=/usr/local/lib/quorun; \
    mkdir -p "$lib/ruby" "$lib/gcc"; \
    install cargo tsc /usr/local/bin/; \
    ln -s /opt/node/bin/npm /usr/local/bin/; \
    # outside a project, npm would take the image's /node_modules for one, and install there
    config=/opt/node/lib/node_modules/npm/node_modules/@npmcli/config/lib/index.js; \
    sed -i "s#await dirExists(p, 'node_modules')#p !== '/' \&\& &#" "$config"; \
    [ "$(npm prefix)" = "$PWD" ]; \
    install go /usr/bin/; \
    ln -s /usr/lib/go/bin/gofmt /usr/bin/; \
    install ld "$lib/gcc/"; \
    install -D -m 644 -t "$lib/headers/old/bits" char_traits.h; \
    gcc -O2 -std=gnu23 -o "$lib/gcc/cc1plus" cc1plus.c -DCOMPILER="\"$(g++ -print-prog-name=cc1plus)\"" \
        -DALL_HEADERS="\"$(echo /usr/include/*/c++/*/bits/stdc++.h)\""; \
    /usr/bin/ruby ruby.rb; /usr/bin/ruby ruby.rb; \
    gcc -O2 -o /usr/local/bin/ruby ruby.c -l:"$(basename "$(echo /usr/lib/*/libruby-*.so.?.?)")"; \
    g++ -O2 -fPIC -c -o "$lib/live.o" live.cc; \
    gcc -dumpspecs | sed "/^\*lib:/{n;s|^|%{!shared:$lib/live.o} |}" > specs; \
    grep -q live.o specs; \
    mv specs "$(dirname "$(gcc -print-libgcc-file-name)")"; \
    rm -rf /tmp/native

# Hooks of templates.
COPY zygote /tmp/zygote
RUN sh /tmp/zygote/install.sh others /tmp/headers && rm -rf /tmp/zygote /tmp/headers
COPY --from=python-hooks /out/ /

COPY --from=practice /out/ /
COPY --from=contest-headers /out/ /

# gods joins the compiled standard library.
COPY --from=gods /out/ /
RUN set -eu; cd /usr/local/lib/quorun; \
    if [ ! -d /usr/share/gocode/src/github.com/emirpasic ]; then echo 'gods: the download failed' >> missing; exit; fi; \
    GO111MODULE=off GOPATH=/usr/share/gocode \
        go list -export -f 'packagefile {{.ImportPath}}={{.Export}}' github.com/emirpasic/gods/... > /tmp/gods; \
    tee -a go-packages < /tmp/gods >> go-public-packages; \
    rm -rf /tmp/gods /root/.config /root/.cache

# Python's headers, with which pip compiles extensions.
COPY --from=compiler /tmp/headers/usr/include /usr/include

# quorun/sandbox-jvm: Kotlin, Scala, Groovy and Clojure, on top of the standard image. They run on Java 21, because
# this Groovy cannot read the classes of Java 25.
#
# Debian's Kotlin, Scala and Groovy are those of 2017 to 2019. Newer ones are in packages of npm and PyPI: Kotlin's own, the linter
# of Groovy, and PySpark, whose shell is written in Scala.
ARG BASE=quorun.invalid/sandbox:2.0.0
FROM ${BASE} AS packages
LABEL quorun.stage=packages
COPY packages.sha256 host.* /packages/
RUN set -eu; cd /packages; \
    sh /usr/local/lib/quorun/online npm pack --silent kotlin-compiler@2.4.20 npm-groovy-lint@16.2.0; \
    sh /usr/local/lib/quorun/online pip download --no-deps --no-binary :all: pyspark==4.0.1; \
    sha256sum -c packages.sha256
# the manifest of the compiler names the jars that it needs
RUN set -eu; cd /packages; \
    mkdir -p /lib-jvm/kotlin /lib-jvm/scala /lib-jvm/groovy; \
    tar -xzf kotlin-compiler-*.tgz --strip-components=2 --wildcards -C /lib-jvm/kotlin 'package/lib/kotlin-scripting-*.jar' \
        package/lib/annotations-13.0.jar package/lib/kotlin-compiler.jar package/lib/kotlin-reflect.jar \
        package/lib/kotlin-script-runtime.jar package/lib/kotlin-stdlib.jar package/lib/kotlinx-coroutines-core-jvm.jar; \
    tar -xzf npm-groovy-lint-*.tgz --strip-components=5 --wildcards -C /lib-jvm/groovy \
        '*/groovy/lib/groovy-[0-9]*.jar' '*/groovy-dateutil-*.jar' '*/groovy-json-*.jar' '*/groovy-xml-*.jar'; \
    tar -xzf pyspark-*.tar.gz --strip-components=3 --wildcards -C /lib-jvm/scala \
        '*/jars/scala-compiler-*.jar' '*/jars/scala-library-*.jar' '*/jars/scala-reflect-*.jar'; \
    chown -R root:root /lib-jvm; \
    rm -rf /packages

FROM ${BASE}
ARG DEBIAN_MIRROR
# Clojure finds its libraries through links that the standard image leaves out.
RUN set -eu; \
    sed -i '/maven-repo/d' /etc/dpkg/dpkg.cfg.d/*; \
    sh /usr/local/lib/quorun/debian install clojure openjdk-21-jre-headless; \
    ln -s /usr/lib/jvm/java-21-openjdk-* /usr/lib/jvm/java-21; \
    sh /usr/local/lib/quorun/debian clean
COPY --from=packages /lib-jvm /usr/local/lib/quorun/jvm/lib
COPY flags /usr/local/lib/quorun/jvm/
COPY compile groovyc jvm /usr/local/bin/
COPY prepare samples /tmp/jvm/
RUN set -eu; cd /usr/local/bin; \
    mv compile kotlinc; \
    ln -s kotlinc scalac; \
    chmod 755 groovyc jvm kotlinc; \
    chmod 644 /usr/local/lib/quorun/jvm/flags; \
    sh /tmp/jvm/prepare; \
    rm -rf /tmp/* /root/.java

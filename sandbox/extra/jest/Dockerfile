# quorun/sandbox-jest: Jest for tests in TypeScript and JavaScript, on top of the standard image.
ARG BASE=quorun.invalid/sandbox:2.0.0
FROM ${BASE} AS packages
LABEL quorun.stage=packages
COPY Dockerfile host.* /tmp/jest/
# The date pins the dependencies. Node's types are those of the standard image.
RUN set -eu; cd /tmp/jest; export HOME=$PWD; \
    sh /usr/local/lib/quorun/online npm install --ignore-scripts --no-audit --no-fund --before 2026-12-01 \
        jest@29.7.0 @babel/core@7 @babel/preset-env@7 @babel/preset-typescript@7; \
    rm -rf node_modules/@types/node node_modules/undici-types

FROM ${BASE}
COPY --from=packages /tmp/jest/node_modules /tmp/node_modules
COPY jest.config.js /usr/local/lib/quorun/
RUN set -eu; \
    cp -R /tmp/node_modules/* /node_modules/; \
    ln -s /node_modules/jest/bin/jest.js /usr/local/bin/jest; \
    rm -rf /tmp/node_modules

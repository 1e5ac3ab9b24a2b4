# quorun/sandbox-data: Python 3.10 with the libraries that benchmarks import, on top of the standard image. Their tests were
# written for versions of 2023, and right answers fail with today's. The interpreter is from conda-forge, the libraries from PyPI.
ARG BASE=quorun.invalid/sandbox:2.0.0
FROM ${BASE} AS packages
LABEL quorun.stage=packages
COPY packages.txt host.* /tmp/data/
RUN set -eu; cd /tmp/data; export HOME=$PWD; \
    sh /usr/local/lib/quorun/online pip install --target tools uv==0.13.15; \
    sh /usr/local/lib/quorun/online sh /usr/local/lib/quorun/conda-install /opt/data 'python 3.10.*'; \
    sh /usr/local/lib/quorun/online tools/bin/uv pip install --python /opt/data/bin/python --no-deps -r packages.txt; \
    cd /opt/data/lib/python3.10; \
    rm -rf /tmp/data site-packages/tensorflow/include site-packages/pandas/tests site-packages/*/*/tests; \
    # a few packages have files that are not meant to compile
    /opt/data/bin/python -m compileall -qq -j 0 . || true; \
    # TensorFlow's threads must not meet an interpreter that is shutting down
    /opt/data/bin/python -c 'import cv2, os, seaborn, sklearn.cluster, statsmodels.api, tensorflow; os._exit(0)'

FROM ${BASE}
COPY --from=packages /opt/data /opt/data
RUN ln -s /opt/data/bin/python /usr/local/bin/python3.10

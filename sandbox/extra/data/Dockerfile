# quorun/sandbox-data: Python 3.10 with the libraries that benchmarks import, on top of the standard image. Their tests were
# written for versions of 2023, and right answers fail with today's. The interpreter is from conda-forge, the libraries from PyPI.
ARG BASE=quorun/sandbox:0.2.0
FROM ${BASE}
# certificates.crt is from deploy.sh; without it those of the image count
COPY interpreter.py packages.txt certificates.cr[t] /tmp/data/
RUN set -eu; cd /tmp/data; export HOME=$PWD; \
    if [ -e certificates.crt ]; then export PIP_CERT=$PWD/certificates.crt SSL_CERT_FILE=$PWD/certificates.crt; fi; \
    pip install --target tools py-rattler==0.30.0 uv==0.13.15; \
    PYTHONPATH=tools python3 interpreter.py /opt/data; \
    tools/bin/uv pip install --python /opt/data/bin/python --no-deps -r packages.txt; \
    cd /opt/data/lib/python3.10; \
    rm -rf /tmp/data site-packages/tensorflow/include site-packages/pandas/tests site-packages/*/*/tests; \
    # a few packages have files that are not meant to compile
    /opt/data/bin/python -m compileall -qq -j 0 . || true; \
    ln -s /opt/data/bin/python /usr/local/bin/python3.10; \
    python3.10 -c 'import cv2, seaborn, sklearn.cluster, statsmodels.api, tensorflow'; \
    rm -rf /tmp/data

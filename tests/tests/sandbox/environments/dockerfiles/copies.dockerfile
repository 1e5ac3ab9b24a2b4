ARG BASE
FROM $BASE
COPY a.txt absent.lock* ./
USER root
COPY . /t/all
COPY link.txt /t/followed/
COPY folder /t/all/folder/deep
COPY --chown=daemon:bin folder/ /t/all/
# Versions of BuildKit differ in whether --chmod applies to new parents.
COPY --chown=4321 ["with space", "a.txt", "/t/new/parents/"]
COPY --chown=4321 --chmod=751 ["with space", "a.txt", "/t/new/parents/"]
COPY f*/*.s[h] /t/renamed
WORKDIR /t/all/../work
COPY a.txt .
COPY a.txt ../all/folder
ADD packed.tgz /t/unpacked
ADD packed.tgz a.txt /t/mixed/
COPY packed.tgz /t/packed/

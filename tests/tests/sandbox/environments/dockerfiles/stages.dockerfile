ARG BASE
FROM $BASE AS common
USER root
ENV T_STAGE=common
RUN mkdir -p /out/sub /t/cache && echo old > /t/cache/old

FROM common as Maker
RUN echo made > /out/sub/file && ln /out/sub/file /out/hard && ln -s sub/file /out/link \
 && chown -R daemon /out/sub && chmod 4750 /out/sub/file

FROM $BASE AS unused
RUN false

FROM common
WORKDIR /t/again
RUN rmdir /t/again
RUN touch made
WORKDIR /t
COPY --from=maker /out /t/out
COPY --from=1 --chown=bin /out/link /out/h* /t/single/
RUN --mount=type=cache,target=/t/cache,id=quorun-test ls /t/cache | grep -c old > seen; echo new > /t/cache/new
RUN --mount=type=cache,target=/t/cache,id=quorun-test cp /t/cache/new kept
RUN --mount=type=bind,source=folder,target=/mnt/bound --mount=from=maker,source=/out/hard,target=/mnt/file \
    cat /mnt/bound/run.sh /mnt/file > read

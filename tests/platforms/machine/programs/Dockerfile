# What the smoke suite needs of the standard image, which an emulated machine would take too long to load.
ARG BASE
FROM ${BASE}
ARG DEBIAN_MIRROR
RUN sh /usr/local/lib/quorun/debian install gcc libc6-dev && sh /usr/local/lib/quorun/debian clean

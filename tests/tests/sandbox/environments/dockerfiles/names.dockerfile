ARG BASE
ARG OUTER=outer
FROM ${BASE} AS first
USER root
ARG TARGETOS
ARG TARGETARCH
ARG OUTER
ARG LOCAL=local
ARG UNSET
ENV T_A=x T_PATH=a
ENV T_B="$T_A"_y T_A=z T_C='$T_A' T_D=${T_PATH:+:${T_PATH}} \
    # a comment within
    T_E="${UNSET:-a b}\"" T_F=\$HOME
ENV T_OLD some  words
RUN useradd -m -u 1000 app && useradd user && mkdir /workspace && groupadd -g 1002 staff2
RUN echo 'one\ntwo' > text && echo "$TARGETOS $TARGETARCH $OUTER $LOCAL ${UNSET-none} ${USER-none} $HOME" >> text
RUN echo $((1<<3)) '<<END' > shift && stat -c %U /workspace >> shift
RUN touch /usr/local/bin/tool && chmod +x /usr/local/bin/[st]* && chown root /usr/local/bin/[st]*
SHELL ["/bin/bash", "-o", "pipefail", "-c"]
RUN echo {a,b} > braces && chmod 777 .
RUN ["touch", "$not replaced"]
USER 4321
RUN id -g > group
USER app
EXPOSE 80

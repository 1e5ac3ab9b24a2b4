#!/bin/sh
# Gives the engine the image RELEASED under the name LOCAL, because nodes never pull the image of the
# built-in languages. Then it waits for the end of the pod.
trap 'exit 0' TERM
{
    until [ -S "${DOCKER_HOST#unix://}" ]; do sleep 1; done
    # If the pull fails, a copy that the engine already has will do.
    until
        docker pull -q "$RELEASED"
        docker tag "$RELEASED" "$LOCAL"
    do sleep 15; done
    exec sleep 2147483647
} &
wait

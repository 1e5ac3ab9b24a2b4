#!/bin/sh
# Takes the place of the image's kotlinc, which wants exactly one main. The harness and the nodes are in Java.
set -eu
home=/usr/local/lib/quorun/jvm
jvm -XX:TieredStopAtLevel=1 "@$home/kotlinc" -d program.jar "$@" __quorun__/quorun/*.java
javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -J-XX:-UsePerfData -proc:none -source 21 -target 21 -Xlint:-options \
    -d __quorun__/classes __quorun__/*.java __quorun__/*/*.java
echo "$(cat "$home/kotlin"):__quorun__/classes __quorun__.typed.Typed" > program

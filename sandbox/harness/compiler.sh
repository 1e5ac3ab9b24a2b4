#!/bin/sh
# Compiles Compiler.java, and starts it in an empty folder.
set -e
javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -d /tmp Compiler.java
rm Compiler.java
exec java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -cp /tmp Compiler

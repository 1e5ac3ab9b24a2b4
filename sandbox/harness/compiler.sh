#!/bin/sh
# Compiles Compiler.java, and starts it in an empty directory.
set -e
javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -d /tmp Compiler.java
rm Compiler.java
# Without a control group, the JVM would size its heap by the whole host.
exec java -Xms8m -Xmx256m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -cp /tmp Compiler

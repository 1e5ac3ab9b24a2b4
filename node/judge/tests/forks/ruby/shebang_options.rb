#!/usr/bin/ruby -wl
print $VERBOSE, File.read("/proc/self/comm")

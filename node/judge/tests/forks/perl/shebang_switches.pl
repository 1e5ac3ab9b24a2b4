#!/usr/bin/perl -s
#: args -name=value rest
print "$name @ARGV\n";

#!/usr/bin/perl -wnl
#: stdin a\nb
#: prints 2 b
print "$. $_$unset";

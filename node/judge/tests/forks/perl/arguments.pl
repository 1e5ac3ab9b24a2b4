#: args one -v three
#: prints main.pl main.pl one,-v,three
use strict;
use warnings;
print "$0 ", __FILE__, ' ', join(',', @ARGV), "\n";
print join(' ', map { "$_=$ENV{$_}" } sort keys %ENV), "\n";

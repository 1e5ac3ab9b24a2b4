use strict;
use warnings;
print 0 + $!, " $? [$@]\n";
die "stopped";

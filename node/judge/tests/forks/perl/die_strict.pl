use strict;
print 0 + $!, " $? [$@]\n";
die "stopped";

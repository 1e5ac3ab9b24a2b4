use strict;
use warnings;
print $undeclared

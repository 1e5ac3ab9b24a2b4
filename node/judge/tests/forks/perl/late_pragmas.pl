#: prints late
# use warnings;
my $nothing;
print $nothing . "late\n";
use warnings;
use strict;
print $nothing . join(' ', sort keys %INC), "\n";
print ${'name'};

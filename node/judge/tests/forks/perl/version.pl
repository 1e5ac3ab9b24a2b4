#: prints 3
use v5.36;
sub add($left, $right) { $left + $right }
say add(1, 2);
say join ' ', sort keys %INC;

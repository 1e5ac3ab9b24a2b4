#: stdin 1 2\nrest
#: prints 3 4 1
use warnings;
my ($first, $second) = split ' ', <STDIN>;
print $first + $second, ' ', tell(STDIN), " $.\n", <>;

#: prints 6 3 {"a":1}
use strict;
use warnings;
use Carp;
use JSON::PP;
use List::Util 'sum';
use POSIX 'floor';
print sum(1 .. 3), ' ', floor(3.5), ' ', encode_json({ a => 1 }), "\n";
sub refuse { confess 'refused' }
refuse(1);

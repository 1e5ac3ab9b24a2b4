package Helper;
use warnings;
sub help { warn 'helping'; 'helped' }
1;

use strict;
print while <DATA>;
seek DATA, 0, 0;
print fileno(DATA), ' ', scalar <DATA>;
__DATA__
#: prints 3 use strict;

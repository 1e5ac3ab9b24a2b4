#: prints helped
use strict;
use FindBin;
use lib $FindBin::Bin;
use Helper;
print Helper::help(), "\n$INC{'Helper.pm'}\n";

#: prints 42
use threads;
print threads->create(sub { 42 })->join, "\n";

#: prints child has it
$ENV{ADDED} = 'has it';
delete $ENV{LANG};
system 'echo child $ADDED; env | sort';
my $child = fork;
exit 3 if $child == 0;
waitpid $child, 0;
print $? >> 8, ' ', `echo quoted`;

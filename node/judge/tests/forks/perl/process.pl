#: prints renamed
sub slurp { open my $file, '<', shift or die $!; local $/; <$file> =~ tr/\0/ /r }
print slurp('/proc/self/cmdline'), "\n", join(' ', map { readlink =~ s/\d+//gr } glob '/proc/self/fd/[0-2]'), "\n";
print $$ == readlink '/proc/self' ? "own id\n" : "other id\n", $< == $> && $< > 9999 ? "job's user\n" : "other user\n";
open my $next, '<', $0;
print fileno $next, "\n";
$0 = 'renamed';
print slurp('/proc/self/cmdline') =~ s/ +$//r, "\n";

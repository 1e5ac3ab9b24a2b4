#: prints destroyed
package Thing;
sub DESTROY { print "destroyed\n" }
our $thing = bless {};
END { print "end $?\n"; $? = 5 }
exit 2;

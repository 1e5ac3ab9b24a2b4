#: prints alarm
$| = 1;
$SIG{ALRM} = sub { print "alarm\n"; kill 'TERM', $$ };
kill 'ALRM', $$;
1 while 1;

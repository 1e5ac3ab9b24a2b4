# Precedes a program that overloads operators, as one line.
BEGIN {
    require overload;
    my $install = \&overload::OVERLOAD;

    # Fails the assertion if the tests themselves have applied an operator of the program.
    my $check_callers = sub {
        for (my $level = 1; my $file = (caller $level)[1]; $level++) {
            return if $file eq __FILE__;
            next if $file ne 'assertion';

            open my $record, '>', '__quorun__/records';
            printf $record "!an object of the program answers with an operator of its own\n";
            close $record;
            require POSIX;
            POSIX::_exit(0);
        }
    };

    local $^W;
    *overload::OVERLOAD = sub {
        my ($class, %operators) = @_;
        my $file = (caller 1)[1];
        my $is_of_program = $file eq __FILE__ || $file =~ /^\(eval/;

        if ($is_of_program && !grep { $_ eq $class } @main::quorun_task_packages) {
            for my $name (grep { $operators{$_} } qw(== != < <= > >= <=> eq ne lt le gt ge cmp - + / ~~ nomethod)) {
                my $original = $operators{$name};
                $operators{$name} = sub {
                    $check_callers->();
                    ref $original ? &$original : shift->$original(@_);
                };
            }
        }
        $install->($class, %operators);
    };
}

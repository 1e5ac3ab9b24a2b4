require Carp;
sub refuse { Carp::croak('refused') }
refuse(1);

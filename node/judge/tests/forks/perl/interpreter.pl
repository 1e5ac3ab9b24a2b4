print join(' ', sort keys %INC), "|@INC|$^X|$^W|$^H|${^GLOBAL_PHASE}|$||", 0 + $!, "\n";
print join(' ', grep { /::$/ } sort keys %main::), "\n";
print time - $^T < 2 ? "now\n" : "earlier\n";
print defined &{'warnings::enabled'} ? "loaded\n" : "not loaded\n";
print eval '__FILE__', "\n";

die "stopped";

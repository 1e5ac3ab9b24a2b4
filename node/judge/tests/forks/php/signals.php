<?php
pcntl_async_signals(true);
pcntl_signal(SIGUSR1, fn() => print "trapped");
posix_kill(getmypid(), SIGUSR1);
posix_kill(getmypid(), SIGTERM);

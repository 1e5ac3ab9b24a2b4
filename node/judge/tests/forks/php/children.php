<?php
putenv("ADDED=1");
if (pcntl_fork() == 0) exit(3);
pcntl_wait($status);
echo pcntl_wexitstatus($status), shell_exec("env; php -r 'echo 1;'");
